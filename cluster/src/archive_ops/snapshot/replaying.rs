//! A non-blocking state machine that requests a replay of part of a recording and waits for its
//! image.

use std::ops::Range;

use taranis_archive::client::{ArchiveError, Replay, Session, unless_busy};
use taranis_transport::{
    client::{Aeron, Image, ImageHandlers, Pending, Subscription},
    uri::ChannelUri,
};

use super::{
    REPLAY_CHANNEL, REPLAY_STREAM,
    error::SnapshotError,
    record::{SessionGuard, poll_response},
};

/// A pending replay. Poll it until it returns the image.
#[derive(Debug)]
pub(crate) struct Replaying {
    recording_id: i64,
    stretch: Range<i64>,
    step: Step,
    /// The correlation id of the request, once the archive has accepted it.
    accepted: i64,
}

#[derive(Debug)]
enum Step {
    Request(SessionGuard),
    Requested(SessionGuard, i64),
    Subscribe(SessionGuard, i32, Pending<Subscription>),
    Image(SessionGuard, i32, Box<Subscription>),
    /// A placeholder during a state transition.
    Vacant,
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
    _guard: SessionGuard,
}

impl Replaying {
    /// Prepares a replay of a range of a recording. Any part of the range that is not yet recorded
    /// is replayed as it is recorded.
    pub(crate) const fn new(session: Box<Session>, recording_id: i64, stretch: Range<i64>) -> Self {
        Self {
            recording_id,
            stretch,
            step: Step::Request(SessionGuard::of(session)),
            accepted: -1,
        }
    }

    /// Advances the request, and returns the replay once its image is available.
    pub(crate) fn poll(&mut self, aeron: &Aeron) -> Result<Option<Replayed>, SnapshotError> {
        self.step = match std::mem::replace(&mut self.step, Step::Vacant) {
            Step::Request(mut guard) => {
                let replay = Replay {
                    recording_id: self.recording_id,
                    position: self.stretch.start,
                    length: self.stretch.end.saturating_sub(self.stretch.start),
                    channel: REPLAY_CHANNEL,
                    stream_id: REPLAY_STREAM,
                    limit_counter_id: None,
                };
                match unless_busy(guard.session().replay(&replay))? {
                    Some(correlation_id) => Step::Requested(guard, correlation_id),
                    None => Step::Request(guard),
                }
            }
            Step::Requested(mut guard, correlation_id) => {
                match poll_response(guard.session(), correlation_id)? {
                    Some(replay_id) => {
                        self.accepted = correlation_id;
                        // The low 32 bits of a replay session id are the Aeron session id of its
                        // image.
                        let session_id = replay_id as i32;
                        let mut channel = ChannelUri::parse(REPLAY_CHANNEL)?;
                        channel.set_session_id(session_id)?;
                        let (channel, handlers) = (channel.to_string(), ImageHandlers::default());
                        let pending =
                            aeron.async_add_subscription(&channel, REPLAY_STREAM, handlers)?;
                        Step::Subscribe(guard, session_id, pending)
                    }
                    None => Step::Requested(guard, correlation_id),
                }
            }
            Step::Subscribe(guard, session_id, mut pending) => match pending.poll()? {
                Some(subscription) => Step::Image(guard, session_id, Box::new(subscription)),
                None => Step::Subscribe(guard, session_id, pending),
            },
            Step::Image(mut guard, session_id, mut subscription) => {
                match subscription.take_image_by_session_id(session_id) {
                    Some(image) => {
                        let source = ReplaySource {
                            _subscription: subscription,
                            _guard: guard,
                        };
                        return Ok(Some(Replayed { image, source }));
                    }
                    // A replay that fails at once may be revoked before its image is seen.
                    None if poll_response(guard.session(), self.accepted).is_err_and(|it| {
                        matches!(it, SnapshotError::Archive(ArchiveError::Refused { .. }))
                    }) =>
                    {
                        return Err(SnapshotError::Ended {
                            recording_id: self.recording_id,
                        });
                    }
                    None => Step::Image(guard, session_id, subscription),
                }
            }
            Step::Vacant => Step::Vacant,
        };
        Ok(None)
    }
}
