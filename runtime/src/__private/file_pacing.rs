//! File operations with which a writer spreads the kernel's work over time.

use std::ops::Range;

use crate::{
    io::{Durability, File, FileOps, Full, Ticket, files::CacheHint},
    mem::Span,
};

/// Like [`FileOps::write`], for a direct write that changes the file's extents. The fsync worker makes
/// it, because on the ring ext4 would make this thread wait for its journal.
///
/// # Errors
/// As [`FileOps::read`].
pub fn write_on_helper(
    files: &mut FileOps,
    file: File,
    span: Span,
    at: u64,
    durability: Durability,
) -> Result<Ticket, Full> {
    files.stage_write(file, span, at, durability, true)
}

/// Queues the allocation of a range that ends at or after the end of the file.
///
/// # Errors
/// As [`FileOps::read`].
pub fn allocate(files: &mut FileOps, file: File, range: Range<u64>) -> Result<Ticket, Full> {
    files.allocate(file, range)
}

/// Has the kernel start to write a range to the disk, so that a later sync has less to do. This has
/// no completion, and makes nothing durable.
pub fn write_back(files: &mut FileOps, file: File, range: Range<u64>) {
    files.hint(file, CacheHint::WriteBack(range));
}

/// Removes a range from the page cache. This has no completion. The file's sync must have succeeded, because
/// after a failed write-back the cache holds the only good copy.
pub fn evict(files: &mut FileOps, file: File, range: Range<u64>) {
    files.hint(file, CacheHint::Evict(range));
}
