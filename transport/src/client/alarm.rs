//! The waker (`ConductorWaker`) for a client conductor that sleeps on its own thread.
//!
//! The driver does not wake the conductor, so the application's threads do. They wake it when they
//! submit a request, and when they are waiting and see that the driver has broadcast new events.
//! The conductor finds any other work when its sleep ends.

use taranis_runtime::{mem::Word64, wakers::Wakers};

#[derive(Debug)]
pub(crate) struct ConductorWaker {
    wakers: Wakers,
    /// The tail position of the driver's broadcast. `woken_at` is its value when new events last
    /// caused a wake-up.
    tail: Word64,
    woken_at: Word64,
}

impl ConductorWaker {
    pub(super) fn new(wakers: Wakers, tail: Word64) -> Self {
        let woken_at = Word64::alone(tail.load_acquire());
        Self {
            wakers,
            tail,
            woken_at,
        }
    }

    pub(super) fn wake(&self) {
        self.wakers.wake();
    }

    /// Wakes the conductor if the driver has broadcast new events. Otherwise it costs two loads.
    #[inline]
    pub(super) fn wake_if_new_events(&self) {
        let tail = self.tail.load_acquire();
        // Relaxed ordering suffices: a race between two threads only causes a redundant wake-up.
        if tail != self.woken_at.load_relaxed() {
            self.woken_at.store_relaxed(tail);
            self.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use taranis_runtime::wakers::Listener;

    use super::*;
    use crate::client::Pending;

    #[test]
    fn polling_a_pending_request_wakes_the_conductor_once_after_a_driver_broadcast() {
        let (wakers, tail) = (Wakers::new(), Word64::alone(64));
        let conductor = wakers.register(Listener::Worker).unwrap();
        let alarm = Arc::new(ConductorWaker::new(wakers, tail.clone()));
        let (_reply, mut pending) = Pending::<()>::new(7, Some(&alarm));
        let woken = [64, 128, 128].map(|position| {
            conductor.announce();
            tail.store_release(position);
            assert!(matches!(pending.poll(), Ok(None)));
            conductor.is_woken()
        });
        assert_eq!(woken, [false, true, false]);
    }
}
