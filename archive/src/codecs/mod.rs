//! Codecs for the archive's messages and file headers, which are byte-for-byte compatible with
//! Aeron's (06 §1 to §3).
//!
//! | Module | Contents |
//! |---|---|
//! | `control`, `records` | Requests from a client to the archive (`ControlRequest`) |
//! | `response` | Replies to a client (`ControlReply`), and events for any subscriber (`RecordingEvent`) |
//! | `catalog` | The catalog file |
//! | `mark` | The mark file |
//!
//! Each message is a plain struct, and `taranis_runtime::sbe` describes how it is encoded and
//! decoded. Block lengths are exactly those of schema version 13, because C clients rely on them
//! (06 §1).
#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

use taranis_runtime::sbe::{self, Schema};

pub mod catalog;
pub mod control;
pub mod mark;
pub mod records;
pub mod response;

pub use catalog::RecordingDescriptor;
pub use control::ControlRequest;
pub use response::{ControlReply, RecordingEvent};

/// The SBE schema of the control messages, the recording events and the catalog.
pub(crate) const ARCHIVE: Schema = Schema {
    id: 101,
    version: 13,
};

/// The version of the archive control protocol, 1.12.0 (06 §5.2).
pub const PROTOCOL_VERSION: i32 = 1 << 16 | 12 << 8;

/// The schema of the mark file.
pub(crate) const ARCHIVE_MARK: Schema = Schema {
    id: 100,
    version: 2,
};

sbe::enums! {
    /// The outcome of a control request.
    pub enum ControlResponseCode {
        /// The request succeeded.
        Ok = 0,
        /// The request failed, and `relevant_id` is an error code (06 §4).
        Error = 1,
        /// There is no such recording, and `relevant_id` is the requested id.
        RecordingUnknown = 2,
        /// There are no more recording subscriptions to list.
        SubscriptionUnknown = 3,
    }

    /// The location of a recorded publication, relative to the archive.
    pub enum SourceLocation {
        /// The publication is on the archive's media driver. A UDP stream is recorded through a
        /// spy.
        Local = 0,
        /// The publication may be anywhere, and is recorded through a normal subscription.
        Remote = 1,
    }

    /// The kind of change that a recording signal reports.
    pub enum RecordingSignal {
        /// A recording was started.
        Start = 0,
        /// A recording has stopped.
        Stop = 1,
        /// A recording was extended.
        Extend = 2,
        /// A replication has created its destination recording.
        Replicate = 3,
        /// A replication has merged with the live stream.
        Merge = 4,
        /// A replication has caught up with its source.
        Sync = 5,
        /// Segment files were deleted.
        Delete = 6,
        /// A replication has ended.
        ReplicateEnd = 7,
    }

    /// The state of a catalog entry.
    pub enum RecordingState {
        /// The entry was marked as invalid.
        Invalid = 0,
        /// The entry describes a usable recording.
        Valid = 1,
        /// The recording was purged. This state exists since schema version 10.
        Deleted = 2,
    }
}
