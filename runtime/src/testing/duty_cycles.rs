//! A scheduler that counts duty cycles, for work budgets.

use crate::{
    mem::Word64,
    scheduler::{Agents, Scheduler},
};

/// Runs the same agents as the default scheduler, and counts their duty cycles. Clones share the
/// counts.
#[derive(Clone, Debug)]
pub struct CountingScheduler {
    all: Word64,
    empty: Word64,
}

impl CountingScheduler {
    /// Returns the number of duty cycles so far, and how many of them had a work count of 0.
    pub fn counts(&self) -> [u64; 2] {
        [&self.all, &self.empty].map(|count| count.load_relaxed().cast_unsigned())
    }
}

impl Default for CountingScheduler {
    fn default() -> Self {
        Self {
            all: Word64::alone(0),
            empty: Word64::alone(0),
        }
    }
}

impl Scheduler for CountingScheduler {
    fn run_cycle(&mut self, agents: &mut Agents<'_>) {
        for index in 0..agents.count() {
            if let Some(work) = agents.run_if_ready(index) {
                self.all.fetch_add(1);
                self.empty.fetch_add((work == 0).into());
            }
        }
    }
}
