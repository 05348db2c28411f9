//! The times of a process's agents: their table in shared memory, their metrics, and the log of long
//! duty cycles.
//!
//! The table has one row of 128 bytes for each agent, whose thread writes the times.
//!
//! | Offset | Field |
//! |---|---|
//! | 0 | The four times of [`TurnTimes`] |
//! | 32 | A word that is 1 for an agent that must not block, 2 for one that may, and 0 in an unused row |
//! | 40 | The role and the thread's name, each followed by a zero byte |
//! | 120 | The number of its faults |

use std::path::Path;

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    invoker::{AGENT_TIMES_FILE, TurnTimes},
    mem::{FileRegions, Pages, Region, RegionMapper, RegionSource as _},
};
use taranis_transport::tools::prometheus::{Metrics, Value};

use crate::{NOTICE, admin::output::time};

const ROW: usize = 128;
/// The number of rows. Further agents are measured only for their schedulers.
const ROWS: usize = 64;
const KIND: usize = 32;
const NAMES: usize = 40;
const NAMES_LENGTH: usize = 80;
const MUST_NOT_BLOCK: i64 = 1;
const MAY_BLOCK: i64 = 2;
/// The least time between two messages about one agent.
const LOG_INTERVAL_NS: i64 = 60_000_000_000;

/// The table of a process's agents.
#[derive(Clone, Debug)]
pub struct AgentTable(Region);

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
    pub(in crate::node) fn create(driver_directory: Option<&Path>) -> Self {
        let file = driver_directory.and_then(|directory| {
            let path = directory.join(AGENT_TIMES_FILE);
            let created = FileRegions.create(&path, ROWS * ROW, Pages::Populated);
            let note = |error: &_| tracing::info!("{} is not created: {error}", path.display());
            created.inspect_err(note).ok()
        });
        Self(file.unwrap_or_else(|| Region::heap(ROWS * ROW)))
    }

    /// Opens the table of the process that runs a driver. Aeron's drivers have none.
    pub fn open(driver_directory: &Path) -> Option<Self> {
        let path = driver_directory.join(AGENT_TIMES_FILE);
        RegionMapper::of_files_to_read().open(&path).ok().map(Self)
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
        let row = self.0.part(all.len() * ROW, ROW).ok();
        row.and_then(fill).unwrap_or_default()
    }

    /// Returns the times of all agents.
    pub fn read(&self) -> Vec<AgentTimes> {
        (0..ROWS).map_while(|at| self.read_row(at)).collect()
    }

    fn read_row(&self, at: usize) -> Option<AgentTimes> {
        let ((_, times), mut text) = (self.row(at)?, [0; NAMES_LENGTH]);
        self.0.read(at * ROW + NAMES, &mut text).ok()?;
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
        let row = self.0.part(at * ROW, ROW).ok()?;
        // SYNC agent-row: pairs with `add`.
        let kind = row.word64(KIND).ok()?.load_acquire();
        Some((kind, TurnTimes::in_region(&row)?)).filter(|_| kind != 0)
    }

    pub(super) fn add_to(&self, metrics: &mut Metrics) {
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

/// The agent that logs long duty cycles, so that their own threads need not. It runs whenever the
/// heartbeat agent does.
pub(in crate::node) struct LongTurnLog {
    table: AgentTable,
    /// The roles whose long duty cycles are notices. Those of the node's own agents are mostly
    /// preemptions, of which a busy machine has many.
    application: Vec<&'static str>,
    /// For each row, the count that was logged last, and the time from which it may be logged again.
    logged: [(i64, i64); ROWS],
}

impl LongTurnLog {
    pub(in crate::node) const fn new(table: AgentTable, application: Vec<&'static str>) -> Self {
        let logged = [(0, i64::MIN); ROWS];
        Self {
            table,
            application,
            logged,
        }
    }

    fn report(&mut self, now_ns: i64, mut log: impl FnMut(String, bool)) {
        for (at, (count, again_ns)) in self.logged.iter_mut().enumerate() {
            let Some((kind, times)) = self.table.row(at) else {
                return;
            };
            let is_new = kind == MUST_NOT_BLOCK && times.long_count.load_acquire() > *count;
            if is_new
                && now_ns >= *again_ns
                && let Some(agent) = self.table.read_row(at)
            {
                let took = time(times.last_long_ns.load_relaxed().unsigned_abs());
                let text = format!(
                    "agent {} has held thread {} for {took}; duty cycles of over 10 ms so far: {}",
                    agent.role, agent.thread, agent.long_count
                );
                log(text, self.application.contains(&agent.role.as_str()));
                (*count, *again_ns) = (agent.long_count, now_ns + LOG_INTERVAL_NS);
            }
        }
    }
}

impl Agent for LongTurnLog {
    fn name(&self) -> &str {
        "long-turns"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.report(cycle.now.mono_ns, |text, is_notice| match is_notice {
            true => tracing::info!(target: NOTICE, "{text}"),
            false => tracing::info!("{text}"),
        });
        Ok(WorkStatus::Worked(0))
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_turns_are_logged_once_a_minute_unless_their_agent_may_block() {
        let table = AgentTable::create(None);
        let agents = [true, false].map(|may_block| table.add("gateway", "node", may_block));
        let (mut log, mut lines) = (LongTurnLog::new(table, vec!["gateway-2"]), Vec::new());
        for second in 0..200 {
            for times in agents.iter().filter(|_| second < 5) {
                times.last_long_ns.store_relaxed(25_000_000);
                times.long_count.add_release(1);
            }
            log.report(second * 1_000_000_000, |line, is_notice| {
                lines.push((second, line, is_notice))
            });
        }
        let start = format!(
            "agent gateway-2 has held thread node for {}",
            time(25_000_000)
        );
        let line = |count| format!("{start}; duty cycles of over 10 ms so far: {count}");
        assert_eq!(lines, [(0, line(1), true), (60, line(5), true)]);
    }

    #[test]
    fn long_names_are_cut_and_further_agents_get_no_row() {
        let table = AgentTable::create(None);
        (0..=ROWS).for_each(|at| drop(table.add(&at.to_string(), &"é".repeat(99), false)));
        assert_eq!(table.read().len(), ROWS);
    }
}
