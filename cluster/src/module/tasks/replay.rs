//! The task that replays the local log recording to this member and its services (09 §13.3).

use taranis_transport::client::{ImageHandlers, Pending, Subscription};

use super::{Polled, Progress, join_services::JoinServices};
use crate::{
    archive_ops::orders::{Kind, Order},
    consensus::election::{Outcome, Role},
    module::{channels, error::ModuleError, log::Reading, node::Node},
};

/// A task that replays a range of the log. The member's duty cycle reads the replayed image.
#[derive(Debug)]
pub(crate) struct Replay {
    from: i64,
    to: i64,
    session_id: i32,
    order: Order,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Start,
    Subscribe(String, Pending<Subscription>),
    Image(String, Box<Subscription>),
    Services(JoinServices),
    Read,
    /// A placeholder while the step is moved out to be advanced.
    Transition,
}

impl Replay {
    pub(crate) fn new(from: i64, to: i64) -> Self {
        Self {
            from,
            to,
            session_id: 0,
            order: Order::new(Kind::Replay),
            step: Step::Start,
        }
    }

    pub(super) fn poll(&mut self, node: &mut Node) -> Polled {
        if !matches!(self.step, Step::Start) {
            node.archive.check(&self.order)?;
        }
        self.step = match std::mem::replace(&mut self.step, Step::Transition) {
            Step::Start => match start(node, &mut self.order, self.from, self.to)? {
                Some(replay_id) => {
                    self.session_id = session_of(replay_id);
                    let (channel, pending) = subscribe(node, self.session_id)?;
                    Step::Subscribe(channel, pending)
                }
                None => Step::Start,
            },
            Step::Subscribe(channel, mut pending) => match pending.poll()? {
                Some(subscription) => Step::Image(channel, Box::new(subscription)),
                None => Step::Subscribe(channel, pending),
            },
            Step::Image(channel, subscription) => self.take_image(node, channel, subscription)?,
            Step::Services(mut join) => {
                if join.poll(node)? {
                    if let Some(reading) = &mut node.log.reading {
                        reading.end = self.to;
                    }
                    Step::Read
                } else {
                    Step::Services(join)
                }
            }
            Step::Read => {
                if let Some(outcome) = self.read(node) {
                    return Ok(Progress::Done(outcome));
                }
                Step::Read
            }
            Step::Transition => Step::Transition,
        };
        Ok(Progress::Pending)
    }

    fn take_image(
        &self,
        node: &mut Node,
        channel: String,
        mut subscription: Box<Subscription>,
    ) -> Result<Step, ModuleError> {
        let Some(image) = subscription.take_image_by_session_id(self.session_id) else {
            return Ok(Step::Image(channel, subscription));
        };
        let join = image.info().join_position();
        if join != self.from {
            let expected = self.from;
            return Err(ModuleError::JoinedElsewhere { join, expected });
        }
        // Set `end` to the start of the replay, so that this member reads nothing until the
        // services have joined.
        node.log.reading = Some(Reading {
            image,
            is_live: false,
            end: self.from,
            _subscription: Some(*subscription),
        });
        Ok(Step::Services(JoinServices {
            log_position: self.from,
            max_log_position: self.to,
            session_id: self.session_id,
            stream_id: node.context.replay_stream_id,
            is_startup: true,
            role: Role::Follower,
            channel,
            replay: Some(self.order.clone()),
            requested_ns: None,
        }))
    }

    /// Returns the outcome once the replay has been read to its end, or has closed early.
    fn read(&self, node: &mut Node) -> Option<Outcome> {
        let outcome =
            if node.holds_log {
                return None;
            } else if node.applied >= self.to {
                Outcome::Done
            } else if node.log.reading.as_ref().is_none_or(|reading| {
                reading.image.is_closed() && reading.image.position() < self.to
            }) {
                Outcome::Failed
            } else {
                return None;
            };
        node.log.reading = None;
        Some(outcome)
    }
}

/// Requests a replay on the replay channel, and returns the replay id once it has started.
pub(super) fn start(
    node: &mut Node,
    order: &mut Order,
    from: i64,
    to: i64,
) -> Result<Option<i64>, ModuleError> {
    let recording_id = node.recording.id().unwrap_or(-1);
    let channel = &node.context.replay_channel;
    let replay = taranis_archive::client::Replay {
        recording_id,
        position: from,
        length: to.saturating_sub(from),
        channel,
        stream_id: node.context.replay_stream_id,
        limit_counter_id: None,
    };
    Ok(node
        .archive
        .start(order, |session| session.replay(&replay))?)
}

/// Subscribes to a replay's stream.
pub(super) fn subscribe(
    node: &Node,
    session_id: i32,
) -> Result<(String, Pending<Subscription>), ModuleError> {
    let channel = channels::of_session(&node.context.replay_channel, session_id)?;
    let stream_id = node.context.replay_stream_id;
    let handlers = ImageHandlers::default();
    let pending = node
        .aeron
        .async_add_subscription(&channel, stream_id, handlers)?;
    Ok((channel, pending))
}

/// Returns the session id of a replay's stream, which is the low 32 bits of the replay id.
pub(super) fn session_of(replay_id: i64) -> i32 {
    let low = replay_id & i64::from(u32::MAX);
    u32::try_from(low).unwrap_or_default().cast_signed()
}
