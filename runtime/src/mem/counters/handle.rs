//! Handles for reading and writing the value of one counter (spec 01 §5.4).
//!
//! A handle never frees its counter, because the manager owns the ids. Once an id is freed, its
//! value slot belongs to the next counter with that id. Removal therefore has two phases: the
//! holder returns the handle, and then the manager frees the id.

use super::layout::{ALLOCATED, Arrays, REGISTRATION_ID_OFFSET, STATE_OFFSET, Slot, VALUE_OFFSET};
use crate::mem::{
    region::OutOfRegion,
    word::{Word32, Word64},
};

/// A handle to a counter for its writers, which may be in different processes.
#[derive(Clone, Debug)]
pub struct AtomicCounter {
    id: i32,
    value: Word64,
}

impl AtomicCounter {
    pub(super) fn of(arrays: &Arrays, id: i32, slot: Slot) -> Result<Self, OutOfRegion> {
        let value = arrays.values.word64(slot.value + VALUE_OFFSET)?;
        Ok(Self { id, value })
    }

    /// The counter's id.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Loads the value with acquire ordering.
    pub fn get(&self) -> i64 {
        self.value.load_acquire()
    }

    /// Stores a value with release ordering, overwriting any concurrent additions.
    pub fn set(&self, value: i64) {
        // SYNC counter-value: pairs with `ReadableCounter::get` and `Counter::value`.
        self.value.store_release(value);
    }

    /// Adds `delta` atomically, wrapping on overflow. Returns the previous value.
    pub fn add(&self, delta: i64) -> i64 {
        self.value.fetch_add(delta)
    }

    /// Adds 1 atomically and returns the previous value.
    pub fn increment(&self) -> i64 {
        self.add(1)
    }

    /// Stores `update` if the value is `expected`. Returns whether it was stored.
    pub fn compare_and_set(&self, expected: i64, update: i64) -> bool {
        self.value.compare_and_set(expected, update)
    }
}

/// A read-only handle to a counter. It remembers the counter's registration id to detect reuse.
#[derive(Clone, Debug)]
pub struct ReadableCounter {
    id: i32,
    registered_as: i64,
    value: Word64,
    registration_id: Word64,
    state: Word32,
}

impl ReadableCounter {
    pub(super) fn of(arrays: &Arrays, id: i32, slot: Slot) -> Result<Self, OutOfRegion> {
        let registration_id = arrays.values.word64(slot.value + REGISTRATION_ID_OFFSET)?;
        Ok(Self {
            id,
            registered_as: registration_id.load_acquire(),
            value: arrays.values.word64(slot.value + VALUE_OFFSET)?,
            state: arrays.metadata.word32(slot.metadata + STATE_OFFSET)?,
            registration_id,
        })
    }

    /// The counter's id.
    pub fn id(&self) -> i32 {
        self.id
    }

    /// The registration id the counter had when this handle was made.
    pub fn registration_id(&self) -> i64 {
        self.registered_as
    }

    /// Loads the value with acquire ordering, even if the id now belongs to another counter.
    pub fn get(&self) -> i64 {
        // SYNC counter-value: pairs with `AtomicCounter::set`.
        self.value.load_acquire()
    }

    /// Returns the value, or `None` if the counter was freed or its id was reused.
    #[inline]
    pub fn get_if_alive(&self) -> Option<i64> {
        // SYNC counter-reuse: if the value belongs to the next counter with this id, the change of
        // registration id is visible too. Pairs with the release stores of
        // `CountersManager::reset`.
        let value = self.value.load_acquire();
        self.is_alive().then_some(value)
    }

    /// Whether the counter is still the one this handle was made for.
    #[inline]
    pub fn is_alive(&self) -> bool {
        self.registration_id.load_acquire() == self.registered_as
            && self.state.load_acquire() == ALLOCATED
    }
}
