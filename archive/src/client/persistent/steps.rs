//! The state transitions of a persistent subscription.

use std::cmp::Ordering;

use taranis_runtime::clock::Now;

use super::{
    PersistentError, PersistentEvent, PersistentSubscription, Phase, StartFrom,
    feeds::{Feed, Origin, ReplayFeed},
};
use crate::{
    client::{ArchiveError, Connect, Incoming, Recording, request_tracker::sent},
    codecs::ControlResponseCode,
    error::ErrorCode,
};

/// The delay between a recoverable error and the next attempt.
const RETRY_DELAY_NS: i64 = 100_000_000;

/// The words by which archives tell apart refusals that have the same code (07 §7.1, §7.3).
const PURGED: &str = "less than recording start position";
const NO_FRAME: &str = "does not point to a valid frame";
const NO_SUBSCRIBER: &str = "no connection established";

impl PersistentSubscription {
    pub(super) fn work(&mut self, now: Now) {
        let Err(error) = self.step(now) else { return };
        if let Some(failure) = self.failure_of(&error) {
            return self.disconnect(Phase::Failed(failure));
        }
        self.disconnect(Phase::BackingOff);
        self.deadline_ns = now.mono_ns + RETRY_DELAY_NS;
        (self.listener)(PersistentEvent::Setback(error));
    }

    /// Converts an error to a permanent failure, or returns `None` if a retry may succeed.
    fn failure_of(&mut self, error: &ArchiveError) -> Option<PersistentError> {
        let has_begun = matches!(&self.phase, Phase::Replaying(replay) if replay.id.is_some());
        match error {
            ArchiveError::Timeout { .. }
            | ArchiveError::Disconnected
            | ArchiveError::Send { .. }
            | ArchiveError::ReplayLost { .. } => None,
            ArchiveError::Client(error) if error.is_temporary() => None,
            ArchiveError::Refused { code, message, .. } => match ErrorCode::of(*code) {
                Some(ErrorCode::UnknownRecording) => Some(PersistentError::RecordingNotFound(
                    self.context.recording_id,
                )),
                Some(ErrorCode::MaxReplays) => None,
                // The retry learns from the descriptor where the recording starts and stops now.
                Some(ErrorCode::InvalidPosition) if message.contains(PURGED) => None,
                Some(ErrorCode::InvalidPosition)
                    if self.may_lag() && !message.contains(NO_FRAME) =>
                {
                    None
                }
                Some(ErrorCode::InvalidPosition) => {
                    Some(PersistentError::InvalidPosition(message.clone()))
                }
                _ if has_begun && message.contains(NO_SUBSCRIBER) => None,
                _ if has_begun && self.failed_at < self.position => {
                    self.failed_at = self.position;
                    None
                }
                _ => Some(PersistentError::Other(message.clone())),
            },
            other => Some(PersistentError::Other(other.to_string())),
        }
    }

    /// Returns whether the recorder may still catch up with what was read live. It cannot once it
    /// records another publication.
    fn may_lag(&self) -> bool {
        self.joined > 0
            && (self.live_session.is_none() || self.live_session == self.recorded_session)
    }

    #[cold]
    pub(super) fn fail_as_rewritten(&mut self, position: i64) -> PersistentError {
        let id = self.context.recording_id;
        let failure = PersistentError::InvalidPosition(format!(
            "recording {id} no longer has the message that was read at position {position}"
        ));
        self.disconnect(Phase::Failed(failure.clone()));
        failure
    }

    fn step(&mut self, now: Now) -> Result<(), ArchiveError> {
        match &mut self.phase {
            Phase::BackingOff if now.mono_ns >= self.deadline_ns => {
                let connect = Connect::new(self.context.archive.clone(), &self.aeron, now)?;
                self.phase = Phase::Connecting(Box::new(connect));
            }
            Phase::BackingOff | Phase::Failed(_) => {}
            Phase::Connecting(connect) => {
                if let Some(session) = connect.poll(&self.aeron, now)? {
                    (self.session, self.recorded_session) = (Some(session), None);
                    self.begin_again(now);
                }
            }
            Phase::Describing { .. } => self.describe(now)?,
            Phase::Replaying(_) => self.replay(now)?,
            Phase::AwaitingLive => self.await_live(now)?,
            Phase::Live => self.stay_live(now)?,
        }
        Ok(())
    }

    /// Switches to `phase`, and stops any running replay. If the stop request cannot be sent, the
    /// replay ends once it has no subscriber.
    fn enter(&mut self, phase: Phase) {
        if let Phase::Replaying(replay) = std::mem::replace(&mut self.phase, phase)
            && let (Some(id), Some(session)) = (replay.id, &mut self.session)
        {
            let _ = session.stop_replay(id);
        }
        if !self.is_live() {
            (self.live, self.join_difference) = (None, None);
        }
    }

    pub(super) fn disconnect(&mut self, phase: Phase) {
        self.enter(phase);
        if let Some(session) = self.session.take() {
            session.close();
        }
    }

    fn begin_again(&mut self, now: Now) {
        self.enter(Phase::Describing {
            correlation_id: None,
        });
        self.wait_from(now);
    }

    fn wait_from(&mut self, now: Now) {
        self.deadline_ns = now
            .mono_ns
            .saturating_add(self.context.archive.message_timeout.0);
    }

    fn must_be_in_time(&self, waiting_for: &'static str, now: Now) -> Result<(), ArchiveError> {
        if now.mono_ns <= self.deadline_ns {
            return Ok(());
        }
        let timeout_ns = self.context.archive.message_timeout.0;
        Err(ArchiveError::timeout(waiting_for, timeout_ns))
    }

    fn describe(&mut self, now: Now) -> Result<(), ArchiveError> {
        self.session
            .take_if(|session| !session.is_response_connected());
        let (Phase::Describing { correlation_id }, Some(session)) =
            (&mut self.phase, &mut self.session)
        else {
            return Err(ArchiveError::Disconnected);
        };
        let id = self.context.recording_id;
        if correlation_id.is_none() {
            *correlation_id = sent(session.list_recording(id))?;
        }
        let mut answer = None;
        session.poll(|incoming| match incoming {
            Incoming::Descriptor(one) if Some(one.correlation_id) == *correlation_id => {
                answer = Some(Ok(Recording::from(&one)))
            }
            Incoming::Response(one) if Some(one.correlation_id) == *correlation_id => {
                answer = Some(Err(match one.code {
                    ControlResponseCode::RecordingUnknown => PersistentError::RecordingNotFound(id),
                    _ => PersistentError::Other(one.message),
                }));
            }
            _ => {}
        })?;
        let Some(answer) = answer else {
            return self.must_be_in_time("listing the recording", now);
        };
        match answer.and_then(|recording| self.needs_replay(&recording)) {
            Ok(true) => self.enter(Phase::Replaying(Box::new(ReplayFeed::new(
                &self.aeron,
                &self.context,
            )?))),
            Ok(false) => {
                self.enter(Phase::AwaitingLive);
                self.add_live(now)?;
            }
            Err(failure) => self.disconnect(Phase::Failed(failure)),
        }
        self.wait_from(now);
        Ok(())
    }

    /// Determines the start position, and returns whether the recording has, or will have, data
    /// from there on.
    fn needs_replay(&mut self, recording: &Recording) -> Result<bool, PersistentError> {
        let (live, recorded) = (self.context.live_stream_id, recording.stream_id);
        if live != recorded {
            return Err(PersistentError::StreamIdMismatch { live, recorded });
        }
        let (id, start, stop) = (
            recording.recording_id,
            recording.start_position,
            recording.stop_position,
        );
        self.trail.passes(&recording.original_channel);
        self.origin = Some(Origin::of(recording));
        if self.is_contradicted && recording.stop_position >= 0 && self.position >= Some(stop) {
            let reason = format!("the live stream has other messages than recording {id}");
            return Err(PersistentError::Other(reason));
        }
        let session_id = Some(recording.session_id);
        let is_in_doubt = std::mem::replace(&mut self.recorded_session, session_id) != session_id;
        if is_in_doubt || self.trail.awaited().is_some() {
            self.trail.rewind(start);
            let read_to = self.position.max(self.trail.end());
            self.position = self.trail.awaited().or(read_to);
        }
        let position = match (self.position, self.context.start) {
            (Some(position), _) | (None, StartFrom::Position(position)) => position,
            (None, StartFrom::Start) => start,
            (None, StartFrom::Live) => return Ok(false),
        };
        self.position = Some(position);
        let seen = self.live_position.max(self.trail.end());
        let needed = seen.map_or(position, |seen| seen.max(position));
        let reason = if position < start {
            format!("position {position} is before the start of recording {id}, {start}")
        } else if (0..needed).contains(&stop) && position >= stop {
            format!("position {needed} is after the stop of recording {id}, {stop}")
        } else {
            return Ok(position != stop);
        };
        Err(PersistentError::InvalidPosition(reason))
    }

    fn replay(&mut self, now: Now) -> Result<(), ArchiveError> {
        let (Phase::Replaying(replay), Some(session), Some(position)) =
            (&mut self.phase, &mut self.session, self.position)
        else {
            return Err(ArchiveError::Disconnected);
        };
        if session.poll(|incoming| replay.on_incoming(incoming))? == 0
            && !session.is_response_connected()
        {
            return Err(ArchiveError::Disconnected);
        }
        replay.work(session, &self.context, position)?;
        let Some(image) = replay.image() else {
            return self.must_be_in_time("starting a replay", now);
        };
        // If the replay's image starts after the next position to read, messages would be skipped.
        if image.info().join_position() > position || image.info().is_publication_revoked() {
            return Err(ArchiveError::ReplayLost { position });
        }
        let is_over = image.is_closed() || image.info().is_end_of_stream();
        if self.live.is_none()
            && self.trail.awaited().is_none()
            && replay.has_caught_up(session, self.context.recording_id)?
        {
            self.add_live(now)?;
        }
        if self.live_at(now)?.is_some() && self.meets_live(position)? {
            self.join();
        } else if is_over {
            self.begin_again(now);
        }
        Ok(())
    }

    /// Skips the part of the live image that was already replayed. Returns whether the live image
    /// is then exactly at `position`, and continues the recording there.
    fn meets_live(&mut self, position: i64) -> Result<bool, ArchiveError> {
        let live = self.live.as_mut().and_then(|live| live.image.as_mut());
        let (Some(image), Phase::Replaying(replay), Some(session), Some(origin)) = (
            live.filter(|image| !image.is_closed()),
            &mut self.phase,
            &mut self.session,
            &mut self.origin,
        ) else {
            (self.live, self.join_difference) = (None, None);
            return Ok(false);
        };
        self.join_difference
            .get_or_insert_with(|| image.position() - position);
        let mut differs = false;
        image.bounded_poll_fragments(position, usize::MAX, |it| {
            differs |= self.trail.contradicts(&it)
        });
        self.is_contradicted |= differs;
        let Some(stop) = replay.stop_position_beside(image, session, self.context.recording_id)?
        else {
            return Ok(false);
        };
        origin.stop_position = stop;
        Ok(image.position() == position && origin.is_continued_by(image) && !self.is_contradicted)
    }

    fn add_live(&mut self, now: Now) -> Result<(), ArchiveError> {
        self.live = Some(Feed::add(
            &self.aeron,
            &self.context.live_channel,
            self.context.live_stream_id,
        )?);
        self.wait_from(now);
        Ok(())
    }

    /// Returns the position of the live image, once there is one. A timeout is reported to the
    /// listener once, and the wait continues.
    fn live_at(&mut self, now: Now) -> Result<Option<i64>, ArchiveError> {
        let (Some(live), Some(origin)) = (&mut self.live, self.origin) else {
            return Ok(None);
        };
        let position = live
            .poll(|it| origin.choose(it))?
            .map(|image| image.position());
        self.live_position = self.live_position.max(position);
        if position.is_none()
            && let Err(late) = self.must_be_in_time("waiting for the live stream", now)
        {
            self.deadline_ns = i64::MAX;
            (self.listener)(PersistentEvent::Setback(late));
        }
        Ok(position)
    }

    fn await_live(&mut self, now: Now) -> Result<(), ArchiveError> {
        self.keep_session();
        let Some(live) = self.live_at(now)? else {
            return Ok(());
        };
        let position = self.position.unwrap_or(live);
        let image = self.live.as_ref().and_then(|live| live.image.as_ref());
        let continues =
            (self.origin.zip(image)).is_some_and(|(origin, it)| origin.is_continued_by(it));
        match live.cmp(&position) {
            Ordering::Equal if continues => {
                self.position = Some(position);
                self.join();
            }
            // The next descriptor shows whether this publication extends the recording.
            Ordering::Equal => {
                self.disconnect(Phase::BackingOff);
                self.deadline_ns = now.mono_ns + RETRY_DELAY_NS;
            }
            Ordering::Greater => self.begin_again(now),
            Ordering::Less => {
                let reason = format!(
                    "the live stream is at {live}, but position {position} has already been read"
                );
                self.disconnect(Phase::Failed(PersistentError::Other(reason)));
            }
        }
        Ok(())
    }

    fn join(&mut self) {
        self.enter(Phase::Live);
        let image = self.live.as_ref().and_then(|live| live.image.as_ref());
        let session_id = image.map(|image| image.info().session_id());
        if self.live_session.is_some() || session_id == self.recorded_session {
            self.live_session = session_id;
        }
        self.join_difference.get_or_insert(0);
        self.joined += 1;
        (self.listener)(PersistentEvent::LiveJoined);
    }

    fn stay_live(&mut self, now: Now) -> Result<(), ArchiveError> {
        self.keep_session();
        let polled = self.live.as_mut().map(|live| live.poll(|_| None));
        let image = polled.transpose()?.flatten().map(|image| &*image);
        if image.is_none_or(|image| image.is_closed()) {
            // The next publication may have the same session id.
            if image.is_some_and(|image| image.info().end_of_stream_position() < i64::MAX) {
                self.recorded_session = None;
            }
            self.begin_again(now);
            (self.listener)(PersistentEvent::LiveLeft);
        }
        Ok(())
    }

    /// Polls the control session, because an archive closes a session whose pings are not read. A
    /// lost session is only reconnected when it is next needed.
    fn keep_session(&mut self) {
        self.session
            .take_if(|session| session.poll(|_| {}).is_err());
    }
}
