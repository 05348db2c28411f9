//! Typed values for the start position and the length of a replay (06 §8).

use super::request::Replay;

/// Where a replay begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayFrom {
    /// Where the recording does.
    Start,
    /// At a position of the stream where a frame begins.
    Position(i64),
}

/// How much is replayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplayLength {
    /// What is recorded when the archive takes the request.
    Recorded,
    /// Also what comes later, until the recording stops.
    Live,
    /// So many bytes of the stream at most.
    Bytes(u64),
}

impl<'a> Replay<'a> {
    /// All that is recorded so far, to that channel and stream.
    ///
    /// ```
    /// use taranis_archive::client::{Replay, ReplayFrom, ReplayLength};
    ///
    /// let all = Replay::new(7, "aeron:ipc", 1002);
    /// let tail = all.starting(ReplayFrom::Position(4096)).lasting(ReplayLength::Live);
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

    /// The same from there on.
    #[must_use]
    pub fn starting(self, from: ReplayFrom) -> Self {
        Self {
            position: from.into(),
            ..self
        }
    }

    /// The same of that length.
    #[must_use]
    pub fn lasting(self, length: ReplayLength) -> Self {
        Self {
            length: length.into(),
            ..self
        }
    }
}

/// As [`Replay::position`] has it.
impl From<ReplayFrom> for i64 {
    fn from(from: ReplayFrom) -> Self {
        match from {
            ReplayFrom::Start => -1,
            ReplayFrom::Position(position) => position,
        }
    }
}

/// As [`Replay::length`] has it.
impl From<ReplayLength> for i64 {
    fn from(length: ReplayLength) -> Self {
        match length {
            ReplayLength::Recorded => -2,
            ReplayLength::Live => -1,
            ReplayLength::Bytes(bytes) => bytes.try_into().unwrap_or(Self::MAX),
        }
    }
}
