//! The receiver of a broadcast buffer. It copies each message out before it passes it on (spec
//! 01 §4.3).

use super::layout::{
    self, BadBroadcast, HEADER_LEN, LATEST_OFFSET, LENGTH_OFFSET, PADDING_TYPE, TAIL_INTENT_OFFSET,
    TAIL_OFFSET, TYPE_OFFSET,
};
use crate::mem::{
    atomic::{Ordering, fence},
    region::Region,
    word::Word64,
};

/// The initial length of the scratch buffer. It grows to fit the longest message received, which is
/// at most an eighth of the capacity.
const INITIAL_SCRATCH_LEN: usize = 4096;

/// A receiver of a broadcast buffer. There can be any number, each with its own position.
#[derive(Debug)]
pub struct Receiver {
    region: Region,
    capacity: usize,
    /// Where the next record begins.
    next: i64,
    scratch: Vec<u8>,
    tail_intent: Word64,
    tail: Word64,
}

impl Receiver {
    /// Opens a receiver on the buffer that fills `region`.
    ///
    /// The receiver starts at the last message already sent, if there is one. A caller that waits
    /// for a response must therefore ignore unknown correlation ids.
    ///
    /// # Errors
    /// [`BadBroadcast`] if the region cannot hold a broadcast buffer.
    pub fn open(region: Region) -> Result<Self, BadBroadcast> {
        let capacity = layout::capacity_of(region.len())?;
        // SYNC broadcast-latest: pairs with `Transmitter::transmit`.
        let next = region.word64(capacity + LATEST_OFFSET)?.load_acquire();
        let scratch_len = INITIAL_SCRATCH_LEN.min(layout::max_message_len(capacity));
        Ok(Self {
            capacity,
            next,
            scratch: vec![0; scratch_len],
            tail_intent: region.word64(capacity + TAIL_INTENT_OFFSET)?,
            tail: region.word64(capacity + TAIL_OFFSET)?,
            region,
        })
    }

    /// Returns a handle to the buffer's tail position. The tail grows with each message, so another
    /// thread can watch it for new messages. Only the transmitter may store to it.
    pub fn tail(&self) -> Word64 {
        self.tail.clone()
    }

    /// Returns whether [`Self::receive`] would find a message or an error.
    #[inline]
    pub fn has_message(&self) -> bool {
        self.tail.load_relaxed().wrapping_sub(self.next) > 0
    }

    /// Passes the type id and bytes of the next message, if any, to `handler`. Returns whether
    /// there was a message.
    ///
    /// Allocates only if a message is longer than 4,096 bytes and than all earlier messages.
    ///
    /// # Errors
    /// [`ReceiveError::Lapped`] if messages were lost, or [`ReceiveError::Corrupt`] if a record is
    /// invalid. In both cases the receiver continues with the next message to be sent. A client's
    /// view of its driver is then stale, so the client must close.
    pub fn receive(&mut self, handler: impl FnOnce(i32, &[u8])) -> Result<bool, ReceiveError> {
        // SYNC broadcast-tail: pairs with `Transmitter::transmit`. Records below the tail are
        // complete until they are overwritten.
        let tail = self.tail.load_acquire();
        if tail.wrapping_sub(self.next) <= 0 {
            return Ok(false);
        }
        let mut begin = self.next;
        let mut header = self.header(begin)?;
        if header.type_id == PADDING_TYPE {
            begin = begin.wrapping_add(header.aligned());
            header = self.header(begin)?;
        }
        let len = header.record_len - HEADER_LEN;
        if header.type_id == PADDING_TYPE || len > layout::max_message_len(self.capacity) {
            return Err(self.corrupt(begin, header.record_len as i32));
        }
        if self.scratch.len() < len {
            self.scratch.resize(len, 0);
        }
        let from = layout::index(begin, self.capacity) + HEADER_LEN;
        self.region.read_words(from, &mut self.scratch[..len]);
        if !self.is_whole(begin) {
            return Err(self.lapped());
        }
        self.next = begin.wrapping_add(header.aligned());
        handler(header.type_id, &self.scratch[..len]);
        Ok(true)
    }

    /// Reads and validates the header of the record at `begin`.
    fn header(&mut self, begin: i64) -> Result<Header, ReceiveError> {
        let index = layout::index(begin, self.capacity);
        let length = self.region.load_relaxed32(index + LENGTH_OFFSET);
        let type_id = self.region.load_relaxed32(index + TYPE_OFFSET);
        if !self.is_whole(begin) {
            return Err(self.lapped());
        }
        match usize::try_from(length) {
            Ok(record_len) if (HEADER_LEN..=self.capacity - index).contains(&record_len) => {
                Ok(Header {
                    record_len,
                    type_id,
                })
            }
            _ => Err(self.corrupt(begin, length)),
        }
    }

    /// Returns whether the record at `begin` was still intact when it was read.
    fn is_whole(&self, begin: i64) -> bool {
        // SYNC broadcast-intent: if any byte just read belongs to a later record, that record's
        // tail intent (the position up to which the transmitter may have written) is now visible.
        // Pairs with the fence in `Transmitter::transmit`.
        fence(Ordering::Acquire);
        let intent = self.tail_intent.load_acquire();
        intent.wrapping_sub(begin) < self.capacity as i64
    }

    fn lapped(&mut self) -> ReceiveError {
        self.next = self.tail.load_acquire();
        ReceiveError::Lapped
    }

    fn corrupt(&mut self, position: i64, length: i32) -> ReceiveError {
        self.next = self.tail.load_acquire();
        ReceiveError::Corrupt { position, length }
    }
}

struct Header {
    record_len: usize,
    type_id: i32,
}

impl Header {
    fn aligned(&self) -> i64 {
        layout::aligned(self.record_len) as i64
    }
}

/// An error from receiving a broadcast message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReceiveError {
    /// The transmitter overtook this receiver: messages are lost.
    #[error("unable to keep up with broadcast")]
    Lapped,
    /// A record has an invalid length, because a process corrupted the buffer.
    #[error(
        "the broadcast record at position {position} is corrupt: its length {length} is invalid"
    )]
    Corrupt {
        /// Position of the record.
        position: i64,
        /// The length found.
        length: i32,
    },
}
