//! Another client of a member's driver. While the member's service is blocked, it takes every counter that
//! the driver is willing to reuse, as a busy machine would.

use taranis_cluster::node::simulated::internals::{self, add_agent};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
};
use taranis_transport::client::{Aeron, Counter, Pending};

use crate::delayed::Blocking;
use taranis_cluster::node::{NodeBuilder, NodeError, NodeSettings};

/// A counter type that no component uses.
const TYPE_ID: i32 = 9_999;
/// The pause after the driver has had no counter to reuse.
const PAUSE_NS: i64 = 400_000_000;

/// Adds the client to a member's process. It has the roles of an additional service, for which every
/// threading mode has a thread.
pub(crate) fn add_neighbour(
    builder: &mut NodeBuilder,
    settings: &NodeSettings,
    blocking: Blocking,
) -> Result<(), NodeError> {
    let (aeron, conductor) = internals::connect(builder, settings, "neighbour")?;
    let neighbour = Neighbour {
        aeron,
        blocking,
        adding: None,
        taken: Vec::new(),
        due_ns: i64::MIN,
    };
    add_agent(builder, "service-7-client", Box::new(conductor));
    add_agent(builder, "service-7", Box::new(neighbour));
    Ok(())
}

struct Neighbour {
    aeron: Aeron,
    blocking: Blocking,
    adding: Option<Pending<Counter>>,
    taken: Vec<Counter>,
    due_ns: i64,
}

impl Agent for Neighbour {
    fn name(&self) -> &str {
        "neighbour"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now_ns = cycle.now.mono_ns;
        if !self.blocking.is_in_effect() {
            (self.adding, self.taken) = (None, Vec::new());
            return Ok(WorkStatus::Worked(0));
        }
        if now_ns < self.due_ns {
            return Ok(WorkStatus::Worked(0));
        }
        // It tries again after any error, because another fault may have hit the driver.
        match self.adding.as_mut().map(Pending::poll) {
            None => self.adding = self.aeron.async_add_counter(TYPE_ID, &[], "neighbour").ok(),
            Some(Ok(None)) => return Ok(WorkStatus::Worked(0)),
            Some(Ok(Some(counter))) => {
                // The driver takes a new highest id when it has none to reuse.
                let mut all = self.aeron.counters().iter();
                if all.all(|it| it.id() <= counter.id()) {
                    self.due_ns = now_ns + PAUSE_NS;
                }
                self.adding = None;
                self.taken.push(counter);
                return Ok(WorkStatus::Worked(1));
            }
            Some(Err(_)) => self.adding = None,
        }
        if self.adding.is_none() {
            self.due_ns = now_ns + PAUSE_NS;
        }
        Ok(WorkStatus::Worked(1))
    }
}
