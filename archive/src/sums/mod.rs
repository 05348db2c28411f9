//! Sector checksums, which detect damage in segment files (07 §9.1).
//!
//! ```text
//!   term buffer ──► writer ──► 7-0.sum ──► reader ──► replays, the scrub, repairs
//!                                │  └────► scan ────► recovery, the archive tool
//!   truncation, extension ──► trim
//! ```
//!
//! The file `7-0.sum` has one `Entry` for each sector of `7-0.rec`. It stands beside the segment,
//! because Aeron's own checksum field covers no frame header, and does not show whether a frame has
//! a checksum at all.
//!
//! Three rules tell damage from the absence of checksums:
//!
//! 1. A recording's checksum files count only while its catalog entry has a valid stamp, which any
//!    change by Aeron or an earlier release voids.
//! 2. A segment without a checksum file is unchecked. If the catalog entry says that it had one, the
//!    next start creates one without entries.
//! 3. In a checksum file, every recorded sector has a valid entry. Recovery restores this rule
//!    after a crash.

mod entry;
mod lazy_file;
pub(crate) mod notes;
mod reader;
pub(crate) mod recovery;
mod runs;
pub mod scan;
mod trim;
mod unstored;
mod writer;

use std::{
    ops::Range,
    path::{Path, PathBuf},
};

pub(crate) use self::{
    entry::{Entry, Verdict},
    lazy_file::{LazyFile, span_of},
    reader::SectorReader,
    trim::Trim,
    unstored::{CrcRing, RecentCrcs, Unstored},
    writer::{SumAtomics, SumWriter},
};
use crate::segment::SegmentName;

/// The number of bytes that one checksum covers. A disk writes this many atomically.
pub const SECTOR: i64 = 512;
/// The unit in which the page cache and direct I/O read, and in which a read fails.
pub const PAGE: i64 = 4096;
/// The length of an entry in a checksum file.
const ENTRY: i64 = 8;
/// The number of bytes whose entries fill one page.
pub(crate) const CHUNK: i64 = PAGE / ENTRY * SECTOR;

/// Returns the path of a segment's checksum file.
pub(crate) fn path_of(directory: &Path, segment: SegmentName) -> PathBuf {
    segment.path_in(directory).with_extension("sum")
}

/// Returns the segment to which a checksum file belongs.
pub(crate) fn segment_of(name: &str) -> Option<SegmentName> {
    SegmentName::parse(&format!("{}.rec", name.strip_suffix(".sum")?)).ok()?
}

/// Returns the offset in a checksum file of the entry that covers `position`.
pub(crate) const fn offset_of(segment: SegmentName, position: i64) -> u64 {
    ((position - segment.base) / SECTOR * ENTRY).cast_unsigned()
}

/// Widens a range to multiples of `unit`, which is a power of two.
pub(crate) const fn widen(range: &Range<i64>, unit: i64) -> Range<i64> {
    range.start & -unit..(range.end + unit - 1) & -unit
}

/// Returns the position of each sector that a range touches, and the number of that sector's bytes
/// that lie before the range's end.
pub(crate) fn sectors(range: Range<i64>) -> impl Iterator<Item = (i64, usize)> {
    let positions = (range.start & -SECTOR..range.end).step_by(SECTOR as usize);
    positions.map(move |at| (at, (range.end - at).min(SECTOR) as usize))
}

/// Describes damage for an operator.
pub(crate) fn describe(directory: &Path, segment: SegmentName, range: &Range<i64>) -> String {
    format!(
        "{} is damaged from position {} to {}: it cannot be read, or does not match its checksums \
         in {}",
        segment.path_in(directory).display(),
        range.start,
        range.end,
        path_of(Path::new(""), segment).display()
    )
}
