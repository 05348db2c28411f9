//! The counter through which a subscriber tells the driver how far it has read.

use taranis_runtime::mem::{Word64, counters::HeldCounter};

/// A reader's `sub-pos` counter. The reader keeps its position elsewhere, because the driver takes the
/// counter back without waiting for a reader whose thread is blocked.
#[derive(Debug)]
pub(crate) struct SubscriberPosition {
    counter: HeldCounter,
    /// The counters of one subscription's images differ only in this id.
    reference_id: i64,
}

impl SubscriberPosition {
    /// Returns the counter with its value, which is the join position. Returns `None` if it has just been
    /// reused.
    pub(crate) fn new(counter: HeldCounter, image_id: i64) -> Option<(Self, i64)> {
        let (join_position, reference_id) = counter.last_value()?;
        let position = Self {
            counter,
            reference_id,
        };
        Self::is_of_image(reference_id, image_id).then_some((position, join_position))
    }

    /// Returns whether a counter with this reference id may be that of an image. Old drivers store none.
    pub(crate) const fn is_of_image(reference_id: i64, image_id: i64) -> bool {
        reference_id == image_id || reference_id == 0
    }

    /// Returns whether the driver still waits for a reader that has reported `position`. It does not if it
    /// has freed the counter, or has moved it ahead so that an untethered subscriber rejoins.
    #[inline]
    pub(super) fn is_awaited(&self, position: i64) -> bool {
        self.word(position).is_some()
    }

    /// Reports that the reader has moved. Returns `false`, and stores nothing, unless the driver still
    /// [waits](Self::is_awaited) for it.
    #[inline]
    pub(super) fn advance(&self, from: i64, to: i64) -> bool {
        // SYNC position-consumed: pairs with the driver's Acquire load of this counter before it zeroes
        // consumed space.
        self.word(from).map(|it| it.store_release(to)).is_some()
    }

    #[inline]
    fn word(&self, position: i64) -> Option<&Word64> {
        self.counter.word().filter(|word| {
            self.counter.reference_id() == self.reference_id && word.load_relaxed() <= position
        })
    }
}
