//! The steps of the scenarios at production size. The client's session stays alive during each.

use std::{array, panic, thread, time::Duration};

use taranis_cluster::admin::local::{AdminCommand, Control};

use super::nodes::{COUNT, Nodes, Program};
use crate::{
    error::{BenchError, check_stall},
    part::{
        bidder::ClusterBenchmark,
        command::TimedPlan,
        roster::{await_health, failed},
        site::Site,
    },
    stopwatch::Stopwatch,
};

/// The longest time of one step.
const TIMEOUT: Duration = Duration::from_secs(180);
/// The interval at which the members' counters are read.
const LOOK_NS: u64 = 5_000_000;

pub(super) struct Cluster<'a> {
    pub(super) client: ClusterBenchmark,
    pub(super) nodes: Nodes<'a>,
}

impl<'a> Cluster<'a> {
    pub(super) fn start(site: &'a Site, program: Program<'a>) -> Result<Self, BenchError> {
        let is_java = matches!(program, Program::Java(..));
        let (mut nodes, clock) = (Nodes::new(site, program)?, Stopwatch::new());
        while !nodes.are_level() {
            check("the first election", &clock, &mut nodes)?;
            thread::park_timeout(Duration::from_nanos(LOOK_NS));
        }
        // A new member of Taranis can neither vote nor lead until it has caught up once.
        if !is_java {
            await_health(nodes.endpoints.ingress[0].trim_start_matches("0="))?;
        }
        let client =
            ClusterBenchmark::connect(&site.named("client"), &nodes.endpoints.ingress.join(","))?;
        Ok(Self {
            client: client.silent(),
            nodes,
        })
    }

    /// Waits until `is_done`. With a plan, it sends messages meanwhile, and returns their latencies.
    pub(super) fn until(
        &mut self,
        what: &'static str,
        load: Option<TimedPlan>,
        mut is_done: impl FnMut(&Nodes<'_>) -> bool,
    ) -> Result<String, BenchError> {
        let (clock, nodes) = (Stopwatch::new(), &mut self.nodes);
        let mut may_end = || check(what, &clock, nodes).map(|()| is_done(nodes));
        if let Some(plan) = load {
            return self.client.round_trips_until(plan, may_end);
        }
        while !may_end()? {
            let next_ns = clock.ns() + LOOK_NS;
            while clock.ns() < next_ns {
                self.client.keep_session()?;
            }
        }
        Ok(String::new())
    }

    /// Runs `work` on another thread, and waits as [`Self::until`] does, unless that work fails.
    fn during(
        &mut self,
        what: &'static str,
        load: Option<TimedPlan>,
        work: impl FnOnce() -> Result<(), BenchError> + Send,
        is_done: impl Fn(&Nodes<'_>) -> bool,
    ) -> Result<String, BenchError> {
        thread::scope(|scope| {
            let worker = thread::Builder::new().spawn_scoped(scope, work);
            let (mut worker, mut outcome) =
                (Some(worker.map_err(BenchError::system("thread"))?), Ok(()));
            let result = self.until(what, load, |nodes| {
                if let Some(worker) = worker.take_if(|it| it.is_finished()) {
                    outcome = worker.join().unwrap_or_else(|it| panic::resume_unwind(it));
                }
                worker.is_none() && (outcome.is_err() || is_done(nodes))
            });
            outcome.and(result)
        })
    }

    /// Takes a snapshot, and waits until every member has stored it.
    pub(super) fn snapshot(&mut self, load: Option<TimedPlan>) -> Result<String, BenchError> {
        let count = |nodes: &Nodes<'_>, id| nodes.shown(id).map(|it| it.snapshots);
        let before: [_; COUNT] = array::from_fn(|id| count(&self.nodes, id));
        let leader = self.nodes.leading_member()?;
        let command = move || {
            leader
                .command(AdminCommand::Snapshot, TIMEOUT)
                .map(drop)
                .map_err(failed)
        };
        self.during("a snapshot", load, command, |nodes| {
            (0..COUNT).all(|id| count(nodes, id) > before[id])
        })
    }

    /// Begins another term.
    pub(super) fn transfer(&mut self) -> Result<(), BenchError> {
        let (leader, term) = (self.nodes.leading_member()?, self.client.term());
        let command = move || {
            leader
                .transfer(None, &Control::default(), TIMEOUT)
                .map(drop)
                .map_err(failed)
        };
        self.during("a transfer", None, command, |it| it.are_level())?;
        let clock = Stopwatch::new();
        while self.client.term() == term {
            check("the client's move to a new leader", &clock, &mut self.nodes)?;
            self.client.keep_session()?;
        }
        Ok(())
    }

    /// Stops a follower, and returns its id.
    pub(super) fn stop_follower(&mut self) -> Result<usize, BenchError> {
        self.until("the followers", None, |it| it.are_level())?;
        let id = (self.nodes.leader()?.0 + 1) % COUNT;
        let stop = self.nodes.stop(id)?;
        self.during("a stop", None, stop, |_| true).map(|_| id)
    }

    /// Restarts a follower with or without its files, and returns its id once it has caught up.
    pub(super) fn restart_follower(&mut self, is_wiped: bool) -> Result<usize, BenchError> {
        let id = self.stop_follower()?;
        if is_wiped {
            self.nodes.wipe(id)?;
        }
        self.nodes.start(id)?;
        self.until("a follower's start", None, |it| it.are_level())
            .map(|_| id)
    }
}

/// Fails if a node has ended, or if a step has taken too long.
fn check(side: &'static str, clock: &Stopwatch, nodes: &mut Nodes<'_>) -> Result<(), BenchError> {
    check_stall(side, clock.ns(), TIMEOUT)?;
    nodes.check()
}
