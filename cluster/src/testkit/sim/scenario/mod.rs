//! The scenario of a simulation run (`Scenario`).
//!
//! A run consists of an election, client requests (called bids), snapshots, the kill and restart of
//! a leader and of a follower, disk faults, network partitions, a power failure, and the final
//! verification.

mod actions;
mod addresses;
mod blackouts;
mod clocks;
mod cuts;
pub(super) mod damage;
mod disks;
mod gateways;
mod installs;
mod kills;
mod member_changes;
mod mistakes;
mod nodes;
mod outcome;
mod overruns;
mod purges;
mod replicas;
mod requests;
mod stalls;
mod upgrades;
mod wrong_disks;

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::mpsc::{Receiver, Sender, channel},
};

use taranis_archive::checksum::Checksum;
use taranis_runtime::{
    cycle::Rng,
    sim::{NotReached, Simulation, Sink, Words},
};
use taranis_transport::cnc::{
    CNC_FILE,
    layout::{COUNTER_VALUE_LENGTH, Section},
};

pub use self::outcome::Outcome;
pub(super) use self::{
    blackouts::Blackout, cuts::Cut, disks::DiskFaultKind, installs::SlowInstall,
};
use self::{
    blackouts::History, disks::SupervisedMember, gateways::Gateways, kills::Kills,
    mistakes::Mistake, nodes::ServiceProcess, overruns::Overrun, purges::slow::SlowPurge,
    replicas::Replicas,
};
use super::{
    bug::Bug,
    cluster::SimCluster,
    configs::{self, CLIENT},
    encryption::Encrypted,
    error::SimError,
    features::{Feature, Features},
    machine::{self, Machine},
    observer::{Observer, WATCHED},
    options::Options,
    plan::Plan,
    roster::{Operator, found},
    stray,
    workloads::{
        bidder::{Bidder, ClientCommand, ClientEvent},
        gateway::Gateway,
        tally_client::{TallyClient, TallyControl},
    },
};
use crate::{
    node::{Members, NodeSettings},
    service::ClusteredService,
    testkit::demo::{Sizes, bids::Bids, workload::Workload},
};

/// The timeout of each wait in the scenario, in virtual time.
const TIMEOUT_NS: u64 = 60_000_000_000;
/// A scheduled power failure happens within this time.
const POWER_WITHIN_NS: u64 = 20_000_000;
/// Mixed into the seed so that the scenario's random numbers differ from the simulator's.
const KILLS: u64 = 0x5EED_D1E5;
const SIZES: Sizes = Sizes { min: 32, max: 288 };

/// Injects a fault while the client sends requests (bids) up to the given total.
type Fault = fn(&mut Scenario<'_>, usize) -> Result<(), SimError>;

/// Runs the simulation for one seed. Each event is passed to `trace`, if given.
///
/// # Errors
/// Returns a [`SimError`] if an invariant is violated, a wait times out, or a process fails to
/// start or exits unexpectedly.
///
/// A panic in an agent is caught and returned as [`SimError::Panicked`].
pub fn run(options: &Options, trace: Option<Sink>) -> Result<Outcome, SimError> {
    run_planted(options, None, trace)
}

/// Runs the simulation like `run`, optionally with an injected bug that the run's checks should
/// detect.
///
/// # Errors
/// The same as for [`run`].
pub fn run_planted(
    options: &Options,
    bug: Option<Bug>,
    trace: Option<Sink>,
) -> Result<Outcome, SimError> {
    // Unwinding is safe: all state of the run is dropped, except the caller's trace.
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        run_scenario(Scenario::begin(options, bug, trace)?)
    }));
    outcome.unwrap_or_else(|panic| Err(SimError::Panicked(text_of_panic(&*panic))))
}

fn run_scenario(mut scenario: Scenario<'_>) -> Result<Outcome, SimError> {
    let (Options { bids, members, .. }, plan) = (*scenario.options, scenario.plan);
    scenario.wait("a leader", |scenario| {
        scenario.cluster.observer.leader().is_some()
    })?;
    let election_ns = scenario.cluster.now_ns();
    let has_roster = scenario.features.has(Feature::Roster);
    if has_roster {
        scenario.wait("all members to vote", |scenario| scenario.all(|_| true))?;
    }
    if stalls::has_stall(scenario.options, &plan) {
        stalls::inject(&mut scenario)?;
    }
    replicas::add(&mut scenario)?;
    if let Some(overrun) = Overrun::of(scenario.options, &plan) {
        overrun.inject(&mut scenario)?;
    }
    if let Some(purge) = SlowPurge::of(scenario.options, &plan) {
        purge.inject(&mut scenario)?;
    }
    let failover_ns = (members > 1)
        .then(|| Kills::of(&plan).inject(&mut scenario))
        .transpose()?;
    let [_, sent] = plan.sent_before;
    scenario.serve("the bids from before the kills", sent)?;
    // Each fault gets a share of the remaining bids, and so does the final fault-free phase. The
    // disk fault's share is large enough to fill a segment.
    let shares = |eighths: usize| sent + (bids - sent) * eighths / 8;
    if has_roster && members > 2 {
        member_changes::inject(&mut scenario, shares(1))?;
    }
    if scenario.features.has(Feature::Upgrade) {
        upgrades::inject(&mut scenario, shares(2))?;
    }
    if let Some(trouble) = plan.trouble.filter(|_| members > 2) {
        trouble.inject(&mut scenario, shares(5))?;
    }
    if let Some(cut) = plan.cut.filter(|_| members > 2) {
        cut.inject(&mut scenario, shares(6))?;
    }
    if let Some(blackout) = plan.blackout {
        scenario.cluster.observer.rules.release_leader();
        blackout.inject(&mut scenario, shares(7))?;
    }
    if let Some(mistake) = Mistake::of(scenario.options, &plan) {
        mistake.inject(&mut scenario, shares(7))?;
    }
    // The exchange comes last, because other faults take a member's address from its index.
    let faults: [(Feature, Fault); 5] = [
        (Feature::Damage, damage::inject),
        (Feature::ClockStep, clocks::step),
        (Feature::OverlappingCommands, member_changes::overlap),
        (Feature::WrongDisk, wrong_disks::inject),
        (Feature::Hostnames, addresses::exchange),
    ];
    for (feature, inject) in faults {
        if scenario.features.has(feature) {
            let total = scenario.allowed + (bids - scenario.allowed) / 4;
            inject(&mut scenario, total)?;
        }
    }
    scenario.let_send(bids);
    scenario.wait("all bids to be answered", |scenario| {
        scenario.done.is_some()
    })?;
    requests::conclude(&mut scenario)?;
    gateways::conclude(&mut scenario)?;
    scenario.wait_for_all("all members to have all bids")?;
    scenario.wait("all errands of the services to be done", |scenario| {
        scenario.all(|shown| shown.timer_workload.left == 0)
    })?;
    scenario.wait("a read on every member", |scenario| scenario.are_reads_done)?;
    scenario.check_leaks()?;
    replicas::conclude(&mut scenario)?;
    outcome::conclude(scenario, election_ns, failover_ns)
}

pub(crate) fn text_of_panic(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no panic message").to_owned()
}

struct Scenario<'o> {
    options: &'o Options,
    plan: Plan,
    features: Features,
    bug: Option<Bug>,
    /// Its machines are the members', followed by the client's.
    cluster: SimCluster,
    rng: Rng,
    members: Members,
    /// The process of each member's service. It is empty if the services run in the nodes.
    services: Vec<ServiceProcess>,
    replicas: Replicas,
    operators: [Operator; 2],
    heard: Receiver<ClientEvent>,
    orders: Sender<ClientCommand>,
    /// The total number of bids that the client may send so far.
    allowed: usize,
    supervised: Option<SupervisedMember>,
    history: History,
    workload: Workload,
    answered: usize,
    /// How often a member has restarted from a snapshot that it copied.
    installs: usize,
    leader_events: usize,
    held_up: i64,
    done: Option<Box<Bids>>,
    are_reads_done: bool,
    sessions_lost: Vec<String>,
    tally: Option<TallyControl>,
    gateway: Option<Gateways>,
    encrypted: Option<Encrypted>,
    /// The highest version that the services support which start from now on.
    highest_version: u16,
}

impl<'o> Scenario<'o> {
    fn begin(
        options: &'o Options,
        bug: Option<Bug>,
        trace: Option<Sink>,
    ) -> Result<Self, SimError> {
        let (features, mut world) = (Features::of(options, bug), configs::world(options.seed));
        world.unknown_name = addresses::unknown_name_delay();
        let observer = Observer::new(replicas::LEARNER + 1, options.application.counters);
        let mut cluster = SimCluster::named("node", world, options.members, observer);
        let (simulation, machines) = (&mut cluster.simulation, &mut cluster.machines);
        if let Some(trace) = trace {
            simulation.trace_to(trace);
        }
        watch_counters(simulation);
        let plan = Plan::of(options.seed, options.bids);
        for (member, machine) in machines.iter().enumerate() {
            simulation.set_disk_faults(machine.host, disks::faults_of(options.seed, member));
        }
        if let Some(bug) = bug {
            bug.plant(simulation, machines);
        }
        let services = machines
            .iter()
            .filter(|_| features.has(Feature::ServiceProcesses))
            .map(ServiceProcess::beside)
            .collect();
        let mut replicas = Replicas::new(simulation, &features);
        machines.push(Machine::new(simulation, "client", CLIENT));
        let all = replicas.machines().chain(machines).collect();
        let encrypted = nodes::set_up_network(simulation, all, &features, options.seed, bug)?;
        let (report_sender, heard) = channel();
        let (orders, ordered) = channel();
        let workload = Workload::new(options.application, SIZES).flipping(options.flipped);
        let mut scenario = Self {
            options,
            plan,
            bug,
            cluster,
            rng: Rng::with_seed(options.seed ^ KILLS),
            members: addresses::members(options.members, &features),
            features,
            services,
            replicas,
            operators: [Operator::new(), Operator::second()],
            heard,
            orders,
            allowed: 0,
            supervised: None,
            history: History::of(options),
            workload,
            answered: 0,
            installs: 0,
            leader_events: 0,
            held_up: 0,
            done: None,
            are_reads_done: false,
            sessions_lost: Vec::new(),
            tally: None,
            gateway: None,
            encrypted,
            highest_version: 1,
        };
        if scenario.features.has(Feature::Roster) {
            let (host, random) = (scenario.cluster.host(0), options.seed ^ KILLS);
            found(
                &mut scenario.cluster.simulation,
                host,
                &scenario.members,
                random,
            );
        }
        for member in 0..options.members {
            scenario.start(member)?;
        }
        scenario.start_clients(report_sender, ordered)?;
        Ok(scenario)
    }

    fn start_clients(
        &mut self,
        report_sender: Sender<ClientEvent>,
        ordered: Receiver<ClientCommand>,
    ) -> Result<(), SimError> {
        let (options, bug, workload) = (self.options, self.bug, self.workload);
        let context = configs::client(&self.members);
        let mut settings = configs::driver();
        nodes::fit_network(self, &mut settings);
        let (client, tally) = (options.members, requests::options(self));
        let gateway = gateways::is_wanted(self).then(|| requests::may_lose_data(self));
        self.let_send(self.plan.sent_before[0]);
        self.cluster.machines[client].start(
            &mut self.cluster.simulation,
            &settings,
            |builder| {
                builder.add_driver(&settings)?;
                let (aeron, conductor) = builder.connect(&settings, "bidder")?;
                if let Some(conduct) = tally {
                    let (tally, control) =
                        TallyClient::new(aeron.clone(), context.clone(), conduct);
                    builder.add("bidder", Box::new(tally));
                    self.tally = Some(control);
                }
                if let Some(may_lose_data) = gateway {
                    let (agent, control) =
                        Gateway::new(aeron.clone(), context.clone(), may_lose_data);
                    builder.add("bidder", Box::new(agent));
                    self.gateway = Some(Gateways::new(control, may_lose_data));
                }
                let mut bidder =
                    Bidder::new(aeron, context, options, workload, report_sender, ordered);
                // A read could reveal another bug before the check that this bug is meant for.
                if bug.is_none_or(|bug| bug == Bug::StaleReads) {
                    bidder.read_on(options.members);
                }
                builder.add("client", Box::new(conductor));
                builder.add("bidder", Box::new(bidder));
                Ok(())
            },
        )?;
        Ok(())
    }

    fn start(&mut self, member: usize) -> Result<(), SimError> {
        let settings = nodes::settings(self, &self.members, member);
        let operators = [Feature::Roster, Feature::OverlappingCommands];
        let operators = operators
            .iter()
            .filter(|it| self.features.has(**it))
            .count();
        self.start_processes(member, settings, nodes::service(self), operators)?;
        let names = self.cluster.simulation.names(self.cluster.host(member));
        self.cluster.observer.on_start(member, &names);
        Ok(())
    }

    /// Starts a node with the first `operators` operators, and its service's process if it has one.
    fn start_processes(
        &mut self,
        member: usize,
        settings: NodeSettings,
        service: Box<dyn ClusteredService>,
        operators: usize,
    ) -> Result<(), SimError> {
        let mut service = Some(service);
        let own_process = self.services.get_mut(member);
        let own_process = own_process.and_then(|process| Some((process, service.take()?)));
        self.cluster.machines[member].start(
            &mut self.cluster.simulation,
            &settings,
            |builder| {
                machine::add_node(builder, &settings, service)?;
                for operator in &mut self.operators[..operators] {
                    operator.attach(builder, &settings)?;
                }
                if self.bug == Some(Bug::StrayRecordings) {
                    stray::add_recorder(builder, &settings)?;
                }
                Ok(())
            },
        )?;
        if let Some((process, service)) = own_process {
            process.restart(&mut self.cluster.simulation, settings, service)?;
        }
        Ok(())
    }

    /// Returns the checksum for a member's archive. A block that the disk has torn is revealed only
    /// by a checksum or by another member's copy. A checksum is therefore needed if several
    /// machines lose power at once, or if the log is purged, because no other member has the same
    /// bytes of a snapshot.
    fn checksum_of(&self, member: usize) -> Option<Checksum> {
        let is_torn = disks::faults_of(self.options.seed, member).torn_ppm > 0;
        let has_blackout = self.plan.blackout.is_some() || self.features.has(Feature::WrongDisk);
        let is_unique = has_blackout || self.plan.has_purges;
        (is_torn && is_unique).then_some(Checksum::Crc32c)
    }

    fn let_send(&mut self, count: usize) {
        self.allowed = count;
        self.order(ClientCommand::Send(count));
    }

    fn order(&self, order: ClientCommand) {
        // Sending fails only if the client is gone, which then needs no more commands.
        let _ = self.orders.send(order);
    }

    /// Lets the client send bids up to a total of `count`, and waits for their answers.
    fn serve(&mut self, what: &'static str, count: usize) -> Result<(), SimError> {
        self.let_send(count);
        self.wait_for_bids(what, count)
    }

    /// Waits until all members have reached the commit position, then returns the leader and a
    /// random follower. In a single-member cluster, both are the same member.
    fn leader_and_follower(&mut self) -> Result<(usize, usize), SimError> {
        self.wait_for_followers()?;
        self.wait("a leader", |scenario| {
            scenario.cluster.observer.leader().is_some()
        })?;
        let (leader, members) = (
            self.cluster.observer.leader().unwrap_or(0),
            self.options.members,
        );
        Ok((
            leader,
            (leader + self.rng.usize(1..members.max(2))) % members,
        ))
    }

    fn pass_until(&mut self, until_ns: u64) -> Result<(), SimError> {
        self.wait("some time", |scenario| {
            scenario.cluster.now_ns() >= until_ns
        })
    }

    /// Waits until all members have applied every bid answered so far.
    fn wait_for_all(&mut self, what: &'static str) -> Result<(), SimError> {
        let goal = self.answered as i64;
        self.wait(what, |scenario| {
            scenario.all(|shown| shown.is_settled() && shown.service.count >= goal)
        })
    }

    /// Waits until all members have reached the current commit position. A new member cannot vote
    /// before that.
    fn wait_for_followers(&mut self) -> Result<(), SimError> {
        let all = 0..self.options.members;
        let shown = all.filter_map(|member| self.cluster.observer.shown(member));
        let goal = shown.map(|shown| shown.commit_position).max().unwrap_or(0);
        self.wait("all members to have what is committed", |scenario| {
            scenario.all(|shown| shown.is_settled() && shown.commit_position >= goal)
        })
    }

    /// Waits until a restarted member has applied every bid answered so far.
    fn wait_for_member(&mut self, member: usize) -> Result<(), SimError> {
        let goal = self.answered as i64;
        self.wait("a restarted member to catch up", |scenario| {
            let shown = scenario.cluster.observer.shown(member);
            shown.is_some_and(|shown| shown.is_settled() && shown.service.count >= goal)
                && scenario.do_all_vote()
        })
    }

    fn wait_for_bids(&mut self, what: &'static str, count: usize) -> Result<(), SimError> {
        self.wait(what, |scenario| {
            scenario.answered >= count || scenario.done.is_some()
        })
    }

    /// Runs the simulation until `is_there` returns true, checking the invariants after each round.
    fn wait(
        &mut self,
        what: &'static str,
        mut is_there: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), SimError> {
        let deadline_ns = self.cluster.now_ns() + TIMEOUT_NS;
        loop {
            self.poll_client_events();
            requests::poll(self)?;
            gateways::poll(self)?;
            if let Some(encrypted) = &mut self.encrypted {
                encrypted.poll(&mut self.cluster.simulation)?;
            }
            self.cluster.observer.look();
            self.cluster.observer.check_stalls(self.cluster.now_ns());
            let broken = self.cluster.observer.rules.broken();
            if !broken.is_empty() {
                return Err(SimError::Broken(broken.to_vec()));
            }
            self.history
                .note(self.cluster.now_ns(), &mut self.cluster.observer);
            self.check_processes()?;
            if is_there(self) {
                return Ok(());
            }
            let left = deadline_ns.saturating_sub(self.cluster.now_ns());
            let mut is_first = true;
            let round = self
                .cluster
                .simulation
                .run_until(left, |_| !std::mem::take(&mut is_first));
            if let Err(cause) = round {
                return Err(SimError::InVain {
                    what,
                    cause: NotReached {
                        within_ns: TIMEOUT_NS,
                        ..cause
                    },
                    shown: self.describe(),
                });
            }
        }
    }

    fn poll_client_events(&mut self) {
        for heard in self.heard.try_iter() {
            match heard {
                ClientEvent::Leader => self.leader_events += 1,
                ClientEvent::Answered(count) => self.answered = count,
                ClientEvent::Answer { bid, leader } => {
                    self.cluster.observer.rules.on_answer(bid, leader)
                }
                ClientEvent::Violation(violation) => {
                    self.cluster.observer.rules.on_violation(violation)
                }
                ClientEvent::ResumedReading => {
                    self.held_up = self.cluster.observer.egress_back_pressure_events()
                }
                ClientEvent::Lost(why) => self.sessions_lost.push(why),
                ClientEvent::Done(bids) => self.done = Some(bids),
                ClientEvent::ReadsDone => self.are_reads_done = true,
            }
        }
    }

    fn check_processes(&mut self) -> Result<(), SimError> {
        self.restart_after_install()?;
        replicas::supervise(self)?;
        if let Some(supervised) = self.supervised {
            supervised.supervise(self)?;
        }
        let ended = self.cluster.machines.iter().find(|machine| {
            machine.process.is_some() && !machine.is_alive(&self.cluster.simulation)
        });
        match ended.map(|machine| machine.name.clone()) {
            None => Ok(()),
            Some(process) => Err(SimError::Ended {
                process,
                faults: self.faults(),
            }),
        }
    }

    /// Returns whether all members vote, and `is_so` holds for each.
    fn all(&mut self, is_so: impl Fn(super::observer::MemberState) -> bool) -> bool {
        (0..self.options.members)
            .all(|member| self.cluster.observer.shown(member).is_some_and(&is_so))
            && self.do_all_vote()
    }

    fn do_all_vote(&self) -> bool {
        !self.features.has(Feature::Roster) || member_changes::do_all_vote(self)
    }

    fn faults(&mut self) -> String {
        let faults = self.cluster.simulation.take_faults();
        let texts: Vec<_> = faults.into_iter().map(|(_, text)| text).collect();
        texts.join("; ")
    }

    fn describe(&mut self) -> String {
        let members: Vec<_> = (0..self.options.members)
            .map(|member| format!("{member}: {:?}", self.cluster.observer.shown(member)))
            .collect();
        let faults = self.faults();
        format!(
            "{} bids answered, sessions lost: {:?}, members {}, faults: {}",
            self.answered,
            self.sessions_lost,
            members.join(", "),
            faults
        )
    }
}

/// Records the stores to every driver's counters as simulation events.
fn watch_counters(simulation: &mut Simulation) {
    let values = configs::cnc_lengths().section(Section::CountersValues);
    simulation.watch_created(Box::new(move |_, path, _| {
        path.ends_with(CNC_FILE).then_some(Words {
            first: values.start,
            stride: COUNTER_VALUE_LENGTH,
            count: WATCHED,
        })
    }));
}
