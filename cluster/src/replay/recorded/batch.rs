//! A batch of reassembled log entries. Reading many at once spares most of the cost of a poll.
//!
//! Each request of a pack becomes an entry of its own.

use taranis_archive::client::{ReadError, RecordingReader};
use taranis_transport::log::{Action, frame::aligned};

use crate::consensus::codecs::{SessionMessageHeader, pack::Pack};

/// A batch ends with the first fragment that brings it to this length.
const LENGTH: usize = 8 << 10;
const FRAGMENTS: usize = 256;

/// The entries that have been read, one after another, and the start of an incomplete one.
#[derive(Debug, Default)]
pub(super) struct Batch {
    bytes: Vec<u8>,
    /// Where each entry ends in `bytes`, its position, and where it or its pack ends in the log.
    ends: Vec<(usize, i64, i64)>,
    /// A copy of the pack that is being replaced with its requests.
    pack: Vec<u8>,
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

    /// Returns the position of the next entry, which must exist, and the log position after it or its pack.
    #[inline]
    pub(super) fn next_positions(&self) -> (i64, i64) {
        let (_, position, end) = self.ends[self.taken];
        (position, end)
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
                    self.end_entry(header.position);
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
        self.ends.retain(|end| end.2 <= reader.position());
        polled.map(drop)
    }

    /// Notes that the last entry is whole. A malformed pack stays as it is, and so fails to decode.
    #[inline]
    fn end_entry(&mut self, end: i64) {
        let begin = self.ends.last().map_or(0, |end| end.0);
        if Pack::is_pack(&self.bytes[begin..]) {
            self.bytes[begin..].clone_into(&mut self.pack);
            if let Ok(pack) = Pack::decode(&self.pack) {
                let header = SessionMessageHeader {
                    leadership_term_id: pack.header.leadership_term_id,
                    cluster_session_id: pack.header.cluster_session_id,
                    timestamp: pack.header.timestamp,
                };
                self.bytes.truncate(begin);
                for (payload, position) in pack.requests(end) {
                    self.bytes.extend_from_slice(&header.encoded());
                    self.bytes.extend_from_slice(payload);
                    self.ends.push((self.bytes.len(), position, end));
                }
                return;
            }
        }
        self.ends.push((self.bytes.len(), end, end));
    }
}
