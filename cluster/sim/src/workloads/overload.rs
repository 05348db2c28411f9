//! A client that offers more messages than the services can apply, and the time that those messages take.

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    mem::Word64,
};
use taranis_transport::client::Aeron;

use crate::checks::overload::Load;
use taranis_cluster::client::{ClusterClient, ClusterContext};

/// The flood's message. The services neither answer it nor change their state.
pub(super) const MESSAGE: [u8; 100] = [b'~'; 100];
/// The client offers this many at each interval, which are 2,000 per second.
const BURST: usize = 10;
const INTERVAL_NS: i64 = 5_000_000;

/// What the clients' messages cost the services.
#[derive(Clone, Debug)]
pub(crate) struct Cost {
    /// The time that one message of the flood takes, or 0 while there is no flood.
    ns: Word64,
    /// The number of other messages that leaders have applied.
    cheap: Word64,
}

impl Default for Cost {
    fn default() -> Self {
        Self {
            ns: Word64::alone(0),
            cheap: Word64::alone(0),
        }
    }
}

impl Cost {
    pub(crate) fn set(&self, ns: i64) {
        self.ns.store_relaxed(ns);
    }

    fn get(&self) -> i64 {
        self.ns.load_relaxed()
    }

    pub(crate) fn load(&self) -> Load {
        Load {
            cheap: self.cheap.load_relaxed().cast_unsigned(),
            cost_ns: self.get().cast_unsigned(),
        }
    }
}

/// The time that one service's callbacks have taken in its current duty cycle.
#[derive(Clone, Debug)]
pub(crate) struct Spent {
    cost: Cost,
    ns: Word64,
}

impl Spent {
    pub(crate) fn at(cost: &Cost) -> Self {
        Self {
            cost: cost.clone(),
            ns: Word64::alone(0),
        }
    }

    pub(crate) fn on_message(&self) {
        self.ns.fetch_add(self.cost.get());
    }

    pub(crate) fn on_cheap_message(&self) {
        self.cost.cheap.fetch_add(1);
    }

    pub(crate) fn take_ns(&self) -> i64 {
        self.ns.fetch_set(0)
    }
}

/// The client, which has a session only during a flood.
pub(crate) struct Flooder {
    aeron: Aeron,
    context: ClusterContext,
    cost: Cost,
    client: Option<ClusterClient>,
    due_ns: i64,
}

impl Flooder {
    pub(crate) const fn new(aeron: Aeron, context: ClusterContext, cost: Cost) -> Self {
        Self {
            aeron,
            context,
            cost,
            client: None,
            due_ns: i64::MIN,
        }
    }
}

impl Agent for Flooder {
    fn name(&self) -> &str {
        "flooder"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now = cycle.now;
        if self.cost.get() == 0 {
            self.client.take().into_iter().for_each(|it| it.close(now));
            return Ok(WorkStatus::Worked(0));
        }
        let connect =
            || ClusterClient::new(self.context.clone()).expect("the simulated channels are valid");
        let client = self.client.get_or_insert_with(connect);
        // It reconnects after any error, and loses messages as it likes.
        let _ = client.poll(&self.aeron, now, |_| {});
        let mut offered = 0;
        if now.mono_ns >= self.due_ns {
            self.due_ns = now.mono_ns + INTERVAL_NS;
            offered = (0..BURST)
                .take_while(|_| client.offer(&MESSAGE, now).is_ok())
                .count();
        }
        cycle.wake.at(self.due_ns);
        Ok(WorkStatus::Worked(offered))
    }
}
