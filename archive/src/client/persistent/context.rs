//! The settings, events and errors of a persistent subscription.

use super::RecordingCursor;
use crate::client::{ArchiveContext, ArchiveError};

/// The settings of a persistent subscription: the live stream and its recording.
#[derive(Clone, Debug)]
pub struct PersistentContext {
    /// The settings for connecting to the archive. Their message timeout applies to every wait.
    pub archive: ArchiveContext,
    /// The recording of the live stream. For a subscription [by name](super::PersistentSubscription::named),
    /// this is the lowest id that the recording may have, and usually 0.
    pub recording_id: i64,
    /// The position at which the subscription starts reading.
    pub start: StartFrom,
    /// The channel of the live stream. Other publications on it are ignored.
    pub live_channel: String,
    /// The stream id of the live stream.
    pub live_stream_id: i32,
    /// The channel for replays: IPC, UDP with a fixed port or port 0, or a response channel.
    pub replay_channel: String,
    /// The stream id for replays.
    pub replay_stream_id: i32,
}

/// The point at which a persistent subscription starts reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartFrom {
    /// The start of the recording.
    Start,
    /// The position at which the live stream is joined.
    Live,
    /// The place that an earlier reader has [saved](super::PersistentSubscription::cursor). The subscription
    /// fails unless the recording has what that reader has read.
    Cursor(RecordingCursor),
    /// A position, whatever the recording has before it. A reader that resumes this way misses messages if the
    /// recording has lost its end or was replaced.
    UncheckedPosition(i64),
}

impl StartFrom {
    pub(super) const fn cursor(self) -> Option<RecordingCursor> {
        match self {
            Self::Cursor(cursor) => Some(cursor),
            Self::Start | Self::Live | Self::UncheckedPosition(_) => None,
        }
    }
}

/// An event that a persistent subscription reports to its listener.
#[derive(Debug)]
#[non_exhaustive]
pub enum PersistentEvent {
    /// Messages come from the live stream from now on.
    LiveJoined,
    /// The live stream was lost. Missed messages will be replayed.
    LiveLeft,
    /// A recoverable error occurred, and the subscription keeps trying.
    Setback(ArchiveError),
}

/// A permanent failure: the stream cannot be read further without a gap.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PersistentError {
    /// The archive has no such recording.
    #[error("unknown recording id: {0}")]
    RecordingNotFound(i64),
    /// The recording has a different stream id than the live stream.
    #[error("live stream id {live} does not match the recording's stream id {recorded}")]
    StreamIdMismatch {
        /// The configured live stream id.
        live: i32,
        /// The stream id of the recording.
        recorded: i32,
    },
    /// The recording does not contain the position that must be read next, or no longer has the
    /// messages that were read before it.
    #[error("{0}")]
    InvalidPosition(String),
    /// Any other error that a retry cannot fix.
    #[error("{0}")]
    Other(String),
}
