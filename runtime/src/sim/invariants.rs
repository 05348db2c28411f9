//! Whether the code on a thread checks the invariants that are too expensive for production.

use std::cell::Cell;

thread_local! {
    static SIMULATIONS: Cell<usize> = const { Cell::new(0) };
}

/// Returns whether this is a debug build, or the calling thread has a simulation.
#[inline]
pub fn checks_all_invariants() -> bool {
    cfg!(debug_assertions) || SIMULATIONS.get() > 0
}

/// Counts a simulation on its thread for as long as it exists.
pub(super) struct Counted(());

impl Counted {
    pub(super) fn new() -> Self {
        SIMULATIONS.set(SIMULATIONS.get() + 1);
        Self(())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        SIMULATIONS.set(SIMULATIONS.get().saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{Settings, Simulation};

    #[test]
    fn a_simulation_counts_while_it_exists() {
        let simulation = Simulation::new(Settings::seeded(1));
        assert_eq!(SIMULATIONS.get(), 1);
        drop(simulation);
        assert_eq!(SIMULATIONS.get(), 0);
    }
}
