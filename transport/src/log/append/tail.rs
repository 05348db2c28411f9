//! The tail counters of a publication, which give the start of the next claim, and the rotation
//! from one term to the next (02 §3.4, §3.5).

use taranis_runtime::mem::{OutOfRegion, Region, Word32, Word64};

use crate::log::{
    layout,
    shape::{PARTITIONS, Partition, RawTail, Shape},
};

/// A publication's three raw tail counters and its active term count.
#[derive(Clone, Debug)]
pub struct Tails {
    raw: [Word64; PARTITIONS],
    active_term_count: Word32,
    shape: Shape,
}

impl Tails {
    pub(crate) fn new(metadata: &Region, shape: Shape) -> Result<Self, OutOfRegion> {
        let [first, second, third] = layout::RAW_TAILS;
        Ok(Self {
            raw: [
                metadata.word64(first)?,
                metadata.word64(second)?,
                metadata.word64(third)?,
            ],
            active_term_count: metadata.word32(layout::ACTIVE_TERM_COUNT)?,
            shape,
        })
    }

    /// Returns the position after the last claim in the active term. Claimed frames may not be
    /// committed yet.
    #[inline]
    pub fn producer_position(&self) -> i64 {
        let raw = self.raw(Partition::of(self.active_term_count()));
        self.shape.position(raw.term_id(), raw.offset(&self.shape))
    }

    /// Returns the producer position. `read` is called to load the active tail counter, so that the
    /// caller can watch that counter for the next claim. Returns `None` if the active term is full,
    /// because the next claim then rotates the log.
    #[inline]
    pub(crate) fn watch(&self, read: impl FnOnce(&Word64) -> i64) -> Option<i64> {
        let raw = RawTail(read(self.word(Partition::of(self.active_term_count()))));
        let offset = raw.offset(&self.shape);
        (offset < self.shape.term_length()).then(|| self.shape.position(raw.term_id(), offset))
    }

    /// Returns the number of terms before the active one.
    #[inline]
    pub fn active_term_count(&self) -> i32 {
        // SYNC rotation: pairs with `rotate` and `rotate_exclusive`.
        self.active_term_count.load_acquire()
    }

    /// Returns the raw tail of a partition.
    #[inline]
    pub(crate) fn raw(&self, partition: Partition) -> RawTail {
        // SYNC tail: pairs with claims and rotations.
        RawTail(self.word(partition).load_acquire())
    }

    /// Claims the next `length` bytes of a partition, whether or not they fit, and returns the
    /// previous tail.
    #[inline]
    pub(crate) fn claim(&self, partition: Partition, length: i32) -> RawTail {
        // SYNC tail: sequentially consistent, pairs with `raw`.
        RawTail(self.word(partition).fetch_add(i64::from(length)))
    }

    /// Moves an exclusive publication's tail, before the frame is written.
    #[inline]
    pub(super) fn advance_exclusive(&self, partition: Partition, tail: RawTail) {
        // SYNC tail: Release, pairs with `raw`.
        self.word(partition).store_release(tail.0);
    }

    /// Rotates to the term after `term_count`, whose id is `term_id`. Any number of publishers and
    /// the unblocker may race to do so. Returns whether this call advanced the active term count;
    /// losing the race is harmless. There is no rotation after a stream's last term.
    pub(crate) fn rotate(&self, term_count: i32, term_id: i32) -> bool {
        let Some(next_count) = term_count.checked_add(1) else {
            return false;
        };
        let next_id = term_id.wrapping_add(1);
        let next = Partition::of(next_count);
        let expected = next_id.wrapping_sub(Partition::COUNT);
        loop {
            let raw = self.raw(next);
            // Another thread has already reset this tail for the next term. Resetting it again
            // would discard the claims made since.
            if raw.term_id() != expected {
                break;
            }
            // SYNC tail: sequentially consistent, pairs with `raw`.
            if self
                .word(next)
                .compare_and_set(raw.0, RawTail::pack(next_id, 0).0)
            {
                break;
            }
        }
        // SYNC rotation: sequentially consistent, pairs with `active_term_count`.
        self.active_term_count
            .compare_and_set(term_count, next_count)
    }

    /// Rotates an exclusive publication to its next term.
    pub(super) fn rotate_exclusive(&self, next_count: i32, next_id: i32) {
        // Relaxed suffices, because the Release store of the term count below publishes this tail.
        self.word(Partition::of(next_count))
            .store_relaxed(RawTail::pack(next_id, 0).0);
        // SYNC rotation: Release, pairs with `active_term_count`.
        self.active_term_count.store_release(next_count);
    }

    /// Sets a tail in a log that is not shared yet. The store becomes visible when the driver tells
    /// clients about the log.
    pub(crate) fn initialise(&self, partition: Partition, tail: RawTail) {
        self.word(partition).store_relaxed(tail.0);
    }

    /// Sets the active term count in a log that is not shared yet.
    pub(crate) fn initialise_active_term_count(&self, term_count: i32) {
        self.active_term_count.store_relaxed(term_count);
    }

    #[inline]
    fn word(&self, partition: Partition) -> &Word64 {
        &self.raw[partition.index()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::layout::METADATA_LENGTH;

    const TERM_LENGTH: i32 = 64 * 1024;

    /// Returns tails initialised as the driver would for this initial term id.
    fn tails(initial_term_id: i32) -> Tails {
        let shape = Shape::new(TERM_LENGTH, initial_term_id).unwrap();
        let tails = Tails::new(&Region::heap(METADATA_LENGTH), shape).unwrap();
        for count in 0..Partition::COUNT {
            let behind = if count == 0 { 0 } else { Partition::COUNT };
            let term_id = initial_term_id.wrapping_add(count).wrapping_sub(behind);
            tails.initialise(Partition::of(count), RawTail::pack(term_id, 0));
        }
        tails
    }

    /// Every publisher that overruns the term tries to rotate. A late one must not reset claims
    /// already made in the next term (02 §3.5).
    #[test]
    fn a_late_rotation_changes_nothing() {
        for initial in [0, -1, i32::MAX, i32::MIN] {
            let tails = tails(initial);
            for count in 0..7 {
                let term_id = initial.wrapping_add(count);
                assert!(tails.rotate(count, term_id));
                let next = Partition::of(count + 1);
                assert_eq!(
                    tails.claim(next, 96),
                    RawTail::pack(term_id.wrapping_add(1), 0)
                );
                assert!(!tails.rotate(count, term_id));
                assert_eq!(tails.raw(next), RawTail::pack(term_id.wrapping_add(1), 96));
                assert_eq!(tails.active_term_count(), count + 1);
            }
            // A rotation that is three terms late finds the same partition but a different term.
            let now = tails.raw(Partition::of(7));
            assert!(!tails.rotate(3, initial.wrapping_add(3)));
            assert_eq!(tails.raw(Partition::of(7)), now);
        }
    }

    /// If a publisher dies between the two steps of a rotation, the next attempt completes it
    /// (02 §3.5).
    #[test]
    fn half_a_rotation_is_completed() {
        let tails = tails(5);
        tails.initialise(Partition::of(1), RawTail::pack(6, 0));
        assert!(tails.rotate(0, 5));
        assert_eq!(tails.active_term_count(), 1);
        assert_eq!(tails.raw(Partition::of(1)), RawTail::pack(6, 0));
    }

    /// A tail beyond the term counts as the term's end (02 §3.4).
    #[test]
    fn the_producer_position_is_clamped_to_the_term() {
        let tails = tails(5);
        tails.claim(Partition::of(0), TERM_LENGTH - 32);
        assert_eq!(tails.producer_position(), i64::from(TERM_LENGTH) - 32);
        tails.claim(Partition::of(0), 4096);
        assert_eq!(tails.producer_position(), i64::from(TERM_LENGTH));
    }
}
