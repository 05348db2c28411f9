//! The writer of a distinct error log (spec 01 §6.2). It uses the rule of Aeron's C driver to
//! decide whether two errors are the same.

use super::layout::{COUNT_OFFSET, FIRST_OFFSET, LAST_OFFSET, LENGTH_OFFSET, TEXT_OFFSET, aligned};
use crate::mem::region::{OutOfRegion, Region};

/// The single writer of a distinct error log. The caller passes in times, in milliseconds since the
/// epoch.
///
/// The writer keeps a private copy of what it recorded, so other processes cannot confuse it.
#[derive(Debug)]
pub struct DistinctErrorLog {
    region: Region,
    next: usize,
    /// The errors recorded so far, oldest first.
    known: Vec<KnownError>,
}

#[derive(Debug)]
struct KnownError {
    code: i32,
    at: usize,
    text: Box<str>,
}

impl DistinctErrorLog {
    /// Starts an empty log over the whole region, discarding any previous content.
    ///
    /// # Errors
    /// [`OutOfRegion`] if the region is too small for one record header.
    pub fn new(region: Region) -> Result<Self, OutOfRegion> {
        region.word64(FIRST_OFFSET)?;
        region.store_release32(LENGTH_OFFSET, 0);
        Ok(Self {
            region,
            next: 0,
            known: Vec::new(),
        })
    }

    /// Records an error. It counts as a repeat of an earlier error if the codes are equal and
    /// `text` starts with the earlier text. For example, "bind failed" followed by "bind failed:
    /// 10.0.0.1" is one error, observed twice.
    ///
    /// # Errors
    /// [`ErrorLogFull`] if a new distinct error does not fit.
    pub fn record(&mut self, now_ms: i64, code: i32, text: &str) -> Result<Recorded, ErrorLogFull> {
        let same = |known: &&KnownError| known.code == code && text.starts_with(&*known.text);
        if let Some(at) = self.known.iter().rev().find(same).map(|known| known.at) {
            self.count(at);
            self.region.store_release64(at + LAST_OFFSET, now_ms);
            return Ok(Recorded::Again);
        }
        self.append(now_ms, text)?;
        self.known.push(KnownError {
            code,
            at: self.next,
            text: text.into(),
        });
        self.next += aligned(TEXT_OFFSET + text.len());
        Ok(Recorded::First)
    }

    fn append(&self, now_ms: i64, text: &str) -> Result<(), ErrorLogFull> {
        let (region, at) = (&self.region, self.next);
        let record_len = TEXT_OFFSET + text.len();
        let full = ErrorLogFull {
            needed: record_len,
            free: region.len().saturating_sub(at),
        };
        let length = i32::try_from(record_len).map_err(|_| full)?;
        // The text is stored in whole words, so round up to a multiple of 4.
        if record_len.next_multiple_of(4) > full.free {
            return Err(full);
        }
        region.write_words(at + TEXT_OFFSET, text.as_bytes());
        region.store_relaxed64(at + FIRST_OFFSET, now_ms);
        // Store the last observation time and the count before the length publishes the record.
        // Aeron stores them afterwards, so its readers may see a count of 0.
        region.store_relaxed64(at + LAST_OFFSET, now_ms);
        region.store_relaxed32(at + COUNT_OFFSET, 1);
        let next = at + aligned(record_len);
        if next + 4 <= region.len() {
            // Terminate the log, because the region may hold older data.
            region.store_relaxed32(next + LENGTH_OFFSET, 0);
        }
        // SYNC error-record: pairs with `ErrorLogReader::read`.
        region.store_release32(at + LENGTH_OFFSET, length);
        Ok(())
    }

    fn count(&self, at: usize) {
        // This owner is the only writer; no read-modify-write is needed.
        let count = self.region.load_relaxed32(at + COUNT_OFFSET);
        self.region
            .store_relaxed32(at + COUNT_OFFSET, count.wrapping_add(1));
    }
}

/// The outcome of recording an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recorded {
    /// The error is new and got its own record.
    First,
    /// The error is a repeat and was counted in its existing record.
    Again,
}

/// No room for a distinct error's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "error log is full, consider increasing length of error buffer: a record of {needed} bytes, {free} are free"
)]
pub struct ErrorLogFull {
    /// Length of the record.
    pub needed: usize,
    /// The number of bytes left in the log.
    pub free: usize,
}
