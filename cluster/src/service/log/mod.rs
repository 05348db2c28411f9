//! The service's subscription to the log (09 §14.3). It joins a log and reads it no further than
//! the commit position.

pub(super) mod burst;
pub(super) mod commit;
mod missed;

use taranis_runtime::{clock::Now, retry_backoff::RetryBackoff};
use taranis_transport::{
    client::{Aeron, Image, ImageHandlers, Pending, Subscription},
    log::{Action, Fragment, ImageAssembler},
    uri::{ChannelUri, keys},
};

use super::{error::ContainerError, module::Join, state::ServiceState};
use crate::{
    archive_ops::{
        login::ArchiveLogin,
        snapshot::{ReplaySource, Replayed},
    },
    consensus::quorum::Committed,
};
use missed::MissedReplay;

/// The initial backoff before a failed attempt to join a log is retried.
const FIRST_PAUSE_NS: i64 = 100_000_000;
const LONGEST_PAUSE_NS: i64 = 5_000_000_000;
/// The live log stays subscribed during a catch-up replay only if the missed range is at most the
/// term length divided by this value. The unread subscription would stall the publisher once it is
/// half a term behind.
const CATCH_UP_TERM_DIVISOR: i64 = 8;

/// The state of joining a log. The join request is kept until it completes, because the consensus
/// module may be waiting for the ack.
#[derive(Debug)]
pub(crate) struct Joining {
    pub(super) join: Join,
    /// Whether the service has reached the join position and acknowledged the join.
    pub(super) is_joined: bool,
    backoff: RetryBackoff,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Add,
    Adding(Pending<Subscription>),
    AwaitImage(Box<Subscription>),
    /// The log has advanced without the service, which replays the missed range. If that range is
    /// short, the live log is kept to be read next.
    MissedReplay(Box<MissedReplay>, Option<Box<JoinedLog>>),
    /// The missed range has been read, and the live log is next.
    Ahead(Box<JoinedLog>),
    /// A placeholder during a state transition, and the final state once the live log is joined.
    Vacant,
}

/// A log that the service is reading, either live or replayed from the archive.
#[derive(Debug)]
pub(crate) struct JoinedLog {
    image: Image,
    /// The position at which the last poll ended, and at which the next entry must begin.
    read_to: i64,
    max_position: i64,
    /// Keeps the image alive.
    _source: Source,
    /// The join to resume when this part of the log has been read.
    then: Option<Box<Joining>>,
}

#[derive(Debug)]
enum Source {
    Live(#[expect(dead_code, reason = "held for its drop")] Box<Subscription>),
    Archive(#[expect(dead_code, reason = "held for its drop")] ReplaySource),
}

impl Joining {
    pub(super) fn new(join: Join) -> Self {
        Self {
            join,
            is_joined: false,
            backoff: RetryBackoff::new(FIRST_PAUSE_NS, LONGEST_PAUSE_NS),
            step: Step::Add,
        }
    }

    /// Advances the join. Returns the live log once its image is available, or first a replay of
    /// the range that the service has missed.
    ///
    /// The caller should report an error. Later calls retry.
    pub(super) fn poll(
        &mut self,
        state: &ServiceState,
        archive: &ArchiveLogin,
        now: Now,
    ) -> Result<Option<JoinedLog>, ContainerError> {
        let (aeron, here) = (state.aeron(), state.standing().log_position);
        match std::mem::replace(&mut self.step, Step::Vacant) {
            Step::Add if !self.backoff.is_due(now.mono_ns) => self.step = Step::Add,
            Step::Add if self.join.recording_id.is_some() && here < self.join.log_position => {
                // The service is behind the join position, because an earlier log ended before the
                // service had joined it. Replay the missed range first.
                self.step = self.miss(self.join.log_position, None, state, archive, now)?;
            }
            Step::Add => {
                let pending = self.subscribe(aeron, state.context().service_id);
                self.step = Step::Adding(pending.inspect_err(|_| self.fail(now))?);
            }
            Step::Adding(mut pending) => match pending.poll() {
                Ok(Some(subscription)) => self.step = Step::AwaitImage(Box::new(subscription)),
                Ok(None) => self.step = Step::Adding(pending),
                Err(source) => {
                    self.fail(now);
                    let channel = self.join.channel.clone();
                    return Err(ContainerError::JoinLog { channel, source });
                }
            },
            Step::AwaitImage(mut subscription) => {
                match subscription.take_image_by_session_id(self.join.session_id) {
                    Some(image) => {
                        let log = JoinedLog::live(image, subscription, self.join.max_log_position);
                        let begin = log.join_position();
                        if self.join.recording_id.is_none() || begin <= here {
                            return Ok(Some(log));
                        }
                        // Keep the live image only if the replay is short: an image that is left
                        // unread for long back-pressures the log.
                        let is_near = begin.saturating_sub(here) <= log.max_catch_up_length();
                        let ahead = is_near.then(|| Box::new(log));
                        self.step = self.miss(begin, ahead, state, archive, now)?;
                    }
                    None => self.step = Step::AwaitImage(subscription),
                }
            }
            Step::MissedReplay(mut missed, ahead) => match missed.poll(aeron, now) {
                Ok(Some(stretch)) => {
                    self.step = ahead.map_or(Step::Add, Step::Ahead);
                    return Ok(Some(stretch));
                }
                Ok(None) => self.step = Step::MissedReplay(missed, ahead),
                Err(source) => {
                    self.fail(now);
                    return Err(ContainerError::MissedLog(source));
                }
            },
            Step::Ahead(log) if log.join_position() == here => return Ok(Some(*log)),
            // The replay ended before the join position of the live log.
            Step::Ahead(_) => self.fail(now),
            Step::Vacant => {}
        }
        Ok(None)
    }

    /// Returns whether more of the log follows the part that `poll` returned last.
    pub(super) const fn has_more(&self) -> bool {
        !matches!(self.step, Step::Vacant)
    }

    /// Starts an archive replay of the missed range, from the service's position up to `to`.
    /// `ahead` is the live log to read afterwards, if it stays subscribed.
    fn miss(
        &mut self,
        to: i64,
        ahead: Option<Box<JoinedLog>>,
        state: &ServiceState,
        archive: &ArchiveLogin,
        now: Now,
    ) -> Result<Step, ContainerError> {
        let recording_id = self.join.recording_id.unwrap_or(-1);
        let stretch = state.standing().log_position..to;
        match MissedReplay::begin(state.aeron(), archive, recording_id, stretch, now) {
            Ok(missed) => Ok(Step::MissedReplay(Box::new(missed), ahead)),
            Err(source) => {
                self.fail(now);
                Err(ContainerError::MissedLog(source))
            }
        }
    }

    fn fail(&mut self, now: Now) {
        self.backoff.failed(now.mono_ns);
        self.step = Step::Add;
    }

    /// Subscribes to the log. Except for the alias, the channel must reach the driver unchanged,
    /// because its tags refer to the consensus module's endpoint.
    fn subscribe(
        &self,
        aeron: &Aeron,
        service_id: i32,
    ) -> Result<Pending<Subscription>, ContainerError> {
        let mut channel = ChannelUri::parse(&self.join.channel)?;
        channel.put(keys::ALIAS, &format!("log-sc-{service_id}"))?;
        let (channel, stream_id) = (channel.to_string(), self.join.stream_id);
        Ok(aeron.async_add_subscription(&channel, stream_id, ImageHandlers::default())?)
    }
}

impl JoinedLog {
    fn live(image: Image, subscription: Box<Subscription>, max_position: i64) -> Self {
        Self {
            read_to: image.info().join_position(),
            image,
            max_position,
            _source: Source::Live(subscription),
            then: None,
        }
    }

    /// Wraps an archive replay of the log that ends at `end`.
    pub(super) fn missed(Replayed { image, source }: Replayed, end: i64) -> Self {
        Self {
            read_to: image.info().join_position(),
            image,
            max_position: end,
            _source: Source::Archive(source),
            then: None,
        }
    }

    /// Sets the join to resume when this part of the log has been read.
    pub(super) fn followed_by(mut self, joining: Box<Joining>) -> Self {
        self.then = Some(joining);
        self
    }

    /// Takes the join to resume now that this part has been read.
    pub(super) fn take_next(&mut self) -> Option<Box<Joining>> {
        self.then.take()
    }

    /// Returns whether this is only a part of the log, with more to join afterwards.
    pub(super) const fn is_part(&self) -> bool {
        self.then.is_some()
    }

    /// Returns the longest missed range, in bytes, for which this image may be left unread.
    fn max_catch_up_length(&self) -> i64 {
        i64::from(self.image.info().shape().term_length()) / CATCH_UP_TERM_DIVISOR
    }

    pub(super) fn join_position(&self) -> i64 {
        self.image.info().join_position()
    }

    /// Returns the position up to which the log has been read.
    pub(super) fn position(&self) -> i64 {
        self.image.position()
    }

    /// Makes this log end at the position at which the `next` one begins. A consensus module that
    /// does not wait for services may announce several logs. The lowest of their start positions
    /// then applies, because a later leader has replaced this log's data beyond that position.
    pub(super) fn end_for(&mut self, next: &Join) {
        self.max_position = match next.recording_id {
            Some(_) => self.max_position.min(next.log_position),
            None => next.log_position,
        };
    }

    /// Returns whether a poll would advance, or the log has ended.
    #[inline]
    pub(super) fn has_work(&self, committed: Committed) -> bool {
        self.image.position() < committed.position() && self.image.has_data() || self.is_done()
    }

    /// Returns whether the log has ended. Call it after a poll that found nothing.
    #[inline]
    pub(super) fn is_done(&self) -> bool {
        self.image.is_closed()
            || self.image.position() >= self.max_position
            || self.image.info().is_end_of_stream()
    }

    /// Passes reassembled events to `handler`, up to the commit position. The caller owns the
    /// assembler, because the commit position can lie inside an event when one log ends and the
    /// next begins (09 §13.4).
    ///
    /// # Errors
    /// Fails, and reads nothing, unless the image continues where the last poll has ended. Within a
    /// poll, each frame begins where the one before it ends.
    pub(super) fn poll(
        &mut self,
        committed: Committed,
        fragment_limit: usize,
        assembler: &mut ImageAssembler,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> Result<usize, ContainerError> {
        let (begin, expected) = (self.image.position(), self.read_to);
        if begin != expected {
            return Err(ContainerError::LogMoved { begin, expected });
        }
        let limit = committed.position().min(self.max_position);
        let polled = (self.image).bounded_controlled_poll_copies(limit, fragment_limit, |it| {
            assembler.on_controlled_fragment(it, &mut handler)
        });
        self.read_to = self.image.position();
        Ok(polled)
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;

    use super::*;
    use crate::test_driver::{CYCLES_MAX, TestDriver};

    #[test]
    fn an_entry_does_not_change_under_a_callback_for_which_the_driver_has_stopped_waiting() {
        let dir = FreshDir::in_shm("log-overtaken");
        let (mut driver, aeron) = TestDriver::start(&dir);
        let channel = "aeron:ipc?term-length=64k";
        let [mut own, mut other, unused] = [1, 1, 2].map(|stream_id| {
            let adding = aeron.async_add_subscription(channel, stream_id, ImageHandlers::default());
            driver.wait(adding.unwrap())
        });
        let publication = driver.wait(aeron.async_add_publication(channel, 1).unwrap());
        let mut offer_up_to = |end, entry: &[u8]| {
            let has_reached = (0..CYCLES_MAX).any(|_| {
                driver.turn();
                other.poll(10, |_| {});
                publication.offer(entry).is_ok_and(|it| it >= end)
            });
            assert!(has_reached);
        };
        offer_up_to(0, b"entry");
        let image = own.take_image_by_session_id(publication.session_id());
        let mut log = JoinedLog::live(image.unwrap(), Box::new(unused), i64::MAX);
        let (committed, mut assembler) = (Committed::read_by_service(64), Default::default());
        let polled = log.poll(committed, 1, &mut assembler, |entry| {
            own.close();
            offer_up_to(4 * 65_536, &[7; 8_000]);
            assert_eq!(std::hint::black_box(entry.payload), b"entry");
            Action::Continue
        });
        assert_eq!(polled.unwrap(), 1);
    }

    #[test]
    fn an_entry_that_does_not_begin_where_the_last_one_ended_is_refused() {
        let dir = FreshDir::in_shm("log-moved");
        let (mut driver, aeron) = TestDriver::start(&dir);
        let adding = aeron.async_add_subscription("aeron:ipc", 1, ImageHandlers::default());
        let mut subscription = Box::new(driver.wait(adding.unwrap()));
        let publication = driver.wait(aeron.async_add_publication("aeron:ipc", 1).unwrap());
        let mut offers = (0..CYCLES_MAX).filter_map(|_| {
            driver.turn();
            publication.offer(b"entry").ok()
        });
        assert_eq!(offers.nth(2), Some(192));
        let image = subscription.take_image_by_session_id(publication.session_id());
        let mut log = JoinedLog::live(image.unwrap(), subscription, i64::MAX);

        let (committed, mut assembler) = (Committed::read_by_service(192), Default::default());
        let polled = log.poll(committed, 1, &mut assembler, |_| Action::Continue);
        assert_eq!(polled.unwrap(), 1);
        log.image.commit(128);
        let polled = log.poll(committed, 1, &mut assembler, |_| panic!("it is applied"));
        let text = polled.unwrap_err().to_string();
        assert!(
            text.contains("at position 128, but its last entry has ended at 64"),
            "{text}"
        );
    }
}
