//! Mark files, which record the process that uses a directory, its heartbeat and its error log
//! (spec 01 §7).
//!
//! The owner holds a [`MarkFile`], and other processes use a [`MarkFileReader`]. This module
//! defines the header's fields and their protocol; each component defines its own variable data.
//! Callers pass in times, in milliseconds since the epoch.
//!
//! On some file systems a store to a mapped file can need new disk space. There the owner works on
//! a copy in memory ([`RegionSource::open_own`](super::RegionSource::open_own)), and changes are
//! written to the file with the next heartbeat.

pub mod layout;
pub mod link;
mod owner;
mod reader;
mod relay;

pub use layout::Kind;
pub use owner::{Activation, MarkFile, MarkFileError};
pub use reader::{MarkFileReader, Readiness};
pub use relay::{MarkAgent, MarkRelay};

use std::io;

use super::{
    error_log::ErrorLogReader,
    region::{OutOfRegion, Region},
};
use layout::{Field32, Field64, SBE_HEADER_LEN, TEMPLATE_ID};

/// Access to the header fields of a mark file, in either the current layout or the legacy one,
/// which has no SBE header.
#[derive(Clone, Debug)]
struct MarkFields {
    region: Region,
    kind: Kind,
    block: usize,
}

impl MarkFields {
    fn open(region: Region, kind: Kind) -> Result<Self, OutOfRegion> {
        // The file must be at least long enough to hold the activity timestamp.
        region.word64(SBE_HEADER_LEN + layout::ACTIVITY_TIMESTAMP.0)?;
        let mut header = [0; SBE_HEADER_LEN];
        region.read_words(0, &mut header);
        let word = |at: usize| u16::from_le_bytes([header[at], header[at + 1]]);
        let is_current = word(2) == TEMPLATE_ID && word(4) == kind.schema_id();
        Ok(Self {
            region,
            kind,
            block: if is_current { SBE_HEADER_LEN } else { 0 },
        })
    }

    fn load32(&self, field: Field32) -> Option<i32> {
        let word = self.region.word32(self.block + field.0).ok()?;
        Some(word.load_acquire())
    }

    fn load64(&self, field: Field64) -> Option<i64> {
        let word = self.region.word64(self.block + field.0).ok()?;
        Some(word.load_acquire())
    }

    /// The part of the file that the error log fills.
    fn error_log(&self) -> Option<Region> {
        let (begin, len) = self.error_log_place()?;
        self.region.part(begin, len).ok()
    }

    fn error_log_place(&self) -> Option<(usize, usize)> {
        let begin = usize::try_from(self.load32(self.kind.header_length())?).ok()?;
        let len = usize::try_from(self.load32(self.kind.error_buffer_length())?).ok()?;
        Some((begin, len))
    }

    /// Writes the header and the error log to the file, if the region is an in-memory copy. May
    /// block.
    fn write_out(&self) -> io::Result<()> {
        let errors = self.error_log().map(ErrorLogReader::new);
        let end = match (self.error_log_place(), errors) {
            (Some((begin, _)), Some(errors)) => begin + errors.used_len(),
            _ => layout::HEADER_LEN,
        };
        let len = end.min(self.region.len());
        let used = self.region.part(0, len).map_err(io::Error::other)?;
        used.write_out()
    }
}
