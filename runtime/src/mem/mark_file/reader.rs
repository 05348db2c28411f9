//! Reads the mark file of another component (spec 01 §7.1).

use std::io;

use super::{
    Kind,
    layout::{
        ACTIVITY_TIMESTAMP, Field32, Field64, HEADER_LEN, SBE_HEADER_LEN, TEMPLATE_ID, VERSION,
    },
};
use crate::mem::{
    error_log::ErrorLogReader,
    region::{OutOfRegion, Region},
    word::{Word32, Word64},
};

/// A reader of a mark file, for tools and for components that wait for its owner. It never blocks,
/// so callers poll it. It reads both the current layout and the legacy one, which has no SBE
/// header.
#[derive(Clone, Debug)]
pub struct MarkFileReader {
    region: Region,
    pub(super) kind: Kind,
    /// The offset of the header's fields.
    block: usize,
}

impl MarkFileReader {
    /// Opens a reader on the file in `region`. A file whose SBE header has not been written yet is
    /// mistaken for the legacy layout, which has no such header, so reopen the reader until the
    /// file is ready.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the file is too short to have an activity timestamp.
    pub fn open(region: Region, kind: Kind) -> Result<Self, OutOfRegion> {
        // The file must be at least long enough to hold the activity timestamp.
        region.word64(SBE_HEADER_LEN + ACTIVITY_TIMESTAMP.0)?;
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

    /// Returns how far the owner has initialised the file.
    pub fn readiness(&self) -> Readiness {
        // SYNC mark-ready: pairs with `MarkFile::signal_ready`.
        let version = self.get32(VERSION).unwrap_or(0);
        let activity_ms = self.get64(ACTIVITY_TIMESTAMP).unwrap_or(0);
        match (version, activity_ms) {
            (0, _) => Readiness::NotInitialised,
            (_, 0) => Readiness::NoTimestamp,
            (version, activity_ms) => Readiness::Ready {
                version,
                activity_ms,
            },
        }
    }

    /// Whether the owner was active within the last `timeout_ms`.
    pub fn is_active(&self, now_ms: i64, timeout_ms: i64) -> bool {
        match self.readiness() {
            Readiness::Ready { activity_ms, .. } => now_ms.wrapping_sub(activity_ms) <= timeout_ms,
            Readiness::NotInitialised | Readiness::NoTimestamp => false,
        }
    }

    /// A field of the header, if the file is long enough.
    pub fn get32(&self, field: Field32) -> Option<i32> {
        Some(self.word32(field).ok()?.load_acquire())
    }

    /// A field of the header, if the file is long enough.
    pub fn get64(&self, field: Field64) -> Option<i64> {
        Some(self.word64(field).ok()?.load_acquire())
    }

    /// Returns the file's region, for reading the variable data (see [`super::MarkFile::region`]).
    pub fn region(&self) -> &Region {
        &self.region
    }

    /// Returns whether the file has the legacy layout, without an SBE header.
    pub fn is_legacy(&self) -> bool {
        self.block == 0
    }

    /// The part of the file that the error log fills, if the header names one inside the file.
    pub fn error_log(&self) -> Option<Region> {
        let (begin, len) = self.error_log_place()?;
        self.region.part(begin, len).ok()
    }

    fn error_log_place(&self) -> Option<(usize, usize)> {
        let begin = usize::try_from(self.get32(self.kind.header_length())?).ok()?;
        let len = usize::try_from(self.get32(self.kind.error_buffer_length())?).ok()?;
        Some((begin, len))
    }

    /// Writes the header and the error log to the file, if the region is an in-memory copy. May
    /// block.
    pub(super) fn write_out(&self) -> io::Result<()> {
        let errors = self.error_log().map(ErrorLogReader::new);
        let end = match (self.error_log_place(), errors) {
            (Some((begin, _)), Some(errors)) => begin + errors.used_len(),
            _ => HEADER_LEN,
        };
        let len = end.min(self.region.len());
        let used = self.region.part(0, len).map_err(io::Error::other)?;
        used.write_out()
    }

    pub(super) fn word32(&self, field: Field32) -> Result<Word32, OutOfRegion> {
        self.region.word32(self.block + field.0)
    }

    pub(super) fn word64(&self, field: Field64) -> Result<Word64, OutOfRegion> {
        self.region.word64(self.block + field.0)
    }
}

/// The initialisation state of a mark file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// The file's version is still 0, so its owner has not finished writing it.
    NotInitialised,
    /// There is a version but no activity timestamp.
    NoTimestamp,
    /// The file has both a version and an activity timestamp.
    Ready {
        /// The file's packed semantic version, or −1 if a cluster component failed to start.
        version: i32,
        /// When the owner was last active, in milliseconds since the epoch. It is −1 if the owner
        /// has terminated, and `i64::MAX` while a new owner is taking over.
        activity_ms: i64,
    },
}
