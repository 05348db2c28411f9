//! What each kind of fault does when it begins, while it lasts, and when it ends.

use std::net::IpAddr;

use taranis_runtime::{
    cycle::Rng,
    sim::{Act, DiskFaults, SimAction},
};
use taranis_transport::counters::type_id;

use super::{
    Scenario,
    budget::Kept,
    changes::Procedure,
    files::{self, Copies, Stream},
    links,
    mistakes::Mistake,
    nodes::{Disk, NEW_VERSION, Nodes},
    settings::disk_faults,
};
use crate::cluster::edit_record;
use crate::{
    configs::ip,
    coverage::Branch,
    plan::{Fault, Feature, Kind, Target},
};
use taranis_cluster::module::activation_toggle;

const MS: u64 = 1_000_000;
const FOR_GOOD_NS: u64 = 1 << 50;
/// A process is killed within this many of its simulation steps.
const KILL_WITHIN: u64 = 400;
/// A node may exit because of a stall that has lasted this long, and for this long after a fault.
const TIMEOUTS_NS: u64 = 4_000 * MS;
/// The base 2 logarithm of the largest clock step in milliseconds.
const STEP_BITS: u32 = 27;
/// Long enough for a cluster of one member to begin a term.
const TERM_NS: u64 = 100 * MS;
/// The interval of the heartbeats that are written for a hung service.
const HEARTBEAT_NS: u64 = 1_000 * MS;

/// A fault that is in effect.
pub(super) struct Active {
    pub(super) fault: Fault,
    pub(super) node: usize,
    /// Another voter, for the faults that need two.
    pub(super) peer: usize,
    began_ns: u64,
    rng: Rng,
    state: State,
}

/// What a fault must remember.
enum State {
    None,
    ClockStep(i64),
    /// The files that come back at the end.
    Files(Copies),
    /// The time at which a slow service has run for long enough.
    SlowService(u64),
    /// The time of a hung service's next heartbeat.
    HungService(u64),
    /// The terms that the other cluster has yet to see, and the time at which one is over.
    Founding(i64, u64),
    Procedure(Procedure),
    Mistake(Mistake),
    /// Whether the backup has yet to come back for the first time.
    CrashLoop(bool),
    /// The voters' files, and the most advanced state that they are known to hold.
    Restore(Vec<Copies>, Kept),
}

impl Active {
    fn hits(&self, node: usize) -> bool {
        self.node == node
            || self.fault.kind == Kind::SwapAddresses && self.peer == node
            || matches!(&self.state, State::Mistake(it) if it.hits(node))
    }

    /// Returns whether a node cannot be relied on to have its data as long as the fault lasts.
    pub(super) fn harms(&self, node: usize) -> bool {
        self.hits(node) && (self.fault.kind.loses_copy() || self.fault.kind.is_mistake())
    }

    pub(super) fn keeps_down(&self, node: usize) -> bool {
        let is_removed = matches!(&self.state, State::Procedure(it) if it.is_member_out());
        let is_away = is_removed || matches!(self.state, State::CrashLoop(true));
        self.hits(node) && (self.fault.kind.keeps_down() || is_away)
    }

    pub(super) fn disables(&self, node: usize) -> bool {
        self.hits(node) && self.fault.kind.disables()
    }

    fn excuse_exits(&self, nodes: &mut Nodes<'_>) {
        let (kind, now_ns) = (self.fault.kind, nodes.cluster.now_ns());
        // No callback of a blocking service outlasts a timeout.
        let is_stall = kind.sickens() && kind != Kind::BlockingService || kind == Kind::Pause;
        if kind.may_end_process() || is_stall && now_ns > self.began_ns + TIMEOUTS_NS {
            for (_, node) in (nodes.all.iter_mut().enumerate()).filter(|it| self.hits(it.0)) {
                node.may_exit_until_ns = now_ns + TIMEOUTS_NS;
            }
        }
    }
}

/// Ends the faults that are over, and begins those that are due.
pub(super) fn advance(scenario: &mut Scenario<'_>) {
    let now_ns = scenario.now_ns();
    let mut has_changed = false;
    for mut active in std::mem::take(&mut scenario.active) {
        let is_extended = active.fault.until_served && scenario.serving.is_answer_owed();
        let is_over = now_ns >= active.began_ns + active.fault.lasts_ns && !is_extended;
        if proceed(scenario, &mut active, is_over) {
            let (kind, node) = (active.fault.kind, active.node);
            tracing::warn!("{} ms: {kind} of node{node} ends", now_ns / MS);
            end(scenario, active);
            has_changed = true;
        } else {
            scenario.active.push(active);
        }
    }
    while let Some((fault, rest)) = scenario.pending.split_first()
        && now_ns >= scenario.origin_ns + fault.at_ns
    {
        scenario.pending = rest;
        inject(scenario, *fault);
        has_changed = true;
    }
    if has_changed {
        links::apply(&mut scenario.nodes.cluster, &scenario.active, scenario.plan);
    }
    check_activation(scenario);
}

/// Returns a fault's own generator, and how many places after its node its peer is.
pub(super) fn first_draw(fault: &Fault, voters: usize) -> (Rng, usize) {
    let mut rng = Rng::with_seed(fault.detail.into());
    let places = rng.usize(1..voters.max(2));
    (rng, places)
}

fn inject(scenario: &mut Scenario<'_>, fault: Fault) {
    let (plan, now_ns, kind) = (scenario.plan, scenario.now_ns(), fault.kind);
    let voters = plan.shape.voters;
    let (rng, to_peer) = first_draw(&fault, voters);
    let node = match fault.target {
        Target::FromLeader(places) => (scenario.nodes.latest_leader + places) % voters,
        Target::Node(node) => node,
    };
    let mut active = Active {
        fault,
        node,
        peer: (node + to_peer) % voters,
        began_ns: now_ns,
        rng,
        state: State::None,
    };
    let is_possible = (node < voters || kind.may_hit_replicas())
        && !scenario
            .active
            .iter()
            .any(|it| exclude_each_other(it, &active));
    if is_possible && scenario.budget.admit(kind, node) && begin(scenario, &mut active).is_some() {
        tracing::warn!("{} ms: {kind} of node{node} begins", now_ns / MS);
        let others = scenario.active.iter().map(|it| it.fault.kind);
        scenario
            .coverage
            .on_fault(kind, plan.shape.threading_mode, others);
        scenario.serving.excuse_waits(now_ns);
        active.excuse_exits(&mut scenario.nodes);
        scenario.active.push(active);
    } else {
        tracing::warn!("{} ms: {kind} of node{node} is skipped", now_ns / MS);
        scenario.coverage.on_skipped(kind);
    }
}

/// Returns whether two faults need the same operator, address or disk.
fn exclude_each_other(one: &Active, other: &Active) -> bool {
    let both = |is_so: fn(Kind) -> bool| is_so(one.fault.kind) && is_so(other.fault.kind);
    both(|it| matches!(it, Kind::Demote | Kind::Remove | Kind::UndoReplace))
        || both(|it| it == Kind::SwapAddresses)
        || both(|it| it == Kind::Overload)
        || [(one, other), (other, one)]
            .iter()
            .any(|(one, other)| match one.fault.kind {
                Kind::Restore => !other.fault.kind.may_meet_restore(),
                Kind::MissingFiles | Kind::VanishingFiles => {
                    !other.fault.kind.may_meet_missing_files()
                }
                Kind::OlderFiles => !other.fault.kind.may_meet_older_files(),
                _ => false,
            })
        || one.node == other.node && both(|it| it.loses_copy() || it == Kind::UndoReplace)
}

/// Returns `None` if the fault finds nothing that it may hit.
fn begin(scenario: &mut Scenario<'_>, active: &mut Active) -> Option<()> {
    let Fault { kind, lasts_ns, .. } = active.fault;
    let (plan, node, rng) = (scenario.plan, active.node, &mut active.rng);
    let nodes = &mut scenario.nodes;
    if node == nodes.latest_leader && kind.keeps_down() {
        scenario.clients.on_leader_lost(active.began_ns);
    }
    let host = nodes.cluster.host(node);
    let process = nodes.cluster.machines[node].process;
    let simulation = &mut nodes.cluster.simulation;
    match kind {
        Kind::Kill | Kind::OldBuild => nodes.kill_after(node, rng.u64(..KILL_WITHIN)),
        Kind::CrashLoop if node != plan.backup() => return None,
        Kind::CrashLoop => {
            nodes.kill_after(node, rng.u64(..KILL_WITHIN));
            active.state = State::CrashLoop(true);
        }
        Kind::Stop => nodes.stop(node),
        Kind::Pause => simulation.act(Act::Stall(process?, FOR_GOOD_NS)),
        Kind::PowerCut | Kind::Remount => scenario.lose_page_cache(node, kind == Kind::PowerCut),
        Kind::ClockStep => {
            let by_ns =
                (MS.cast_signed() << rng.u32(..=STEP_BITS)) * if rng.bool() { 1 } else { -1 };
            simulation.act(Act::StepEpoch(host, by_ns));
            active.state = State::ClockStep(by_ns);
        }
        Kind::Isolate | Kind::CutOff | Kind::Deafen | Kind::Mute if plan.shape.voters > 1 => {
            let rules = &mut nodes.cluster.observer.rules;
            rules.depose(node, scenario.clients.allowed);
        }
        Kind::Isolate | Kind::CutOff | Kind::Deafen | Kind::Mute | Kind::Split => {}
        Kind::CutLink | Kind::CutOneWay | Kind::CutLong | Kind::BadLinks | Kind::SlowLinks => {}
        Kind::SwapAddresses => {
            take_address(nodes, node, rng);
            take_address(nodes, active.peer, rng);
        }
        Kind::SlowDisk => simulation.stall_disk(host, lasts_ns),
        Kind::HungDisk => simulation.stall_disk(host, FOR_GOOD_NS),
        Kind::FullDisk => simulation.set_disk_full(host, true),
        Kind::FailedSyncs => {
            let faults = DiskFaults {
                failed_syncs_ppm: rng.u32(20_000..700_000),
                ..disk_faults(plan, node)
            };
            simulation.set_disk_faults(host, faults);
        }
        Kind::FailedWrites => files::fail_writes(scenario, node, rng)?,
        Kind::DamageLog => files::damage_recording(scenario, node, Stream::Log, rng)?,
        Kind::DamageOutput => files::damage_recording(scenario, node, Stream::Output, rng)?,
        Kind::DamageSnapshot => files::damage_recording(scenario, node, Stream::Snapshot, rng)?,
        Kind::DamageFile | Kind::DeleteFile | Kind::TruncateFile | Kind::StaleFile => {
            active.state = State::Files(files::harm_file(scenario, node, kind, rng)?);
        }
        Kind::Wipe => scenario.wipe(node),
        Kind::UnmountedDisk => active.state = State::Files(unmount(nodes, node)),
        Kind::OtherCluster => active.state = State::Files(take_place(scenario, node, rng)?),
        Kind::MissingFiles | Kind::VanishingFiles | Kind::OlderFiles => {
            active.state = State::Mistake(Mistake::begin(scenario, active.fault, node, rng)?);
        }
        Kind::ForeignDisk => found_alone(scenario, active)?,
        Kind::SlowService => active.state = State::SlowService(0),
        Kind::HungService => {
            nodes.stall_service(node, FOR_GOOD_NS);
            active.state = State::HungService(active.began_ns + HEARTBEAT_NS);
        }
        Kind::BlockingService => nodes.all[node].blocking.begin(),
        Kind::KillService => nodes.kill_service(node),
        Kind::DeafClient => scenario.clients.pause_reading(lasts_ns),
        Kind::Snapshot => _ = nodes.cluster.observer.request_snapshot()?,
        Kind::Transfer => {
            let to = (node != nodes.latest_leader).then_some(node as i32);
            nodes.cluster.observer.request_transfer(to)?;
        }
        Kind::Activate => {
            _ = nodes
                .cluster
                .observer
                .command(activation_toggle(NEW_VERSION))?
        }
        Kind::NewBuild => {
            nodes.all[node].highest_version = NEW_VERSION;
            nodes.stop(node);
        }
        Kind::TurnOn => {
            nodes.all[node].is_turned_on = true;
            nodes.stop(node);
        }
        Kind::Overload => nodes.flood_cost.set(rng.u64(4 * MS..8 * MS).cast_signed()),
        Kind::Restore => {
            let copies = (0..plan.shape.voters).map(|it| Copies::of_all(nodes, it));
            active.state = State::Restore(copies.collect(), scenario.budget.restorable()?);
        }
        Kind::Demote | Kind::Remove | Kind::UndoReplace => {
            active.state = State::Procedure(Procedure::new(kind, node, plan, rng));
        }
    }
    Some(())
}

/// Leaves a node with empty directories, and returns its files.
fn unmount(nodes: &mut Nodes<'_>, node: usize) -> Copies {
    nodes.kill(node);
    let files = Copies::of_all(nodes, node);
    nodes.wipe(node);
    files
}

/// Starts another cluster at a voter's address, and returns the voter's files.
fn take_place(scenario: &mut Scenario<'_>, node: usize, rng: &mut Rng) -> Option<Copies> {
    let (nodes, backup) = (&mut scenario.nodes, scenario.plan.backup());
    let files = (scenario.clients.are_affiliated()).then(|| unmount(nodes, node))?;
    if files::has_identity(&nodes.cluster, backup) && rng.u8(..4) > 0 {
        Copies::of_all(nodes, backup).restore(nodes, node);
    }
    nodes.all[node].disk = Disk::Reachable;
    Some(files)
}

/// Has a voter found another cluster on an empty disk.
fn found_alone(scenario: &mut Scenario<'_>, active: &mut Active) -> Option<()> {
    // A disk with a roster serves alone, and a new client or backup belongs to the first cluster that it reaches.
    let plan = scenario.plan;
    let may_serve = plan.has(Feature::Roster) || plan.has(Feature::LateRoster);
    let is_backup_bound =
        !plan.has(Feature::Backup) || files::has_identity(&scenario.nodes.cluster, plan.backup());
    (!may_serve || is_backup_bound && scenario.clients.are_affiliated()).then_some(())?;
    let (nodes, node) = (&mut scenario.nodes, active.node);
    let terms = nodes.cluster.observer.rules.leaders();
    let term = terms.last_key_value().map_or(0, |(term, _)| *term);
    nodes.wipe(node);
    nodes.all[node].disk = Disk::Alone;
    active.state = State::Founding(term + 3, active.began_ns + TERM_NS);
    Some(())
}

/// Does what a fault does while it lasts, and returns whether it ends now. `is_over` is whether its time
/// is up.
fn proceed(scenario: &mut Scenario<'_>, active: &mut Active, is_over: bool) -> bool {
    let (now_ns, nodes) = (scenario.now_ns(), &mut scenario.nodes);
    let node = active.node;
    active.excuse_exits(nodes);
    match &mut active.state {
        State::SlowService(next_ns) if now_ns >= *next_ns => {
            let stall_ns = active.rng.u64(10 * MS..200 * MS);
            nodes.stall_service(node, stall_ns);
            *next_ns = now_ns + stall_ns + MS;
        }
        State::HungService(next_ns) if now_ns >= *next_ns => {
            nodes.keep_heartbeats(node);
            *next_ns = now_ns + HEARTBEAT_NS;
        }
        State::Founding(terms, next_ns) => {
            if !nodes.is_up(node) || !files::has_identity(&nodes.cluster, node) {
                *next_ns = now_ns + TERM_NS;
            } else if now_ns >= *next_ns {
                nodes.kill(node);
                (*terms, *next_ns) = (*terms - 1, now_ns + TERM_NS);
            }
            if *terms == 0 {
                // Otherwise the ids would give the disk away, and the run would not test the identity.
                let host = nodes.cluster.host(node);
                edit_record(&mut nodes.cluster.simulation, host, |it| {
                    it.member_ids = None
                });
                nodes.apply(node, SimAction::WriteBack);
                nodes.all[node].disk = Disk::Foreign;
                (active.state, active.began_ns) = (State::None, now_ns);
            }
            return false;
        }
        State::CrashLoop(is_away) => {
            *is_away = now_ns < active.began_ns + active.fault.lasts_ns / 2;
            // Few of a backup's steps are those in which its files change.
            let recorded = nodes.cluster.counter_of(node, type_id::RECORDING_POSITION);
            let records = recorded.is_some();
            if nodes.is_up(node) && active.rng.u8(..if records { 3 } else { 200 }) == 0 {
                nodes.kill_after(node, active.rng.u64(..KILL_WITHIN));
            }
        }
        State::Mistake(mistake) => mistake.proceed(scenario, active.fault.kind),
        State::Procedure(procedure) => return procedure.poll(nodes, is_over),
        _ => {}
    }
    is_over
}

fn end(scenario: &mut Scenario<'_>, active: Active) {
    let (node, nodes) = (active.node, &mut scenario.nodes);
    let host = nodes.cluster.host(node);
    let process = nodes.cluster.machines[node].process;
    let simulation = &mut nodes.cluster.simulation;
    match (active.fault.kind, active.state) {
        (Kind::Pause, _) => process
            .into_iter()
            .for_each(|it| simulation.act(Act::Stall(it, 0))),
        (_, State::ClockStep(by_ns)) => simulation.act(Act::StepEpoch(host, -by_ns)),
        (Kind::Isolate | Kind::CutOff | Kind::Deafen | Kind::Mute, _) => {
            nodes.cluster.observer.rules.reinstate(node);
        }
        (Kind::SwapAddresses, _) => {
            let addresses = [active.peer, node].map(|it| nodes.all[it].address);
            for (node, address) in [node, active.peer].into_iter().zip(addresses) {
                nodes.all[node].address = address;
                simulation.move_host(nodes.cluster.machines[node].host, &[ip(address).into()]);
            }
        }
        (Kind::HungDisk, _) => {
            simulation.stall_disk(host, 0);
            nodes.kill(node);
        }
        (Kind::FullDisk, _) => simulation.set_disk_full(host, false),
        (Kind::FailedSyncs, _) => {
            simulation.set_disk_faults(host, disk_faults(scenario.plan, node))
        }
        (Kind::FailedWrites, _) => nodes.apply(node, SimAction::MendWrites),
        (Kind::UnmountedDisk | Kind::OtherCluster, State::Files(copies)) => {
            nodes.wipe(node);
            copies.restore(nodes, node);
            nodes.all[node].disk = Disk::Own;
        }
        (kind, State::Mistake(mistake)) => mistake.correct(scenario, kind),
        (Kind::StaleFile, State::Files(copies)) => copies.restore(nodes, node),
        (Kind::ForeignDisk, _) => {
            nodes.wipe(node);
            nodes.all[node].disk = Disk::Own;
        }
        (Kind::SlowService | Kind::HungService, _) => nodes.stall_service(node, 0),
        (Kind::BlockingService, _) => nodes.all[node].blocking.end(),
        (Kind::KillService | Kind::OldBuild, _) => nodes.kill(node),
        (Kind::Overload, _) => nodes.flood_cost.set(0),
        (_, State::Restore(copies, kept)) => {
            for (voter, copies) in copies.into_iter().enumerate() {
                nodes.wipe(voter);
                copies.restore(nodes, voter);
                nodes.apply(voter, SimAction::WriteBack);
            }
            scenario.budget.on_restore(&kept);
            scenario.roll_back(&kept);
        }
        _ => {}
    }
}

/// Kills a node and takes its address. Its name is then unknown, or resolves to that address.
fn take_address(nodes: &mut Nodes<'_>, node: usize, rng: &mut Rng) {
    nodes.kill(node);
    let (machine, simulation) = (&nodes.cluster.machines[node], &mut nodes.cluster.simulation);
    simulation.move_host(machine.host, &[]);
    let stale = [IpAddr::from(ip(nodes.all[node].address))];
    let addresses = &stale[..rng.usize(..=1)];
    simulation.set_name(&machine.name, addresses);
    nodes.had_unknown_name |= addresses.is_empty();
}

/// Checks that the second version is activated only if every voter has the build for it. The operator
/// then gives that build to the other nodes.
fn check_activation(scenario: &mut Scenario<'_>) {
    let (plan, nodes) = (scenario.plan, &mut scenario.nodes);
    let may_activate = !nodes.is_activated && plan.has_fault(&[Kind::NewBuild]);
    if !may_activate || !nodes.has_new_version(nodes.latest_leader) {
        return;
    }
    nodes.is_activated = true;
    scenario.coverage.on_branch(Branch::VersionActivated);
    for node in plan.members() {
        if std::mem::replace(&mut nodes.all[node].highest_version, NEW_VERSION) == NEW_VERSION {
            continue;
        }
        if node < plan.shape.voters && scenario.budget.is_whole(node) {
            let violation = format!("a version was activated that member {node} lacks");
            nodes.cluster.observer.rules.on_violation(violation);
        }
        nodes.kill(node);
    }
}
