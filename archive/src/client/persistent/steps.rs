//! The state transitions of a persistent subscription.

use std::cmp::Ordering;

use taranis_runtime::clock::Now;

use super::{
    PersistentError, PersistentEvent, PersistentSubscription, Phase, StartFrom,
    cursor::CursorMaker,
    feeds::{Feed, ReplayFeed},
    live::{LiveFeed, Origin},
};
use crate::{
    client::{ArchiveError, Connect, Recording, listing::Listing},
    error::ErrorCode,
};

/// The delay between a recoverable error and the next attempt.
const RETRY_DELAY_NS: i64 = 100_000_000;
/// The interval at which a waiting subscription lists its recording, unless a live image suggests a change.
const IDLE_LISTING_NS: i64 = 1_000_000_000;

/// The words by which archives tell apart refusals that have the same code (07 §7.1, §7.3).
const PURGED: &str = "less than recording start position";
const NO_FRAME: &str = "does not point to a valid frame";
const NO_SUBSCRIBER: &str = "no connection established";

impl PersistentSubscription {
    pub(super) fn work(&mut self, now: Now) {
        self.foreign.take_if(|it| !it.discard());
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
                Some(ErrorCode::InvalidPosition) => Some(match &self.resumption {
                    Some(it) => it.refusal(self.context.recording_id, message),
                    None => PersistentError::InvalidPosition(message.clone()),
                }),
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
        (self.origin).is_some_and(|it| Some(it.session_id) == self.live_session)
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

    /// Ends a poll that has `taken` fragments, and has not confirmed the cursor.
    #[cold]
    pub(super) fn judge_resumption(
        &mut self,
        differs: bool,
        taken: usize,
        now: Now,
    ) -> Result<usize, PersistentError> {
        if taken > 0 {
            self.wait_from(now);
        }
        let Some(resumption) = &self.resumption else {
            return Ok(taken);
        };
        let why = if differs
            || self
                .position
                .is_some_and(|read| read >= resumption.cursor.position())
        {
            "it has other messages before that"
        } else if now.mono_ns > self.deadline_ns {
            "it does not reach that far"
        } else {
            return Ok(taken);
        };
        let failure = resumption.refusal(self.context.recording_id, why);
        self.disconnect(Phase::Failed(failure.clone()));
        Err(failure)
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
                    (self.session, self.is_in_doubt) = (Some(session), true);
                    self.begin_again(now);
                }
            }
            Phase::Describing => self.describe(now)?,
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
        self.listing = Listing::default();
        if !self.is_live() {
            self.drop_live();
        }
    }

    pub(super) fn disconnect(&mut self, phase: Phase) {
        self.enter(phase);
        if let Some(session) = self.session.take() {
            session.close();
        }
    }

    fn begin_again(&mut self, now: Now) {
        self.enter(Phase::Describing);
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

    /// Reports a timeout to the listener once, for a wait that continues.
    fn report_if_late(&mut self, waiting_for: &'static str, now: Now) {
        if let Err(late) = self.must_be_in_time(waiting_for, now) {
            self.deadline_ns = i64::MAX;
            (self.listener)(PersistentEvent::Setback(late));
        }
    }

    /// Passes the archive's messages to the listing and to the replay.
    fn poll_session(&mut self) -> Result<(), ArchiveError> {
        let session = self.session.as_mut().ok_or(ArchiveError::Disconnected)?;
        let polled = session.poll(|incoming| {
            self.listing.on_incoming(&incoming);
            if let Phase::Replaying(replay) = &mut self.phase {
                replay.on_incoming(incoming);
            }
        })?;
        if polled == 0 && !session.is_response_connected() {
            return Err(ArchiveError::Disconnected);
        }
        Ok(())
    }

    /// Asks for the recording's descriptor, and returns it once it has arrived.
    fn descriptor(&mut self, now: Now) -> Result<Option<Recording>, ArchiveError> {
        let session = self.session.as_mut().ok_or(ArchiveError::Disconnected)?;
        let recording = self.listing.by_id(session, self.context.recording_id)?;
        if recording.is_some() {
            self.listed_ns = now.mono_ns;
        }
        Ok(recording)
    }

    /// Searches for the recording by its name, until a publisher has started it.
    fn search(&mut self, now: Now) -> Result<(), ArchiveError> {
        if let (Some(name), Some(session)) = (&self.name, &mut self.session)
            && now.mono_ns >= self.listed_ns + RETRY_DELAY_NS
            && let Some(found) = (self.listing).by_name(session, name, self.context.recording_id)?
        {
            self.listed_ns = now.mono_ns;
            if let Some(newest) = found.last() {
                (self.context.recording_id, self.name) = (newest.recording_id, None);
                self.wait_from(now);
            }
        }
        self.report_if_late("waiting for a recording with this name", now);
        Ok(())
    }

    fn describe(&mut self, now: Now) -> Result<(), ArchiveError> {
        self.poll_session()?;
        if self.name.is_some() {
            return self.search(now);
        }
        let Some(recording) = self.descriptor(now)? else {
            return self.must_be_in_time("listing the recording", now);
        };
        match self.needs_replay(&recording) {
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
        if let Some(resumption) = &mut self.resumption {
            let from = resumption.begin(recording, self.trail.may_have_gaps())?;
            self.resumption.take_if(|it| it.cursor.position() == from);
            self.trail.clear();
            (self.position, self.cursors) = (Some(from), CursorMaker::default());
        }
        let former = self.origin.replace(Origin::of(recording));
        let is_extended = former.is_some_and(|it| it.session_id != recording.session_id);
        let is_in_doubt = std::mem::take(&mut self.is_in_doubt) || is_extended;
        if is_in_doubt || self.trail.awaited().is_some() {
            self.trail.rewind(start);
            let read_to = self.position.max(self.trail.end());
            self.position = self.trail.awaited().or(read_to);
        }
        let position = match (self.position, self.context.start) {
            (Some(position), _) | (None, StartFrom::UncheckedPosition(position)) => position,
            (None, StartFrom::Cursor(cursor)) => cursor.position(),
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
        self.poll_session()?;
        let (Phase::Replaying(replay), Some(session), Some(position)) =
            (&mut self.phase, &mut self.session, self.position)
        else {
            return Err(ArchiveError::Disconnected);
        };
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
            && self.resumption.is_none()
            && replay.has_caught_up(session, self.context.recording_id)?
        {
            self.add_live(now)?;
        }
        if self.live_at(now)?.is_some() && self.meets_live(position, now)? {
            self.join();
        } else if is_over {
            self.begin_again(now);
        }
        Ok(())
    }

    /// Skips the part of the live image that was already replayed. Returns whether the live image
    /// is then exactly at `position`, and continues the recording there.
    fn meets_live(&mut self, position: i64, now: Now) -> Result<bool, ArchiveError> {
        let live = self.live.as_mut().and_then(LiveFeed::image);
        let Some(image) = live.filter(|image| !image.is_closed()) else {
            self.drop_live();
            return Ok(false);
        };
        self.join_difference
            .get_or_insert_with(|| image.position() - position);
        let mut differs = false;
        image.bounded_poll_fragments(position, usize::MAX, |it| {
            differs |= self.trail.contradicts(&it)
        });
        let is_there = image.position() == position;
        if differs {
            self.reject_live();
            return Ok(false);
        }
        Ok(self.continues(now)? == Some(true) && is_there)
    }

    /// Returns whether the live image continues the recording, once a descriptor has arrived that was
    /// asked for after the image had appeared. If the recording has changed by then, the subscription
    /// begins again.
    fn continues(&mut self, now: Now) -> Result<Option<bool>, ArchiveError> {
        if self.live.as_ref().is_some_and(|it| !it.is_checked) {
            let Some(origin) = self.descriptor(now)?.as_ref().map(Origin::of) else {
                return Ok(None);
            };
            if self.origin != Some(origin) {
                self.on_change(now);
                return Ok(None);
            }
        }
        let (Some(live), Some(origin)) = (&mut self.live, self.origin) else {
            return Ok(None);
        };
        live.is_checked = true;
        Ok(live.image().map(|image| origin.is_continued_by(image)))
    }

    /// Begins again, because the recording has stopped, or has been truncated or extended.
    fn on_change(&mut self, now: Now) {
        self.is_in_doubt = true;
        self.begin_again(now);
    }

    fn drop_live(&mut self) -> Option<LiveFeed> {
        self.join_difference = None;
        self.live.take()
    }

    fn reject_live(&mut self) {
        self.foreign = self.drop_live().map(LiveFeed::reject);
        self.live_position = None;
    }

    fn add_live(&mut self, now: Now) -> Result<(), ArchiveError> {
        let (channel, stream_id) = (&self.context.live_channel, self.context.live_stream_id);
        self.live = Some(LiveFeed::new(Feed::add(&self.aeron, channel, stream_id)?));
        self.wait_from(now);
        Ok(())
    }

    /// Returns the position of the live image, once there is one. A timeout is reported to the
    /// listener once, and the wait continues.
    fn live_at(&mut self, now: Now) -> Result<Option<i64>, ArchiveError> {
        let (Some(live), Some(origin)) = (&mut self.live, self.origin) else {
            return Ok(None);
        };
        let had_image = live.image().is_some();
        let position = (live.poll(origin, self.foreign.as_ref())?).map(|image| image.position());
        self.live_position = self.live_position.max(position);
        match position {
            None => self.report_if_late("waiting for the live stream", now),
            // The answer to an earlier request says nothing about this image.
            Some(_) if !had_image => self.listing = Listing::default(),
            Some(_) => {}
        }
        Ok(position)
    }

    /// Lists the recording at intervals, because a publisher may extend it with another session id.
    fn watch_recording(&mut self, now: Now) -> Result<(), ArchiveError> {
        let has_successor = self.live.as_ref().is_some_and(|it| it.has_successor);
        let interval_ns = if has_successor {
            RETRY_DELAY_NS
        } else {
            IDLE_LISTING_NS
        };
        if now.mono_ns >= self.listed_ns + interval_ns
            && let Some(recording) = self.descriptor(now)?
        {
            let origin = Origin::of(&recording);
            if self.origin != Some(origin) {
                self.on_change(now);
            }
        }
        Ok(())
    }

    fn await_live(&mut self, now: Now) -> Result<(), ArchiveError> {
        self.poll_session()?;
        let Some(live) = self.live_at(now)? else {
            return self.watch_recording(now);
        };
        let Some(continues) = self.continues(now)? else {
            return Ok(());
        };
        let position = self.position.unwrap_or(live);
        match live.cmp(&position) {
            Ordering::Equal if continues => {
                self.position = Some(position);
                self.join();
            }
            Ordering::Equal => {
                self.reject_live();
                self.add_live(now)?;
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
        self.live_session = self.origin.map(|it| it.session_id);
        self.join_difference.get_or_insert(0);
        self.joined += 1;
        (self.listener)(PersistentEvent::LiveJoined);
    }

    fn stay_live(&mut self, now: Now) -> Result<(), ArchiveError> {
        self.keep_session();
        let live = self.live.as_mut().zip(self.origin);
        let polled = live.map(|(live, origin)| live.poll(origin, None));
        let image = polled.transpose()?.flatten().map(|image| &*image);
        if image.is_none_or(|image| image.is_closed()) {
            // The next publication may have the same session id.
            self.is_in_doubt |=
                image.is_some_and(|it| it.info().end_of_stream_position() < i64::MAX);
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
