//! The times of a process's agents: their table in shared memory, and their metrics.
//!
//! The table has one row of 128 bytes for each agent, whose thread writes the times. The [timings](crate::timings)
//! follow it.
//!
//! | Offset | Field |
//! |---|---|
//! | 0 | The three times of [`TurnTimes`] |
//! | 32 | A word that is 1 for an agent that must not block, 2 for one that may, and 0 in an unused row |
//! | 40 | The role and the thread's name, each followed by a zero byte |
//! | 120 | The number of its faults |

use std::path::Path;

use taranis_runtime::{
    invoker::{AGENT_TIMES_FILE, TurnTimes},
    mem::{FileRegions, Pages, Region, RegionMapper, RegionSource as _},
};
use taranis_transport::tools::prometheus::{Metrics, Value};

use crate::timings::Timings;

const ROW: usize = 128;
/// The number of rows. Further agents are measured only for their schedulers.
const ROWS: usize = 64;
const KIND: usize = 32;
const NAMES: usize = 40;
const NAMES_LENGTH: usize = 80;
const MUST_NOT_BLOCK: i64 = 1;
const MAY_BLOCK: i64 = 2;
const LENGTH: usize = ROWS * ROW + Timings::LENGTH;

/// The table of a process's agents.
#[derive(Clone, Debug)]
pub struct AgentTable {
    rows: Region,
    pub(crate) timings: Timings,
}

/// One reading of an agent's times.
#[derive(Clone, Debug)]
pub struct AgentTimes {
    /// The agent's role, with a number if several have it.
    pub role: String,
    /// The name of its thread.
    pub thread: String,
    /// The total duration of its duty cycles.
    pub busy_ns: i64,
    /// The duration of the longest one.
    pub longest_ns: i64,
    /// The number of those that have taken over 10 ms.
    pub(crate) long_count: i64,
    /// The number of those that have returned a fault.
    pub faults: i64,
}

impl AgentTable {
    /// Creates the table, as a file if the process runs the driver in `driver_directory`.
    pub(in crate::node) fn create(driver_directory: Option<&Path>, timings: Timings) -> Self {
        let file = driver_directory.and_then(|directory| {
            let path = directory.join(AGENT_TIMES_FILE);
            let created = FileRegions.create(&path, LENGTH, Pages::Populated);
            let note = |error: &_| tracing::info!("{} is not created: {error}", path.display());
            created.inspect_err(note).ok()
        });
        Self::of(&file.unwrap_or_else(|| Region::heap(LENGTH)), timings)
    }

    fn of(whole: &Region, timings: Timings) -> Self {
        // The file of an earlier release ends after the rows.
        if let Ok(rest) = whole.part(ROWS * ROW, Timings::LENGTH) {
            timings.set(rest);
        }
        let rows = whole.part(0, ROWS * ROW).unwrap_or_else(|_| whole.clone());
        Self { rows, timings }
    }

    /// Returns the number of the long duty cycles of all agents that must not block.
    pub(super) fn long_count(&self) -> i64 {
        let rows = (0..ROWS)
            .map_while(|at| self.row(at))
            .filter(|it| it.0 == MUST_NOT_BLOCK);
        rows.map(|it| it.1.long_count.load_relaxed()).sum()
    }

    /// Opens the table of the process that runs a driver. Aeron's drivers have none.
    pub fn open(driver_directory: &Path) -> Option<Self> {
        let path = driver_directory.join(AGENT_TIMES_FILE);
        let whole = RegionMapper::of_files_to_read().open(&path).ok()?;
        Some(Self::of(&whole, Timings::default()))
    }

    /// Gives an agent the next row, and returns the times in it.
    pub(in crate::node) fn add(&self, role: &str, thread: &str, may_block: bool) -> TurnTimes {
        let all = self.read();
        let numbered = (2..).map(|number| format!("{role}-{number}"));
        let mut names = [role.to_owned()].into_iter().chain(numbered);
        let role = names.find(|name| all.iter().all(|it| it.role != *name));
        let mut text = format!("{}\0{thread}", role.unwrap_or_default()).into_bytes();
        text.resize(NAMES_LENGTH, 0);
        let fill = |row: Region| {
            row.write(NAMES, &text).ok()?;
            let kind = if may_block { MAY_BLOCK } else { MUST_NOT_BLOCK };
            // SYNC agent-row: pairs with `row`.
            row.word64(KIND).ok()?.store_release(kind);
            TurnTimes::in_region(&row)
        };
        let row = self.rows.part(all.len() * ROW, ROW).ok();
        row.and_then(fill).unwrap_or_default()
    }

    /// Returns the times of all agents.
    pub fn read(&self) -> Vec<AgentTimes> {
        (0..ROWS).map_while(|at| self.read_row(at)).collect()
    }

    fn read_row(&self, at: usize) -> Option<AgentTimes> {
        let ((_, times), mut text) = (self.row(at)?, [0; NAMES_LENGTH]);
        self.rows.read(at * ROW + NAMES, &mut text).ok()?;
        let mut names = text.split(|byte| *byte == 0).map(String::from_utf8_lossy);
        Some(AgentTimes {
            role: names.next()?.into_owned(),
            thread: names.next().unwrap_or_default().into_owned(),
            busy_ns: times.busy_ns.load_relaxed(),
            longest_ns: times.longest_ns.load_relaxed(),
            long_count: times.long_count.load_relaxed(),
            faults: times.faults.load_relaxed(),
        })
    }

    /// Returns the kind and the times of a row that is in use.
    fn row(&self, at: usize) -> Option<(i64, TurnTimes)> {
        let row = self.rows.part(at * ROW, ROW).ok()?;
        // SYNC agent-row: pairs with `add`.
        let kind = row.word64(KIND).ok()?.load_acquire();
        Some((kind, TurnTimes::in_region(&row)?)).filter(|_| kind != 0)
    }

    pub(super) fn add_to(&self, metrics: &mut Metrics) {
        self.timings
            .stages()
            .inspect(|it| super::cluster::add_stages(metrics, it));
        for agent in self.read() {
            let labels = vec![("agent", agent.role), ("thread", agent.thread)];
            for (name, help, value) in [
                (
                    "taranis_agent_busy_seconds",
                    "The time that the agent has spent in its duty cycles.",
                    Value::TotalNanos(agent.busy_ns),
                ),
                (
                    "taranis_agent_longest_turn_seconds",
                    "The duration of the agent's longest duty cycle.",
                    Value::Nanos(agent.longest_ns),
                ),
                (
                    "taranis_agent_long_turns",
                    "The number of the agent's duty cycles that have taken over 10 ms.",
                    Value::Total(agent.long_count),
                ),
                (
                    "taranis_agent_errors",
                    "The number of the agent's duty cycles that have returned a fault.",
                    Value::Total(agent.faults),
                ),
            ] {
                metrics.add(name, help, labels.clone(), value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_are_cut_and_further_agents_get_no_row() {
        let table = AgentTable::create(None, Timings::default());
        (0..=ROWS).for_each(|at| drop(table.add(&at.to_string(), &"é".repeat(99), false)));
        assert_eq!(table.read().len(), ROWS);
    }
}
