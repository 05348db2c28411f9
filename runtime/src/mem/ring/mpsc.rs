//! The producer and consumer of a many-to-one ring buffer, which carries clients' commands to the
//! driver (spec 01 §3.2, §3.3, §3.5).

use super::{
    BadRing, Claim, Refused, Ring, claim,
    layout::{HEADER_LEN, LENGTH_OFFSET, PADDING_TYPE, RECORD_ALIGNMENT, TYPE_OFFSET},
};
use crate::mem::region::Region;

/// A producer on a ring buffer. Clone it for each thread; other processes open their own.
#[derive(Clone, Debug)]
pub struct Producer {
    ring: Ring,
}

impl Producer {
    /// Opens a producer on the ring buffer that fills `region`.
    ///
    /// # Errors
    /// [`BadRing`] if the region cannot hold a ring buffer.
    pub fn open(region: Region) -> Result<Self, BadRing> {
        let ring = Ring::open(region)?;
        Ok(Self { ring })
    }

    /// Returns the ring buffer's shared state.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Copies a message into the ring.
    ///
    /// # Errors
    /// [`Refused`]: no room, a type below 1, or longer than [`Ring::max_message_len`].
    pub fn write(&self, type_id: i32, message: &[u8]) -> Result<(), Refused> {
        let mut claim = self.try_claim(type_id, message.len())?;
        claim.write(0, message);
        Ok(claim.commit()?)
    }

    /// Claims space for a message of `len` bytes, to be written in place.
    ///
    /// # Errors
    /// `Refused` if the ring buffer is full, the type id is below 1, or `len` exceeds the maximum
    /// message length.
    pub fn try_claim(&self, type_id: i32, len: usize) -> Result<Claim<'_>, Refused> {
        let required = claim::required(&self.ring, type_id, len)?;
        let index = self.claim(required).ok_or(Refused::Full)?;
        Ok(Claim::begin(&self.ring, index, type_id, len))
    }

    /// Claims `required` contiguous bytes and returns their index, or `None` if there is no space.
    /// If they would cross the end of the buffer, the end is padded and the claim starts at index
    /// 0.
    fn claim(&self, required: usize) -> Option<usize> {
        let ring = &self.ring;
        let mut head = ring.head_cache.load_acquire();
        loop {
            let tail = ring.tail.load_acquire();
            if required > ring.free(tail, head) {
                // SYNC ring-consumed: the space below the head has been zeroed. Pairs with the
                // consumer's store in `Batch::publish`.
                head = ring.head.load_acquire();
                if required > ring.free(tail, head) {
                    return None;
                }
                ring.head_cache.store_release(head);
            }
            let tail_index = ring.index(tail);
            let to_end = ring.capacity - tail_index;
            let (padding, index) = if required <= to_end {
                (0, Some(tail_index))
            } else {
                if required > ring.index(head) {
                    // SYNC ring-consumed: the cached head may be stale, so load the real one, as
                    // above.
                    head = ring.head.load_acquire();
                    ring.head_cache.store_release(head);
                }
                // Pad the end even if there is no space at the start. Otherwise a small ring buffer
                // could never make progress.
                (to_end, (required <= ring.index(head)).then_some(0))
            };
            let advance = padding + index.map_or(0, |_| required);
            if ring
                .tail
                .compare_and_set(tail, tail.wrapping_add(advance as i64))
            {
                if padding > 0 {
                    claim::pad(ring, tail_index, padding);
                }
                return index;
            }
        }
    }
}

/// The single consumer of a ring buffer, such as the driver's conductor.
#[derive(Debug)]
pub struct Consumer {
    pub(super) ring: Ring,
    /// Messages are copied here, because another process could change them in place at any time.
    pub(super) scratch: Box<[u8]>,
}

impl Consumer {
    /// Opens the consumer of the ring buffer that fills `region`. The caller must not open a second
    /// one, or messages will be lost or duplicated.
    ///
    /// # Errors
    /// [`BadRing`] if the region cannot hold a ring buffer.
    pub fn open(region: Region) -> Result<Self, BadRing> {
        let ring = Ring::open(region)?;
        let scratch = vec![0; ring.max_message_len].into();
        Ok(Self { ring, scratch })
    }

    /// Returns the ring buffer's shared state.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Turns an uncommitted claim at the head into padding. Returns whether there was one.
    ///
    /// Call this when bytes are claimed but the consumer position has not moved for longer than the
    /// client timeout. A claim whose length was never written is unblocked only once a later claim
    /// has been written.
    pub fn unblock(&mut self) -> bool {
        let ring = self.ring();
        let head = ring.head.load_acquire();
        let tail = ring.tail.load_acquire();
        if tail == head {
            return false;
        }
        let index = ring.index(head);
        let length = ring.region.load_acquire32(index + LENGTH_OFFSET);
        if length < 0 {
            // Another process wrote the length, so it may be i32::MIN or exceed the capacity.
            let len = length.unsigned_abs() as usize;
            self.pad(index, len.min(ring.capacity - index));
            return true;
        }
        if length > 0 {
            return false;
        }
        let Some(end) = self.first_written(index, ring.index(tail)) else {
            return false;
        };
        self.pad(index, end - index);
        true
    }

    /// Returns the end of the zeroed range that starts at `index`, if a later claim has been
    /// written.
    fn first_written(&self, index: usize, tail_index: usize) -> Option<usize> {
        let wrapped = tail_index <= index;
        let capacity = self.ring().capacity;
        let limit = if wrapped { capacity } else { tail_index };
        let written_in = |from, to| {
            let mut records = (from..to).step_by(RECORD_ALIGNMENT);
            records.find(|at| self.is_written(*at))
        };
        let end = match written_in(index + RECORD_ALIGNMENT, limit) {
            Some(end) => end,
            // The blocked claim extends to the end of the buffer, and may have been meant to
            // continue at index 0. Aeron stays blocked in this case.
            None if wrapped && written_in(0, tail_index).is_some() => capacity,
            None => return None,
        };
        // Recheck that the range is still zero. The nonzero word at `end` could be message data of
        // a claim that starts inside the range. A producer writes its negative length before any
        // byte of its message, so that claim's length would now be visible.
        let still_zero = (index..end)
            .step_by(RECORD_ALIGNMENT)
            .rev()
            .all(|at| !self.is_written(at));
        still_zero.then_some(end)
    }

    fn is_written(&self, at: usize) -> bool {
        // SYNC ring-claimed: pairs with the fence in `Claim::begin`.
        self.ring().region.load_acquire32(at + LENGTH_OFFSET) != 0
    }

    fn pad(&self, index: usize, len: usize) {
        let region = &self.ring().region;
        region.store_relaxed32(index + TYPE_OFFSET, PADDING_TYPE);
        // Only this consumer needs the length, but use release ordering for tools that inspect it.
        region.store_release32(index + LENGTH_OFFSET, len.max(HEADER_LEN) as i32);
    }
}
