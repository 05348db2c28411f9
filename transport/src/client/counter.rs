//! Counters that a client owns, and listeners for counters that become available or unavailable
//! (spec 05 §2.6).

use std::sync::Arc;

use taranis_runtime::mem::{Word64, counters::HeldCounter};

use super::{lifeline::HandleState, link::Link};

/// A counter that this client owns. Dropping it frees it in the driver, unless it is static.
///
/// It may be shared between threads. Writes to a closed counter are ignored, because its id may
/// have been reused. A counter is closed as soon as the driver has freed it.
#[derive(Debug)]
pub struct Counter {
    pub(super) link: Arc<Link>,
    pub(super) registration_id: i64,
    pub(super) lifeline: HandleState,
    pub(super) value: HeldCounter,
    pub(super) is_static: bool,
}

impl Counter {
    /// Returns the counter id, which is its index in the counters buffer.
    pub fn id(&self) -> i32 {
        self.value.id()
    }

    /// Returns the registration id. For a static counter this is the id that it was added with.
    pub fn registration_id(&self) -> i64 {
        self.registration_id
    }

    /// Returns whether the counter is static, which means that it outlives its client.
    pub fn is_static(&self) -> bool {
        self.is_static
    }

    /// Returns the value, or 0 if the counter is closed.
    #[inline]
    pub fn get(&self) -> i64 {
        match self.value.last_value() {
            Some((value, _)) if !self.is_closed() => value,
            _ => 0,
        }
    }

    /// Sets the value, with release ordering.
    #[inline]
    pub fn set(&self, value: i64) {
        if let Some(word) = self.word() {
            word.store_release(value);
        }
    }

    /// Adds `delta` atomically. Returns the previous value, or 0 if the counter is closed.
    #[inline]
    pub fn add(&self, delta: i64) -> i64 {
        self.word().map_or(0, |word| word.fetch_add(delta))
    }

    /// Adds 1 atomically. Returns the previous value, or 0 if the counter is closed.
    #[inline]
    pub fn increment(&self) -> i64 {
        self.add(1)
    }

    /// Sets the value to `update` if it equals `expected`, and returns whether it did so.
    pub fn compare_and_set(&self, expected: i64, update: i64) -> bool {
        (self.word()).is_some_and(|word| word.compare_and_set(expected, update))
    }

    /// Returns whether the counter or its client has been closed, or the driver has freed the counter.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.word().is_none()
    }

    /// Closes the counter, as dropping it does.
    pub fn close(&self) {
        if self.is_static {
            self.lifeline.latch().close();
        } else {
            self.link.release(&self.lifeline, false);
        }
    }

    #[inline]
    fn word(&self) -> Option<&Word64> {
        self.value.word().filter(|_| !self.lifeline.is_closed())
    }
}

impl Drop for Counter {
    fn drop(&mut self) {
        self.close();
    }
}

/// A change in the availability of a counter, which may belong to any client or to the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CounterEvent {
    /// The counter has been allocated.
    Available {
        /// The counter's registration id. For a heartbeat counter this is the client id.
        registration_id: i64,
        /// The counter id.
        counter_id: i32,
    },
    /// The counter is about to be freed.
    Unavailable {
        /// The counter's registration id. For a heartbeat counter this is the client id.
        registration_id: i64,
        /// The counter id.
        counter_id: i32,
    },
}

/// A callback for counters that become available or unavailable. It runs on the conductor's thread
/// and must not block.
pub type CounterListener = Box<dyn FnMut(CounterEvent) + Send>;
