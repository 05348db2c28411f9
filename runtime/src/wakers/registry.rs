//! The registry (`WakerRegistry`) of the clients that wake a driver's threads when they have work
//! for it.
//!
//! If every client does so, the threads need not poll shared memory as often and can park for
//! longer.

use std::sync::{
    Arc,
    atomic::{AtomicI64, AtomicU64, Ordering},
};

use super::{RemoteWaker, SharedState};

/// The registry of a driver's clients that send wake-ups, either because they run on the node's own
/// threads or through a `RemoteWaker`.
///
/// While all clients do so, every write to the node's shared memory comes with a wake-up, and its
/// threads can park for longer. The driver reports whether it has other clients ("strangers").
/// Until it does, or if there is no driver, such clients are assumed to exist.
#[derive(Clone, Debug, Default)]
pub struct WakerRegistry {
    pub(super) shared: Option<Arc<SharedState>>,
    /// The bit that identifies this handle's thread in a bit set of threads, or 0 if it belongs to
    /// no thread.
    pub(super) thread: u64,
}

/// The maximum number of registered in-process clients. Further ones count as sending no wake-ups.
const CLIENTS_MAX: usize = 32;

/// The clients that run on the node's threads, and whether any client sends no wake-ups.
#[derive(Debug, Default)]
pub(super) struct Clients {
    /// The client ids. A free slot holds 0, which is never a client id.
    known: [AtomicI64; CLIENTS_MAX],
    /// The threads that run clients, one bit each.
    pub(super) threads: AtomicU64,
    polled: AtomicU64,
}

/// The values of [`Clients::polled`]: whether no client or some client sends no wake-ups. The
/// initial value 0 means unknown.
const NONE: u64 = 1;
const SOME: u64 = 2;

impl WakerRegistry {
    /// Registers a client that runs on one of the node's threads.
    pub fn welcome(&self, client_id: i64) {
        let Some(clients) = self.clients() else {
            return;
        };
        clients.threads.fetch_or(self.thread, Ordering::Relaxed);
        for place in &clients.known {
            // Relaxed, here and below: the values publish no other data, and a late update only
            // makes a park shorter than necessary.
            let before = place.compare_exchange(0, client_id, Ordering::Relaxed, Ordering::Relaxed);
            if before.is_ok() || before == Err(client_id) {
                return;
            }
        }
    }

    /// Disables the `RemoteWaker` of a client that runs on one of the node's threads, if its driver
    /// belongs to this node too.
    pub fn take_in(&self, remote_waker: &RemoteWaker) {
        let gate = self.shared.as_ref().and_then(|shared| shared.gate.get());
        if gate.is_some_and(|gate| gate.is_target_of(remote_waker)) {
            remote_waker.mark_in_process();
        }
    }

    /// Returns whether a client runs on the node's threads or has a registered `RemoteWaker`.
    pub fn knows(&self, client_id: i64) -> bool {
        self.shared.as_ref().is_some_and(|shared| {
            let mut known = shared.clients.known.iter();
            let is_in_process = known.any(|place| place.load(Ordering::Relaxed) == client_id);
            is_in_process || shared.gate.get().is_some_and(|gate| gate.knows(client_id))
        })
    }

    /// Unregisters the `RemoteWaker` of each client for which `keeps` returns false. A client that
    /// was killed cannot do that itself.
    pub fn retain_remote_wakers(&self, keeps: impl FnMut(i64) -> bool) {
        if let Some(gate) = self.shared.as_ref().and_then(|shared| shared.gate.get()) {
            gate.retain(keeps);
        }
    }

    /// Records whether the driver has clients that send no wake-ups.
    pub fn expect_strangers(&self, are_there: bool) {
        if let Some(clients) = self.clients() {
            let state = if are_there { SOME } else { NONE };
            clients.polled.store(state, Ordering::Relaxed);
        }
    }

    /// Wakes the threads for blocking work, after an agent has put a request into a queue that an
    /// agent on such a thread serves.
    pub fn wake_helpers(&self) {
        if let Some(shared) = &self.shared {
            // Relaxed: a thread registers its `Listener` before it parks for the first time.
            shared.notify(shared.helping.load(Ordering::Relaxed) & !self.thread);
        }
    }

    fn clients(&self) -> Option<&Clients> {
        self.shared.as_ref().map(|shared| &shared.clients)
    }
}

impl Clients {
    pub(super) fn may_need_polling(&self) -> bool {
        self.polled.load(Ordering::Relaxed) != NONE
    }
}

#[cfg(test)]
mod tests {
    use crate::wakers::Wakers;

    #[test]
    fn the_registry_knows_only_registered_clients_and_tracks_whether_there_are_others() {
        let wakers = Wakers::new();
        let waker_registry = wakers.waker_registry();
        assert!(wakers.has_polled_clients(), "nobody knows");
        waker_registry.welcome(7);
        waker_registry.welcome(7);
        waker_registry.welcome(9);
        assert_eq!(
            [7, 8, 9].map(|id| waker_registry.knows(id)),
            [true, false, true]
        );
        waker_registry.expect_strangers(false);
        assert!(!wakers.has_polled_clients());
        waker_registry.expect_strangers(true);
        assert!(wakers.has_polled_clients());
    }

    #[test]
    fn without_wakers_unknown_clients_are_always_assumed() {
        let wakers = Wakers::none();
        let waker_registry = wakers.waker_registry();
        waker_registry.welcome(7);
        waker_registry.expect_strangers(false);
        assert!(wakers.has_polled_clients() && !waker_registry.knows(7));
    }
}
