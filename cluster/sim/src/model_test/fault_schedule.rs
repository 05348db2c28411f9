//! A scripted sequence of faults (`FaultSchedule`) for the randomised model test.
//!
//! The leader's outgoing messages are dropped, a rival is elected and then isolated, and the first
//! leader returns (spec 09 §19.3 A8, §19.5 scripts 6, 17 and 18). Purely random faults produce such
//! a sequence only once in thousands of runs.

use super::{
    member::ModelMember,
    random::{isolate, start, wipe},
    world::World,
};
use taranis_cluster::consensus::protocol::Code;

/// The number of rounds to wait for the rival to reach its target state.
const TIMEOUT: u64 = 80;

#[derive(Clone, Copy, Debug)]
pub(crate) enum FaultSchedule {
    /// The old leader's messages are dropped, until `rival` has reached the state `cue`.
    Muted {
        old: usize,
        rival: usize,
        cue: Code,
        lingers: u64,
        until: u64,
    },
    /// The rival is isolated, and all other members are connected again.
    Back { until: u64 },
}

/// Advances the schedule by one round. If none is running, starts one with a chance of 1 in
/// `one_in`.
pub(crate) fn play(
    fault_schedule: &mut Option<FaultSchedule>,
    one_in: u64,
    wipes: bool,
    world: &mut World,
) {
    match fault_schedule {
        None => {
            // The scenario needs a voter in addition to the old leader and its rival.
            if world.rng.one_in(one_in) && world.members.len() >= 3 {
                *fault_schedule = begin(world);
            }
        }
        Some(FaultSchedule::Muted { until, .. } | FaultSchedule::Back { until })
            if world.round >= *until =>
        {
            world.network.join_all();
            *fault_schedule = None;
        }
        Some(FaultSchedule::Muted {
            old,
            rival,
            cue,
            lingers,
            ..
        }) if is_at(world, *rival, *cue) => {
            if *lingers == 0 {
                *fault_schedule = Some(come_back(*old, *rival, wipes, world));
            } else {
                *lingers -= 1;
            }
        }
        Some(_) => {}
    }
}

fn is_at(world: &World, member: usize, cue: Code) -> bool {
    world.members[member]
        .process
        .as_ref()
        .is_some_and(|process| {
            let (code, leads) = (process.state.code(), process.state.leading().is_some());
            if cue == Code::Closed {
                code == cue && leads
            } else {
                code == cue || leads
            }
        })
}

fn begin(world: &mut World) -> Option<FaultSchedule> {
    let leads = |member: &ModelMember| member.leading_term().is_some();
    let old = world.members.iter().position(leads)?;
    let rival = (old + 1 + world.rng.index(world.members.len() - 1)) % world.members.len();
    world.note(old, "muted");
    world.network.join_all();
    for other in (0..world.members.len()).filter(|&other| other != old) {
        world.network.cut(old, other, true);
    }
    world.network.cut(rival, old, true);
    if world.rng.one_in(3) {
        // Keep the old leader's pause shorter than the time for which a member that has lost its
        // state waits for silent members. The consensus rules do not cover longer pauses (09 §19.4
        // D).
        world.members[old].asleep_until = world.round + 1 + world.rng.below(28);
    }
    let cue = [
        Code::CandidateBallot,
        Code::LeaderLogReplication,
        Code::Closed,
    ][world.rng.index(3)];
    Some(FaultSchedule::Muted {
        old,
        rival,
        cue,
        lingers: world.rng.below(8),
        until: world.round + TIMEOUT,
    })
}

fn come_back(old: usize, rival: usize, wipes: bool, world: &mut World) -> FaultSchedule {
    world.network.join_all();
    isolate(world, rival);
    if wipes && world.rng.one_in(2) {
        let others: Vec<usize> = (0..world.members.len())
            .filter(|&other| other != old && other != rival)
            .collect();
        let voter = others[world.rng.index(others.len())];
        wipe(world, voter);
        start(world, voter);
    }
    FaultSchedule::Back {
        until: world.round + 5 + world.rng.below(60),
    }
}
