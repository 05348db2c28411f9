//! The memory layout of counters (spec 01 §5.1, 02 §7.1): an array of values and an array of
//! metadata, both indexed by counter id.
//!
//! ```text
//!  values, 128 bytes each
//!  0       8                 16         24             32        120    128
//!  ├ value ┼ registration id ┼ owner id ┼ reference id ┼ padding ┼ hold ┤
//!
//!  metadata, 512 bytes each
//!  0       4         8                    16         128            132          512
//!  ├ state ┼ type id ┼ free-for-reuse, ms ┼ key, 112 ┼ label length ┼ label, 380 ┤
//! ```
//!
//! The state is 0 for unused (neither this id nor any higher one has been used), 1 for allocated
//! and −1 for reclaimed. A reclaimed id goes directly back to allocated, so a reader must compare
//! the counter's registration id before and after using it. The hold is padding to Aeron. It counts
//! the handles through which a Taranis client could write the value.
//!
//! | word | only writer | ordering | readers |
//! |---|---|---|---|
//! | value | the counter's owner; several writers if they use get-and-add | release | any reader (acquire) |
//! | registration id | manager | release | any reader (acquire) |
//! | owner id, reference id | manager | relaxed | any reader (relaxed) |
//! | hold | the client that owns the counter; the manager when it reuses the id | read-modify-write | manager |
//! | state | manager | release, last when allocating, first when freeing | any reader (acquire) |
//! | type id | manager | release, after the registration id's reset | any reader (acquire), before the registration id |
//! | key, free-for-reuse deadline | manager | relaxed | any reader, after the state |
//! | label length | manager, then the counter's owner | release, after the label | any reader (acquire) |
//! | label | as for the label length | relaxed | any reader, after the length; torn while it is replaced |

use crate::mem::region::{OutOfRegion, Region};

pub(super) const VALUE_OFFSET: usize = 0;
pub(super) const REGISTRATION_ID_OFFSET: usize = VALUE_OFFSET + 8;
pub(super) const OWNER_ID_OFFSET: usize = REGISTRATION_ID_OFFSET + 8;
pub(super) const REFERENCE_ID_OFFSET: usize = OWNER_ID_OFFSET + 8;
/// The length of a counter's record in the values array, in bytes.
pub const VALUE_RECORD_LEN: usize = REFERENCE_ID_OFFSET + 8 + 96;
pub(super) const HOLD_OFFSET: usize = VALUE_RECORD_LEN - 8;

pub(super) const STATE_OFFSET: usize = 0;
pub(super) const TYPE_ID_OFFSET: usize = STATE_OFFSET + 4;
pub(super) const DEADLINE_OFFSET: usize = TYPE_ID_OFFSET + 4;
pub(super) const KEY_OFFSET: usize = DEADLINE_OFFSET + 8;
pub(super) const LABEL_LENGTH_OFFSET: usize = KEY_OFFSET + MAX_KEY_LEN;
pub(super) const LABEL_OFFSET: usize = LABEL_LENGTH_OFFSET + 4;
/// The length of a counter's record in the metadata array, in bytes.
pub const METADATA_RECORD_LEN: usize = LABEL_OFFSET + MAX_LABEL_LEN;

/// The longest key, in bytes.
pub(crate) const MAX_KEY_LEN: usize = 112;
/// The longest label, in bytes.
pub const MAX_LABEL_LEN: usize = 380;

pub(super) const UNUSED: i32 = 0;
pub(super) const ALLOCATED: i32 = 1;
pub(super) const RECLAIMED: i32 = -1;
/// Free-for-reuse deadline of a counter in use.
pub(super) const IN_USE: i64 = i64::MAX;

const _: () = assert!(VALUE_RECORD_LEN == 128 && METADATA_RECORD_LEN == 512);
const _: () = assert!(KEY_OFFSET == 16 && LABEL_LENGTH_OFFSET == 128 && LABEL_OFFSET == 132);

/// The values and metadata regions, with their validated capacity.
#[derive(Clone, Debug)]
pub(super) struct Arrays {
    pub(super) values: Region,
    pub(super) metadata: Region,
    capacity: i32,
}

impl Arrays {
    pub(super) fn new(values: Region, metadata: Region) -> Result<Self, BadCounters> {
        let capacity = values.len() / VALUE_RECORD_LEN;
        let lengths = BadCounters::Lengths {
            values_len: values.len(),
            metadata_len: metadata.len(),
        };
        if capacity == 0 || metadata.len() / METADATA_RECORD_LEN < capacity {
            return Err(lengths);
        }
        // The words of every record are aligned if those of the first are.
        values.word64(VALUE_OFFSET)?;
        metadata.word64(DEADLINE_OFFSET)?;
        Ok(Self {
            capacity: i32::try_from(capacity).map_err(|_| lengths)?,
            values,
            metadata,
        })
    }

    /// Returns the maximum number of counters.
    #[inline]
    pub(super) fn capacity(&self) -> i32 {
        self.capacity
    }

    /// Returns the offsets of a counter's records, or `None` if the id is out of range.
    #[inline]
    pub(super) fn slot(&self, counter_id: i32) -> Option<Slot> {
        if !(0..self.capacity).contains(&counter_id) {
            return None;
        }
        Some(Slot {
            value: counter_id as usize * VALUE_RECORD_LEN,
            metadata: counter_id as usize * METADATA_RECORD_LEN,
        })
    }
}

/// Offsets of one counter's records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    pub(super) value: usize,
    pub(super) metadata: usize,
}

/// An error for a pair of regions that cannot hold counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadCounters {
    /// The values region holds no counter, or the metadata region holds fewer counters than it.
    #[error(
        "{values_len} bytes of counter values with {metadata_len} bytes of metadata: at least 128 bytes of values are required, and 512 bytes of metadata for every 128"
    )]
    Lengths {
        /// Length of the values.
        values_len: usize,
        /// Length of the metadata.
        metadata_len: usize,
    },
    /// A region is misaligned.
    #[error(transparent)]
    Region(#[from] OutOfRegion),
}
