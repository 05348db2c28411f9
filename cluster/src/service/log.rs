//! The service's subscription to the log (09 §14.3). It joins a log and reads it no further than
//! the commit position.

use taranis_runtime::{clock::Now, retry_backoff::RetryBackoff};
use taranis_transport::{
    client::{Aeron, Image, ImageHandlers, Pending, Subscription},
    log::{Action, Fragment, ImageAssembler},
    uri::{ChannelUri, keys},
};

use super::{error::ContainerError, missed::Missed, module::Join, node::Node};
use crate::{
    login::ArchiveLogin,
    quorum::Committed,
    snapshot::{ReplaySource, Replayed},
};

/// Pauses before a log that can't be subscribed to is tried again.
const FIRST_PAUSE_NS: i64 = 100_000_000;
const LONGEST_PAUSE_NS: i64 = 5_000_000_000;
/// Of a term, what a log may hold for a service that reads from the archive what comes before: publishers stop at half a term.
const HELD_PART: i64 = 8;

/// A log that is being joined. The order is kept until it is done: the consensus module may wait for the ack.
#[derive(Debug)]
pub(super) struct Joining {
    pub(super) join: Join,
    /// The consensus module was told that it is joined: the service has read so far.
    pub(super) is_joined: bool,
    backoff: RetryBackoff,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Add,
    Adding(Pending<Subscription>),
    AwaitImage(Box<Subscription>),
    /// The log has gone on without the service. It reads what it has missed; where that is little, the log waits behind it.
    Missed(Box<Missed>, Option<Box<JoinedLog>>),
    /// What was missed is read by now.
    Ahead(Box<JoinedLog>),
    /// Only while a step is being taken, and when nothing is left to be joined.
    Taken,
}

/// A log that is being read.
#[derive(Debug)]
pub(super) struct JoinedLog {
    image: Image,
    max_position: i64,
    /// The image lives as long as it.
    _source: Source,
    /// What is joined when this is read.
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

    /// One step further; the log once its image is there, or what of it comes before.
    ///
    /// An error is to be reported; the next turns try again.
    pub(super) fn poll(
        &mut self,
        node: &Node,
        archive: &ArchiveLogin,
        now: Now,
    ) -> Result<Option<JoinedLog>, ContainerError> {
        let (aeron, here) = (&node.aeron, node.log_position);
        match std::mem::replace(&mut self.step, Step::Taken) {
            Step::Add if !self.backoff.is_due(now.mono_ns) => self.step = Step::Add,
            Step::Add if self.join.recording_id.is_some() && here < self.join.log_position => {
                // A log before was over before the service had come to it.
                self.step = self.miss(self.join.log_position, None, (node, archive), now)?;
            }
            Step::Add => {
                let asked = self.subscribe(aeron, node.service_id);
                self.step = Step::Adding(asked.inspect_err(|_| self.fail(now))?);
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
                        // Who reads nothing of a log for long holds it up.
                        let is_near = begin.saturating_sub(here) <= log.held_at_most();
                        let ahead = is_near.then(|| Box::new(log));
                        self.step = self.miss(begin, ahead, (node, archive), now)?;
                    }
                    None => self.step = Step::AwaitImage(subscription),
                }
            }
            Step::Missed(mut missed, ahead) => match missed.poll(aeron, now) {
                Ok(Some(stretch)) => {
                    self.step = ahead.map_or(Step::Add, Step::Ahead);
                    return Ok(Some(stretch));
                }
                Ok(None) => self.step = Step::Missed(missed, ahead),
                Err(source) => {
                    self.fail(now);
                    return Err(ContainerError::MissedLog(source));
                }
            },
            Step::Ahead(log) if log.join_position() == here => return Ok(Some(*log)),
            // The recording has ended before.
            Step::Ahead(_) => self.fail(now),
            Step::Taken => {}
        }
        Ok(None)
    }

    /// Whether what it gave last is not all of the log.
    pub(super) const fn has_more(&self) -> bool {
        !matches!(self.step, Step::Taken)
    }

    /// Reads up to there from the archive.
    fn miss(
        &mut self,
        to: i64,
        ahead: Option<Box<JoinedLog>>,
        (node, archive): (&Node, &ArchiveLogin),
        now: Now,
    ) -> Result<Step, ContainerError> {
        let recording_id = self.join.recording_id.unwrap_or(-1);
        let stretch = (recording_id, node.log_position..to);
        match Missed::begin((&node.aeron, archive), stretch, now) {
            Ok(missed) => Ok(Step::Missed(Box::new(missed), ahead)),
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

    /// The channel must reach the driver as it came, but for the alias: its tags lead to the consensus module's endpoint.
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
            image,
            max_position,
            _source: Source::Live(subscription),
            then: None,
        }
    }

    /// A stretch that was read from the archive.
    pub(super) fn missed(Replayed { image, source }: Replayed, end: i64) -> Self {
        Self {
            image,
            max_position: end,
            _source: Source::Archive(source),
            then: None,
        }
    }

    /// What is left of a log that was read in part.
    pub(super) fn followed_by(mut self, joining: Box<Joining>) -> Self {
        self.then = Some(joining);
        self
    }

    /// What is to be joined now that this is read.
    pub(super) fn take_next(&mut self) -> Option<Box<Joining>> {
        self.then.take()
    }

    /// Whether it is a part of a log, and more is to be joined.
    pub(super) const fn is_part(&self) -> bool {
        self.then.is_some()
    }

    /// How much of a log may wait for a reader without a word from anybody.
    fn held_at_most(&self) -> i64 {
        i64::from(self.image.info().shape().term_length()) / HELD_PART
    }

    /// Where its image began.
    pub(super) fn join_position(&self) -> i64 {
        self.image.info().join_position()
    }

    /// Up to where it was read.
    pub(super) fn position(&self) -> i64 {
        self.image.position()
    }

    /// Another log goes on from there. A module that does not wait may have told of several: what comes behind the first is not what this one has.
    pub(super) fn end_for(&mut self, next: &Join) {
        self.max_position = match next.recording_id {
            Some(_) => self.max_position.min(next.log_position),
            None => next.log_position,
        };
    }

    /// Whether there is nothing more to be read of it, after a poll that found nothing.
    pub(super) fn is_done(&self) -> bool {
        self.image.is_closed()
            || self.image.position() >= self.max_position
            || self.image.info().is_end_of_stream()
    }

    /// Gives whole events to the handler, as far as they are committed. The assembler is the caller's: the commit position can
    /// lie inside an event when one log ends and the next goes on (09 §13.4).
    pub(super) fn poll(
        &mut self,
        committed: Committed,
        fragment_limit: usize,
        assembler: &mut ImageAssembler,
        mut handler: impl FnMut(Fragment<'_>) -> Action,
    ) -> usize {
        let limit = committed.position().min(self.max_position);
        self.image
            .bounded_controlled_poll_fragments(limit, fragment_limit, |fragment| {
                assembler.on_controlled_fragment(fragment, &mut handler)
            })
    }
}
