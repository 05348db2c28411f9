//! The memory layout of a broadcast buffer (spec 01 §4.1, 02 §2.6): `capacity` bytes of records,
//! followed by a trailer. The capacity is a power of two.
//!
//! ```text
//!  0                                            capacity
//!  ├───────────────── records ─────────────────┤├──────── trailer, 128 bytes ────────┤
//!                                               +0            +8     +16      +24
//!                                               tail intent   tail   latest   padding
//!
//!  record, at a multiple of 8
//!  0          4          8
//!  ├─ length ─┼── type ──┼── message ── … ── to a multiple of 8
//! ```
//!
//! A record's length includes its header but not its alignment padding. Positions are byte counts
//! that never wrap, and `position & (capacity - 1)` is the index. A record never wraps around the
//! end of the buffer; a padding record fills the end instead.
//!
//! | word | only writer | ordering | readers |
//! |---|---|---|---|
//! | tail intent: the limit up to which bytes may have been overwritten | transmitter | release, then a release fence, before any byte | receivers (acquire, after an acquire fence) |
//! | tail: the end of the complete records | transmitter | release, last | receivers (acquire) |
//! | latest: the start of the last record | transmitter | release | new receivers (acquire) |
//! | records | transmitter | relaxed | receivers copy, then check the tail intent |

use crate::mem::region::OutOfRegion;

/// The alignment of records, in bytes.
pub(super) const RECORD_ALIGNMENT: usize = 8;
/// The length of a record header, which holds the record's length and type.
pub(super) const HEADER_LEN: usize = 8;
pub(super) const LENGTH_OFFSET: usize = 0;
pub(super) const TYPE_OFFSET: usize = LENGTH_OFFSET + 4;
/// The type of a record that carries no message.
pub(super) const PADDING_TYPE: i32 = -1;

pub(super) const TAIL_INTENT_OFFSET: usize = 0;
pub(super) const TAIL_OFFSET: usize = TAIL_INTENT_OFFSET + 8;
pub(super) const LATEST_OFFSET: usize = TAIL_OFFSET + 8;
/// The length of the trailer that follows the records, in bytes.
pub const TRAILER_LEN: usize = LATEST_OFFSET + 8 + 104;

const _: () = assert!(HEADER_LEN == TYPE_OFFSET + 4 && HEADER_LEN == RECORD_ALIGNMENT);
const _: () = assert!(TRAILER_LEN == 128);

/// Returns the space that a record of `record_len` bytes occupies, including alignment.
pub(super) fn aligned(record_len: usize) -> usize {
    record_len.next_multiple_of(RECORD_ALIGNMENT)
}

/// Returns the buffer index of a position. It is in bounds and aligned even if the position is
/// corrupt.
pub(super) fn index(position: i64, capacity: usize) -> usize {
    position as usize & (capacity - 1) & !(RECORD_ALIGNMENT - 1)
}

/// The longest message: an eighth of the capacity.
pub(super) fn max_message_len(capacity: usize) -> usize {
    capacity / 8
}

/// The capacity of a broadcast buffer in a region of `region_len` bytes.
pub(super) fn capacity_of(region_len: usize) -> Result<usize, BadBroadcast> {
    let fits = |capacity: &usize| {
        // A record's length is an i32, so the capacity must fit in one.
        capacity.is_power_of_two() && *capacity >= RECORD_ALIGNMENT && *capacity < i32::MAX as usize
    };
    region_len
        .checked_sub(TRAILER_LEN)
        .filter(fits)
        .ok_or(BadBroadcast::Length { region_len })
}

/// An error for a region that cannot hold a broadcast buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadBroadcast {
    /// The capacity is not a power of two, or out of range.
    #[error(
        "a region of {region_len} bytes cannot hold a broadcast buffer: its length minus 128 must be a power of two from 8 to 1073741824"
    )]
    Length {
        /// Length of the region.
        region_len: usize,
    },
    /// The region is misaligned.
    #[error(transparent)]
    Region(#[from] OutOfRegion),
}
