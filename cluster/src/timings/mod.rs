//! Where a process's time goes: the slowest recent events of its threads, services and commits, and the histograms of
//! the stages of a commit. They follow the agents' table in shared memory.
//!
//! | Part | Contents |
//! |---|---|
//! | 8 bytes | The number of logs |
//! | `LOGS` logs | Each has the names of its writer, separated by zero bytes, and a [`SlowLog`]. |
//! | The rest | The [stages] |

mod causes;
pub mod stages;

use std::sync::{Arc, OnceLock};

use taranis_runtime::{
    invoker::{SlowEntry, SlowLog},
    mem::Region,
};

pub(crate) use self::causes::{Finding, is_within};
use self::stages::StageCounts;

/// Further threads and services get no log.
const LOGS: usize = 24;
const NAMES: usize = 512;
const LOG: usize = NAMES + SlowLog::LENGTH;
const FIRST_LOG: usize = 8;
const STAGES_AT: usize = FIRST_LOG + LOGS * LOG;

/// A handle of that memory. Agents are built before it exists, and a simulation has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Timings(Arc<OnceLock<Region>>);

impl Timings {
    pub(crate) const LENGTH: usize = STAGES_AT + StageCounts::LENGTH;

    /// Gives all clones their memory.
    pub(crate) fn set(&self, region: Region) {
        self.0.get_or_init(|| region);
    }

    /// Returns a new log. A thread's `names` are its own and then those of its agents.
    pub(crate) fn add_log(&self, names: &[&str]) -> Option<SlowLog> {
        let index = self.0.get()?.word64(0).ok()?.fetch_add(1);
        let (log, mut text) = (
            self.log(usize::try_from(index).ok()?)?,
            names.join("\0").into_bytes(),
        );
        text.resize(NAMES, 0);
        log.write(0, &text).ok()?;
        SlowLog::in_region(&log.part(NAMES, SlowLog::LENGTH).ok()?)
    }

    fn log(&self, index: usize) -> Option<Region> {
        (self.0.get().filter(|_| index < LOGS)?)
            .part(FIRST_LOG + index * LOG, LOG)
            .ok()
    }

    pub(crate) fn stages(&self) -> Option<StageCounts> {
        Some(StageCounts(
            self.0.get()?.part(STAGES_AT, StageCounts::LENGTH).ok()?,
        ))
    }

    /// Returns the events of all logs with their causes, the slowest first.
    #[cfg(any(feature = "cli", test))]
    pub(crate) fn findings(&self) -> Vec<Finding> {
        self.slowest(|_| true).collect()
    }

    /// Returns the wanted events with their causes, the slowest first. Only those that are taken cost a search and a text.
    pub(crate) fn slowest(
        &self,
        is_wanted: impl Fn(&SlowEntry) -> bool,
    ) -> impl Iterator<Item = Finding> {
        let mut all = Vec::new();
        for index in 0..LOGS {
            if let Some(Ok(entries)) = self.log(index).map(|it| it.part(NAMES, SlowLog::LENGTH)) {
                all.extend(SlowLog::read(&entries).map(|it| (it, index)));
            }
        }
        causes::explain(all, is_wanted).filter_map(|(entry, (cause, index))| {
            // The names are written before the first entry.
            let mut names = [0; NAMES];
            self.log(index)?.read(0, &mut names).ok()?;
            let cause = causes::describe(&cause, &String::from_utf8_lossy(&names));
            Some(Finding { entry, cause })
        })
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::allocations;

    use super::*;

    #[test]
    fn only_the_events_that_are_taken_cost_a_text() {
        let timings = Timings::default();
        timings.set(Region::heap(Timings::LENGTH));
        while let Some(mut log) = timings.add_log(&["thread", "agent"]) {
            log.offer(1_000_000, 0, SlowEntry::default);
        }
        assert_eq!(timings.findings().len(), LOGS);
        let count = allocations(|| drop(timings.slowest(|_| true).next()));
        assert!(count.here < LOGS as u64 / 2, "{}", count.here);
    }
}
