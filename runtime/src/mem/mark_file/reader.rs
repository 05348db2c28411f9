//! Reads the mark file of another component (spec 01 §7.1).

use super::{
    Kind, MarkFields,
    layout::{ACTIVITY_TIMESTAMP, Field32, Field64, VERSION},
};
use crate::mem::region::{OutOfRegion, Region};

/// A reader of a mark file, for tools and for components that wait for its owner. It never blocks,
/// so callers poll it.
#[derive(Clone, Debug)]
pub struct MarkFileReader {
    words: MarkFields,
}

impl MarkFileReader {
    /// Opens a reader on the file in `region`. A file whose SBE header has not been written yet is
    /// mistaken for the legacy layout, which has no such header, so reopen the reader until the
    /// file is ready.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the file is too short to have an activity timestamp.
    pub fn open(region: Region, kind: Kind) -> Result<Self, OutOfRegion> {
        Ok(Self {
            words: MarkFields::open(region, kind)?,
        })
    }

    /// Returns how far the owner has initialised the file.
    pub fn readiness(&self) -> Readiness {
        // SYNC mark-ready: pairs with `MarkFile::signal_ready`.
        let version = self.words.load32(VERSION).unwrap_or(0);
        let activity_ms = self.words.load64(ACTIVITY_TIMESTAMP).unwrap_or(0);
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
        self.words.load32(field)
    }

    /// A field of the header, if the file is long enough.
    pub fn get64(&self, field: Field64) -> Option<i64> {
        self.words.load64(field)
    }

    /// Returns the file's region, for reading the variable data (see [`super::MarkFile::region`]).
    pub fn region(&self) -> &Region {
        &self.words.region
    }

    /// Returns whether the file has the legacy layout, without an SBE header.
    pub fn is_legacy(&self) -> bool {
        self.words.block == 0
    }

    /// The part of the file that the error log fills, if the header names one inside the file.
    pub fn error_log(&self) -> Option<Region> {
        self.words.error_log()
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
