//! A claimed record in a ring buffer, which the producer writes in place and then commits. A claim
//! that is dropped becomes padding.

use super::{
    Ring,
    layout::{self, HEADER_LEN, LENGTH_OFFSET, PADDING_TYPE, TYPE_OFFSET},
};
use crate::mem::atomic::{Ordering, fence};

/// The space claimed for one message in a ring buffer, until [`Claim::commit`]. Dropping the claim
/// aborts it, and the consumer skips the record.
#[derive(Debug)]
#[must_use = "a claim that is not committed is aborted"]
pub struct Claim<'a> {
    ring: &'a Ring,
    index: usize,
    message_len: usize,
}

impl<'a> Claim<'a> {
    /// Marks the claimed space at `index` as being written.
    pub(super) fn begin(ring: &'a Ring, index: usize, type_id: i32, message_len: usize) -> Self {
        let claim = Self {
            ring,
            index,
            message_len,
        };
        let region = &ring.region;
        region.store_release32(index + LENGTH_OFFSET, -claim.record_len());
        // SYNC ring-claimed: the negative length must be visible before any byte of the message. To
        // skip a dead producer's claim, the consumer's `unblock` scans for non-zero words and then
        // rechecks this length.
        fence(Ordering::Release);
        region.store_relaxed32(index + TYPE_OFFSET, type_id);
        claim
    }

    /// Copies `bytes` into the message at offset `at`.
    ///
    /// # Panics
    /// If the bytes do not fit in the claimed length.
    pub fn write(&mut self, at: usize, bytes: &[u8]) {
        assert!(
            at <= self.message_len && bytes.len() <= self.message_len - at,
            "{} bytes at {at} of a claim of {}",
            bytes.len(),
            self.message_len
        );
        let start = self.index + HEADER_LEN;
        if at.is_multiple_of(4) && at + bytes.len() == self.message_len {
            self.ring.region.write_words(start + at, bytes);
        } else {
            self.ring.region.patch_words(start + at, bytes);
        }
    }

    /// Publishes the message.
    ///
    /// # Errors
    /// [`ClaimLost`] if the consumer has unblocked the claim, which means that it gave up waiting
    /// and turned the claim into padding. The message is then not delivered.
    pub fn commit(self) -> Result<(), ClaimLost> {
        let finished = self.finish();
        std::mem::forget(self);
        finished
    }

    fn finish(&self) -> Result<(), ClaimLost> {
        let at = self.index + LENGTH_OFFSET;
        let record_len = self.record_len();
        // Relaxed: only this claim and an unblocking consumer ever write this word.
        if self.ring.region.load_relaxed32(at) != -record_len {
            return Err(ClaimLost);
        }
        // SYNC ring-committed: pairs with the load in `Consumer::read`.
        self.ring.region.store_release32(at, record_len);
        Ok(())
    }

    fn record_len(&self) -> i32 {
        (HEADER_LEN + self.message_len) as i32
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let type_at = self.index + TYPE_OFFSET;
        if self.ring.region.load_relaxed32(self.index + LENGTH_OFFSET) == -self.record_len() {
            self.ring.region.store_relaxed32(type_at, PADDING_TYPE);
            // An error means that the consumer has already turned the claim into padding.
            let _ = self.finish();
        }
    }
}

/// Writes a padding record of `len` bytes at `index`, which the caller has claimed.
pub(super) fn pad(ring: &Ring, index: usize, len: usize) {
    let region = &ring.region;
    region.store_release32(index + LENGTH_OFFSET, -(len as i32));
    // SYNC ring-claimed: the negative length must be visible before the type, as in `Claim::begin`.
    fence(Ordering::Release);
    region.store_relaxed32(index + TYPE_OFFSET, PADDING_TYPE);
    // SYNC ring-committed: publishes the padding record. Pairs with the load in `Consumer::read`.
    region.store_release32(index + LENGTH_OFFSET, len as i32);
}

/// Validates a message's type id and length, and returns the space that its record will occupy.
pub(super) fn required(ring: &Ring, type_id: i32, message_len: usize) -> Result<usize, Refused> {
    if type_id < 1 {
        return Err(Refused::TypeId { type_id });
    }
    if message_len > ring.max_message_len {
        return Err(Refused::TooLong {
            len: message_len,
            max: ring.max_message_len,
        });
    }
    Ok(layout::aligned(HEADER_LEN + message_len))
}

/// The reason that a message was not added to the ring buffer. The message is not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused {
    /// No room: try again when the consumer has read.
    #[error("the ring is full")]
    Full,
    /// The type id is below 1. Such ids are reserved.
    #[error("message type id {type_id}: must be at least 1")]
    TypeId {
        /// The requested type id.
        type_id: i32,
    },
    /// The message is longer than an eighth of the ring buffer.
    #[error("a message of {len} bytes exceeds this ring buffer's maximum of {max}")]
    TooLong {
        /// The length of the message.
        len: usize,
        /// The maximum message length.
        max: usize,
    },
    /// The consumer unblocked the claim before it was committed.
    #[error(transparent)]
    Lost(#[from] ClaimLost),
}

/// An error for a claim that the consumer unblocked, because it remained uncommitted for longer
/// than the consumer's timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the claim was unblocked by the ring's consumer before it was committed")]
pub struct ClaimLost;
