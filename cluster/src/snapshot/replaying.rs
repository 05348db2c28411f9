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

/// A pending replay. Poll it until it returns the image.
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
    /// A placeholder during a state transition.
    Taken,
}

/// A replay whose image is ready to be read.
#[derive(Debug)]
pub(crate) struct Replayed {
    pub(crate) image: Image,
    pub(crate) source: ReplaySource,
}

/// The subscription and archive session that keep a replay and its image alive.
#[derive(Debug)]
pub(crate) struct ReplaySource {
    _subscription: Box<Subscription>,
    _visit: Visit,
}

impl Replaying {
    /// Prepares a replay of a range of a recording. Any part of the range that is not yet recorded
    /// is replayed as it is recorded.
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

    /// Advances the request, and returns the replay once its image is available.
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
                        // The low 32 bits of a replay session id are the Aeron session id of its
                        // image.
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

/// Returns the correlation id of a request, or `None` if sending it must be retried.
pub(super) fn unless_busy(asked: Result<i64, ArchiveError>) -> Result<Option<i64>, SnapshotError> {
    match asked {
        Ok(correlation_id) => Ok(Some(correlation_id)),
        Err(error) if is_temporary(&error) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
