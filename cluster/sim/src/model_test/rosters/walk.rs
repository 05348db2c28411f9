//! Randomised runs with membership changes. Each ends with a fault-free phase, in which the cluster
//! must reach the wanted roles if a majority of its voters still has its files.

use super::{
    Flaw,
    faults::{RosterFaults, has_roster, is_named, newest},
    node::{Rosters, member},
    wrong_disks::WrongDisks,
};
use crate::model_test::{
    callers::Callers,
    disk::Disk,
    fault_schedule,
    history::Violation,
    random::{Faults, Plan, end_faults},
    reads::{ReadFault, ReadPlan, Reads},
    world::World,
};
use taranis_cluster::consensus::{
    roster::{Incarnation, Roster, Standing, Stored, Wanted},
    rules::Rules,
};

/// The number of rounds in which faults are injected.
const ROUNDS: u64 = 960;
/// The maximum length of the fault-free phase.
const CALM_ROUNDS: u64 = 2_500;
/// The part of that phase in which links and disks stay as slow as they were.
const SLOW_ROUNDS: u64 = 1_000;

/// The configuration of a series of walks.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct RosterPlan {
    /// Whether the walks have few nodes, and many changes, stalls and power failures.
    pub is_harsh: bool,
    /// Whether the walks have reads on all nodes, and exactly-once clients.
    pub has_clients: bool,
    /// The rule to break. The series then ends at the first walk that shows why the rule exists.
    pub flaw: Option<Flaw>,
}

/// The combined results of a series of walks.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RosterReport {
    /// The number of walks.
    pub walks: u64,
    /// The number of walks that had a majority left in the end, and so had to converge.
    pub converged: u64,
    /// The number of terms that had a leader.
    pub(crate) terms: u64,
    /// The number of rosters with a voter more or less.
    pub voter_changes: u64,
    /// The number of disks that were wiped.
    pub wipes: u64,
    /// The number of times that a node was started on another disk than its last.
    pub wrong_disks: u64,
    /// The number of power failures.
    pub power_failures: u64,
    /// The number of times that a removed member stopped by itself.
    pub departures: u64,
    /// The number of reads that were answered.
    pub reads: u64,
    /// The number of exactly-once requests that were answered at once.
    pub requests: u64,
    /// The number of those that were sent again, or whose answer was repeated.
    pub retries: u64,
    /// The seed and violation of each failed walk.
    pub broken: Vec<(u64, Violation)>,
}

/// Runs the model once for each seed in `first..first + walks`.
#[must_use]
pub fn run(plan: &RosterPlan, first: u64, walks: u64) -> RosterReport {
    let mut report = RosterReport::default();
    for seed in first..first + walks {
        walk(plan, seed, &mut report, None);
        if let Some(flaw) = plan.flaw {
            report
                .broken
                .retain(|(_, violation)| flaw.explains(violation));
            if !report.broken.is_empty() {
                break;
            }
        }
    }
    report
}

/// Repeats the walk of one seed, and returns its event trace.
#[must_use]
pub fn replay(plan: &RosterPlan, seed: u64) -> Vec<String> {
    walk(plan, seed, &mut RosterReport::default(), Some(Vec::new())).unwrap_or_default()
}

fn walk(
    plan: &RosterPlan,
    seed: u64,
    report: &mut RosterReport,
    trace: Option<Vec<String>>,
) -> Option<Vec<String>> {
    let sizes: &[usize] = if plan.is_harsh {
        &[3, 4, 4]
    } else {
        &[3, 4, 4, 5, 5, 6]
    };
    let nodes = sizes[usize::try_from(seed % sizes.len() as u64).unwrap_or(0)];
    let mut world = World::new(nodes, Rules::Strict, seed);
    (world.trace, world.needs_readers) = (trace, true);
    world.rosters.insert(Rosters::default()).flaw = plan.flaw;
    let faults = Faults::draw(&Plan::new(nodes, Rules::Strict), &mut world);
    let roster_faults = RosterFaults::draw(&mut world, plan.is_harsh);
    let mut callers = plan.has_clients.then(|| Callers::new(seed, nodes));
    world.reads = plan.has_clients.then(|| reads(seed, nodes, plan.flaw));
    let mut wrong_disks = matches!(seed % 5, 0 | 2).then(|| WrongDisks::draw(&mut world));
    begin(&mut world);
    let mut schedule = None;
    while world.round < ROUNDS && world.history.violation.is_none() {
        // The ordinary faults at their full rate leave a cluster little time for changes.
        if world.round % 120 < 50 {
            faults.inject(&mut world);
            fault_schedule::play(&mut schedule, faults.fault_schedule, false, &mut world);
        } else if world.round % 120 == 50 {
            world.network.join_all();
            (0..nodes).for_each(|index| world.start(index));
        }
        roster_faults.inject(&mut world, report);
        if let Some(operator) = &mut wrong_disks {
            report.wrong_disks += u64::from(operator.act(&mut world));
        }
        world.run_round();
        callers.iter_mut().for_each(|it| it.work(&mut world));
    }
    if let Some(reads) = world.reads.take() {
        report.reads += reads.end(&mut world);
    }
    if let Some(callers) = callers.filter(|_| world.history.violation.is_none()) {
        let (requests, retries) = callers.finish(&mut world);
        report.requests += requests;
        report.retries += retries;
    }
    if world.history.violation.is_none() {
        report.converged += u64::from(converge(&mut world));
    }
    report.walks += 1;
    report.terms += world.history.terms();
    report.departures += world.rosters.map_or(0, |it| it.departures);
    report
        .broken
        .extend(world.history.violation.map(|it| (seed, it)));
    world.trace
}

/// Returns the reads of a walk. With a roster, they depend on no timeout, so leaders may be slow.
fn reads(seed: u64, nodes: usize, flaw: Option<Flaw>) -> Box<Reads> {
    let mut plan = ReadPlan::new(Plan {
        // Deposals leave little time for changes, so only every third walk has them.
        rounds: if seed.is_multiple_of(3) { ROUNDS } else { 0 },
        wipes: false,
        ..Plan::new(nodes, Rules::Strict)
    });
    plan.fault = (flaw == Some(Flaw::LearnersEcho)).then_some(ReadFault::LearnersEcho);
    Box::new(Reads::new(seed, &plan))
}

/// Starts some nodes as static members, or one as a founder. The others are blank.
fn begin(world: &mut World) {
    let first = 1 + world.rng.index(world.members.len());
    let ids: Vec<i32> = (1..).take(first).collect();
    let is_founded = world.rng.one_in(4);
    for node in &mut world.members {
        let id = node.settings.member_id;
        node.settings.members = if ids.contains(&id) {
            ids.clone()
        } else {
            vec![1, id]
        };
        if !is_founded && ids.contains(&id) {
            let append = 100 + 100 * i64::try_from(world.rng.below(6)).unwrap_or(0);
            node.disk = Disk::with_log(&[(0, 0)], append);
        }
    }
    if is_founded {
        let others: Vec<_> = ids.iter().skip(1).map(|id| member(*id)).collect();
        let incarnation = Incarnation::drawn(1);
        world.members[0].disk.roster = Some(Stored {
            incarnation,
            standing: Standing::Known(Roster::founded(member(1), incarnation, others.iter())),
        });
    }
    (0..world.members.len()).for_each(|index| world.start(index));
}

/// Ends all faults. Returns whether the cluster has converged, or `false` if it cannot.
fn converge(world: &mut World) -> bool {
    end_faults(world);
    world.rosters.iter_mut().for_each(|it| it.stalls = 0);
    let before = world.history.position();
    for calm in 1..=CALM_ROUNDS {
        world.run_round();
        if world.history.violation.is_some() {
            return false;
        }
        // The slowest links and disks take half an election timeout. A bare majority can then
        // split its votes a hundred times in a row, as Raft allows.
        if calm == SLOW_ROUNDS {
            (world.network.delay, world.blocking_op_delay) = (1, 1);
        }
        if calm % 20 != 0 {
            continue;
        }
        // A member that has stopped on its removal may have been added again.
        (0..world.members.len()).for_each(|index| world.start(index));
        match newest(world) {
            Some(roster) if has_converged(world, roster, before) => return true,
            Some(roster) if calm >= 200 && !has_majority(world, roster) => return false,
            // Every disk has been wiped.
            None if has_roster(world) => return false,
            Some(_) | None => {}
        }
    }
    world.history.not_live(CALM_ROUNDS);
    false
}

fn has_majority(world: &World, roster: &Roster) -> bool {
    let named = || world.members.iter().filter(|it| is_named(roster, it));
    roster.has_majority(|id| named().any(|it| it.settings.member_id == id))
}

/// Returns whether each member has its wanted role, is whole, and has applied new data.
fn has_converged(world: &World, roster: &Roster, before: i64) -> bool {
    world.members.iter().all(|member| {
        let Some(entry) = roster.entry(member.settings.member_id) else {
            return member.is_settled().is_none();
        };
        let role = if entry.is_voter {
            Wanted::Voter
        } else {
            Wanted::Learner
        };
        let is_current = member.applied() > before && member.is_whole();
        let term = member.is_settled().map(|(term, _)| term);
        entry.wanted == role && is_current && term == Some(roster.stamp.term)
    })
}
