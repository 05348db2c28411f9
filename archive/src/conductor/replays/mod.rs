//! The conductor's side of a replay. It adds the publication, passes the replay to the replayer,
//! and cleans up when the replay ends (07 §7.2, §7.3).

pub(super) mod params;
pub(super) mod tokens;

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, FileOps},
    readiness::{Due, Readiness, Schedule},
    scheduler::Probe,
};
use taranis_transport::client::ExclusivePublication;

use super::{recorders::Recorders, services::Services, sessions::Sessions};
use crate::{
    catalog::Recording,
    control::ClientRequest,
    error::{ErrorCode, Refusal},
    frame_check::FrameCheck,
    publication::PendingPublication,
    replayer::{ReplayAtomics, ReplayEnd, ReplaySession, ReplaySettings, place_of},
    worker::Link,
};
use params::ReplayParams;

/// The interval at which the damage that a replay waits at is passed on again.
const SUSPICION_INTERVAL_NS: i64 = 100_000_000;

/// The replays, and the replayer that runs them.
pub(crate) struct Replays {
    replays: Vec<Replay>,
    link: Link<ReplaySession>,
    /// The high half of the next replay session id.
    next_number: i64,
}

/// The conductor's state for a replay, from its request until the replayer returns the session.
#[derive(Debug)]
struct Replay {
    /// The replay session id, or -1 until the publication has been added.
    id: i64,
    recording: Recording,
    words: ReplayAtomics,
    /// The position of the damage that was last passed on, and when it is passed on again.
    suspected: (i64, i64),
    client_request: ClientRequest,
    stream: (String, i32),
    preparing: Option<Preparing>,
    /// The stop requests that are waiting for this replay to end.
    stoppers: Vec<ClientRequest>,
}

/// The state of a replay before it is handed to the replayer.
#[derive(Debug)]
struct Preparing {
    /// The check that a frame starts at the replay's position, if one is needed.
    check: Option<FrameCheck>,
    publication: PendingPublication,
    settings: ReplaySettings,
}

impl Replay {
    fn new(client_request: ClientRequest, recording: Recording, preparing: Preparing) -> Self {
        let settings = &preparing.settings;
        Self {
            id: -1,
            recording,
            words: ReplayAtomics::new(settings.position),
            suspected: (-1, 0),
            client_request,
            stream: (settings.channel.clone(), settings.stream_id),
            preparing: Some(preparing),
            stoppers: Vec::new(),
        }
    }

    /// Returns whether this replay still needs the files of the given recording.
    fn reads(&self, recording_id: i64) -> bool {
        self.recording.id == recording_id && !self.words.is_aborted()
    }

    /// Returns Aeron's name for the replay's state, for error messages: `INIT` until a subscriber
    /// has connected, and then `REPLAY`.
    fn state_name(&self) -> &'static str {
        if self.words.has_connected() {
            "REPLAY"
        } else {
            "INIT"
        }
    }

    /// Returns the session id, stream id and channel of the replay, formatted as in Aeron's error
    /// messages.
    fn stream(&self) -> String {
        let ((channel, stream_id), session_id) = (&self.stream, self.id as i32);
        format!("sessionId={session_id} streamId={stream_id} channel={channel}")
    }

    /// Handles the result of an I/O operation if this replay submitted it, and otherwise returns it
    /// to the caller.
    fn ended(&mut self, completion: Completion, files: &mut FileOps) -> Option<Completion> {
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
            let Some(verdict) = check.turn(cycle) else {
                return Ok(None);
            };
            if !verdict.map_err(ReplayEnd::Failed)? {
                let position = place_of(&self.recording, self.words.position(), 0);
                let words = format!("replayPosition={position} does not point to a valid frame");
                let refusal = Refusal::new(ErrorCode::InvalidPosition, words);
                return Err(ReplayEnd::Refused(refusal));
            }
        }
        let polled = preparing.publication.poll();
        polled.map_err(|error| {
            let words = format!("failed to create replay publication: {error}");
            ReplayEnd::Refused(Refusal::generic(words))
        })
    }
}

impl Replays {
    pub(super) fn new(link: Link<ReplaySession>) -> Self {
        Self {
            replays: Vec::new(),
            link,
            next_number: 1,
        }
    }

    pub(super) fn link(&self) -> &Link<ReplaySession> {
        &self.link
    }

    pub(super) fn link_mut(&mut self) -> &mut Link<ReplaySession> {
        &mut self.link
    }

    pub(super) fn len(&self) -> usize {
        self.replays.len()
    }

    /// Starts preparing a replay. `is_being_cut` is whether the recording's stop position is about
    /// to move.
    pub(super) fn start(
        &mut self,
        client_request: ClientRequest,
        params: &ReplayParams<'_>,
        is_being_cut: bool,
        services: &Services,
        recorders: &Recorders,
    ) -> Result<(), Refusal> {
        let uri = params.uri()?;
        let max = services.settings.max_concurrent_replays;
        if self.replays.len() >= max {
            let reason = format!("max concurrent replays reached {max}");
            return Err(Refusal::new(ErrorCode::MaxReplays, reason));
        }
        let recording = services.store.recording(params.recording_id)?;
        let settings = params.settings(&uri, recording, is_being_cut, services, recorders)?;
        let (channel, begin) = (settings.channel.clone(), settings.position);
        let publication = PendingPublication::ask(&services.aeron, channel, settings.stream_id)?;
        // The start position and the recorded position are always frame boundaries.
        let is_certain =
            begin == recording.start_position || recorders.position(recording.id) == Some(begin);
        let preparing = Preparing {
            check: (!is_certain).then(|| {
                FrameCheck::new(
                    &settings.directory,
                    recording,
                    begin,
                    settings.repair_timeout_ns.is_some(),
                )
            }),
            publication,
            settings,
        };
        self.replays
            .push(Replay::new(client_request, recording.clone(), preparing));
        Ok(())
    }

    /// Stops the replays whose replay session id and recording id match, and responds once they
    /// have ended. By the client's next request, they no longer count towards the replay limit and
    /// their publications are closed.
    pub(super) fn stop_where(
        &mut self,
        client_request: ClientRequest,
        sessions: &mut Sessions,
        is_it: impl Fn(i64, i64) -> bool,
    ) {
        let replays = self.replays.iter_mut();
        for replay in replays.filter(|one| is_it(one.id, one.recording.id)) {
            replay.words.abort();
            replay.stoppers.push(client_request);
        }
        self.answer_stopper(client_request, sessions);
    }

    fn answer_stopper(&self, client_request: ClientRequest, sessions: &mut Sessions) {
        if !self
            .replays
            .iter()
            .any(|one| one.stoppers.contains(&client_request))
        {
            sessions.ok(client_request, 0);
        }
    }

    fn of(&self, recording_id: i64) -> impl Iterator<Item = &Replay> {
        let replays = self.replays.iter();
        replays.filter(move |one| one.reads(recording_id))
    }

    /// Returns whether a replay still needs the files of a recording.
    pub(super) fn read(&self, recording_id: i64) -> bool {
        self.of(recording_id).next().is_some()
    }

    /// Fails if a replay still needs the recording's data before `new_start`.
    pub(super) fn must_have_passed(
        &self,
        recording: &Recording,
        new_start: i64,
    ) -> Result<(), Refusal> {
        // A replay that waits at damage must not keep a purge from removing that damage.
        let moving = self
            .of(recording.id)
            .filter(|one| one.words.damage().is_none());
        let replays = moving.map(|one| (one.words.position(), one));
        match replays.min_by_key(|(position, _)| *position) {
            Some((position, replay)) if position < new_start => Err(Refusal::generic(format!(
                "invalid detach: replay in progress -  state={} newStartPosition={new_start} upperBound={} {}",
                replay.state_name(),
                recording.segment_base(position),
                replay.stream()
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the recording ids and positions of the damage that replays have met. A replay shows its
    /// damage until it reads again, even if that is repaired, so a position is repeated only rarely.
    pub(super) fn take_damage(&mut self, now_ns: i64) -> impl Iterator<Item = (i64, i64)> {
        self.replays.iter_mut().filter_map(move |one| {
            let position = one.words.damage()?;
            (position != one.suspected.0 || now_ns >= one.suspected.1).then(|| {
                one.suspected = (position, now_ns + SUSPICION_INTERVAL_NS);
                (one.recording.id, position)
            })
        })
    }

    pub(super) fn abort_of(&self, recording_id: i64) {
        self.of(recording_id).for_each(|one| one.words.abort());
    }

    pub(super) fn abort_all(&self) {
        self.replays.iter().for_each(|one| one.words.abort());
    }

    /// Handles the result of an I/O operation if a replay submitted it, and otherwise returns it to
    /// the caller.
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        files: &mut FileOps,
    ) -> Option<Completion> {
        let left = self.link.ended(completion, files)?;
        let mut replays = self.replays.iter_mut();
        replays.try_fold(left, |left, replay| replay.ended(left, files))
    }

    pub(super) fn turn(
        &mut self,
        services: &mut Services,
        recorders: &Recorders,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let (mut work, mut at) = (0, 0);
        while let Some(replay) = self.replays.get_mut(at) {
            let id = replay.recording.id;
            let recorded = recorders.position(id).map(|position| (position, false));
            let (position, is_final) = recorded.unwrap_or_else(|| {
                let stop = services.store.catalog().get(id).and_then(|it| it.stop);
                (stop.map_or(0, |stop| stop.position), true)
            });
            work += usize::from(replay.words.set_readable(position, is_final));
            if services.store.catalog().has_sums(id) {
                let wanted = replay.words.position()
                    + i64::from(replay.recording.geometry.shape().term_length());
                let (verifiable, is_requested) = recorders
                    .atomics(id)
                    .map_or((position, false), |it| it.verifiable(wanted));
                work += usize::from(replay.words.set_verifiable(verifiable) || is_requested);
            } else {
                replay.words.set_verifiable(i64::MAX);
            }
            let prepared = replay.prepare(cycle).transpose();
            work += usize::from(prepared.is_some());
            match prepared {
                None => {}
                Some(Ok(publication)) => self.begin(at, publication, &mut services.sessions),
                Some(Err(end)) => {
                    self.end(at, end, services, FileOps::of(cycle));
                    continue;
                }
            }
            at += 1;
        }
        work += self.link.turn(cycle);
        while let Some(session) = self.link.take_back() {
            if let Some(at) = self.replays.iter().position(|one| one.id == session.id) {
                self.end(at, session.close(), services, FileOps::of(cycle));
            }
            work += 1;
        }
        work
    }

    fn begin(&mut self, at: usize, publication: ExclusivePublication, sessions: &mut Sessions) {
        let replay = &mut self.replays[at];
        let Some(Preparing { settings, .. }) = replay.preparing.take() else {
            return;
        };
        replay.id = self.next_number << 32 | i64::from(publication.session_id().cast_unsigned());
        self.next_number += 1;
        let (recording, words) = (replay.recording.clone(), replay.words.clone());
        let session = ReplaySession::new(replay.id, recording, settings, publication, words);
        self.link.hand_over(Box::new(session));
        sessions.ok(replay.client_request, replay.id);
    }

    fn end(&mut self, at: usize, how: ReplayEnd, services: &mut Services, files: &mut FileOps) {
        let mut replay = self.replays.remove(at);
        if let Some(check) = replay.check() {
            check.close(files);
        }
        let has_failed = matches!(how, ReplayEnd::Failed(_));
        let refusal = match how {
            ReplayEnd::Complete | ReplayEnd::Abandoned => None,
            ReplayEnd::Failed(why) => Some(Refusal::generic(why)),
            ReplayEnd::Refused(refusal) => Some(refusal),
        };
        if let Some(Refusal { code, words: why }) = refusal {
            let (id, recording_id) = (replay.id, replay.recording.id);
            let file = replay.recording.segment_of(replay.words.position());
            let words = format!(
                "{why}, recordingId={recording_id}, replaySessionId={id}, segmentFile={file}"
            );
            let text = format!("replay failed: {words}");
            if has_failed {
                services.health.report_error(&text);
            } else {
                services.health.warn(&text);
            }
            let refusal = Refusal::new(code, words);
            services.sessions.refuse(replay.client_request, &refusal);
        }
        for client_request in replay.stoppers {
            self.answer_stopper(client_request, &mut services.sessions);
        }
    }
}

impl Readiness for Replays {
    fn add_deadlines(&self, schedule: &mut Schedule) {
        schedule.add(Due::busy_if(!self.replays.is_empty()));
    }

    #[inline]
    fn has_input(&mut self, _: Probe) -> bool {
        self.link.has_changes()
    }
}
