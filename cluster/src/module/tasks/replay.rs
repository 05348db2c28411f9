//! The task that replays the local log recording to this member and its services (09 §13.3).

use std::ops::Range;

use taranis_transport::client::{Aeron, ImageHandlers, Pending, Subscription};

use super::{Polled, Progress, TaskNeeds, join_services::JoinServices};
use crate::{
    archive_ops::{
        link::ArchiveLink,
        orders::{Kind, Order},
    },
    consensus::election::{Outcome, Role},
    module::{channels, context::ModuleContext, error::ModuleError, log::Reading},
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

    pub(super) fn poll(&mut self, needs: &mut TaskNeeds<'_>) -> Polled {
        if !matches!(self.step, Step::Start) {
            needs.archive.check(&self.order)?;
        }
        self.step = match std::mem::replace(&mut self.step, Step::Transition) {
            Step::Start => match start(
                needs.archive,
                needs.context,
                &mut self.order,
                needs.recording.id(),
                self.from..self.to,
            )? {
                Some(replay_id) => {
                    self.session_id = session_of(replay_id);
                    let (channel, pending) =
                        subscribe(needs.aeron, needs.context, self.session_id)?;
                    Step::Subscribe(channel, pending)
                }
                None => Step::Start,
            },
            Step::Subscribe(channel, mut pending) => match pending.poll()? {
                Some(subscription) => Step::Image(channel, Box::new(subscription)),
                None => Step::Subscribe(channel, pending),
            },
            Step::Image(channel, subscription) => self.take_image(needs, channel, subscription)?,
            Step::Services(mut join) => {
                if join.poll(needs)? {
                    needs.log.read_up_to(self.to);
                    Step::Read
                } else {
                    Step::Services(join)
                }
            }
            Step::Read => {
                if let Some(outcome) = self.read(needs) {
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
        needs: &mut TaskNeeds<'_>,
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
        needs.log.replace_reading(Some(Reading {
            image,
            is_live: false,
            end: self.from,
            _subscription: Some(*subscription),
        }));
        Ok(Step::Services(JoinServices {
            log_position: self.from,
            max_log_position: self.to,
            session_id: self.session_id,
            stream_id: needs.context.replay_stream_id,
            is_startup: true,
            role: Role::Follower,
            channel,
            replay: Some(self.order.clone()),
            requested_ns: None,
        }))
    }

    /// Returns the outcome once the replay has been read to its end, or has closed early.
    fn read(&self, needs: &mut TaskNeeds<'_>) -> Option<Outcome> {
        let outcome =
            if needs.log.is_held() {
                return None;
            } else if needs.log.applied() >= self.to {
                Outcome::Done
            } else if needs.log.reading().is_none_or(|reading| {
                reading.image.is_closed() && reading.image.position() < self.to
            }) {
                Outcome::Failed
            } else {
                return None;
            };
        needs.log.replace_reading(None);
        Some(outcome)
    }
}

/// Requests a replay on the replay channel, and returns the replay id once it has started.
pub(super) fn start(
    archive: &mut ArchiveLink,
    context: &ModuleContext,
    order: &mut Order,
    recording_id: Option<i64>,
    range: Range<i64>,
) -> Result<Option<i64>, ModuleError> {
    let replay = taranis_archive::client::Replay {
        recording_id: recording_id.unwrap_or(-1),
        position: range.start,
        length: range.end.saturating_sub(range.start),
        channel: &context.replay_channel,
        stream_id: context.replay_stream_id,
        limit_counter_id: None,
    };
    Ok(archive.start(order, |session| session.replay(&replay))?)
}

/// Subscribes to a replay's stream.
pub(super) fn subscribe(
    aeron: &Aeron,
    context: &ModuleContext,
    session_id: i32,
) -> Result<(String, Pending<Subscription>), ModuleError> {
    let channel = channels::of_session(&context.replay_channel, session_id)?;
    let stream_id = context.replay_stream_id;
    let handlers = ImageHandlers::default();
    let pending = aeron.async_add_subscription(&channel, stream_id, handlers)?;
    Ok((channel, pending))
}

/// Returns the session id of a replay's stream, which is the low 32 bits of the replay id.
pub(super) fn session_of(replay_id: i64) -> i32 {
    let low = replay_id & i64::from(u32::MAX);
    u32::try_from(low).unwrap_or_default().cast_signed()
}
