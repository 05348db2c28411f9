//! The recordings of an output stream, as service containers and backups use them (09 §19.4 Z).
//!
//! A node usually has one recording of a stream, and several while it lacks a part.
//!
//! ```text
//!   another archive ──► VerifiedCopy ──► an earlier recording ◄── VerifiedCopy ◄── the live recording
//! ```
#![expect(
    clippy::arithmetic_side_effects,
    reason = "the terms are buffer lengths, checked positions and times of the local clock"
)]

mod copy;
mod reader;
mod recordings;
mod remote;
mod writer;

use taranis_archive::client::ArchiveError;
use taranis_transport::{
    client::{Aeron, ClientError, Refused},
    uri::UriError,
};

pub(crate) use self::{
    copy::{Goal, VerifiedCopy},
    reader::{Probe, Reader, Recording},
    recordings::{Base, BaseSearch, Change, Changes, Extent, Listing},
    remote::Remote,
    writer::{Opening, Writer},
};
use super::{error::ArchiveOpError, link::ArchiveLink};

/// How long an archive may take for one step.
pub(crate) const TIMEOUT_NS: i64 = 30_000_000_000;

/// A node's own archive, for one duty cycle.
pub(crate) struct Local<'a> {
    pub(crate) link: &'a mut ArchiveLink,
    pub(crate) aeron: &'a Aeron,
    /// The channel parameter that identifies the stream.
    pub(crate) alias: &'a str,
    pub(crate) now_ns: i64,
}

/// Why a stream cannot be recorded, replayed or copied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Channel(#[from] UriError),
    #[error(transparent)]
    Offer(#[from] Refused),
    #[error("the archive has disconnected")]
    Disconnected,
    #[error("timed out waiting for {0}")]
    Timeout(&'static str),
    #[error("recording {0} has stopped")]
    RecordingStopped(i64),
    #[error("the replay of recording {id} has stopped at position {position}")]
    ReplayStopped { id: i64, position: i64 },
    #[error("a message ends at position {position}; expected {expected}")]
    Misplaced { position: i64, expected: i64 },
    /// The source contradicts itself, or the cursor that it should lead to.
    #[error("its stream has another hash at position {0}")]
    OtherHash(i64),
    /// The own recording with this id does not lead to the source's messages.
    #[error("recording {0} is from another history")]
    OtherHistory(i64),
}

impl From<ArchiveOpError> for Failure {
    fn from(error: ArchiveOpError) -> Self {
        match error {
            ArchiveOpError::Archive(error) => error.into(),
            ArchiveOpError::Channel(error) => error.into(),
            ArchiveOpError::ArchiveGone
            | ArchiveOpError::UnknownRecording { .. }
            | ArchiveOpError::NotCopied { .. } => Self::Disconnected,
        }
    }
}
