//! The machines of a run, and the supervisor that starts their processes and restarts them.

use crate::machine::Operated as _;
use taranis_runtime::sim::{Act, HostId, SimAction, Simulation, Sink, Words};
use taranis_transport::cnc::{
    CNC_FILE,
    layout::{COUNTER_VALUE_LENGTH, Section},
};

use super::{faults::Active, links, settings};
use crate::{
    bug::Bug,
    cluster::SimCluster,
    configs::{self, CLIENT, machine_of},
    coverage::{Branch, Coverage},
    delayed::{Blocking, delay_service},
    encryption::Encrypted,
    error::SimError,
    machine,
    observer::{MemberState, Observer, WATCHED},
    plan::{Feature, Kind, Plan},
    roster::{Operator, found},
    stray,
    workloads::{
        neighbour::add_neighbour,
        overload::{Cost, Spent},
        timer_workload::TimerWorkload,
    },
};
use taranis_cluster::{
    consensus::roster::{Roster, RosterVersion},
    module::monitoring::counters::SERVICE_VERSION,
    node::{ModuleChoice, NodeSettings, simulated::Machine},
    service::ClusteredService,
    storage::recording_log::layout,
};

/// The version that the service's second build supports beside the first.
pub(super) const NEW_VERSION: u16 = 2;
/// The delay before a process that has failed is started again.
const RESTART_NS: u64 = 500_000_000;
/// A process is killed if it has not ended this long after SIGTERM, or after a kill that counts steps.
const STOP_NS: u64 = 5_000_000_000;
const KILL_NS: u64 = 20_000_000;

#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Nodes<'p> {
    plan: &'p Plan,
    /// Its machines are those of the voters, the learner, the backup and the clients.
    pub(super) cluster: SimCluster,
    pub(super) all: Vec<Node>,
    pub(super) operators: [Operator; 2],
    pub(super) latest_leader: usize,
    /// Whether all voters have joined the new cluster.
    pub(super) is_complete: bool,
    /// Whether a leader has been seen with the service's second version.
    pub(super) is_activated: bool,
    /// Whether a name has been unknown, so that its lookup may have hung.
    pub(super) had_unknown_name: bool,
    pub(super) flood_cost: Cost,
    encrypted: Option<Encrypted>,
    service: fn() -> Box<dyn ClusteredService>,
}

pub(super) struct Node {
    life: Life,
    /// The time until which a fault explains an exit or a refusal to start.
    pub(super) may_exit_until_ns: u64,
    /// The files that the node may refuse by name. It then gets a new disk.
    pub(super) damaged_files: Vec<String>,
    /// The number of its processes so far.
    pub(super) starts: usize,
    /// What the next process starts with.
    pub(super) highest_version: u16,
    pub(super) is_turned_on: bool,
    pub(super) disk: Disk,
    /// The number of the machine whose address the node has.
    pub(super) address: u8,
    pub(super) blocking: Blocking,
    service: Option<Machine>,
}

impl Node {
    /// Explains the exit of a process that the simulator has killed, so that the node is restarted.
    fn excuse_abandonment(&mut self, machine: &Machine, now_ns: u64) {
        let with_service = self.service.as_ref().unwrap_or(machine);
        if matches!(self.life, Life::Up | Life::Orphaned(_)) && with_service.was_abandoned() {
            self.may_exit_until_ns = self.may_exit_until_ns.max(now_ns);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Life {
    /// The process starts at this time, unless a fault keeps it down.
    Down(u64),
    Up,
    /// The process has got SIGTERM, and is killed at this time.
    Stopping(u64),
    /// The process is being killed, at this time at the latest.
    Dying(u64),
    /// The process of its service has ended, and the node is restarted at this time.
    Orphaned(u64),
}

/// The cluster to which a node's directories belong.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Disk {
    Own,
    /// The node runs as the only member of another cluster.
    Alone,
    /// The same, at the address that the clients have.
    Reachable,
    /// The node has its own settings, and the other cluster's directories.
    Foreign,
}

impl<'p> Nodes<'p> {
    pub(super) fn new(
        plan: &'p Plan,
        service: fn() -> Box<dyn ClusteredService>,
        trace: Option<Sink>,
    ) -> Self {
        let (count, observer) = (plan.backup() + 1, Observer::new(plan.backup()));
        let mut cluster = SimCluster::observed(settings::world(plan), count, observer);
        let (simulation, machines) = (&mut cluster.simulation, &mut cluster.machines);
        if let Some(trace) = trace {
            simulation.trace_to(trace);
        }
        if plan.has(Feature::Audit) || plan.bug.is_some_and(Bug::is_in_memory) {
            watch_counters(simulation);
        }
        SimAction::Audit(plan.has(Feature::Audit)).apply(simulation);
        SimAction::LimitRefusals(plan.has(Feature::LimitedIcmp)).apply(simulation);
        let node = |(at, machine): (usize, &Machine)| {
            simulation.set_disk_faults(machine.host, settings::disk_faults(plan, at));
            let has_service = plan.has(Feature::ServiceProcesses) && at != plan.backup();
            Node {
                life: Life::Down(0),
                may_exit_until_ns: 0,
                damaged_files: Vec::new(),
                starts: 0,
                highest_version: 1,
                is_turned_on: false,
                disk: Disk::Own,
                address: machine_of(at),
                blocking: Blocking::default(),
                service: has_service.then(|| machine.another_process("service")),
            }
        };
        let all = machines.iter().enumerate().map(node).collect();
        if let Some(bug) = plan.bug {
            bug.plant(simulation, machines);
        }
        // The production settings name a founder.
        if plan.has(Feature::Roster) && !plan.has(Feature::Production) {
            let members = settings::members(plan, plan.shape.voters);
            found(simulation, machines[0].host, &members, plan.seed);
        }
        machines.push(Machine::new(simulation, "client", CLIENT));
        let encrypted = plan
            .has(Feature::Encryption)
            .then(|| Encrypted::set_up(simulation, machines, plan));
        links::apply(&mut cluster, &[], plan);
        Self {
            plan,
            cluster,
            all,
            operators: [Operator::new(), Operator::second()],
            latest_leader: 0,
            is_complete: false,
            is_activated: false,
            had_unknown_name: false,
            flood_cost: Cost::default(),
            encrypted,
            service,
        }
    }

    /// Sets what every driver of the run needs.
    pub(super) fn fit_network(&self, settings: &mut NodeSettings) {
        if self.plan.has(Feature::SmallMtu) {
            settings.driver.mtu_length = Some(configs::SMALL_MTU);
        }
        if let Some(encrypted) = &self.encrypted {
            encrypted.require(settings);
        }
    }

    pub(super) fn shown(&mut self, member: usize) -> Option<MemberState> {
        self.cluster.observer.shown(member)
    }

    pub(super) fn is_up(&self, node: usize) -> bool {
        self.all[node].life == Life::Up
    }

    /// Returns whether a voter has no election in progress, and votes in its own and the leader's roster.
    pub(super) fn is_voting(&mut self, voter: usize) -> bool {
        if !self.is_up(voter) || self.shown(voter).is_none_or(|it| !it.is_settled()) {
            return false;
        }
        let stored = |node| self.cluster.stored_on(node);
        let (own, leaders) = (stored(voter), stored(self.latest_leader));
        let rosters = [&own, &leaders].map(|it| it.as_ref()?.roster());
        let (id, incarnation) = (voter as i32, own.as_ref().map(|it| it.incarnation));
        let is_static = rosters == [None; 2] && !self.plan.has(Feature::Roster);
        is_static
            || rosters.into_iter().all(|roster| {
                roster
                    .zip(incarnation)
                    .is_some_and(|(roster, incarnation)| {
                        roster.names(id, incarnation) && roster.voters().any(|it| it == id)
                    })
            })
    }

    /// Returns the rosters on the members' own disks that a leader has written, or with which an election
    /// has ended. A founder gives up any other if it hears of a cluster.
    pub(super) fn rosters(&mut self) -> Vec<Roster> {
        let members = self.plan.members();
        let roster_of = |member: usize| {
            let is_settled = self.shown(member).is_some_and(|it| it.is_settled());
            let stored = self.cluster.stored_on(member)?;
            let roster = stored.roster()?;
            let counts = is_settled || roster.stamp != RosterVersion::FOUNDING;
            (counts && self.all[member].disk == Disk::Own).then(|| roster.clone())
        };
        members.filter_map(roster_of).collect()
    }

    /// Fails if an invariant is violated, and notes who leads.
    pub(super) fn check(&mut self) -> Result<(), SimError> {
        if let Some(encrypted) = &mut self.encrypted {
            encrypted.poll(&mut self.cluster.simulation)?;
        }
        let rules = &self.cluster.observer.rules;
        if let Some((_, leader)) = rules.leaders().last_key_value() {
            self.latest_leader = *leader;
        }
        match (rules.broken(), rules.delay()) {
            ([], None) => Ok(()),
            ([], Some(delay)) => Err(SimError::Delayed(delay.to_owned())),
            (broken, delay) => {
                let found = broken.iter().cloned().chain(delay.map(str::to_owned));
                Err(SimError::Broken(found.collect()))
            }
        }
    }

    pub(super) fn has_new_version(&self, member: usize) -> bool {
        self.cluster.observer.counter(member, SERVICE_VERSION) == Some(NEW_VERSION.into())
    }

    /// Starts the processes that are due, and fails if one has ended without a reason.
    pub(super) fn supervise(
        &mut self,
        active: &[Active],
        coverage: &mut Coverage,
    ) -> Result<(), SimError> {
        let now_ns = self.cluster.now_ns();
        for node in self.plan.nodes() {
            self.all[node].excuse_abandonment(&self.cluster.machines[node], now_ns);
            let (machine, simulation) = (&self.cluster.machines[node], &self.cluster.simulation);
            let has = |kind| {
                active
                    .iter()
                    .any(|it| (it.node, it.fault.kind) == (node, kind))
            };
            let service = self.all[node]
                .service
                .as_ref()
                .filter(|_| !has(Kind::KillService));
            let ended_service = service.filter(|it| !it.is_alive(simulation));
            match self.all[node].life {
                Life::Down(until_ns) if now_ns < until_ns => {}
                Life::Down(_) if active.iter().any(|it| it.keeps_down(node)) => {}
                Life::Down(_) => {
                    if let Err(error) = self.start(node, has(Kind::OldBuild)) {
                        coverage.on_branch(Branch::StartRefused);
                        self.on_failure(node, error, coverage)?;
                    }
                }
                _ if !machine.is_alive(simulation) && machine.needs_restart() => {
                    coverage.on_branch(Branch::SnapshotInstalled);
                    self.kill(node);
                }
                Life::Up | Life::Orphaned(_) if !machine.is_alive(simulation) => {
                    let error = machine.exit_error();
                    coverage.on_branch(Branch::ExitedByItself);
                    self.on_failure(node, error, coverage)?;
                }
                Life::Up if ended_service.is_some() => {
                    self.cluster.observer.on_kill(node);
                    self.all[node].life = Life::Orphaned(now_ns + RESTART_NS);
                }
                // A node that has installed a snapshot ends its services, and then itself.
                Life::Orphaned(until_ns) if now_ns >= until_ns && !machine.needs_restart() => {
                    let error = ended_service.unwrap_or(machine).exit_error();
                    self.on_failure(node, error, coverage)?;
                }
                Life::Stopping(until_ns) | Life::Dying(until_ns)
                    if now_ns >= until_ns || !machine.is_alive(simulation) =>
                {
                    self.kill(node);
                }
                Life::Stopping(_) => machine.shut_down(simulation),
                Life::Up | Life::Dying(_) | Life::Orphaned(_) => {}
            }
        }
        Ok(())
    }

    /// Does what the manual tells an operator whose node has exited or refused to start.
    fn on_failure(
        &mut self,
        node: usize,
        error: SimError,
        coverage: &mut Coverage,
    ) -> Result<(), SimError> {
        let (now_ns, text) = (self.cluster.now_ns(), error.to_string());
        tracing::warn!("{} ms: {text}", now_ns / 1_000_000);
        self.kill(node);
        let damaged = &self.all[node].damaged_files;
        // Without the owner's name in the lock file, a start waits for the old heartbeat to expire.
        let is_waiting =
            text.contains("active mark file") && damaged.iter().any(|it| it.ends_with(".lock"));
        if damaged.iter().any(|it| text.contains(it)) {
            coverage.on_branch(Branch::DiskReplaced);
            self.wipe(node);
        } else if !is_waiting && now_ns > self.all[node].may_exit_until_ns {
            return Err(error);
        }
        self.all[node].life = Life::Down(now_ns + RESTART_NS);
        Ok(())
    }

    pub(super) fn start(&mut self, node: usize, has_old_build: bool) -> Result<(), SimError> {
        let (plan, disk) = (self.plan, self.all[node].disk);
        let is_backup = node == plan.backup() && disk == Disk::Own;
        let mut settings = match disk {
            _ if is_backup => settings::backup(plan),
            Disk::Alone | Disk::Reachable => settings::alone(plan, node, disk == Disk::Reachable),
            Disk::Own | Disk::Foreign => {
                settings::member(plan, node, self.all[node].is_turned_on, self.is_complete)
            }
        };
        self.fit_network(&mut settings);
        self.all[node].life = Life::Up;
        self.all[node].starts += 1;
        let simulation = &mut self.cluster.simulation;
        let machine = &mut self.cluster.machines[node];
        if is_backup {
            let add = |it: &mut _| machine::add_backup(it, &settings);
            return Ok(machine.start(simulation, &settings, add)?);
        }
        let highest_version = if has_old_build {
            1
        } else {
            self.all[node].highest_version
        };
        let (spent, blocking) = (Spent::at(&self.flood_cost), self.all[node].blocking.clone());
        let workload =
            TimerWorkload::around((self.service)()).for_run(plan, spent.clone(), highest_version);
        let mut service = Some(Box::new(workload) as Box<dyn ClusteredService>);
        let own_process = self.all[node].service.as_mut();
        let own_process = own_process.and_then(|process| Some((process, service.take()?)));
        let changes = plan.has(Feature::Learner)
            || plan.has(Feature::OneHost)
            || plan.has_fault(&[Kind::Demote, Kind::Remove]);
        let operators = match disk {
            Disk::Own if plan.has_fault(&[Kind::UndoReplace]) => 2,
            Disk::Own => changes.into(),
            Disk::Alone | Disk::Reachable | Disk::Foreign => 0,
        };
        machine.start(simulation, &settings, |builder| {
            machine::add_node(builder, &settings, service)?;
            if own_process.is_none() {
                delay_service(builder, spent.clone(), &blocking);
            }
            if plan.has_fault(&[Kind::BlockingService]) {
                add_neighbour(builder, &settings, blocking.clone())?;
            }
            for operator in &mut self.operators[..operators] {
                operator.attach(builder, &settings)?;
            }
            if plan.bug == Some(Bug::StrayRecordings) {
                stray::add_recorder(builder, &settings)?;
            }
            Ok(())
        })?;
        if let Some((process, service)) = own_process {
            process.kill(simulation);
            settings.cluster.components.module = ModuleChoice::None;
            process.start(simulation, &settings, |it| {
                (it.add_service(&settings, service)).map(|()| delay_service(it, spent, &blocking))
            })?;
        }
        // While a callback idles, no fault ends and no node is restarted.
        let with_service = self.all[node].service.as_ref().unwrap_or(machine);
        if let Some((service, node)) = with_service.process.zip(machine.process) {
            SimAction::Depend(service, node).apply(simulation);
        }
        // The invariants apply only to members of this cluster.
        if disk == Disk::Own {
            let names = simulation.names(machine.host);
            self.cluster.observer.on_start(node, &names);
        }
        Ok(())
    }

    /// Kills a node at once. It starts again as soon as no fault keeps it down.
    pub(super) fn kill(&mut self, node: usize) {
        self.cluster.machines[node].kill(&mut self.cluster.simulation);
        self.cluster.observer.on_kill(node);
        self.all[node].life = Life::Down(0);
    }

    /// Kills a node after some simulation steps, and so possibly within a duty cycle.
    pub(super) fn kill_after(&mut self, node: usize, steps: u64) {
        if !matches!(self.all[node].life, Life::Down(_)) {
            self.cluster.machines[node].kill_after(&mut self.cluster.simulation, steps);
            self.all[node].life = Life::Dying(self.cluster.now_ns() + KILL_NS);
        }
    }

    pub(super) fn stop(&mut self, node: usize) {
        if self.is_up(node) {
            self.all[node].life = Life::Stopping(self.cluster.now_ns() + STOP_NS);
        }
    }

    /// Cuts a machine's power, or lets its file system fail.
    pub(super) fn lose_page_cache(&mut self, node: usize, reboots: bool) {
        let host = self.cluster.host(node);
        if reboots {
            self.cluster.simulation.act(Act::CutPower(host));
        } else {
            self.cluster.simulation.fail_file_system(host);
        }
        self.kill(node);
    }

    /// Kills a node, and gives it an empty disk.
    pub(super) fn wipe(&mut self, node: usize) {
        self.kill(node);
        self.cluster.wipe(node);
        self.apply(node, SimAction::WriteBack);
        self.all[node].damaged_files.clear();
    }

    /// Applies an action to a node's machine.
    pub(super) fn apply<'a>(&mut self, node: usize, action: impl FnOnce(HostId) -> SimAction<'a>) {
        action(self.cluster.host(node)).apply(&mut self.cluster.simulation);
    }

    /// Returns whether a node may have lost `recording.log`. It then keeps its former recordings for the
    /// operator, and does not repair them.
    pub(super) fn keeps_former_recordings(&self, node: usize) -> bool {
        let damaged = &self.all[node].damaged_files;
        damaged.iter().any(|it| it == layout::FILE_NAME)
    }

    /// Keeps the thread of a node's service from running for this long from now on.
    pub(super) fn stall_service(&mut self, node: usize, ns: u64) {
        let machine = self.all[node].service.as_ref();
        let machine = machine.unwrap_or(&self.cluster.machines[node]);
        machine.stall_service(&mut self.cluster.simulation, ns);
    }

    pub(super) fn keep_heartbeats(&mut self, node: usize) {
        let machine = self.all[node].service.as_mut();
        let machine = machine.unwrap_or(&mut self.cluster.machines[node]);
        machine.keep_heartbeats(&mut self.cluster.simulation);
    }

    pub(super) fn kill_service(&mut self, node: usize) {
        if let Some(service) = &mut self.all[node].service {
            service.kill(&mut self.cluster.simulation);
        }
        // The driver frees the service's counters, and uses them again.
        self.cluster.observer.on_kill(node);
    }

    /// Returns the last errors that agents have reported.
    pub(super) fn take_faults(&mut self) -> String {
        let faults = self.cluster.simulation.take_faults();
        let last = faults.rchunks(8).next().unwrap_or_default();
        let texts: Vec<_> = last.iter().map(|(_, text)| text.as_str()).collect();
        texts.join("; ")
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
