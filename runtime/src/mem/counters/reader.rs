//! The counters reader, which finds and reads counters from any thread or process (spec 01 §5.3).

use super::{
    AtomicCounter, Label, ReadableCounter, label,
    layout::{
        ALLOCATED, Arrays, BadCounters, KEY_OFFSET, MAX_KEY_LEN, OWNER_ID_OFFSET,
        REFERENCE_ID_OFFSET, REGISTRATION_ID_OFFSET, STATE_OFFSET, Slot, TYPE_ID_OFFSET, UNUSED,
        VALUE_OFFSET,
    },
};
use crate::mem::region::Region;

/// A reader of a set of counters, usable from any process or thread. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct CountersReader {
    arrays: Arrays,
}

impl CountersReader {
    pub(super) fn over(arrays: Arrays) -> Self {
        Self { arrays }
    }

    pub(super) const fn arrays(&self) -> &Arrays {
        &self.arrays
    }

    /// Returns the largest counter id that fits in the regions.
    pub fn max_counter_id(&self) -> i32 {
        self.arrays.capacity() - 1
    }

    /// Returns the allocation state of an id, or `None` if the id is out of range.
    #[inline]
    pub fn state(&self, counter_id: i32) -> Option<State> {
        let slot = self.arrays.slot(counter_id)?;
        Some(self.state_at(slot))
    }

    /// Returns the counter with this id, or `None` if the id is not allocated.
    #[inline]
    pub fn get(&self, counter_id: i32) -> Option<Counter<'_>> {
        let slot = self.arrays.slot(counter_id)?;
        (self.state_at(slot) == State::Allocated).then_some(Counter {
            arrays: &self.arrays,
            id: counter_id,
            slot,
        })
    }

    /// Iterates over all allocated counters, in order of id.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = Counter<'_>> {
        (0..self.arrays.capacity())
            .take_while(|id| self.state(*id) != Some(State::Unused))
            .filter_map(|id| self.get(id))
    }

    /// Returns the id of the first allocated counter with this type and registration id. A new
    /// counter is not found until its registration id is stored, which happens just after its
    /// allocation.
    pub fn find(&self, type_id: i32, registration_id: i64) -> Option<i32> {
        self.iter()
            .find(|counter| {
                // Read the type first. If the id was reused, seeing the new type guarantees that
                // the old registration id is gone, so the two never come from different counters.
                counter.type_id() == type_id && counter.registration_id() == registration_id
            })
            .map(|counter| counter.id())
    }

    /// Returns a handle for repeatedly reading the value of an allocated counter.
    ///
    /// A counter that was found by its key may not have its registration id yet, because that is
    /// stored last. If [`ReadableCounter::registration_id`] is 0, get a new handle: this one will
    /// report the counter as freed once the registration id is stored.
    pub fn readable(&self, counter_id: i32) -> Option<ReadableCounter> {
        let counter = self.get(counter_id)?;
        ReadableCounter::of(&self.arrays, counter_id, counter.slot).ok()
    }

    #[inline]
    fn state_at(&self, slot: Slot) -> State {
        // SYNC counter-state: pairs with `CountersManager::allocate`.
        match self
            .arrays
            .metadata
            .load_acquire32(slot.metadata + STATE_OFFSET)
        {
            UNUSED => State::Unused,
            ALLOCATED => State::Allocated,
            _ => State::Reclaimed,
        }
    }
}

/// Opens a reader over the values and metadata regions.
///
/// # Errors
/// [`BadCounters`] if no counter fits, or the metadata region is too small for the values.
pub fn open_counters(values: Region, metadata: Region) -> Result<CountersReader, BadCounters> {
    Ok(CountersReader::over(Arrays::new(values, metadata)?))
}

impl AtomicCounter {
    /// Returns a multi-writer handle to an allocated counter, for the client that owns it.
    pub fn find(counters: &CountersReader, counter_id: i32) -> Option<Self> {
        let counter = counters.get(counter_id)?;
        Self::of(counter.arrays, counter_id, counter.slot).ok()
    }
}

impl Label {
    /// Returns a writable handle to an allocated counter's label, for the client that owns it.
    pub fn find(counters: &CountersReader, counter_id: i32) -> Option<Self> {
        let counter = counters.get(counter_id)?;
        Some(Self::of(counter.arrays, counter.slot))
    }
}

/// The allocation state of a counter id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Neither this id nor any larger one has been used.
    Unused,
    /// The id belongs to an allocated counter.
    Allocated,
    /// A counter that was freed.
    Reclaimed,
}

/// A view of an allocated counter. The counter may be freed and its id reused at any time, so check
/// the registration id after reading.
#[derive(Clone, Debug)]
pub struct Counter<'a> {
    arrays: &'a Arrays,
    id: i32,
    slot: Slot,
}

impl Counter<'_> {
    /// Returns the counter's id.
    #[inline]
    pub fn id(&self) -> i32 {
        self.id
    }

    /// Returns the counter's type id.
    #[inline]
    pub fn type_id(&self) -> i32 {
        // SYNC counter-type: pairs with `CountersManager::allocate`.
        let at = self.slot.metadata + TYPE_ID_OFFSET;
        self.arrays.metadata.load_acquire32(at)
    }

    /// Returns the counter's value.
    #[inline]
    pub fn value(&self) -> i64 {
        // SYNC counter-value: pairs with `AtomicCounter::set`.
        let at = self.slot.value + VALUE_OFFSET;
        self.arrays.values.load_acquire64(at)
    }

    /// Returns the counter's registration id, or 0 if it has not been stored yet.
    #[inline]
    pub fn registration_id(&self) -> i64 {
        // SYNC counter-registration: pairs with `CountersManager::set_registration_id`.
        let at = self.slot.value + REGISTRATION_ID_OFFSET;
        self.arrays.values.load_acquire64(at)
    }

    /// Returns the id of the client that owns the counter.
    pub fn owner_id(&self) -> i64 {
        let at = self.slot.value + OWNER_ID_OFFSET;
        self.arrays.values.load_relaxed64(at)
    }

    /// Returns the id of the resource that the counter refers to.
    pub fn reference_id(&self) -> i64 {
        let at = self.slot.value + REFERENCE_ID_OFFSET;
        self.arrays.values.load_relaxed64(at)
    }

    /// Sets the reference id. Only the client that owns the counter should call this.
    pub fn refer_to(&self, reference_id: i64) {
        let at = self.slot.value + REFERENCE_ID_OFFSET;
        self.arrays.values.store_relaxed64(at, reference_id);
    }

    /// Returns the counter's key, padded with zeros.
    pub fn key(&self) -> [u8; MAX_KEY_LEN] {
        let mut key = [0; MAX_KEY_LEN];
        self.arrays
            .metadata
            .read_words(self.slot.metadata + KEY_OFFSET, &mut key);
        key
    }

    /// Returns the counter's label. Allocates, so it is meant for tools.
    pub fn label(&self) -> String {
        label::text(&self.arrays.metadata, self.slot.metadata)
    }
}
