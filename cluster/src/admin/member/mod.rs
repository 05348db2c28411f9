//! The agent with which a member answers remote status queries and runs remote admin commands.

mod access;
mod change_relay;
mod commands;
mod listener;
mod local;
mod membership;
mod newest_snapshot;
mod session;
mod sessions;

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    scheduler::{Depth, Probe},
};
use taranis_transport::client::Aeron;

pub(crate) use access::Access;
use listener::Listener;
use local::Local;
use sessions::Sessions;

use super::MS;
use crate::{module::ModuleContext, storage::space::DiskSpace, timings::Timings};

/// The interval between duty cycles while the agent waits for the driver, a password or a command.
const BUSY_NS: i64 = 5 * MS;
/// The interval between duty cycles while there are sessions, which may expire.
const OPEN_NS: i64 = 1_000 * MS;
/// The deadline of an unused agent. Without a deadline, its thread would poll instead of parking.
const UNUSED_NS: i64 = 3_600_000 * MS;
/// How long a stopping node waits for tools to confirm the results of their commands.
const CLOSING_NS: i64 = 1_000 * MS;

/// Serves `taranis cluster --endpoints` for one member. It shares the consensus module's Aeron
/// client. While it is unused, it holds one subscription and is not run.
pub(crate) struct AdminAgent {
    listener: Listener,
    sessions: Sessions,
    local: Local,
    closing_deadline_ns: Option<i64>,
}

impl AdminAgent {
    /// The agent's role in thread layouts, which places it beside the consensus module.
    pub(crate) const ROLE: &str = "consensus-admin";

    pub(crate) fn new(
        aeron: Aeron,
        context: &ModuleContext,
        stream_id: i32,
        access: Access,
        safety: String,
        space: DiskSpace,
    ) -> Self {
        Self {
            listener: Listener::new(aeron.clone(), context, stream_id),
            sessions: Sessions::new(aeron.clone(), stream_id, access),
            local: Local::new(aeron, context, safety, space),
            closing_deadline_ns: None,
        }
    }

    pub(crate) fn with_timings(mut self, timings: Timings) -> Self {
        self.local.timings = timings;
        self
    }

    fn work(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let (sessions, local) = (&mut self.sessions, &mut self.local);
        let requests = self.listener.poll(cycle, |cycle, image, message| {
            sessions.on_message(image, message, local.cluster_id(), cycle)
        });
        local.poll(cycle, sessions.demand());
        let answers = sessions.poll(local, cycle.now);
        let next_ns = match (sessions.is_busy(), sessions.is_empty()) {
            (true, _) => BUSY_NS,
            (false, false) => OPEN_NS,
            (false, true) => {
                local.membership.release();
                UNUSED_NS
            }
        };
        cycle.wake.at(cycle.now.mono_ns.saturating_add(next_ns));
        requests + answers
    }
}

impl Agent for AdminAgent {
    fn name(&self) -> &str {
        Self::ROLE
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        Ok(WorkStatus::Worked(self.work(cycle)))
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        probe.depth != Depth::Brief
            && (self.listener.has_work() || self.local.membership.has_work())
    }

    /// Delivers the result of a command that has stopped the node.
    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now_ns = cycle.now.mono_ns;
        let deadline_ns = *self.closing_deadline_ns.get_or_insert(now_ns + CLOSING_NS);
        self.sessions.close(now_ns >= deadline_ns);
        if self.sessions.is_empty() {
            return Ok(WorkStatus::Finished);
        }
        cycle.wake.at(now_ns + BUSY_NS);
        self.do_work(cycle)
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::KEEPS_HOUSE
    }
}
