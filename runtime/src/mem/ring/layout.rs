//! The memory layout of a ring buffer (spec 01 §3.1, 02 §2.5): `capacity` bytes of records,
//! followed by a trailer. The capacity is a power of two.
//!
//! ```text
//!  0                 capacity
//!  ├─── records ────┤├──────────────── trailer, 768 bytes ───────────────┤
//!                    +0      +128   +256         +384   +512          +640
//!                    padding tail   head cache   head   correlation   consumer
//!                    (zero)                             counter       heartbeat
//!
//!  record, at a multiple of 8
//!  0          4          8
//!  ├─ length ─┼── type ──┼── message ── … ── to a multiple of 8
//! ```
//!
//! A record's length includes its header but not its alignment padding. It is positive once the
//! record is committed, negative while it is being written, and 0 before that. Positions are byte
//! counts that never wrap, and `position & (capacity - 1)` is the index. A record never wraps
//! around the end of the buffer; a padding record fills the end instead.
//!
//! | word | only writer | ordering | readers |
//! |---|---|---|---|
//! | tail | many producers | compare-and-set | producers, consumer (acquire) |
//! | head cache | producers | release | producers (acquire) |
//! | head | consumer | release, after zeroing the consumed records | producers (acquire) |
//! | correlation counter | any process | get-and-add | the same call |
//! | consumer heartbeat, epoch ms, −1 closed | consumer | release | any process (acquire) |
//! | record length | the claiming producer; the consumer when unblocking or clearing | negative: release, then a release fence; positive: release | consumer (acquire) |
//! | record type, message | the claiming producer | relaxed, between the two stores of the length | consumer, after the length |

use crate::mem::region::OutOfRegion;

/// The alignment of records, in bytes.
pub(super) const RECORD_ALIGNMENT: usize = 8;
/// The length of a record header, which holds the record's length and type.
pub(super) const HEADER_LEN: usize = 8;
pub(super) const LENGTH_OFFSET: usize = 0;
pub(super) const TYPE_OFFSET: usize = LENGTH_OFFSET + 4;
/// The minimum capacity. A ring buffer of this size has a maximum message length of 0.
const MIN_CAPACITY: usize = 8;
/// The type of a record that carries no message.
pub(super) const PADDING_TYPE: i32 = -1;

/// The length of the trailer that follows the records, in bytes.
pub const TRAILER_LEN: usize = HEARTBEAT_OFFSET + 128;
pub(super) const TAIL_OFFSET: usize = 128;
pub(super) const HEAD_CACHE_OFFSET: usize = TAIL_OFFSET + 128;
pub(super) const HEAD_OFFSET: usize = HEAD_CACHE_OFFSET + 128;
pub(super) const CORRELATION_OFFSET: usize = HEAD_OFFSET + 128;
pub(super) const HEARTBEAT_OFFSET: usize = CORRELATION_OFFSET + 128;

const _: () = assert!(HEADER_LEN == TYPE_OFFSET + 4 && HEADER_LEN == RECORD_ALIGNMENT);
const _: () = assert!(TRAILER_LEN == 768);
const _: () = assert!(HEAD_OFFSET == 384 && CORRELATION_OFFSET == 512 && HEARTBEAT_OFFSET == 640);

/// Returns the space that a record of `record_len` bytes occupies, including alignment.
pub(super) fn aligned(record_len: usize) -> usize {
    record_len.next_multiple_of(RECORD_ALIGNMENT)
}

/// Returns the maximum message length: an eighth of the capacity but at least 8, or 0 at the
/// minimum capacity.
pub(super) fn max_message_len(capacity: usize) -> usize {
    if capacity == MIN_CAPACITY {
        0
    } else {
        (capacity / 8).max(8)
    }
}

/// The capacity of a ring in a region of `region_len` bytes.
pub(super) fn capacity_of(region_len: usize) -> Result<usize, BadRing> {
    let fits = |capacity: &usize| {
        // A record's length is an i32, so the capacity must fit in one.
        capacity.is_power_of_two() && *capacity >= MIN_CAPACITY && *capacity < i32::MAX as usize
    };
    region_len
        .checked_sub(TRAILER_LEN)
        .filter(fits)
        .ok_or(BadRing::Length { region_len })
}

/// An error for a region that cannot hold a ring buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadRing {
    /// The capacity is not a power of two, or out of range.
    #[error(
        "a region of {region_len} bytes cannot hold a ring buffer: its length minus 768 must be a power of two from 8 to 1073741824"
    )]
    Length {
        /// Length of the region.
        region_len: usize,
    },
    /// The region is misaligned.
    #[error(transparent)]
    Region(#[from] OutOfRegion),
}
