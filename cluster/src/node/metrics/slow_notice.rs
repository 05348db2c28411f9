//! Logs the service's slowest callback, clone or snapshot, so that its own thread need not.

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    invoker::SlowKind,
};

use super::agents::AgentTable;
use crate::{NOTICE, admin::output::time, timings::Finding};

/// No shorter event is logged.
const LONG_NS: i64 = 100_000_000;
/// The least time between two messages.
const INTERVAL_NS: i64 = 60_000_000_000;

/// It runs whenever the heartbeat agent does.
pub(in crate::node) struct SlowNotice {
    table: AgentTable,
    /// The number of long duty cycles at the last reading, and the epoch time of the last event then.
    count: i64,
    seen_ns: i64,
    next_ns: i64,
}

impl SlowNotice {
    pub(in crate::node) const fn new(table: AgentTable) -> Self {
        Self {
            table,
            count: 0,
            seen_ns: 0,
            next_ns: i64::MIN,
        }
    }

    /// Returns the slowest event since the last one that was returned.
    fn slowest(&mut self) -> Option<Finding> {
        let new = self.table.timings.slowest(|entry| {
            let is_of_service = matches!(
                entry.kind,
                SlowKind::Callback | SlowKind::Queries | SlowKind::Digest | SlowKind::Snapshot
            );
            is_of_service && entry.took_ns >= LONG_NS && entry.ended_ns > self.seen_ns
        });
        let new = Vec::from_iter(new);
        self.seen_ns = new.iter().map(|it| it.entry.ended_ns).max()?;
        new.into_iter().next()
    }
}

impl Agent for SlowNotice {
    fn name(&self) -> &str {
        "slow-notice"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let count = self.table.long_count();
        if cycle.now.mono_ns >= self.next_ns
            && std::mem::replace(&mut self.count, count) < count
            && let Some(Finding { entry, cause }) = self.slowest()
        {
            let took = time(entry.took_ns.unsigned_abs());
            tracing::info!(target: NOTICE, "a service was held up for {took}: {cause}; `taranis cluster slow` shows more");
            self.next_ns = cycle.now.mono_ns + INTERVAL_NS;
        }
        Ok(WorkStatus::Worked(0))
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES
    }
}
