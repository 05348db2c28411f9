//! The reader of the recovery counter, which tells a service which snapshot and log position to
//! start from (08 §6.2).
//!
//! ```text
//!   key:  0                  8             16          24           28
//!         ├ leadershipTermId ┼ logPosition ┼ timestamp ┼ cluster id ┼ service count ┤ snapshot recording ids …
//! ```

use taranis_runtime::mem::counters::CountersReader;
use taranis_transport::counters::type_id;

use crate::storage::recording_log::At;

const LOG_POSITION_OFFSET: usize = 8;
const TIMESTAMP_OFFSET: usize = 16;
const CLUSTER_ID_OFFSET: usize = 24;
const SERVICE_COUNT_OFFSET: usize = 28;
const SNAPSHOTS_OFFSET: usize = 32;

/// The point in the log from which a service starts. The recovery counter is created after the
/// commit counter, and exists only while the consensus module recovers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecoveryState {
    /// The leadership term id of the snapshot to load, or −1 if there is none.
    pub(super) leadership_term_id: i64,
    pub(super) log_position: i64,
    pub(super) timestamp: i64,
}

impl RecoveryState {
    /// Returns the state for a start from this snapshot, or else from the beginning of the log.
    pub(super) fn at(snapshot: Option<At>) -> Self {
        Self {
            leadership_term_id: snapshot.map_or(-1, |at| at.leadership_term_id),
            log_position: snapshot.map_or(0, |at| at.log_position),
            timestamp: snapshot.map_or(0, |at| at.timestamp),
        }
    }

    /// Reads the recovery counter, if the consensus module has created it.
    pub(super) fn find(counters: &CountersReader, cluster_id: i32) -> Option<Self> {
        let key = Self::key(counters, cluster_id)?;
        Some(Self {
            leadership_term_id: i64_at(&key, 0)?,
            log_position: i64_at(&key, LOG_POSITION_OFFSET)?,
            timestamp: i64_at(&key, TIMESTAMP_OFFSET)?,
        })
    }

    pub(super) fn has_snapshot(&self) -> bool {
        self.leadership_term_id != -1
    }

    /// Returns the recording id of a service's snapshot.
    pub(super) fn snapshot_of(
        counters: &CountersReader,
        cluster_id: i32,
        service_id: i32,
    ) -> Option<i64> {
        let key = Self::key(counters, cluster_id)?;
        let index = usize::try_from(service_id).ok()?;
        let count = usize::try_from(i32_at(&key, SERVICE_COUNT_OFFSET)?).ok()?;
        let at = SNAPSHOTS_OFFSET.checked_add(index.checked_mul(8)?)?;
        (index < count).then(|| i64_at(&key, at)).flatten()
    }

    fn key(counters: &CountersReader, cluster_id: i32) -> Option<Vec<u8>> {
        counters
            .iter()
            .filter(|counter| counter.type_id() == type_id::RECOVERY_STATE)
            .map(|counter| counter.key().to_vec())
            .find(|key| i32_at(key, CLUSTER_ID_OFFSET) == Some(cluster_id))
    }
}

/// Reads a little-endian `i32` from a counter's key.
pub(super) fn i32_at(key: &[u8], at: usize) -> Option<i32> {
    let bytes = key.get(at..)?.first_chunk()?;
    Some(i32::from_le_bytes(*bytes))
}

fn i64_at(key: &[u8], at: usize) -> Option<i64> {
    let bytes = key.get(at..)?.first_chunk()?;
    Some(i64::from_le_bytes(*bytes))
}
