//! A wake target (`Seat`) that records which thread runs a worker agent, so that a request for the
//! worker wakes only that thread.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::{Bell, Household};

/// The bit of a helper's thread; 0 before its first turn. Clones are the same seat.
#[derive(Clone, Debug, Default)]
pub(crate) struct Seat(Arc<AtomicU64>);

impl Seat {
    /// In a turn of the helper, which stays on that thread.
    pub(crate) fn take(&self, household: &Household) {
        // Relaxed, here and below: who sees it late wakes more threads than it must.
        self.0.store(household.thread, Ordering::Relaxed);
    }

    /// Wakes the helper.
    pub(crate) fn ring(&self, bell: &Bell) {
        match self.0.load(Ordering::Relaxed) {
            0 => bell.ring_helpers(),
            thread => bell.ring(thread),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bells::{Bells, Listener};

    #[test]
    fn all_helpers_are_woken_until_it_is_known_which_one_is_meant() {
        let (bells, seat) = (Bells::new(), Seat::default());
        let worker = bells.hang(Listener::Worker).unwrap();
        let helpers = [Listener::Helper; 3].map(|listener| bells.hang(listener).unwrap());
        let woken = || {
            helpers.iter().for_each(Bell::announce);
            seat.ring(&worker);
            helpers.each_ref().map(Bell::is_rung)
        };
        assert_eq!(woken(), [true; 3]);
        seat.take(&bells.household_of(&helpers[1]));
        assert_eq!(woken(), [false, true, false]);
    }
}
