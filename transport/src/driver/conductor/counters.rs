//! The allocation of the driver's counters: system counters, stream and channel counters, and
//! counters that clients add (spec 02 §7).

use std::collections::BTreeSet;

use taranis_runtime::mem::{
    Word64,
    counters::{AtomicCounter, BadCounters, CountersManager},
};

use super::commands::reply::Refusal;
use crate::{
    cnc::Cnc,
    counters::{ChannelKey, LocalSocketAddressKey, StreamKey, SystemCounter, type_id},
};

/// The owner id of counters that belong to no client.
pub(crate) const NO_OWNER: i64 = -1;

/// The allocator of the driver's counters. Only the conductor uses it.
pub(crate) struct DriverCounters {
    manager: CountersManager,
    cnc: Cnc,
    system: Vec<AtomicCounter>,
    /// The type id, registration id and counter id of each allocated counter.
    index: BTreeSet<(i32, i64, i32)>,
    /// The type id and registration id that each counter id was last allocated with.
    keys: Vec<(i32, i64)>,
    /// The sum of all wall-clock steps since startup. It is subtracted from the time, so that a
    /// step does not change how long a freed counter waits before reuse.
    stepped_ms: i64,
    /// The wall-clock time of this duty cycle.
    now_ms: i64,
}

/// A group of counters that are allocated for one resource. If the batch is dropped before
/// [`keep`](Self::keep) is called, because creating the resource failed, the counters are freed.
pub(crate) struct Batch<'a> {
    counters: &'a mut DriverCounters,
    given: Vec<i32>,
}

/// An allocated counter: its id, and a handle to its value for the agent that writes it.
#[derive(Clone, Debug)]
pub(crate) struct AllocatedCounter {
    pub(crate) id: i32,
    pub(crate) word: Word64,
}

/// The registration, owner and reference ids of a counter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ids {
    pub(crate) registration_id: i64,
    pub(crate) owner_id: i64,
    pub(crate) reference_id: i64,
}

impl Ids {
    /// Returns the ids of a counter that refers to no other resource.
    pub(crate) fn new(registration_id: i64, owner_id: i64) -> Self {
        Self {
            registration_id,
            owner_id,
            reference_id: 0,
        }
    }
}

impl DriverCounters {
    /// Initialises the counters buffers. The system counters are allocated first, so that each gets
    /// its fixed id.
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
            index: BTreeSet::new(),
            keys: Vec::new(),
            stepped_ms: 0,
            now_ms,
        };
        for counter in SystemCounter::ALL {
            let ids = Ids::new(counter.id().into(), NO_OWNER);
            let allocated =
                counters.allocate(type_id::SYSTEM, &counter.key(), counter.label(), ids, 0);
            let id = allocated.map_or_else(|_| counter.id(), |allocated| allocated.id);
            let handle = counters
                .manager
                .atomic(id)
                .expect("a new counters buffer has room for the system counters");
            counters.system.push(handle);
        }
        Ok(counters)
    }

    pub(crate) const fn set_time(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
    }

    /// Records that the wall clock was stepped by `by_ms`.
    pub(crate) fn on_clock_step(&mut self, by_ms: i64) {
        self.stepped_ms += by_ms;
    }

    /// Returns a system counter, which any thread may update.
    pub(crate) fn system(&self, counter: SystemCounter) -> &AtomicCounter {
        &self.system[counter.id() as usize]
    }

    /// Returns a handle to the value of a system counter.
    pub(crate) fn system_word(&self, counter: SystemCounter) -> Word64 {
        self.cnc
            .counter_value(counter.id())
            .expect("the system counters exist")
    }

    /// Appends `text` to the label of a system counter.
    pub(crate) fn append_label(&self, counter: SystemCounter, text: &str) {
        if let Ok(label) = self.manager.label(counter.id()) {
            label.append(text);
        }
    }

    /// Replaces the label of an allocated counter.
    pub(crate) fn set_label(&self, counter_id: i32, text: &str) {
        if let Ok(label) = self.manager.label(counter_id) {
            label.set(text);
        }
    }

    pub(crate) fn allocate(
        &mut self,
        type_id: i32,
        key: &[u8],
        label: &str,
        ids: Ids,
        value: i64,
    ) -> Result<AllocatedCounter, Refusal> {
        let id = self
            .manager
            .allocate(self.now_ms - self.stepped_ms, type_id, key, label)
            .map_err(|full| Refusal::generic(full.to_string()))?;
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
        self.keys
            .resize(self.keys.len().max(id as usize + 1), (0, 0));
        self.keys[id as usize] = (type_id, ids.registration_id);
        self.index.insert((type_id, ids.registration_id, id));
        Ok(AllocatedCounter { id, word })
    }

    /// Allocates a counter that describes one stream.
    pub(crate) fn stream(
        &mut self,
        type_id: i32,
        name: &str,
        key: &StreamKey<'_>,
        ids: Ids,
        value: i64,
    ) -> Result<AllocatedCounter, Refusal> {
        let join = (type_id == type_id::SUBSCRIBER_POSITION).then_some(value);
        self.allocate(type_id, &key.encode(), &key.label(name, join), ids, value)
    }

    /// Allocates a channel status counter, set to ACTIVE. Its label includes the bound address.
    pub(crate) fn channel(
        &mut self,
        type_id: i32,
        name: &str,
        channel: &str,
        bound: &str,
        registration_id: i64,
    ) -> Result<AllocatedCounter, Refusal> {
        let key = ChannelKey {
            channel: channel.as_bytes(),
        };
        let ids = Ids::new(registration_id, 0);
        self.allocate(
            type_id,
            &key.encode(),
            &key.status_label(name, bound),
            ids,
            1,
        )
    }

    /// Allocates the counter that holds the local address of a channel's socket.
    pub(crate) fn local_address(
        &mut self,
        name: &str,
        channel_status_id: i32,
        address: &str,
        registration_id: i64,
    ) -> Result<AllocatedCounter, Refusal> {
        let key = LocalSocketAddressKey {
            channel_status_id,
            address: address.as_bytes(),
        };
        let ids = Ids::new(registration_id, 0);
        self.allocate(
            type_id::LOCAL_SOCKET_ADDRESS,
            &key.encode(),
            &key.label(name),
            ids,
            1,
        )
    }

    /// Allocates the successor of a local address counter, for a socket that replaces another. The
    /// status counter's label follows if it shows the former address.
    pub(crate) fn moved_address(
        &mut self,
        name: &str,
        channel_status_id: i32,
        former_id: i32,
        address: &str,
    ) -> Result<AllocatedCounter, Refusal> {
        let registration_id = self.keys.get(former_id as usize).map_or(0, |key| key.1);
        let moved = self.local_address(name, channel_status_id, address, registration_id)?;
        let reader = self.manager.reader();
        let [status, former] = [channel_status_id, former_id]
            .map(|id| reader.get(id).map(|it| it.label()).unwrap_or_default());
        if let Some((channel, shown)) = status.rsplit_once(' ')
            && former.rsplit(' ').next() == Some(shown)
        {
            self.set_label(channel_status_id, &format!("{channel} {address}"));
        }
        Ok(moved)
    }

    /// Starts a batch, which allocates either all of a resource's counters or none.
    pub(crate) fn batch(&mut self) -> Batch<'_> {
        Batch {
            counters: self,
            given: Vec::new(),
        }
    }

    /// Frees a counter. In release builds, freeing an unallocated counter has no effect.
    pub(crate) fn free(&mut self, counter_id: i32) {
        let freed = self.manager.free(self.now_ms - self.stepped_ms, counter_id);
        debug_assert!(freed.is_ok(), "counter {counter_id} is freed once");
        if let Some(&(type_id, registration_id)) = self.keys.get(counter_id as usize) {
            self.index.remove(&(type_id, registration_id, counter_id));
        }
    }

    pub(crate) fn label_has(&self, counter_id: i32, text: &str) -> bool {
        let reader = self.manager.reader();
        reader
            .get(counter_id)
            .is_some_and(|one| one.label().contains(text))
    }

    /// Finds a counter by type and registration id. Returns its id and whether it is static, that
    /// is, has no owner.
    pub(crate) fn find(&self, type_id: i32, registration_id: i64) -> Option<(i32, bool)> {
        let all = (type_id, registration_id, 0)..=(type_id, registration_id, i32::MAX);
        let &(_, _, id) = self.index.range(all).next()?;
        Some((id, self.manager.reader().get(id)?.owner_id() == NO_OWNER))
    }
}

impl Batch<'_> {
    /// Adds a counter to the batch.
    pub(crate) fn add(
        &mut self,
        allocate: impl FnOnce(&mut DriverCounters) -> Result<AllocatedCounter, Refusal>,
    ) -> Result<AllocatedCounter, Refusal> {
        let allocated = allocate(self.counters)?;
        self.given.push(allocated.id);
        Ok(allocated)
    }

    /// Commits the batch. From now on the counters' owner must free them.
    pub(crate) fn keep(mut self) {
        self.given.clear();
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        for id in self.given.drain(..) {
            self.counters.free(id);
        }
    }
}
