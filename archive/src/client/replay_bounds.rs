//! Typed values for the start position and the length of a replay (06 §8).

use super::request::Replay;

/// The start of a replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayFrom {
    /// The start position of the recording.
    Start,
    /// A stream position, which must be the start of a frame.
    Position(i64),
}

/// The length of a replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayLength {
    /// Replays what has been recorded when the archive receives the request.
    Recorded,
    /// Follows an active recording until it stops.
    Live,
    /// Replays at most this many bytes of the stream.
    Bytes(u64),
}

impl<'a> Replay<'a> {
    /// Describes a replay of everything recorded so far to the given channel and stream.
    ///
    /// ```
    /// # use taranis_archive::client::{Replay, ReplayFrom, ReplayLength};
    /// let all = Replay::new(7, "aeron:ipc", 1002);
    /// let tail = all.with_start(ReplayFrom::Position(4096)).with_length(ReplayLength::Live);
    /// assert_eq!((tail.position, tail.length), (4096, -1));
    /// ```
    #[must_use]
    pub fn new(recording_id: i64, channel: &'a str, stream_id: i32) -> Self {
        Self {
            recording_id,
            position: ReplayFrom::Start.into(),
            length: ReplayLength::Recorded.into(),
            channel,
            stream_id,
            limit_counter_id: None,
        }
    }

    /// Sets the start of the replay.
    #[must_use]
    pub fn with_start(self, from: ReplayFrom) -> Self {
        Self {
            position: from.into(),
            ..self
        }
    }

    /// Sets the length of the replay.
    #[must_use]
    pub fn with_length(self, length: ReplayLength) -> Self {
        Self {
            length: length.into(),
            ..self
        }
    }
}

/// Converts to the encoding of [`Replay::position`].
impl From<ReplayFrom> for i64 {
    fn from(from: ReplayFrom) -> Self {
        match from {
            ReplayFrom::Start => -1,
            ReplayFrom::Position(position) => position,
        }
    }
}

/// Converts to the encoding of [`Replay::length`].
impl From<ReplayLength> for i64 {
    fn from(length: ReplayLength) -> Self {
        match length {
            ReplayLength::Recorded => -2,
            ReplayLength::Live => -1,
            ReplayLength::Bytes(bytes) => bytes.try_into().unwrap_or(Self::MAX),
        }
    }
}
