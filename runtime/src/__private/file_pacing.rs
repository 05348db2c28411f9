//! A file operation with which a writer spreads the kernel's work over time.

use std::ops::Range;

use crate::io::{File, FileOps, Full, Ticket};

/// Queues the allocation of a range that ends at or after the end of the file.
///
/// # Errors
/// As [`FileOps::read`].
pub fn allocate(files: &mut FileOps, file: File, range: Range<u64>) -> Result<Ticket, Full> {
    files.allocate(file, range)
}
