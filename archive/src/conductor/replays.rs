//! The conductor's side of a replay. It adds the publication, passes the replay to the replayer,
//! and cleans up when the replay ends (07 §7.2, §7.3).

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps},
};
use taranis_transport::client::ExclusivePublication;

use super::{
    core::ConductorState,
    requests::{ClientRequest, Refusal},
};
use crate::{
    catalog::Recording,
    error::ErrorCode,
    frame_check::FrameCheck,
    publication::PendingPublication,
    replayer::{ReplayAtomics, ReplayEnd, ReplaySession, ReplaySettings, place_of},
    segment::SegmentName,
};

/// The conductor's state for a replay, from its request until the replayer returns the session.
#[derive(Debug)]
pub(super) struct Replay {
    /// The replay session id, or -1 until the publication has been added.
    pub(super) id: i64,
    pub(super) recording: Recording,
    pub(super) words: ReplayAtomics,
    asked: ClientRequest,
    stream: (String, i32),
    preparing: Option<Preparing>,
    /// The stop requests that are waiting for this replay to end.
    stoppers: Vec<ClientRequest>,
}

/// The state of a replay before it is handed to the replayer.
#[derive(Debug)]
pub(super) struct Preparing {
    /// The check that a frame starts at the replay's position, if one is needed.
    pub(super) check: Option<FrameCheck>,
    pub(super) publication: PendingPublication,
    pub(super) settings: ReplaySettings,
}

impl Replay {
    pub(super) fn new(asked: ClientRequest, recording: Recording, preparing: Preparing) -> Self {
        let settings = &preparing.settings;
        Self {
            id: -1,
            recording,
            words: ReplayAtomics::new(settings.position),
            asked,
            stream: (settings.channel.clone(), settings.stream_id),
            preparing: Some(preparing),
            stoppers: Vec::new(),
        }
    }

    /// Returns whether this replay still needs the files of the given recording.
    pub(super) fn reads(&self, recording_id: i64) -> bool {
        self.recording.id == recording_id && !self.words.is_aborted()
    }

    /// Returns Aeron's name for the replay's state, for error messages: `INIT` until a subscriber
    /// has connected, and then `REPLAY`.
    pub(super) fn state_name(&self) -> &'static str {
        if self.words.has_connected() {
            "REPLAY"
        } else {
            "INIT"
        }
    }

    /// Returns the session id, stream id and channel of the replay, formatted as in Aeron's error
    /// messages.
    pub(super) fn stream(&self) -> String {
        let ((channel, stream_id), session_id) = (&self.stream, self.id as i32);
        format!("sessionId={session_id} streamId={stream_id} channel={channel}")
    }

    /// Handles the result of an I/O operation if this replay submitted it, and otherwise returns it
    /// to the caller.
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        match self.check() {
            Some(check) => check.ended(completion, files),
            None => Some(completion),
        }
    }

    fn check(&mut self) -> Option<&mut FrameCheck> {
        self.preparing.as_mut()?.check.as_mut()
    }

    /// Advances the preparation, and returns the publication once the replay can start.
    fn prepare(
        &mut self,
        cycle: &mut Cycle<'_>,
    ) -> Result<Option<ExclusivePublication>, ReplayEnd> {
        let Some(preparing) = &mut self.preparing else {
            return Ok(None);
        };
        if self.words.is_aborted() {
            return Err(ReplayEnd::Abandoned);
        }
        if let Some(check) = &mut preparing.check {
            let Some(verdict) = check.turn(cycle.files, cycle.chores) else {
                return Ok(None);
            };
            if !verdict.map_err(ReplayEnd::failed)? {
                let position = place_of(&self.recording, self.words.position(), 0);
                return Err(ReplayEnd::Refused {
                    code: ErrorCode::InvalidPosition,
                    why: format!("replayPosition={position} does not point to a valid frame"),
                });
            }
        }
        let polled = preparing.publication.poll();
        polled.map_err(|error| {
            ReplayEnd::refused(format!("failed to create replay publication: {error}"))
        })
    }
}

impl ConductorState {
    /// Stops the matching replays, and responds once they have ended. By the client's next request,
    /// they no longer count towards the replay limit and their publications are closed.
    pub(super) fn stop_replays(
        &mut self,
        asked: ClientRequest,
        is_it: impl Fn(&Replay) -> bool,
    ) -> Result<(), Refusal> {
        for replay in self.replays.iter_mut().filter(|replay| is_it(replay)) {
            replay.words.abort();
            replay.stoppers.push(asked);
        }
        self.answer_stopper(asked);
        Ok(())
    }

    fn answer_stopper(&mut self, asked: ClientRequest) {
        if !self.replays.iter().any(|one| one.stoppers.contains(&asked)) {
            self.ok(asked, 0);
        }
    }

    pub(super) fn abort_replays_of(&self, recording_id: i64) {
        for replay in self.replays.iter().filter(|one| one.reads(recording_id)) {
            replay.words.abort();
        }
    }

    pub(super) fn turn_replays(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let (mut work, mut at) = (0, 0);
        while let Some(replay) = self.replays.get(at) {
            let readable = self.readable_of(replay.recording.id);
            work += usize::from(replay.words.set_readable(readable));
            let prepared = self.replays[at].prepare(cycle).transpose();
            work += usize::from(prepared.is_some());
            match prepared {
                None => {}
                Some(Ok(publication)) => self.begin_replay(at, publication),
                Some(Err(end)) => {
                    self.end_replay(at, end, cycle.files);
                    continue;
                }
            }
            at += 1;
        }
        work += self.replayer.turn(cycle);
        while let Some(session) = self.replayer.take_back() {
            if let Some(at) = self.replays.iter().position(|one| one.id == session.id) {
                self.end_replay(at, session.close(), cycle.files);
            }
        }
        work
    }

    /// Returns the position up to which a recording can be read, and whether the recording has
    /// stopped there.
    fn readable_of(&self, recording_id: i64) -> (i64, bool) {
        if let Some(position) = self.recorded_position(recording_id) {
            return (position, false);
        }
        let recording = self.catalog.get(recording_id);
        let stop = recording.and_then(|recording| recording.stop);
        (stop.map_or(0, |stop| stop.position), true)
    }

    fn begin_replay(&mut self, at: usize, publication: ExclusivePublication) {
        let replay = &mut self.replays[at];
        let Some(Preparing { settings, .. }) = replay.preparing.take() else {
            return;
        };
        replay.id = self.next_replay << 32 | i64::from(publication.session_id().cast_unsigned());
        self.next_replay += 1;
        let (asked, id) = (replay.asked, replay.id);
        let (recording, words) = (replay.recording.clone(), replay.words.clone());
        let session = ReplaySession::new(id, recording, settings, publication, words);
        self.replayer.hand_over(Box::new(session));
        self.ok(asked, id);
    }

    fn end_replay(&mut self, at: usize, how: ReplayEnd, files: &mut FileOps) {
        let mut replay = self.replays.remove(at);
        if let Some(check) = replay.check() {
            check.close(files);
        }
        let report = match how {
            ReplayEnd::Failed { .. } => Self::report_error,
            _ => Self::warn,
        };
        if let ReplayEnd::Failed { code, why } | ReplayEnd::Refused { code, why } = how {
            let (id, recording_id) = (replay.id, replay.recording.id);
            let base = replay.recording.segment_base(replay.words.position());
            let file = SegmentName { recording_id, base };
            let words = format!(
                "{why}, recordingId={recording_id}, replaySessionId={id}, segmentFile={file}"
            );
            report(self, &format!("replay failed: {words}"));
            self.refuse(replay.asked, &Refusal::new(code, words));
        }
        for asked in replay.stoppers {
            self.answer_stopper(asked);
        }
    }
}
