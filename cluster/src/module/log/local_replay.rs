//! Has the local archive replay a range of the log recording, and subscribes to that replay.

use std::ops::Range;

use taranis_archive::client::Replay;
use taranis_transport::client::{Aeron, Image, ImageHandlers, Pending, Subscription};

use crate::{
    archive_ops::{
        link::ArchiveLink,
        orders::{Kind, Order},
    },
    module::{channels, context::ModuleContext, error::ModuleError},
};

/// A replay of the log from position `from` to position `to`, on the replay channel.
#[derive(Debug)]
pub(crate) struct LocalReplay {
    from: i64,
    to: i64,
    order: Order,
    /// The session id and channel of the replay's stream, once it has started.
    session_id: i32,
    channel: String,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Start,
    Subscribe(Pending<Subscription>),
    Image(Box<Subscription>),
    /// The image has been handed out.
    Open,
}

impl LocalReplay {
    pub(crate) fn new(from: i64, to: i64) -> Self {
        Self {
            from,
            to,
            order: Order::new(Kind::Replay),
            session_id: 0,
            channel: String::new(),
            step: Step::Start,
        }
    }

    /// Returns the part of the log that is replayed.
    pub(crate) const fn range(&self) -> Range<i64> {
        self.from..self.to
    }

    pub(crate) const fn order(&self) -> &Order {
        &self.order
    }

    pub(crate) const fn session_id(&self) -> i32 {
        self.session_id
    }

    pub(crate) fn channel(&self) -> &str {
        &self.channel
    }

    /// Returns the image once, with the subscription that keeps it open. Later polls only check
    /// that the replay has not failed.
    pub(crate) fn poll(
        &mut self,
        aeron: &Aeron,
        context: &ModuleContext,
        archive: &mut ArchiveLink,
        recording_id: Option<i64>,
    ) -> Result<Option<(Image, Subscription)>, ModuleError> {
        if !matches!(self.step, Step::Start) {
            archive.check(&self.order)?;
        }
        self.step = match std::mem::replace(&mut self.step, Step::Open) {
            Step::Start => {
                let replay = Replay {
                    recording_id: recording_id.unwrap_or(-1),
                    position: self.from,
                    length: self.to.saturating_sub(self.from),
                    channel: &context.replay_channel,
                    stream_id: context.replay_stream_id,
                    limit_counter_id: None,
                };
                match archive.start(&mut self.order, |session| session.replay(&replay))? {
                    Some(replay_id) => Step::Subscribe(self.subscribe(aeron, context, replay_id)?),
                    None => Step::Start,
                }
            }
            Step::Subscribe(mut pending) => match pending.poll()? {
                Some(subscription) => Step::Image(Box::new(subscription)),
                None => Step::Subscribe(pending),
            },
            Step::Image(mut subscription) => {
                if let Some(image) = subscription.take_image_by_session_id(self.session_id) {
                    return Ok(Some((image, *subscription)));
                }
                Step::Image(subscription)
            }
            Step::Open => Step::Open,
        };
        Ok(None)
    }

    fn subscribe(
        &mut self,
        aeron: &Aeron,
        context: &ModuleContext,
        replay_id: i64,
    ) -> Result<Pending<Subscription>, ModuleError> {
        // The session id is the low 32 bits of the replay id.
        self.session_id = replay_id as i32;
        self.channel = channels::of_session(&context.replay_channel, self.session_id)?;
        let (stream_id, handlers) = (context.replay_stream_id, ImageHandlers::default());
        Ok(aeron.async_add_subscription(&self.channel, stream_id, handlers)?)
    }
}
