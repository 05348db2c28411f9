//! The reader for any process's distinct error log (spec 01 §6.3). It stays within bounds even if
//! the log is corrupt.

use super::layout::{COUNT_OFFSET, FIRST_OFFSET, LAST_OFFSET, LENGTH_OFFSET, TEXT_OFFSET, aligned};
use crate::mem::region::Region;

/// A view on a distinct error log.
#[derive(Clone, Debug)]
pub struct ErrorLogReader {
    region: Region,
}

impl ErrorLogReader {
    /// A reader of the log that fills the region.
    pub fn new(region: Region) -> Self {
        Self { region }
    }

    /// Whether the log has an error.
    pub fn has_errors(&self) -> bool {
        self.length_at(0).is_some()
    }

    /// Passes each error last observed at or after `since_ms` (0 for all) to `visit`, oldest record
    /// first. Returns the number of errors visited.
    ///
    /// This allocates, so it is meant for tools and start-up.
    pub fn read(&self, since_ms: i64, mut visit: impl FnMut(Observation<'_>)) -> usize {
        let mut text = Vec::new();
        let (mut at, mut visited) = (0, 0);
        while let Some(length) = self.length_at(at) {
            let last_ms = self.region.load_acquire64(at + LAST_OFFSET);
            if last_ms >= since_ms {
                text.resize(length.saturating_sub(TEXT_OFFSET), 0);
                self.region.read_words(at + TEXT_OFFSET, &mut text);
                visit(Observation {
                    count: self.region.load_relaxed32(at + COUNT_OFFSET),
                    first_ms: self.region.load_relaxed64(at + FIRST_OFFSET),
                    last_ms,
                    text: &text,
                });
                visited += 1;
            }
            at += aligned(length);
        }
        visited
    }

    /// Returns the number of bytes in use, including the zero length that terminates the log.
    pub(in crate::mem) fn used_len(&self) -> usize {
        let mut at = 0;
        while let Some(length) = self.length_at(at) {
            at += aligned(length);
        }
        (at + COUNT_OFFSET).min(self.region.len())
    }

    /// Returns the length of the record at `at`, clamped to the log, or `None` at the end of the
    /// log.
    fn length_at(&self, at: usize) -> Option<usize> {
        // Only whole words are read, so ignore a partial word at the end of the region.
        let len = self.region.len() & !3;
        if at + TEXT_OFFSET > len {
            return None;
        }
        // SYNC error-record: pairs with `DistinctErrorLog::append`.
        let length = self.region.load_acquire32(at + LENGTH_OFFSET);
        let length = usize::try_from(length).ok().filter(|length| *length > 0)?;
        Some(length.min(len - at))
    }
}

/// One distinct error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observation<'a> {
    /// The number of times that the error was observed.
    pub count: i32,
    /// The time of the first observation, in milliseconds since the epoch.
    pub first_ms: i64,
    /// The time of the last observation, in milliseconds since the epoch.
    pub last_ms: i64,
    /// The error text. It is normally ASCII or UTF-8, but another process may write any bytes.
    pub text: &'a [u8],
}

impl Observation<'_> {
    /// The text; bytes that are not UTF-8 become U+FFFD.
    pub fn lossy_text(&self) -> String {
        String::from_utf8_lossy(self.text).into_owned()
    }
}
