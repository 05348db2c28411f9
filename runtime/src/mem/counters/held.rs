//! A client's handle to a counter that the driver can free without waiting for that client.

use super::{
    CountersReader,
    layout::{
        ALLOCATED, HOLD_OFFSET, REFERENCE_ID_OFFSET, REGISTRATION_ID_OFFSET, STATE_OFFSET,
        VALUE_OFFSET,
    },
};
use crate::mem::word::{Word32, Word64};

/// A handle that gives access to a counter's value only while the counter is the one that it was made for.
///
/// The holder's thread can stop for any time, also between that check and its store. The handle therefore
/// marks the counter as held, and a [`CountersManager`](super::CountersManager) does not reuse the id
/// before all its handles are dropped. Aeron's drivers ignore the mark.
#[derive(Debug)]
#[non_exhaustive]
pub struct HeldCounter {
    id: i32,
    registered_as: i64,
    value: Word64,
    registration_id: Word64,
    reference_id: Word64,
    state: Word32,
    /// The number of handles to the counter.
    hold: Word64,
}

impl HeldCounter {
    /// Holds a counter, if `is_expected` accepts its registration id and its reference id. The counter may
    /// already have been freed.
    pub fn take(
        counters: &CountersReader,
        id: i32,
        is_expected: impl FnOnce(i64, i64) -> bool,
    ) -> Option<Self> {
        let arrays = counters.arrays();
        let slot = arrays.slot(id)?;
        let word = |offset| arrays.values.word64(slot.value + offset).ok();
        let (registration_id, reference_id) =
            (word(REGISTRATION_ID_OFFSET)?, word(REFERENCE_ID_OFFSET)?);
        let (value, hold) = (word(VALUE_OFFSET)?, word(HOLD_OFFSET)?);
        let state = arrays.metadata.word32(slot.metadata + STATE_OFFSET).ok()?;
        let registered_as = registration_id.load_acquire();
        if !is_expected(registered_as, reference_id.load_relaxed()) {
            return None;
        }
        // SYNC counter-hold: either the manager sees this mark, or this handle sees that the counter
        // was freed. Pairs with `CountersManager::is_held`.
        hold.fetch_add(1);
        Some(Self {
            id,
            registered_as,
            value,
            registration_id,
            reference_id,
            state,
            hold,
        })
    }

    /// Returns the counter's id.
    pub const fn id(&self) -> i32 {
        self.id
    }

    /// Returns the value's word, unless the counter has been freed or its id reused.
    #[inline]
    pub fn word(&self) -> Option<&Word64> {
        // The state is loaded first, because the manager resets the ids before it allocates.
        (self.state.load_acquire() == ALLOCATED && self.has_same_id()).then_some(&self.value)
    }

    /// Returns the counter's last value and its reference id, unless it now has another registration id.
    #[inline]
    pub fn last_value(&self) -> Option<(i64, i64)> {
        // SYNC counter-reuse: if the value belongs to the next counter, its ids are visible too.
        let value = self.value.load_acquire();
        let reference_id = self.reference_id.load_relaxed();
        self.has_same_id().then_some((value, reference_id))
    }

    /// Returns the id of the resource that the counter refers to now.
    #[inline]
    pub fn reference_id(&self) -> i64 {
        self.reference_id.load_relaxed()
    }

    #[inline]
    fn has_same_id(&self) -> bool {
        self.registration_id.load_acquire() == self.registered_as
    }
}

impl Drop for HeldCounter {
    fn drop(&mut self) {
        // The manager clears the count if it must reuse a held id, so a subtraction could leave it negative.
        while self.has_same_id() {
            let count = self.hold.load_acquire();
            if count <= 0 || self.hold.compare_and_set(count, count - 1) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{CountersManager, manager::HELD_MAX},
        *,
    };
    use crate::mem::Region;

    fn manager(capacity: usize) -> CountersManager {
        let (values, metadata) = (Region::heap(128 * capacity), Region::heap(512 * capacity));
        CountersManager::new(values, metadata, 0).unwrap()
    }

    fn allocate(manager: &mut CountersManager, registration_id: i64) -> i32 {
        let id = manager.allocate(0, 1, &[], "").unwrap();
        manager.set_registration_id(id, registration_id).unwrap();
        id
    }

    fn hold(manager: &CountersManager, id: i32) -> HeldCounter {
        HeldCounter::take(&manager.reader(), id, |_, _| true).unwrap()
    }

    #[test]
    fn a_held_id_is_the_last_resort_and_its_former_handle_leaves_it_alone() {
        let mut manager = manager(2);
        let id = allocate(&mut manager, 7);
        let former = hold(&manager, id);
        manager.free(0, id).unwrap();
        let other = allocate(&mut manager, 8);
        assert_eq!(allocate(&mut manager, 9), id);
        assert!(former.word().is_none() && former.last_value().is_none());

        let _current = hold(&manager, id);
        drop(former);
        manager.free(0, id).unwrap();
        manager.free(0, other).unwrap();
        assert_eq!(allocate(&mut manager, 10), other);
    }

    #[test]
    #[cfg_attr(miri, ignore = "takes minutes")]
    fn killed_clients_keep_a_bounded_number_of_ids() {
        let mut manager = manager(4 * HELD_MAX);
        let mut held = Vec::new();
        for registration_id in 0..2 * HELD_MAX as i64 {
            let id = allocate(&mut manager, registration_id);
            held.push(hold(&manager, id));
            manager.free(0, id).unwrap();
        }
        let highest = held.iter().map(HeldCounter::id).max();
        assert_eq!(highest, Some(HELD_MAX as i32));
    }
}
