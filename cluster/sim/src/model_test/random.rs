//! Randomised runs of the model (walks). Each injects random faults while the invariants are
//! checked, and ends with a fault-free phase in which the cluster must converge.
//!
//! Each seed also selects which kinds of fault are enabled, so that a run without one kind is as
//! likely as a run with all of them.

use std::collections::BTreeSet;

use super::{
    archive::Planted, audit::Audit, disk::Disk, fault_schedule, history::Violation,
    member::ModelMember, reads::Reads, transfer::LeadershipTransfer, world::World,
};
use taranis_cluster::consensus::{protocol::Code, rules::Rules};

/// The members that follow Aeron's rules, as Java members do. If there are any, the network is kept
/// reliable, because these members can lose acknowledged data when messages are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Java {
    /// No member runs Java.
    Nobody,
    /// This many members run Java throughout.
    Fixed(usize),
    /// At most this many members run Java. Members occasionally restart with the other
    /// implementation, on the same files.
    Moving(usize),
}

impl Java {
    const fn most(self) -> usize {
        match self {
            Self::Nobody => 0,
            Self::Fixed(members) | Self::Moving(members) => members,
        }
    }
}

/// The configuration of a series of randomised runs.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// The number of members in the cluster.
    pub members: usize,
    /// The consensus rules of the members.
    pub rules: Rules,
    /// The members that follow Aeron's rules regardless of `rules`.
    pub java: Java,
    /// Whether disks may be wiped, one at a time.
    pub wipes: bool,
    /// The number of rounds in which faults are injected.
    pub rounds: u64,
    /// The maximum length of the final fault-free phase in rounds, or 0 to skip it.
    pub calm_rounds: u64,
    /// A bug to inject into the model's execution of effects, which the runs should find.
    pub planted: Option<Planted>,
}

impl Plan {
    /// Creates a plan with 500 rounds of faults (about 40 heartbeat timeouts), and up to 1,500
    /// rounds to converge afterwards.
    #[must_use]
    pub const fn new(members: usize, rules: Rules) -> Self {
        Self {
            members,
            rules,
            java: Java::Nobody,
            wipes: false,
            rounds: 500,
            calm_rounds: 1500,
            planted: None,
        }
    }
}

/// The combined results of a series of randomised runs.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The number of runs.
    pub walks: u64,
    /// The total number of rounds.
    pub rounds: u64,
    /// The total number of bytes acknowledged or applied.
    pub answered: i64,
    /// The number of terms that had a leader.
    pub terms: u64,
    /// The seed and violation of each failed run.
    pub broken: Vec<(u64, Violation)>,
    /// The number of snapshots written.
    pub snapshots: u64,
    /// The number of processes that started from a snapshot.
    pub restored: u64,
    /// The number of times that a member installed its leader's snapshot.
    pub replaced: u64,
    /// The number of candidacies that resulted from a leadership transfer.
    pub transfers: u64,
    /// The longest time to converge after the last fault, in rounds.
    pub longest_calm: u64,
    /// The election state transitions that occurred.
    pub edges: BTreeSet<(Code, Code)>,
}

impl Report {
    /// Returns the number of runs that violated safety, as opposed to liveness.
    #[must_use]
    pub fn unsafe_walks(&self) -> usize {
        self.broken
            .iter()
            .filter(|(_, violation)| !matches!(violation, Violation::NotLive { .. }))
            .count()
    }
}

/// Runs the model once for each seed in `first..first + walks`.
#[must_use]
pub fn run(plan: &Plan, first: u64, walks: u64) -> Report {
    let mut report = Report::default();
    for seed in first..first + walks {
        walk(plan, seed, &mut report, None, &mut None);
    }
    report
}

/// Repeats the run of one seed, and returns its report and event trace.
///
/// If the run loses data that was committed only because a Java leader counted a report that it
/// should not count (09 §19.3 A1 to A3), the last line begins with `miscounted:` and names that
/// report.
#[must_use]
pub fn replay(plan: &Plan, seed: u64) -> (Report, Vec<String>) {
    let mut report = Report::default();
    let trace = walk(plan, seed, &mut report, Some(Vec::new()), &mut None);
    (report, trace.unwrap_or_default())
}

pub(super) fn walk(
    plan: &Plan,
    seed: u64,
    report: &mut Report,
    trace: Option<Vec<String>>,
    reads: &mut Option<Box<Reads>>,
) -> Option<Vec<String>> {
    let mut world = World::new(plan.members, plan.rules, seed);
    world.audit = trace.is_some().then(Audit::default);
    world.trace = trace;
    world.reads = reads.take();
    world.planted = plan.planted;
    world.needs_readers = true;
    let faults = Faults::draw(plan, &mut world);
    if plan.java != Java::Nobody {
        // Java members cannot install a snapshot, so they could not recover from a purge (09 §19.4
        // S).
        world.purges.one_in = 0;
    }
    if world.rng.one_in(2) {
        give_initial_logs(&mut world);
    }
    for index in 0..plan.members {
        if index + plan.java.most() >= plan.members {
            world.members[index].settings.rules = Rules::Aeron;
        }
        world.start(index);
    }
    let mut fault_schedule = None;
    for _ in 0..plan.rounds {
        if world.history.violation.is_some() {
            break;
        }
        faults.inject(&mut world);
        if matches!(plan.java, Java::Moving(_)) && world.rng.one_in(MOVE_ONE_IN) {
            move_one(plan, &mut world);
        }
        fault_schedule::play(
            &mut fault_schedule,
            faults.fault_schedule,
            plan.wipes,
            &mut world,
        );
        world.run_round();
    }
    if world.history.violation.is_none() && plan.calm_rounds > 0 {
        let calm = converge(plan, &mut world);
        report.longest_calm = report.longest_calm.max(calm);
    }
    *reads = world.reads.take();
    report.walks += 1;
    report.rounds += world.round;
    report.answered += world.history.position();
    report.terms += world.history.terms();
    report.snapshots += world.snapshots;
    report.restored += world.restored;
    report.replaced += world.replaced;
    report.transfers += world.transfers;
    report.edges.extend(&world.edges);
    if let Some(violation) = world.history.violation {
        report.broken.push((seed, violation));
        if let (Some(audit), Some(trace)) = (&world.audit, &mut world.trace) {
            trace.extend(audit.explain(&world.history));
        }
    }
    world.trace
}

/// The mean number of rounds between attempts to switch a member's implementation.
const MOVE_ONE_IN: u64 = 60;

/// Stops a random member, and starts the other implementation on its files.
fn move_one(plan: &Plan, world: &mut World) {
    let index = world.rng.index(plan.members);
    let run_java = |member: &ModelMember| member.settings.rules == Rules::Aeron;
    let others = world
        .members
        .iter()
        .filter(|member| member.index != index && run_java(member));
    let has_room = others.count() < plan.java.most();
    let becomes_java = !run_java(&world.members[index]);
    if becomes_java && !has_room {
        return;
    }
    stop(world, index, "moved");
    world.members[index].settings.rules = if becomes_java {
        Rules::Aeron
    } else {
        plan.rules
    };
    start(world, index);
}

/// The fault rates of one run. Each fault occurs once in that many rounds, or never if 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct Faults {
    kill: u64,
    restart: u64,
    cut: u64,
    heal: u64,
    sleep: u64,
    pub(super) wipe: u64,
    /// The rate at which a member is killed or isolated just as it enters a new election state.
    ambush: u64,
    /// The rate at which a leader's messages are dropped so that a rival is elected.
    pub(super) fault_schedule: u64,
    /// The rate of leadership transfers.
    transfer: u64,
}

impl Faults {
    pub(super) fn draw(plan: &Plan, world: &mut World) -> Self {
        let mut draw = |choices: [u64; 4]| choices[world.rng.index(4)];
        let faults = Self {
            kill: draw([0, 150, 80, 40]),
            restart: draw([5, 10, 20, 40]),
            cut: draw([0, 60, 30, 15]),
            heal: draw([8, 15, 30, 60]),
            sleep: draw([0, 0, 100, 40]),
            wipe: if plan.wipes {
                draw([100, 100, 60, 40])
            } else {
                0
            },
            ambush: draw([0, 40, 20, 10]),
            fault_schedule: draw([0, 0, 40, 10]),
            transfer: draw([0, 80, 30, 10]),
        };
        world.network.loss = draw([0, 100, 30, 10]);
        let faults = if plan.java == Java::Nobody {
            faults
        } else {
            world.network.loss = 0;
            Self {
                // An operator switches a member's implementation only while the others are up.
                kill: match plan.java {
                    Java::Moving(_) => 0,
                    Java::Nobody | Java::Fixed(_) => faults.kill,
                },
                cut: 0,
                sleep: 0,
                ambush: 0,
                fault_schedule: 0,
                ..faults
            }
        };
        world.network.delay = draw([1, 1, 2, 4]);
        world.blocking_op_delay = draw([1, 1, 2, 4]);
        world.stalls = draw([0, 10, 3, 1]);
        world.replay_speed = draw([64, 16, 4, 1]);
        world.append_one_in = draw([2, 3, 6, 20]);
        world.snapshot_one_in = draw([0, 2, 8, 30]);
        world.purges.one_in = draw([0, 1, 10, 60]);
        if plan.planted.is_some() {
            // Make archives stall and leaders fall silent often, because those faults expose the
            // injected bugs.
            world.stalls = 1;
            return Self {
                fault_schedule: 10,
                ..faults
            };
        }
        faults
    }

    pub(super) fn inject(&self, world: &mut World) {
        let members = world.members.len();
        let any = world.rng.index(members);
        if world.rng.one_in(self.kill) {
            stop(world, any, "killed");
        }
        if world.rng.one_in(self.restart) {
            let index = world.rng.index(members);
            start(world, index);
        }
        if world.rng.one_in(self.cut) {
            cut(world);
        }
        if world.rng.one_in(self.heal) {
            let (from, to) = (world.rng.index(members), world.rng.index(members));
            let all = world.rng.one_in(3);
            if all {
                world.network.join_all();
            } else {
                world.network.cut(from, to, false);
                world.network.cut(to, from, false);
            }
        }
        if world.rng.one_in(self.sleep) {
            // The pause may exceed the heartbeat timeout, but not the time for which a member that
            // has lost its state waits for silent members. The consensus rules do not cover longer
            // pauses (09 §19.4 D).
            let until = world.round + 1 + world.rng.below(25);
            world.members[any].asleep_until = until;
        }
        if world.rng.one_in(self.wipe) {
            wipe(world, any);
        }
        if world.rng.one_in(self.transfer) {
            LeadershipTransfer::begin(world);
        }
        self.ambush(world);
    }

    fn ambush(&self, world: &mut World) {
        let changed = std::mem::take(&mut world.changed);
        for &(index, _) in &changed {
            if !world.rng.one_in(self.ambush) {
                continue;
            }
            if world.rng.one_in(2) {
                stop(world, index, "killed in ambush");
            } else {
                isolate(world, index);
            }
        }
        world.changed = changed;
    }
}

/// Gives each member a random prefix of a log from an earlier run, none of it acknowledged.
pub(super) fn give_initial_logs(world: &mut World) {
    for index in 0..world.members.len() {
        let append = 100 + 100 * world.rng.below(6);
        world.members[index].disk = Disk::with_log(&[(0, 0)], i64::try_from(append).unwrap_or(100));
    }
}

pub(super) fn stop(world: &mut World, index: usize, how: &str) {
    if world.members[index].process.is_some() {
        world.note(index, how);
        world.kill(index, true);
    }
}

pub(super) fn start(world: &mut World, index: usize) {
    if world.members[index].process.is_none() {
        world.note(index, "starts");
        world.start(index);
    }
}

/// Cuts one direction of a link, both directions, or all links of one member.
fn cut(world: &mut World) {
    let members = world.members.len();
    let (from, to) = (world.rng.index(members), world.rng.index(members));
    match world.rng.below(3) {
        0 => world.network.cut(from, to, true),
        1 => {
            world.network.cut(from, to, true);
            world.network.cut(to, from, true);
        }
        _ => {
            isolate(world, from);
            return;
        }
    }
    world.note(from, &format!("cut off from {}", to + 1));
}

pub(super) fn isolate(world: &mut World, index: usize) {
    world.note(index, "cut off from all");
    for other in (0..world.members.len()).filter(|&other| other != index) {
        world.network.cut(index, other, true);
        world.network.cut(other, index, true);
    }
}

/// Erases a member's disk or the end of its log, but only if all other members are intact. The
/// rules do not tolerate two such losses at once.
pub(super) fn wipe(world: &mut World, index: usize) {
    if are_others_intact(world, index) {
        if world.rng.one_in(3) && world.tear_log(index) {
            world.note(index, "has lost the end of its log");
            return;
        }
        world.note(index, "wiped");
        world.wipe(index);
    }
}

pub(super) fn are_others_intact(world: &World, index: usize) -> bool {
    let whole = |member: &ModelMember| {
        let is_marked = member.disk.entry.is_some_and(|entry| entry.impaired)
            || member.disk.candidate.is_none()
            || member.disk.is_torn();
        !is_marked && (member.process.is_none() || member.is_whole())
    };
    world
        .members
        .iter()
        .filter(|member| member.index != index)
        .all(whole)
}

pub(super) fn end_faults(world: &mut World) {
    world.note(0, "calm");
    world.network.heal();
    world.blocking_op_delay = 2;
    world.stalls = 0;
    world.replay_speed = 16;
    world.append_one_in = 8;
    for index in 0..world.members.len() {
        world.members[index].asleep_until = 0;
        world.start(index);
    }
}

/// Ends all faults, and returns the number of rounds until all members are in the same term, have
/// recovered from any loss of state, and have applied new data.
fn converge(plan: &Plan, world: &mut World) -> u64 {
    end_faults(world);
    let before = world.history.position();
    for calm in 1..=plan.calm_rounds {
        world.run_round();
        if world.history.violation.is_some() || has_converged(world, before) {
            return calm;
        }
    }
    world.history.not_live(plan.calm_rounds);
    plan.calm_rounds
}

pub(super) fn has_converged(world: &World, before: i64) -> bool {
    let term_of = |member: &ModelMember| member.is_settled().map(|(term, _)| term);
    let term = term_of(&world.members[0]);
    let is_current = |member: &ModelMember| {
        term_of(member) == term && member.applied() > before && member.is_whole()
    };
    term.is_some() && world.members.iter().all(is_current)
}
