//! A ring buffer that carries messages from many producers to one consumer ([`mpsc`], spec 01 §3,
//! 02 §2.5).
//!
//! Each writer holds a producer, and the reader holds the consumer. A [`Ring`] exposes the state
//! that both sides can inspect, and `layout.rs` describes the format. Producers and the consumer
//! can be in different processes, including Aeron's Java and C processes.
//!
//! ```
//! use taranis_runtime::mem::{Region, ring::{TRAILER_LEN, mpsc}};
//!
//! let region = Region::heap(1024 + TRAILER_LEN);
//! let producer = mpsc::Producer::open(region.clone())?;
//! let mut consumer = mpsc::Consumer::open(region)?;
//!
//! producer.write(7, b"one")?;
//! let mut claim = producer.try_claim(8, 3)?;
//! claim.write(0, b"two");
//! claim.commit()?;
//!
//! let mut seen = Vec::new();
//! consumer.read(10, |type_id, message| seen.push((type_id, message.to_vec())))?;
//! assert_eq!(seen, [(7, b"one".to_vec()), (8, b"two".to_vec())]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod claim;
mod layout;
pub mod mpsc;
mod read;

use super::{region::Region, word::Word64};

pub use claim::{Claim, ClaimLost, Refused};
pub use layout::{BadRing, TRAILER_LEN};
pub use read::CorruptRecord;

/// The shared state of a ring buffer: its capacity and positions.
#[derive(Clone, Debug)]
pub struct Ring {
    region: Region,
    capacity: usize,
    max_message_len: usize,
    tail: Word64,
    head_cache: Word64,
    head: Word64,
}

impl Ring {
    /// A ring in a region of `capacity` + [`TRAILER_LEN`] bytes.
    ///
    /// # Errors
    /// [`BadRing`] when the capacity is not a power of two or is out of range.
    pub fn open(region: Region) -> Result<Self, BadRing> {
        let capacity = layout::capacity_of(region.len())?;
        Ok(Self {
            capacity,
            max_message_len: layout::max_message_len(capacity),
            tail: region.word64(capacity + layout::TAIL_OFFSET)?,
            head_cache: region.word64(capacity + layout::HEAD_CACHE_OFFSET)?,
            head: region.word64(capacity + layout::HEAD_OFFSET)?,
            region,
        })
    }

    /// Returns the maximum message length, in bytes.
    pub fn max_message_len(&self) -> usize {
        self.max_message_len
    }

    /// Where the next claim will begin.
    pub fn producer_position(&self) -> i64 {
        self.tail.load_acquire()
    }

    /// Returns the position up to which records have been consumed.
    pub fn consumer_position(&self) -> i64 {
        self.head.load_acquire()
    }

    /// Bytes claimed and not yet consumed.
    pub fn size(&self) -> usize {
        // Retry for a consistent head and tail, but only a few times, because a busy consumer may
        // move the head continuously.
        let mut before = self.head.load_acquire();
        let mut size = 0;
        for _ in 0..8 {
            size = self.used(self.tail.load_acquire(), before);
            let after = self.head.load_acquire();
            if after == before {
                break;
            }
            before = after;
        }
        size
    }

    /// Returns the buffer index of a position. It is in bounds and aligned even if the position is
    /// corrupt.
    fn index(&self, position: i64) -> usize {
        position as usize & (self.capacity - 1) & !(layout::RECORD_ALIGNMENT - 1)
    }

    fn used(&self, tail: i64, head: i64) -> usize {
        // The difference is negative if the head was read after the tail. Treat that as empty.
        tail.wrapping_sub(head).clamp(0, self.capacity as i64) as usize
    }

    fn free(&self, tail: i64, head: i64) -> usize {
        self.capacity - self.used(tail, head)
    }
}
