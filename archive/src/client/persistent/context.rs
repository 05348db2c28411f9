//! The settings, events and errors of a persistent subscription.

use crate::client::{ArchiveContext, ArchiveError};

/// The stream, and where its past is kept.
#[derive(Clone, Debug)]
pub struct PersistentContext {
    /// How the archive is reached. Its message timeout bounds every wait.
    pub archive: ArchiveContext,
    /// The recording of the live stream.
    pub recording_id: i64,
    /// Where reading begins.
    pub start: StartFrom,
    /// Channel of the live stream, which must have one publication.
    pub live_channel: String,
    /// Its stream.
    pub live_stream_id: i32,
    /// Channel for replays: IPC, UDP with a fixed port or with port 0, or a response channel.
    pub replay_channel: String,
    /// Stream for replays.
    pub replay_stream_id: i32,
}

/// Where reading begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartFrom {
    /// At the recording's start.
    Start,
    /// Wherever the live stream is joined.
    Live,
    /// At a position: that in the header of the last message that was handled.
    Position(i64),
}

/// What a listener is told.
#[derive(Debug)]
#[non_exhaustive]
pub enum PersistentEvent {
    /// Messages come from the live stream from now on.
    LiveJoined,
    /// The live stream was lost; what is missed will be replayed.
    LiveLeft,
    /// Something failed, and is tried again.
    Setback(ArchiveError),
}

/// Why a stream can't be read on without a gap.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PersistentError {
    /// The archive has no such recording.
    #[error("unknown recording id: {0}")]
    RecordingNotFound(i64),
    /// The recording is of another stream.
    #[error("live stream id {live} is refused; the recording is of stream {recorded}")]
    StreamIdMismatch {
        /// As it was given.
        live: i32,
        /// The recording's.
        recorded: i32,
    },
    /// The recording does not have what is to be read next.
    #[error("{0}")]
    InvalidPosition(String),
    /// Anything else that trying again does not mend.
    #[error("{0}")]
    Other(String),
}
