//! Gives a service's agents the delays of real callbacks. A simulated duty cycle takes no time, and a
//! simulated stall begins and ends between two cycles of a thread.

use taranis_cluster::node::simulated::internals::wrap_role;
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    mem::Word64,
    scheduler::Probe,
};

use super::workloads::overload::Spent;
use taranis_cluster::node::NodeBuilder;

/// A thread that has not run for this long has been stalled.
const STALL_NS: i64 = 500_000_000;
/// After a stall, the container runs for this long before its Aeron client does.
const HEAD_START_NS: i64 = 2_000_000;
/// The duration of each callback of a blocking service. A driver frees a counter within a second, and keeps
/// it for another.
const CALLBACK_NS: i64 = 3_000_000_000;

/// The number of faults that put a long callback between any two duty cycles of a node's service.
#[derive(Clone, Debug)]
pub(crate) struct Blocking(Word64);

impl Default for Blocking {
    fn default() -> Self {
        Self(Word64::alone(0))
    }
}

impl Blocking {
    pub(super) fn begin(&self) {
        self.0.fetch_add(1);
    }

    /// Ends a fault. The end of the last one also makes the callback return.
    pub(super) fn end(&self) {
        self.0.fetch_add(-1);
    }

    pub(crate) fn is_in_effect(&self) -> bool {
        self.0.load_relaxed() > 0
    }
}

/// Delays the container for the time that its callbacks have spent. After a stall, it also lets the
/// container go on before its client learns what the driver has done, as if a callback had returned.
pub(super) fn delay_service(builder: &mut NodeBuilder, spent: Spent, blocking: &Blocking) {
    let (returns_ns, running) = (Word64::alone(i64::MIN), Word64::alone(0));
    for (role, spent) in [("service", Some(spent)), ("service-client", None)] {
        wrap_role(builder, role, |agent| {
            Box::new(Delayed {
                agent,
                spent,
                blocking: blocking.clone(),
                returns_ns: returns_ns.clone(),
                running: running.clone(),
                followed_ns: None,
                seen_ns: None,
                until_ns: i64::MIN,
            })
        });
    }
}

struct Delayed {
    agent: Box<dyn Agent>,
    /// Only the container has this.
    spent: Option<Spent>,
    blocking: Blocking,
    /// When the latest callback of a blocking service returns. The container and its client share this.
    returns_ns: Word64,
    /// How many of the two are inside a duty cycle.
    running: Word64,
    /// The value of `returns_ns` at the client's last duty cycle.
    followed_ns: Option<i64>,
    /// When the thread last ran.
    seen_ns: Option<i64>,
    until_ns: i64,
}

impl Delayed {
    fn is_held(&mut self, now_ns: i64) -> bool {
        let before_ns = self.seen_ns.replace(now_ns);
        if self.spent.is_none() && before_ns.is_some_and(|it| now_ns - it > STALL_NS) {
            self.until_ns = now_ns + HEAD_START_NS;
        }
        now_ns < self.until_ns
    }

    /// Returns whether a blocking service lets this agent run now. Whenever a callback returns, the
    /// container runs one duty cycle, and then its client does. The client also runs while a callback idles.
    fn takes_turn(&mut self, now_ns: i64) -> bool {
        let returns_ns = self.returns_ns.load_relaxed();
        if self.spent.is_none() {
            return self.running.load_relaxed() > 0
                || self.followed_ns.replace(returns_ns) != Some(returns_ns);
        }
        if now_ns >= returns_ns {
            self.returns_ns.store_relaxed(now_ns + CALLBACK_NS);
        }
        now_ns >= returns_ns
    }
}

impl Agent for Delayed {
    fn name(&self) -> &str {
        self.agent.name()
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.agent.on_start(cycle)
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now_ns = cycle.now.mono_ns;
        // Completions are offered in one duty cycle only.
        let may_wait = cycle.mail.is_empty();
        if self.is_held(now_ns) && may_wait {
            cycle.wake.at(self.until_ns);
            return Ok(WorkStatus::Worked(0));
        }
        if self.blocking.is_in_effect() && !self.takes_turn(now_ns) && may_wait {
            return Ok(WorkStatus::Worked(0));
        }
        self.running.fetch_add(1);
        let status = self.agent.do_work(cycle);
        self.running.fetch_add(-1);
        self.until_ns = now_ns + self.spent.as_ref().map_or(0, Spent::take_ns);
        status
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        self.is_held(probe.now.mono_ns)
            || self.blocking.is_in_effect()
            || self.agent.has_work(probe)
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.agent.close_work(cycle)
    }

    fn on_close(&mut self, cycle: &mut Cycle<'_>) {
        self.agent.on_close(cycle);
    }

    fn profile(&self) -> AgentProfile {
        self.agent.profile()
    }
}
