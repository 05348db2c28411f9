//! A wake target (`WakeTarget`) that records which thread runs a worker agent, so that a request
//! for the worker wakes only that thread. A worker performs blocking operations or fsyncs for other
//! agents.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::{Waker, WakerRegistry};

/// The bit that identifies a worker agent's thread in a bit set of threads, or 0 before the worker
/// starts. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct WakeTarget(Arc<AtomicU64>);

impl WakeTarget {
    /// Records the worker's thread. The worker calls this on that thread, and never moves to
    /// another.
    pub(crate) fn take(&self, waker_registry: &WakerRegistry) {
        // Relaxed, here and below: a late update only wakes more threads than necessary.
        self.0.store(waker_registry.thread, Ordering::Relaxed);
    }

    /// Wakes the worker's thread, or every thread that runs a worker if that thread is not known
    /// yet.
    pub(crate) fn notify(&self, waker: &Waker) {
        match self.0.load(Ordering::Relaxed) {
            0 => waker.wake_helpers(),
            thread => waker.notify(thread),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wakers::{Listener, Wakers};

    #[test]
    fn all_helpers_are_woken_until_the_target_is_known() {
        let (wakers, wake_target) = (Wakers::new(), WakeTarget::default());
        let worker = wakers.register(Listener::Worker).unwrap();
        let helpers = [Listener::Helper; 3].map(|listener| wakers.register(listener).unwrap());
        let woken = || {
            helpers.iter().for_each(Waker::announce);
            wake_target.notify(&worker);
            helpers.each_ref().map(Waker::is_woken)
        };
        assert_eq!(woken(), [true; 3]);
        wake_target.take(&wakers.waker_registry_of(&helpers[1]));
        assert_eq!(woken(), [false, true, false]);
    }
}
