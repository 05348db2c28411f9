//! Snapshot streams, which the node's archive records when a snapshot is taken and replays when it
//! is loaded (08 §5.4, 09 §14.5, §17).
//!
//! ```text
//!   taking    messages ──► SnapshotRecording: a recorded publication ──► recording id
//!   loading   recording id ──► SnapshotReplay: an archive replay ──► the same messages
//! ```
//!
//! The consensus module and the services both use these two types. Neither type blocks: the caller
//! polls them.

mod error;
mod owner;
mod record;
mod replay;
mod replaying;

use taranis_runtime::sbe::Message as _;

pub use error::SnapshotError;
pub use owner::Owner;
pub use record::{SnapshotRecording, wait};
pub(crate) use replay::{Next, SnapshotReplay};
pub(crate) use replaying::{ReplaySource, Replayed, Replaying};

use crate::{
    consensus::{
        codecs::{ClusterTimeUnit, SnapshotMark, snapshot::SnapshotMarker},
        time_unit::LogCompatibility,
        versions::{Validator, without_service_version},
    },
    storage::recording_log::At,
};

/// The channel on which snapshots are replayed.
const REPLAY_CHANNEL: &str = "aeron:ipc";
pub(crate) const REPLAY_STREAM: i32 = 103;
/// How long a snapshot operation may make no progress before it fails.
const TIMEOUT_NS: i64 = 10_000_000_000;

/// The most that the time between two polls counts towards that timeout.
const LONGEST_STEP_NS: i64 = 500_000_000;
/// The default stream ids of service and consensus module snapshots.
pub const SERVICE_STREAM: i32 = 106;
pub(crate) const MODULE_STREAM: i32 = 107;
/// The `type_id` values in the markers of consensus module and service snapshots.
pub(crate) const MODULE_TYPE: i64 = 1;
pub(crate) const SERVICE_TYPE: i64 = 2;

impl At {
    /// Encodes a snapshot marker for this point in the log.
    pub(crate) fn mark(
        self,
        type_id: i64,
        mark: SnapshotMark,
        convention: LogCompatibility,
    ) -> Vec<u8> {
        SnapshotMarker {
            type_id,
            log_position: self.log_position,
            leadership_term_id: self.leadership_term_id,
            index: 0,
            mark,
            time_unit: convention.time_unit,
            app_version: convention.format.mark(convention.app_version),
        }
        .to_vec()
    }
}

/// The values that a snapshot's markers are checked against.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expected {
    pub(crate) recording_id: i64,
    pub(crate) type_id: i64,
    pub(crate) app_version: i32,
    pub(crate) validator: Validator,
    /// The node's time unit, or `None` for a service, which adopts the snapshot's time unit.
    pub(crate) time_unit: Option<ClusterTimeUnit>,
}

impl Expected {
    /// Checks that a marker has the expected snapshot type, and a compatible application version
    /// and time unit.
    pub(crate) fn check(self, marker: &SnapshotMarker) -> Result<(), SnapshotError> {
        let recording_id = self.recording_id;
        if marker.type_id != self.type_id {
            return Err(SnapshotError::Content {
                recording_id,
                what: "snapshot type",
                value: marker.type_id,
                expected: self.type_id,
            });
        }
        if !self.validator.accepts(self.app_version, marker.app_version) {
            return Err(SnapshotError::AppVersion {
                recording_id,
                theirs: without_service_version(marker.app_version, self.app_version),
                ours: self.app_version,
            });
        }
        if self.time_unit.is_some_and(|unit| unit != marker.time_unit) {
            return Err(SnapshotError::TimeUnit {
                recording_id,
                theirs: marker.time_unit,
            });
        }
        Ok(())
    }
}
