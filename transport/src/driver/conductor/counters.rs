//! The allocation of the driver's counters: system counters, stream and channel counters, and
//! counters that clients add (spec 02 §7).

use taranis_runtime::mem::{
    Word64,
    counters::{AtomicCounter, BadCounters, CountersManager},
};

use super::reply::Refusal;
use crate::{
    cnc::Cnc,
    command::ErrorCode,
    counters::{ChannelKey, LocalSocketAddressKey, StreamKey, SystemCounter, type_id},
};

/// Owner of counters that belong to no client.
pub(crate) const NO_OWNER: i64 = -1;

/// Gives out and takes back counters. Single owner: the conductor.
pub(crate) struct DriverCounters {
    manager: CountersManager,
    cnc: Cnc,
    system: Vec<AtomicCounter>,
    /// How far the wall clock was set since the start. It is taken off, so that a freed counter rests neither longer nor shorter.
    stepped_ms: i64,
}

/// Counters for one thing that needs several. Dropped before they were [kept](Self::keep), they are taken back: the thing came
/// to nothing.
pub(crate) struct Batch<'a> {
    counters: &'a mut DriverCounters,
    now_ms: i64,
    given: Vec<i32>,
}

/// A counter of the driver's: its id, and its value as a word for the half that writes it.
#[derive(Clone, Debug)]
pub(crate) struct Allocated {
    pub(crate) id: i32,
    pub(crate) word: Word64,
}

/// Whose counter, and what for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ids {
    pub(crate) registration_id: i64,
    pub(crate) owner_id: i64,
    pub(crate) reference_id: i64,
}

impl DriverCounters {
    /// Lays out the counters and allocates the driver's own first, so that their ids are their numbers.
    pub(crate) fn new(cnc: &Cnc, free_to_reuse_ms: i64, now_ms: i64) -> Result<Self, BadCounters> {
        let (values, metadata) = (
            cnc.counters_values().clone(),
            cnc.counters_metadata().clone(),
        );
        let manager = CountersManager::new(values, metadata, free_to_reuse_ms)?;
        let mut counters = Self {
            manager,
            cnc: cnc.clone(),
            system: Vec::new(),
            stepped_ms: 0,
        };
        for counter in SystemCounter::ALL {
            let ids = Ids {
                registration_id: counter.id().into(),
                owner_id: NO_OWNER,
                reference_id: 0,
            };
            let allocated = counters.allocate(
                now_ms,
                type_id::SYSTEM,
                (&counter.key(), counter.label()),
                ids,
                0,
            );
            let id = allocated.map_or_else(|_| counter.id(), |allocated| allocated.id);
            let handle = counters
                .manager
                .atomic(id)
                .expect("a fresh counters buffer has room for the driver's own");
            counters.system.push(handle);
        }
        Ok(counters)
    }

    /// Somebody has set the wall clock.
    pub(crate) fn on_clock_step(&mut self, by_ms: i64) {
        self.stepped_ms += by_ms;
    }

    /// One of the driver's own, for any thread.
    pub(crate) fn system(&self, counter: SystemCounter) -> &AtomicCounter {
        &self.system[counter.id() as usize]
    }

    /// The value of one of the driver's own, as a word.
    pub(crate) fn system_word(&self, counter: SystemCounter) -> Word64 {
        self.cnc
            .counter_value(counter.id())
            .expect("the driver's own counters exist")
    }

    /// Appends to the label of one of the driver's own.
    pub(crate) fn append_label(&self, counter: SystemCounter, text: &str) {
        if let Ok(label) = self.manager.label(counter.id()) {
            label.append(text);
        }
    }

    /// Replaces the label of a counter that is given out.
    pub(crate) fn set_label(&self, counter_id: i32, text: &str) {
        if let Ok(label) = self.manager.label(counter_id) {
            label.set(text);
        }
    }

    pub(crate) fn allocate(
        &mut self,
        now_ms: i64,
        type_id: i32,
        (key, label): (&[u8], &str),
        ids: Ids,
        value: i64,
    ) -> Result<Allocated, Refusal> {
        let full = |error: taranis_runtime::mem::counters::CountersFull| {
            Refusal::new(ErrorCode::GenericError, error.to_string())
        };
        let id = self
            .manager
            .allocate(now_ms - self.stepped_ms, type_id, key, label)
            .map_err(full)?;
        let word = self
            .cnc
            .counter_value(id)
            .expect("an allocated counter lies inside the values");
        word.store_release(value);
        let set = self.manager.set_owner_id(id, ids.owner_id).and_then(|()| {
            self.manager.set_reference_id(id, ids.reference_id)?;
            self.manager.set_registration_id(id, ids.registration_id)
        });
        debug_assert!(set.is_ok(), "it was allocated above");
        Ok(Allocated { id, word })
    }

    /// A counter about one stream.
    pub(crate) fn stream(
        &mut self,
        now_ms: i64,
        (type_id, name): (i32, &str),
        key: &StreamKey<'_>,
        ids: Ids,
        value: i64,
    ) -> Result<Allocated, Refusal> {
        let join = (type_id == type_id::SUBSCRIBER_POSITION).then_some(value);
        self.allocate(
            now_ms,
            type_id,
            (&key.encode(), &key.label(name, join)),
            ids,
            value,
        )
    }

    /// The status of a channel, ACTIVE, and the address its socket is bound to.
    pub(crate) fn channel(
        &mut self,
        now_ms: i64,
        (type_id, name): (i32, &str),
        channel: &str,
        bound: &str,
        registration_id: i64,
    ) -> Result<Allocated, Refusal> {
        let key = ChannelKey {
            channel: channel.as_bytes(),
        };
        let ids = Ids {
            registration_id,
            owner_id: 0,
            reference_id: 0,
        };
        self.allocate(
            now_ms,
            type_id,
            (&key.encode(), &key.status_label(name, bound)),
            ids,
            1,
        )
    }

    /// The address that a channel's socket is bound to.
    pub(crate) fn local_address(
        &mut self,
        now_ms: i64,
        name: &str,
        channel_status_id: i32,
        address: &str,
        registration_id: i64,
    ) -> Result<Allocated, Refusal> {
        let key = LocalSocketAddressKey {
            channel_status_id,
            address: address.as_bytes(),
        };
        let ids = Ids {
            registration_id,
            owner_id: 0,
            reference_id: 0,
        };
        self.allocate(
            now_ms,
            type_id::LOCAL_SOCKET_ADDRESS,
            (&key.encode(), &key.label(name)),
            ids,
            1,
        )
    }

    /// For something that needs several counters, or none.
    pub(crate) fn batch(&mut self, now_ms: i64) -> Batch<'_> {
        Batch {
            counters: self,
            now_ms,
            given: Vec::new(),
        }
    }

    /// Takes a counter back; one that is not given out is nothing to take.
    pub(crate) fn free(&mut self, now_ms: i64, counter_id: i32) {
        let freed = self.manager.free(now_ms - self.stepped_ms, counter_id);
        debug_assert!(freed.is_ok(), "counter {counter_id} is freed once");
    }

    pub(crate) fn label_has(&self, counter_id: i32, text: &str) -> bool {
        let reader = self.manager.reader();
        reader
            .get(counter_id)
            .is_some_and(|one| one.label().contains(text))
    }

    /// A static counter that exists: its id, and whether it belongs to nobody, as static ones do.
    pub(crate) fn find(&self, type_id: i32, registration_id: i64) -> Option<(i32, bool)> {
        let reader = self.manager.reader();
        let id = reader.find(type_id, registration_id)?;
        Some((id, reader.get(id)?.owner_id() == NO_OWNER))
    }
}

impl Batch<'_> {
    /// One more; `allocate` is given the time, too.
    pub(crate) fn add(
        &mut self,
        allocate: impl FnOnce(&mut DriverCounters, i64) -> Result<Allocated, Refusal>,
    ) -> Result<Allocated, Refusal> {
        let allocated = allocate(self.counters, self.now_ms)?;
        self.given.push(allocated.id);
        Ok(allocated)
    }

    /// From now on they are their owner's to free.
    pub(crate) fn keep(mut self) {
        self.given.clear();
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        for id in self.given.drain(..) {
            self.counters.free(self.now_ms, id);
        }
    }
}
