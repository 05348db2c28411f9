//! The execution of a plan (`Scenario`).
//!
//! A run founds a cluster, and injects the plan's faults at their times while the clients send
//! requests (bids). Then everything heals, all members restart, and they must agree.

mod backup;
mod budget;
mod changes;
mod clients;
mod ending;
mod faults;
pub(super) mod files;
mod links;
mod mistakes;
mod nodes;
mod settings;

use std::panic::{AssertUnwindSafe, catch_unwind};

use taranis_runtime::sim::{NotReached, Sink};

pub use self::ending::Outcome;
use self::{
    backup::BackupCheck,
    budget::{Budget, Kept},
    clients::Clients,
    faults::Active,
    nodes::{Disk, Nodes},
};
use super::{
    checks::{
        founding::FoundingCheck,
        overload::{OverloadCheck, Trouble},
        serving::{SERVE_TIMEOUTS, STALE_ADDRESS_NS, ServingCheck, Voter},
    },
    coverage::{Branch, Coverage},
    error::SimError,
    plan::{Fault, Feature, Kind, Period, Plan},
};
use taranis_cluster::{service::ClusteredService, testing::text_of_panic};

/// The timeout of each wait in the scenario, in virtual time.
const TIMEOUT_NS: u64 = 60_000_000_000;
/// The shortest interval of the work that need not follow every round of duty cycles.
const TICK_NS: u64 = 1_000_000;

/// Runs a plan, and also returns what the run has reached. The service must have the auction's messages
/// and counters. Each event is passed to `trace`, if given.
///
/// The outcome is a [`SimError`] if an invariant is violated, a wait times out, or a process fails to
/// start or exits unexpectedly. A panic in an agent is caught and returned as [`SimError::Panicked`].
pub fn run_plan(
    plan: &Plan,
    service: fn() -> Box<dyn ClusteredService>,
    trace: Option<Sink>,
) -> (Result<Outcome, SimError>, Coverage) {
    let mut coverage = Coverage::of_one_run();
    // Unwinding is safe: all state of the run is dropped, except the trace and some counts.
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let nodes = Nodes::new(plan, service, trace);
        Scenario::begin(plan, nodes, &mut coverage)?.run()
    }));
    let outcome = outcome.unwrap_or_else(|it| Err(SimError::Panicked(text_of_panic(&*it))));
    (outcome.inspect_err(|it| coverage.on_failure(it)), coverage)
}

struct Scenario<'p> {
    plan: &'p Plan,
    nodes: Nodes<'p>,
    clients: Clients<'p>,
    budget: Budget<'p>,
    backup: BackupCheck,
    founding: FoundingCheck,
    serving: ServingCheck,
    overload: OverloadCheck,
    coverage: &'p mut Coverage,
    /// The beginning of the current period, from which the plan's times count.
    origin_ns: u64,
    /// The faults that have not begun.
    pending: &'p [Fault],
    active: Vec<Active>,
    next_tick_ns: u64,
}

impl<'p> Scenario<'p> {
    fn begin(
        plan: &'p Plan,
        mut nodes: Nodes<'p>,
        coverage: &'p mut Coverage,
    ) -> Result<Self, SimError> {
        Ok(Self {
            plan,
            clients: Clients::start(plan, &mut nodes)?,
            nodes,
            budget: Budget::new(plan),
            backup: BackupCheck::new(plan),
            founding: FoundingCheck::new(plan.has(Feature::Roster).then(|| plan.founders())),
            serving: ServingCheck::new(plan.heartbeat_timeout_ns()),
            overload: OverloadCheck::default(),
            coverage,
            origin_ns: 0,
            pending: &[],
            active: Vec::new(),
            next_tick_ns: 0,
        })
    }

    fn run(mut self) -> Result<Outcome, SimError> {
        if self.plan.has(Feature::Production) || !self.plan.faults_of(Period::Founding).is_empty() {
            // A client does not wait for the operator.
            self.clients.allow(&self.nodes, 0, 1);
        }
        self.inject(Period::Founding)?;
        self.wait("a leader", |it| {
            it.nodes.cluster.observer.leader().is_some()
        })?;
        let election_ns = self.now_ns();
        changes::grow(&mut self)?;
        self.wait_for_all("all members to vote")?;
        self.nodes.is_complete = true;
        self.clients.schedule_load(&self.nodes);
        self.inject(Period::Serving)?;
        ending::conclude(self, election_ns)
    }

    /// Begins a period, and runs until its faults are over.
    fn inject(&mut self, period: Period) -> Result<(), SimError> {
        (self.origin_ns, self.pending) = (self.now_ns(), self.plan.faults_of(period));
        let ends = self.pending.iter().map(|it| it.at_ns + it.lasts_ns);
        self.pass_until(self.origin_ns + ends.max().unwrap_or(0))?;
        self.wait("the operators' procedures to end", |it| {
            it.pending.is_empty() && it.active.is_empty()
        })
    }

    fn now_ns(&self) -> u64 {
        self.nodes.cluster.now_ns()
    }

    fn pass_until(&mut self, until_ns: u64) -> Result<(), SimError> {
        while self.now_ns() < until_ns {
            self.advance(until_ns)?;
        }
        Ok(())
    }

    /// Waits until all members vote, and have applied every bid that was answered before.
    fn wait_for_all(&mut self, what: &'static str) -> Result<(), SimError> {
        let goal = self.clients.answered as i64;
        self.wait(what, |it| {
            let has_all = it.plan.members().all(|member| {
                let shown = it.nodes.shown(member);
                shown.is_some_and(|shown| shown.service.count >= goal)
            });
            has_all && (0..it.plan.shape.voters).all(|voter| it.nodes.is_voting(voter))
        })
    }

    /// Runs the simulation until `is_there` returns true.
    fn wait(
        &mut self,
        what: &'static str,
        mut is_there: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), SimError> {
        let deadline_ns = self.now_ns() + TIMEOUT_NS;
        while !is_there(self) {
            if self.now_ns() >= deadline_ns {
                let simulation = &self.nodes.cluster.simulation;
                let cause = NotReached {
                    seed: self.plan.seed,
                    within_ns: TIMEOUT_NS,
                    now_ns: simulation.now_ns(),
                    lines: simulation.events(),
                    hash: simulation.hash(),
                };
                let shown = self.describe();
                return Err(SimError::InVain { what, cause, shown });
            }
            self.advance(deadline_ns)?;
        }
        Ok(())
    }

    /// Runs rounds of duty cycles up to the next tick, and checks the invariants after each.
    fn advance(&mut self, until_ns: u64) -> Result<(), SimError> {
        let next_fault_ns = self.pending.first().map(|it| self.origin_ns + it.at_ns);
        let until_ns = until_ns.min(next_fault_ns.unwrap_or(u64::MAX));
        let cluster = &mut self.nodes.cluster;
        let (observer, tick_ns) = (&mut cluster.observer, self.next_tick_ns);
        let left_ns = until_ns.saturating_sub(cluster.simulation.now_ns());
        // Reaching `until_ns` is no error here.
        let _ = cluster.simulation.run_until(left_ns, |simulation| {
            observer.look();
            self.coverage.rounds += 1;
            simulation.now_ns() >= tick_ns
        });
        self.tick()
    }

    fn tick(&mut self) -> Result<(), SimError> {
        let now_ns = self.now_ns();
        self.next_tick_ns = now_ns + TICK_NS;
        if let Some(gateway) = &self.clients.gateway {
            gateway.set_impostor(self.nodes.all.iter().any(|it| it.disk != Disk::Own));
        }
        let observer = &mut self.nodes.cluster.observer;
        observer.check_stalls(now_ns);
        self.clients.poll(now_ns, observer, self.coverage);
        let has_answered = self.clients.answered > 0;
        let checked = self.nodes.check();
        if checked.is_err() {
            // A second cluster breaks other invariants too, and explains them.
            self.founding.hurry();
        }
        if let Some(violation) = self
            .founding
            .violation(now_ns, has_answered, || self.nodes.rosters())
        {
            return Err(SimError::Broken(vec![violation]));
        }
        checked?;
        self.budget.observe(&mut self.nodes, &self.active);
        faults::advance(self);
        self.backup.observe(self.plan, &self.nodes);
        self.nodes.supervise(&self.active, self.coverage)?;
        self.check_serving()
    }

    /// Checks that a sound majority serves, and that it keeps a leader that is sound too.
    fn check_serving(&mut self) -> Result<(), SimError> {
        let now_ns = self.now_ns();
        let voter = |voter| Voter {
            is_sound: self.nodes.is_up(voter)
                && self.budget.is_whole(voter)
                && !self.active.iter().any(|it| it.disables(voter)),
            shown: self.nodes.shown(voter),
            unreachable: links::unreachable_from(voter, &self.active, self.plan),
        };
        let voters: Vec<_> = (0..self.plan.shape.voters).map(voter).collect();
        self.check_overload(&voters)?;
        let kinds = || self.active.iter().map(|it| it.fault.kind);
        let rules = &mut self.nodes.cluster.observer.rules;
        if kinds().any(Kind::hits_leader) {
            self.serving.excuse_elections(now_ns);
        }
        if kinds().any(|it| it == Kind::SwapAddresses) {
            // A driver pauses after a lookup for as long as that has taken (`docs/deviations.md`, D-90).
            let lookup_ns = u64::from(self.nodes.had_unknown_name) * 2 * settings::LOOKUP_NS;
            let end_ns = now_ns + STALE_ADDRESS_NS.max(lookup_ns);
            self.serving.excuse_elections(end_ns);
            self.serving.excuse_waits(end_ns);
        }
        if self
            .serving
            .must_keep_leader(now_ns, &voters, kinds().any(Kind::is_harsh))
        {
            rules.keep_leader();
        } else {
            rules.release_leader();
        }
        let owed = self.clients.unanswered();
        let waited_ns = self.serving.waited_ns(now_ns, &voters, owed);
        self.coverage.on_wait(waited_ns);
        if waited_ns <= SERVE_TIMEOUTS * self.plan.heartbeat_timeout_ns() {
            return Ok(());
        }
        Err(SimError::Stuck(format!(
            "a sound majority has not answered for {SERVE_TIMEOUTS} heartbeat timeouts: {}",
            self.describe()
        )))
    }

    /// Checks that an overload alone delays a bid by one window of the throttle at most.
    fn check_overload(&mut self, voters: &[Voter]) -> Result<(), SimError> {
        let is_well = |it: &Voter| it.is_sound && it.shown.is_some_and(|it| it.is_settled());
        let mut kinds = self.active.iter().map(|it| it.fault.kind);
        let trouble = if !voters.iter().all(is_well) || kinds.any(|it| it != Kind::Overload) {
            Trouble::Other
        } else if self.active.is_empty() {
            Trouble::None
        } else {
            Trouble::OnlyOverload
        };
        let (now_ns, is_waiting) = (self.now_ns(), self.clients.unanswered().is_some());
        let (answered, load) = (self.clients.answered, self.nodes.flood_cost.load());
        let exceeded = (self.overload).exceeded_ns(now_ns, trouble, load, answered, is_waiting);
        let Some(allowed_ns) = exceeded else {
            return Ok(());
        };
        Err(SimError::Delayed(format!(
            "another client's flood has kept a bid waiting for more than one window, of {} ms: {}",
            allowed_ns / 1_000_000,
            self.describe()
        )))
    }

    /// Gives a node an empty disk, and makes the checks forget what a backup has promised.
    fn wipe(&mut self, node: usize) {
        self.nodes.wipe(node);
        if node == self.plan.backup() {
            self.backup.on_loss();
        }
    }

    /// Cuts the power of a node, and makes the checks forget what the cluster may lose thereby.
    fn lose_page_cache(&mut self, node: usize, reboots: bool) {
        if self.plan.has(Feature::Zeros) && files::has_zeros(self, node) == Some(true) {
            self.coverage.on_branch(Branch::ZeroedBlocks);
        }
        self.nodes.lose_page_cache(node, reboots);
        if node == self.plan.backup() && self.plan.shape.sync_level == 0 {
            self.backup.on_loss();
        }
        if let Some(kept) = (self.budget).on_lost_page_cache(node, self.nodes.latest_leader) {
            self.roll_back(&kept);
        }
    }

    /// Makes the checks forget everything after the state that must survive.
    fn roll_back(&mut self, kept: &Kept) {
        self.coverage.on_branch(Branch::RollbackAllowed);
        self.nodes.cluster.observer.rules.forget_after(kept.state);
        self.clients
            .keep_only(kept.state.map_or(0, |it| it.service.count));
        self.backup.on_rollback();
        // An operator who accepts the loss must do this, because the learner may have more.
        for learner in self.plan.members().skip(self.plan.shape.voters) {
            self.nodes.wipe(learner);
        }
    }

    fn describe(&mut self) -> String {
        let members: Vec<_> = (0..=self.plan.learner())
            .filter_map(|member| Some(format!("{member}: {:?}", self.nodes.shown(member)?)))
            .collect();
        format!(
            "{}, members {}, faults: {}",
            self.clients,
            members.join(", "),
            self.nodes.take_faults()
        )
    }
}
