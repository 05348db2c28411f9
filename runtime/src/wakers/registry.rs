//! The registry (`WakerRegistry`) of the clients that wake a driver's threads when they have work for
//! it.
//!
//! If every client does so, the threads need not poll shared memory as often and can park for
//! longer.

use std::sync::{
    Arc,
    atomic::{AtomicI64, AtomicU64, Ordering},
};

use super::{House, RemoteWaker};

/// Which clients of a driver have their turns on threads of its own node, which ring, or knock.
///
/// As long as all do, nobody else writes into the memory that the node's threads look at, and they may wait for longer. A driver says
/// whether it has others; before it does, and without one, there may be some.
#[derive(Clone, Debug, Default)]
pub struct WakerRegistry {
    pub(super) house: Option<Arc<House>>,
    /// The bit of the thread.
    pub(super) thread: u64,
}

/// Clients that one household knows; a further one counts as a stranger.
const CLIENTS_MAX: usize = 32;

/// The ids of clients, and whether there are others.
#[derive(Debug, Default)]
pub(super) struct Clients {
    /// 0 where there is none: no client has that id.
    known: [AtomicI64; CLIENTS_MAX],
    /// Those that have their turns, a bit each.
    pub(super) threads: AtomicU64,
    strangers: AtomicU64,
}

/// What [`Clients::strangers`] says besides 0, which is: nobody knows.
const NONE: u64 = 1;
const SOME: u64 = 2;

impl WakerRegistry {
    /// This client has its turns on a thread of the node.
    pub fn welcome(&self, client_id: i64) {
        let Some(clients) = self.clients() else {
            return;
        };
        clients.threads.fetch_or(self.thread, Ordering::Relaxed);
        for place in &clients.known {
            // Relaxed, here and below: nothing but the value is passed along, and who sees it late waits for less long than it might.
            let before = place.compare_exchange(0, client_id, Ordering::Relaxed, Ordering::Relaxed);
            if before.is_ok() || before == Err(client_id) {
                return;
            }
        }
    }

    /// The client has its turns on a thread of the node, and so need not knock if its driver is the node's, too.
    pub fn take_in(&self, remote_waker: &RemoteWaker) {
        let gate = self.house.as_ref().and_then(|house| house.gate.get());
        if gate.is_some_and(|gate| gate.is_where(remote_waker)) {
            remote_waker.stay_at_home();
        }
    }

    /// Whether a client is one of those, or knocks.
    pub fn knows(&self, client_id: i64) -> bool {
        self.house.as_ref().is_some_and(|house| {
            let mut known = house.clients.known.iter();
            let is_at_home = known.any(|place| place.load(Ordering::Relaxed) == client_id);
            is_at_home || house.gate.get().is_some_and(|gate| gate.knows(client_id))
        })
    }

    /// Frees the wake-up slot of each client for which `keeps` returns false. A client that was
    /// killed cannot do that itself.
    pub fn retain_remote_wakers(&self, keeps: impl FnMut(i64) -> bool) {
        if let Some(gate) = self.house.as_ref().and_then(|house| house.gate.get()) {
            gate.retain(keeps);
        }
    }

    /// A driver has clients that the household does not know, or has none.
    pub fn expect_strangers(&self, are_there: bool) {
        if let Some(clients) = self.clients() {
            let said = if are_there { SOME } else { NONE };
            clients.strangers.store(said, Ordering::Relaxed);
        }
    }

    /// Whether somebody may write who does not ring.
    pub fn has_strangers(&self) -> bool {
        self.clients().is_none_or(Clients::may_have_strangers)
    }

    fn clients(&self) -> Option<&Clients> {
        self.house.as_ref().map(|house| &house.clients)
    }
}

impl Clients {
    pub(super) fn may_have_strangers(&self) -> bool {
        self.strangers.load(Ordering::Relaxed) != NONE
    }
}

#[cfg(test)]
mod tests {
    use crate::wakers::Wakers;

    #[test]
    fn strangers_are_those_that_nobody_welcomed() {
        let waker_registry = Wakers::new().waker_registry();
        assert!(waker_registry.has_strangers(), "nobody knows");
        waker_registry.welcome(7);
        waker_registry.welcome(7);
        waker_registry.welcome(9);
        assert_eq!(
            [7, 8, 9].map(|id| waker_registry.knows(id)),
            [true, false, true]
        );
        waker_registry.expect_strangers(false);
        assert!(!waker_registry.has_strangers());
        waker_registry.expect_strangers(true);
        assert!(waker_registry.has_strangers());
    }

    #[test]
    fn without_wakers_there_may_always_be_strangers() {
        let waker_registry = Wakers::none().waker_registry();
        waker_registry.welcome(7);
        waker_registry.expect_strangers(false);
        assert!(waker_registry.has_strangers() && !waker_registry.knows(7));
    }
}
