//! Reads records from a ring buffer. Consumed records are zeroed, because a non-zero length marks a
//! claimed record.

use super::{
    Ring,
    layout::{self, HEADER_LEN, LENGTH_OFFSET, PADDING_TYPE, TYPE_OFFSET},
    mpsc::Consumer,
};

impl Consumer {
    /// Passes the type id and bytes of up to `limit` messages to `handler`, and returns their
    /// number.
    ///
    /// Reading stops at the end of the buffer, so a second call may find more. Type ids are not
    /// validated and can be any value except −1.
    ///
    /// # Errors
    /// [`CorruptRecord`] if another process corrupted the buffer. The claimed bytes from that
    /// record on are skipped, and reading may continue.
    pub fn read(
        &mut self,
        limit: usize,
        mut handler: impl FnMut(i32, &[u8]),
    ) -> Result<usize, CorruptRecord> {
        let ring = &self.ring;
        let mut batch = Batch::new(ring);
        let mut taken = 0;
        while batch.room() > 0 && taken < limit {
            let at = batch.end();
            // SYNC ring-committed: pairs with the stores in `claim.rs`. The type and message are
            // complete once the length is positive.
            let length = ring.region.load_acquire32(at + LENGTH_OFFSET);
            if length <= 0 {
                break;
            }
            let type_id = ring.region.load_relaxed32(at + TYPE_OFFSET);
            let Some(message_len) = message_len(type_id, length, batch.room(), self.scratch.len())
            else {
                if taken > 0 {
                    break;
                }
                return Err(batch.skip_corrupt(length));
            };
            batch.len += layout::aligned(HEADER_LEN + message_len);
            if type_id == PADDING_TYPE {
                continue;
            }
            let message = &mut self.scratch[..message_len];
            ring.region.read_words(at + HEADER_LEN, message);
            handler(type_id, message);
            taken += 1;
        }
        Ok(taken)
    }
}

/// Returns the length of a record's message, or `None` if the record length is invalid.
fn message_len(type_id: i32, length: i32, room: usize, max: usize) -> Option<usize> {
    let length = usize::try_from(length).ok().filter(|len| *len <= room)?;
    let message_len = length.checked_sub(HEADER_LEN)?;
    (type_id == PADDING_TYPE || message_len <= max).then_some(message_len)
}

/// The records that have been read but not yet released to producers. They are released on drop, so
/// a message is consumed even if its handler panics.
struct Batch<'a> {
    ring: &'a Ring,
    head: i64,
    index: usize,
    len: usize,
}

impl<'a> Batch<'a> {
    #[inline]
    fn new(ring: &'a Ring) -> Self {
        // Relaxed: the consumer is this word's only writer.
        let head = ring.head.load_relaxed();
        Self {
            ring,
            head,
            index: ring.index(head),
            len: 0,
        }
    }

    fn end(&self) -> usize {
        self.index + self.len
    }

    /// Returns the number of bytes up to the end of the buffer, which a single read never crosses.
    fn room(&self) -> usize {
        self.ring.capacity - self.end()
    }

    fn publish(&mut self) {
        if self.len == 0 {
            return;
        }
        self.ring.region.zero_words(self.index, self.len);
        self.head = self.head.wrapping_add(self.len as i64);
        // SYNC ring-consumed: pairs with the producers' loads of the head, so the space is zeroed
        // before they can claim it.
        self.ring.head.store_release(self.head);
        self.index += self.len;
        self.len = 0;
    }

    /// Skips a corrupt record. The start of the next record is unknown, so this discards everything
    /// claimed so far, up to the end of the buffer.
    fn skip_corrupt(&mut self, length: i32) -> CorruptRecord {
        let position = self.head.wrapping_add(self.len as i64);
        let claimed = self.ring.used(self.ring.tail.load_acquire(), position);
        let skipped = layout::aligned(claimed.max(HEADER_LEN)).min(self.room());
        self.len += skipped;
        CorruptRecord {
            position,
            length,
            skipped,
        }
    }
}

impl Drop for Batch<'_> {
    #[inline]
    fn drop(&mut self) {
        self.publish();
    }
}

/// An error for a record with an invalid length, caused by a process that corrupted the buffer. The
/// bytes claimed from that record on were skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the ring record at position {position} is corrupt: its length {length} is invalid; {skipped} bytes were skipped"
)]
pub struct CorruptRecord {
    /// Position of the record.
    pub position: i64,
    /// The length found.
    pub length: i32,
    /// Bytes that were skipped.
    pub skipped: usize,
}
