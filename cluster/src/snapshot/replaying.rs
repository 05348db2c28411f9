//! A non-blocking state machine that requests a replay of part of a recording and waits for its
//! image.

use std::ops::Range;

use taranis_archive::client::{ArchiveError, Replay, Session};
use taranis_transport::{
    client::{Aeron, Image, ImageHandlers, Pending, Subscription},
    uri::ChannelUri,
};

use super::{
    REPLAY_CHANNEL, REPLAY_STREAM,
    error::SnapshotError,
    record::{Visit, hear, is_temporary},
};

/// A replay that is asked for. Poll it until its image is there.
#[derive(Debug)]
pub(crate) struct Replaying {
    recording_id: i64,
    stretch: Range<i64>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Ask(Visit),
    Asked(Visit, i64),
    Subscribe(Visit, i32, Pending<Subscription>),
    Image(Visit, i32, Box<Subscription>),
    /// Only while a step is being taken.
    Taken,
}

/// A replay that can be read.
#[derive(Debug)]
pub(crate) struct Replayed {
    pub(crate) image: Image,
    pub(crate) source: ReplaySource,
}

/// Image and replay live as long as it.
#[derive(Debug)]
pub(crate) struct ReplaySource {
    _subscription: Box<Subscription>,
    _visit: Visit,
}

impl Replaying {
    /// Of a recording, from one position to another. The rest of what is still being recorded comes as it is.
    pub(crate) const fn new(
        session: Box<Session>,
        (recording_id, stretch): (i64, Range<i64>),
    ) -> Self {
        Self {
            recording_id,
            stretch,
            step: Step::Ask(Visit::of(session)),
        }
    }

    /// One step further.
    pub(crate) fn poll(&mut self, aeron: &Aeron) -> Result<Option<Replayed>, SnapshotError> {
        self.step = match std::mem::replace(&mut self.step, Step::Taken) {
            Step::Ask(mut visit) => {
                let replay = Replay {
                    recording_id: self.recording_id,
                    position: self.stretch.start,
                    length: self.stretch.end.saturating_sub(self.stretch.start),
                    channel: REPLAY_CHANNEL,
                    stream_id: REPLAY_STREAM,
                    limit_counter_id: None,
                };
                match unless_busy(visit.session().replay(&replay))? {
                    Some(correlation_id) => Step::Asked(visit, correlation_id),
                    None => Step::Ask(visit),
                }
            }
            Step::Asked(mut visit, correlation_id) => {
                match hear(visit.session(), correlation_id)? {
                    Some(replay_id) => {
                        // The low half of a replay's id is the session of its stream.
                        let session_id = replay_id as i32;
                        let mut channel = ChannelUri::parse(REPLAY_CHANNEL)?;
                        channel.set_session_id(session_id)?;
                        let (channel, handlers) = (channel.to_string(), ImageHandlers::default());
                        let pending =
                            aeron.async_add_subscription(&channel, REPLAY_STREAM, handlers)?;
                        Step::Subscribe(visit, session_id, pending)
                    }
                    None => Step::Asked(visit, correlation_id),
                }
            }
            Step::Subscribe(visit, session_id, mut pending) => match pending.poll()? {
                Some(subscription) => Step::Image(visit, session_id, Box::new(subscription)),
                None => Step::Subscribe(visit, session_id, pending),
            },
            Step::Image(visit, session_id, mut subscription) => {
                match subscription.take_image_by_session_id(session_id) {
                    Some(image) => {
                        let source = ReplaySource {
                            _subscription: subscription,
                            _visit: visit,
                        };
                        return Ok(Some(Replayed { image, source }));
                    }
                    None => Step::Image(visit, session_id, subscription),
                }
            }
            Step::Taken => Step::Taken,
        };
        Ok(None)
    }
}

/// The correlation id of a request; none where it was not sent yet.
pub(super) fn unless_busy(asked: Result<i64, ArchiveError>) -> Result<Option<i64>, SnapshotError> {
    match asked {
        Ok(correlation_id) => Ok(Some(correlation_id)),
        Err(error) if is_temporary(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
