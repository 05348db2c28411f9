//! A batch of reassembled log entries. Reading many at once spares most of the cost of a poll.

use taranis_archive::client::{ReadError, RecordingReader};
use taranis_transport::log::{Action, frame::aligned};

/// A batch ends with the first fragment that brings it to this length.
const LENGTH: usize = 8 << 10;
const FRAGMENTS: usize = 256;

/// The entries that have been read, one after another, and the start of an incomplete one.
#[derive(Debug, Default)]
pub(super) struct Batch {
    bytes: Vec<u8>,
    /// Where each entry ends, in `bytes` and in the log.
    ends: Vec<(usize, i64)>,
    /// The number of entries that have been handed out, and where the last of them lies in `bytes`.
    taken: usize,
    current: (usize, usize),
    /// Whether an entry has begun and not yet ended.
    is_open: bool,
}

impl Batch {
    #[inline]
    pub(super) const fn has_next(&self) -> bool {
        self.taken < self.ends.len()
    }

    /// Returns the log position after the next entry, which must exist.
    #[inline]
    pub(super) fn next_position(&self) -> i64 {
        self.ends[self.taken].1
    }

    /// Moves to the next entry, which must exist, and returns it.
    #[inline]
    pub(super) fn advance(&mut self) -> &[u8] {
        self.current = (self.current.1, self.ends[self.taken].0);
        self.taken += 1;
        self.current()
    }

    #[inline]
    pub(super) fn current(&self) -> &[u8] {
        &self.bytes[self.current.0..self.current.1]
    }

    /// Drops the entries, which must all have been handed out, and reads fragments that begin before
    /// `limit`.
    pub(super) fn fill(
        &mut self,
        reader: &mut RecordingReader,
        limit: i64,
    ) -> Result<(), ReadError> {
        self.bytes.drain(..self.current.1);
        self.ends.clear();
        (self.taken, self.current) = (0, (0, 0));
        let polled = reader.controlled_poll_fragments(FRAGMENTS, |fragment| {
            let header = &fragment.header;
            if header.position - i64::from(aligned(header.frame_length)) >= limit {
                return Action::Abort;
            }
            if header.is_begin() {
                self.bytes.truncate(self.ends.last().map_or(0, |end| end.0));
                self.is_open = true;
            }
            // A purged log may begin in the middle of a message.
            if self.is_open {
                self.bytes.extend_from_slice(fragment.payload);
                if header.is_end() {
                    self.ends.push((self.bytes.len(), header.position));
                    self.is_open = false;
                }
            }
            if self.bytes.len() < LENGTH && header.position < limit {
                Action::Continue
            } else {
                Action::Break
            }
        });
        // The last fragment may have been read from a page that has failed.
        self.ends.retain(|end| end.1 <= reader.position());
        polled.map(drop)
    }
}
