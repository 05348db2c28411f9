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

use taranis_runtime::{invoker::SlowLog, mem::Region};

pub(crate) use self::causes::Finding;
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
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut all = Vec::new();
        for log in (0..LOGS).map_while(|index| self.log(index)) {
            let (Ok(entries), mut names) = (log.part(NAMES, SlowLog::LENGTH), [0; NAMES]) else {
                continue;
            };
            // The names are written before the first entry.
            let entries = Vec::from_iter(SlowLog::read(&entries));
            if log.read(0, &mut names).is_ok() {
                let names = String::from_utf8_lossy(&names);
                all.extend(entries.into_iter().map(|it| Finding::of(it, &names)));
            }
        }
        causes::explain(&all)
    }
}
