//! The errors of a [`RecordingReader`](super::RecordingReader).

use std::{io, path::PathBuf};

/// The reason why a recording cannot be read in place.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The descriptor has an invalid value.
    #[error("the recording's descriptor is invalid: {0}")]
    Descriptor(String),
    /// The recording with this id is active, and the reader does not know how far it is written.
    #[error("recording {0} is active; call `follow`, or pass its position to `advance_limit`")]
    Active(i64),
    /// A position is outside the recording, or is not aligned.
    #[error("position {position} is invalid; expected a multiple of 32 from {min} to {max}")]
    #[non_exhaustive]
    Position {
        /// The rejected position.
        position: i64,
        /// The lowest allowed position.
        min: i64,
        /// The highest allowed position.
        max: i64,
    },
    /// A segment file cannot be opened or mapped. The kind is `NotFound` if it has been purged.
    #[error("{}: {cause}", path.display())]
    #[non_exhaustive]
    Open {
        /// The path of the segment file.
        path: PathBuf,
        /// The I/O error.
        cause: io::Error,
    },
    /// A segment file has no intact frame where one should be. It is damaged, was truncated, or
    /// cannot be read from the disk, or the reader was opened inside a frame.
    #[error("{}, position {position}: {problem}", path.display())]
    #[non_exhaustive]
    Damaged {
        /// The path of the segment file.
        path: PathBuf,
        /// The stream position of the frame.
        position: i64,
        /// A description of the damage.
        problem: String,
    },
}
