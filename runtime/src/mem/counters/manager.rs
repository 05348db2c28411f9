//! The counters manager, which allocates and frees counter ids (spec 01 §5.2, §5.3).

use std::collections::VecDeque;

use super::{
    AtomicCounter, Label, label,
    layout::{
        ALLOCATED, Arrays, BadCounters, DEADLINE_OFFSET, HOLD_OFFSET, IN_USE, KEY_OFFSET,
        MAX_KEY_LEN, OWNER_ID_OFFSET, RECLAIMED, REFERENCE_ID_OFFSET, REGISTRATION_ID_OFFSET,
        STATE_OFFSET, Slot, TYPE_ID_OFFSET, VALUE_OFFSET,
    },
    reader::CountersReader,
};
use crate::mem::region::Region;

/// The number of freed ids that are kept for the clients that hold them. A killed client never lets go.
pub(super) const HELD_MAX: usize = 256;

/// The single allocator of a set of counters, such as the driver's conductor. The caller passes in
/// times, in milliseconds since the epoch.
///
/// The allocation state is kept in private memory, so no process that maps the counters can cause
/// an id to be allocated twice.
#[derive(Debug)]
pub struct CountersManager {
    arrays: Arrays,
    free_to_reuse_timeout_ms: i64,
    /// Whether each id is allocated, up to the highest id ever used.
    allocated: Vec<bool>,
    /// Freed ids, the oldest first.
    freed: VecDeque<FreeListEntry>,
}

#[derive(Clone, Copy, Debug)]
struct FreeListEntry {
    id: i32,
    reusable_at_ms: i64,
}

impl CountersManager {
    /// Creates an empty manager over zeroed regions. A freed id is not reused until
    /// `free_to_reuse_timeout_ms` has passed; 0 allows immediate reuse. An id for which a client still has
    /// a handle is kept longer, unless no other id is left or more than 256 are kept.
    ///
    /// # Errors
    /// [`BadCounters`] if no counter fits, or the metadata region is too small for the values.
    pub fn new(
        values: Region,
        metadata: Region,
        free_to_reuse_timeout_ms: i64,
    ) -> Result<Self, BadCounters> {
        Ok(Self {
            arrays: Arrays::new(values, metadata)?,
            free_to_reuse_timeout_ms,
            allocated: Vec::new(),
            freed: VecDeque::new(),
        })
    }

    /// Allocates a counter and returns its id. Its value, registration id, owner id and reference
    /// id are 0. The key is truncated or zero-padded to 112 bytes, and the label is truncated to
    /// 380.
    ///
    /// # Errors
    /// [`CountersFull`] if no id is free.
    pub fn allocate(
        &mut self,
        now_ms: i64,
        type_id: i32,
        key: &[u8],
        label: &str,
    ) -> Result<i32, CountersFull> {
        let (id, slot) = self.next_id(now_ms)?;
        let metadata = &self.arrays.metadata;
        let at = slot.metadata;
        // SYNC counter-type: publishes the reset of the previous counter's fields. Pairs with
        // `Counter::type_id`.
        metadata.store_release32(at + TYPE_ID_OFFSET, type_id);
        metadata.store_relaxed64(at + DEADLINE_OFFSET, IN_USE);
        let mut whole_key = [0; MAX_KEY_LEN];
        let key_len = key.len().min(MAX_KEY_LEN);
        whole_key[..key_len].copy_from_slice(&key[..key_len]);
        metadata.write_words(at + KEY_OFFSET, &whole_key);
        label::set(metadata, at, label);
        // SYNC counter-state: publishes the type, key and label. Pairs with
        // `CountersReader::state`.
        metadata.store_release32(at + STATE_OFFSET, ALLOCATED);
        Ok(id)
    }

    /// Frees a counter. Its value, registration id and label remain until its id is reused.
    ///
    /// # Errors
    /// [`NotAllocated`] if the counter is not allocated.
    pub fn free(&mut self, now_ms: i64, counter_id: i32) -> Result<(), NotAllocated> {
        let at = self.slot(counter_id)?.metadata;
        let metadata = &self.arrays.metadata;
        metadata.store_release32(at + STATE_OFFSET, RECLAIMED);
        metadata.zero_words(at + KEY_OFFSET, MAX_KEY_LEN);
        let reusable_at_ms = now_ms.saturating_add(self.free_to_reuse_timeout_ms);
        metadata.store_relaxed64(at + DEADLINE_OFFSET, reusable_at_ms);
        self.allocated[counter_id as usize] = false;
        self.freed.push_back(FreeListEntry {
            id: counter_id,
            reusable_at_ms,
        });
        Ok(())
    }

    /// Stores the registration id, by which others find the counter.
    ///
    /// # Errors
    /// [`NotAllocated`] if the counter is not allocated.
    pub fn set_registration_id(
        &mut self,
        counter_id: i32,
        registration_id: i64,
    ) -> Result<(), NotAllocated> {
        let at = self.slot(counter_id)?.value + REGISTRATION_ID_OFFSET;
        // SYNC counter-registration: pairs with `Counter::registration_id`.
        self.arrays.values.store_release64(at, registration_id);
        Ok(())
    }

    /// Stores the id of the client that owns the counter, or −1 for none.
    ///
    /// # Errors
    /// [`NotAllocated`] if the counter is not allocated.
    pub fn set_owner_id(&mut self, counter_id: i32, owner_id: i64) -> Result<(), NotAllocated> {
        let at = self.slot(counter_id)?.value + OWNER_ID_OFFSET;
        self.arrays.values.store_relaxed64(at, owner_id);
        Ok(())
    }

    /// Stores the reference id, which identifies the resource that the counter refers to.
    ///
    /// # Errors
    /// [`NotAllocated`] if the counter is not allocated.
    pub fn set_reference_id(
        &mut self,
        counter_id: i32,
        reference_id: i64,
    ) -> Result<(), NotAllocated> {
        let at = self.slot(counter_id)?.value + REFERENCE_ID_OFFSET;
        self.arrays.values.store_relaxed64(at, reference_id);
        Ok(())
    }

    /// A handle for a counter with several writers.
    ///
    /// # Errors
    /// [`NotAllocated`] if the counter is not allocated.
    pub fn atomic(&self, counter_id: i32) -> Result<AtomicCounter, NotAllocated> {
        let slot = self.slot(counter_id)?;
        AtomicCounter::of(&self.arrays, counter_id, slot).map_err(|_| NotAllocated { counter_id })
    }

    /// Returns a handle for changing the counter's label.
    ///
    /// # Errors
    /// [`NotAllocated`] if the counter is not allocated.
    pub fn label(&self, counter_id: i32) -> Result<Label, NotAllocated> {
        Ok(Label::of(&self.arrays, self.slot(counter_id)?))
    }

    /// Returns the largest counter id that fits in the regions.
    pub(crate) fn max_counter_id(&self) -> i32 {
        self.arrays.capacity() - 1
    }

    /// A reader of the same counters.
    pub fn reader(&self) -> CountersReader {
        CountersReader::over(self.arrays.clone())
    }

    fn next_id(&mut self, now_ms: i64) -> Result<(i32, Slot), CountersFull> {
        let full = CountersFull {
            max_counter_id: self.max_counter_id(),
        };
        let reusable = self.find_reusable(now_ms);
        if let Some(freed) = reusable.and_then(|index| self.freed.remove(index)) {
            let slot = self.arrays.slot(freed.id).ok_or(full)?;
            self.reset(slot);
            self.allocated[freed.id as usize] = true;
            return Ok((freed.id, slot));
        }
        let id = i32::try_from(self.allocated.len()).map_err(|_| full)?;
        let slot = self.arrays.slot(id).ok_or(full)?;
        self.allocated.push(true);
        Ok((id, slot))
    }

    /// Returns the index in `freed` of the id to use next, or `None` if an unused id is better.
    fn find_reusable(&self, now_ms: i64) -> Option<usize> {
        let all = self.freed.iter().enumerate();
        let mut due = all.filter(|(_, freed)| freed.reusable_at_ms <= now_ms);
        let (oldest, _) = due.clone().next()?;
        let has_unused = self.allocated.len() < self.arrays.capacity() as usize;
        let mut kept = 0;
        let found = due.find(|(_, freed)| {
            let is_held = self.is_held(freed.id);
            kept += usize::from(is_held);
            !is_held || kept > HELD_MAX
        });
        match found {
            Some((index, _)) if kept <= HELD_MAX => Some(index),
            None if has_unused => None,
            Some(_) | None => Some(oldest),
        }
    }

    /// Returns whether a client may still write to a freed counter.
    fn is_held(&self, counter_id: i32) -> bool {
        let slot = self.arrays.slot(counter_id);
        let hold = slot.and_then(|it| self.arrays.values.word64(it.value + HOLD_OFFSET).ok());
        // SYNC counter-hold: a client that marks the counter after this sees that it was freed. Pairs
        // with `HeldCounter::take`.
        hold.is_some_and(|hold| hold.fetch_add(0) != 0)
    }

    /// Clears the values left by the previous counter in this slot.
    fn reset(&self, slot: Slot) {
        let values = &self.arrays.values;
        // SYNC counter-registration: a search never sees a stale registration id in an allocated
        // counter.
        values.store_release64(slot.value + REGISTRATION_ID_OFFSET, 0);
        values.store_relaxed64(slot.value + OWNER_ID_OFFSET, 0);
        values.store_relaxed64(slot.value + REFERENCE_ID_OFFSET, 0);
        values.store_relaxed64(slot.value + HOLD_OFFSET, 0);
        // SYNC counter-reuse: the value is reset after the registration id. Pairs with
        // `ReadableCounter::get_if_alive`.
        values.store_release64(slot.value + VALUE_OFFSET, 0);
    }

    fn slot(&self, counter_id: i32) -> Result<Slot, NotAllocated> {
        let given_out =
            usize::try_from(counter_id).is_ok_and(|id| self.allocated.get(id) == Some(&true));
        self.arrays
            .slot(counter_id)
            .filter(|_| given_out)
            .ok_or(NotAllocated { counter_id })
    }
}

/// No counter id is free.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unable to allocate counter, buffer is full: maxCounterId={max_counter_id}")]
pub struct CountersFull {
    /// The largest counter id that fits in the regions.
    pub max_counter_id: i32,
}

/// An error for a counter id that is not allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("counter not allocated: id={counter_id}")]
pub struct NotAllocated {
    /// The counter id.
    pub counter_id: i32,
}
