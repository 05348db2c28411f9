//! The memory layout of a distinct error log (spec 01 §6.1, 02 §8.2). Records start at offset 0 and
//! continue until a length of 0 or the end of the buffer.
//!
//! ```text
//!  record, padded to a multiple of 8
//!  0        4                   8                     16                     24
//!  ├ length ┼ observation count ┼ last observation ms ┼ first observation ms ┼ text ── …
//! ```
//!
//! A record's length includes its header but not its alignment padding. Times are in milliseconds
//! since the epoch. The text has no terminator.
//!
//! | word | only writer | ordering | readers |
//! |---|---|---|---|
//! | length | the log's owner | release, last | any reader (acquire) |
//! | observation count | the log's owner | relaxed | any reader (relaxed) |
//! | last observation | the log's owner | release | any reader (acquire) |
//! | first observation, text | the log's owner | relaxed, before the length | any reader, after the length |

pub(super) const LENGTH_OFFSET: usize = 0;
pub(super) const COUNT_OFFSET: usize = LENGTH_OFFSET + 4;
pub(super) const LAST_OFFSET: usize = COUNT_OFFSET + 4;
pub(super) const FIRST_OFFSET: usize = LAST_OFFSET + 8;
pub(super) const TEXT_OFFSET: usize = FIRST_OFFSET + 8;
/// The alignment of records, in bytes.
pub(super) const RECORD_ALIGNMENT: usize = 8;

const _: () = assert!(LAST_OFFSET == 8 && TEXT_OFFSET == 24);

/// Returns the space that a record of `record_len` bytes occupies, including alignment.
pub(super) fn aligned(record_len: usize) -> usize {
    record_len.next_multiple_of(RECORD_ALIGNMENT)
}
