//! The operator's changes, and the faults that matter only with a roster.

use super::{
    Flaw,
    node::{Rosters, member},
    walk::RosterReport,
};
use crate::model_test::{member::ModelMember, random::isolate, world::World};
use taranis_cluster::consensus::{
    quorum::threshold,
    roster::{Answer, Change, Roster, Standing, Stored, Wanted},
};

/// The rates of one walk. Each event occurs once in that many rounds, or never if 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct RosterFaults {
    request: u64,
    wipe: u64,
    power_failure: u64,
    /// The rate at which a member's recording stalls, while it goes on sending messages. A third as
    /// often, a member receives no rosters for a while.
    log_stall: u64,
    /// The network is partitioned after one in this many changes of the voters.
    partition: u64,
}

impl RosterFaults {
    /// Draws the rates. A harsh walk has many changes, stalls and power failures, and no wipes.
    pub(super) fn draw(world: &mut World, is_harsh: bool) -> Self {
        let mut draw = |harsh, choices: [u64; 4]| match is_harsh {
            true => harsh,
            false => choices[world.rng.index(4)],
        };
        let faults = Self {
            request: draw(2, [2, 4, 10, 40]),
            wipe: draw(0, [0, 0, 150, 50]),
            power_failure: draw(20, [0, 0, 100, 30]),
            log_stall: draw(10, [0, 0, 60, 20]),
            partition: draw(3, [0, 8, 4, 2]),
        };
        let stalls = draw(4, [0, 0, 20, 5]);
        world.rosters.iter_mut().for_each(|it| it.stalls = stalls);
        faults
    }

    pub(super) fn inject(&self, world: &mut World, report: &mut RosterReport) {
        let any = world.rng.index(world.members.len());
        if world.rng.one_in(self.request) {
            request(world);
        }
        if world.rng.one_in(self.log_stall) {
            world.members[any].log_stalls_until = world.round + world.rng.below(40);
        }
        if world.rng.one_in(3 * self.log_stall) {
            world.members[any].hears_no_roster_until = world.round + world.rng.below(120);
        }
        // Wipes alone never lose data, however many there are. They may stop the cluster.
        let is_reckless = self.power_failure == 0 && world.rng.one_in(4);
        if world.rng.one_in(self.wipe)
            && has_roster(world)
            && (is_reckless || can_spare(world, any))
        {
            world.note(any, "wiped");
            world.wipe(any);
            report.wipes += 1;
        }
        if world.rng.one_in(self.power_failure) && has_roster(world) && can_spare(world, any) {
            fail_power(world, any);
            report.power_failures += 1;
        }
        let changed = world
            .rosters
            .as_mut()
            .map(|it| std::mem::take(&mut it.changed));
        for (leader, roster) in changed.unwrap_or_default() {
            report.voter_changes += 1;
            if world.rng.one_in(self.partition) {
                partition(world, leader, &roster);
            }
        }
    }
}

pub(super) fn roster_of(member: &ModelMember) -> Option<&Roster> {
    member.disk.roster.as_ref().and_then(Stored::roster)
}

/// Returns the roster with the highest stamp on any disk.
pub(super) fn newest(world: &World) -> Option<&Roster> {
    let all = world.members.iter().filter_map(roster_of);
    all.max_by_key(|roster| roster.stamp)
}

/// Returns whether `roster` names the incarnation that a member has on its disk.
pub(super) fn is_named(roster: &Roster, member: &ModelMember) -> bool {
    let stored = member.disk.roster.as_ref();
    stored.is_some_and(|it| roster.names(member.settings.member_id, it.incarnation))
}

/// Returns whether every member that was static has a roster.
pub(super) fn has_roster(world: &World) -> bool {
    let mut stored = world.members.iter().flat_map(|member| &member.disk.roster);
    stored.all(|it| it.standing != Standing::Static)
}

/// Returns whether a member may lose data. The rules tolerate one such loss at a time, and none on
/// the only voter. Which member holds what is not considered.
pub(super) fn can_spare(world: &World, index: usize) -> bool {
    let id = world.members[index].settings.member_id;
    let is_intact = |roster: &Roster| {
        let is_sound = |member: &ModelMember| match roster.entry(member.settings.member_id) {
            Some(_) if is_named(roster, member) => member.disk.entry.is_some_and(|it| !it.impaired),
            Some(entry) => !entry.is_voter,
            None => true,
        };
        !roster.voters().eq([id]) && world.members.iter().all(is_sound)
    };
    roster_of(&world.members[index]).is_some_and(is_intact) && newest(world).is_some_and(is_intact)
}

/// Kills a member, and cuts its log back to a random frame.
pub(super) fn fail_power(world: &mut World, index: usize) {
    world.kill(index, false);
    let flaw = world.rosters.as_ref().and_then(|it| it.flaw);
    let member = &mut world.members[index];
    let frames = member.disk.log.blocks.len();
    let longest = if world.rng.one_in(2) {
        frames.min(8)
    } else {
        frames
    };
    member
        .disk
        .log
        .blocks
        .truncate(frames - world.rng.index(longest + 1));
    member
        .disk
        .entry
        .iter_mut()
        .for_each(|it| it.impaired = true);
    member.settings.bootstrap = flaw == Some(Flaw::ImpairedVotesAlone);
    if flaw == Some(Flaw::VotesNotSynced) {
        member.disk.candidate = None;
        member.disk.propose(-1);
    }
    let end = member.disk.log.end();
    world.note(index, &format!("loses its power, and its log from {end}"));
}

/// Asks each leader for a random change of one member, or for a replacement.
fn request(world: &mut World) {
    for index in 0..world.members.len() {
        if !world.members[index].leads() {
            continue;
        }
        // A pending promotion delays every demotion, so most requests wait for the earlier ones.
        let entries = roster_of(&world.members[index])
            .into_iter()
            .flat_map(|it| &it.entries);
        let is_pending = entries
            .into_iter()
            .any(|it| it.is_voter != (it.wanted == Wanted::Voter));
        if is_pending && !world.rng.one_in(20) {
            continue;
        }
        let count = 1 + world.rng.index(2);
        let changes: Vec<_> = (0..count).map(|_| change(world, index)).collect();
        let answer = Rosters::request(world, index, &changes);
        if world.trace.is_some() && matches!(answer, Some(Answer::Accepted(_))) {
            let changes: Vec<_> = changes.iter().map(Change::to_string).collect();
            world.note(index, &format!("accepts {changes:?}"));
        }
    }
}

fn change(world: &mut World, leader: usize) -> Change {
    let id = world.members[world.rng.index(world.members.len())]
        .settings
        .member_id;
    let entry = roster_of(&world.members[leader]).and_then(|roster| roster.entry(id));
    match (entry.map(|it| it.is_voter), world.rng.one_in(3)) {
        (None, true) => Change::AddLearner(member(id)),
        (None, false) => Change::AddVoter(member(id)),
        (Some(_), true) if world.rng.one_in(2) => Change::Remove(id),
        (Some(true), _) => Change::Demote(id),
        (Some(false), _) => Change::Promote(id),
    }
}

/// Leaves a leader alone, or with a bare majority of its new voters.
fn partition(world: &mut World, leader: usize, roster: &Roster) {
    world.network.join_all();
    if world.rng.one_in(3) {
        return isolate(world, leader);
    }
    let own_id = world.members[leader].settings.member_id;
    let mut side: Vec<i32> = roster.voters().filter(|id| *id != own_id).collect();
    while side.len() >= threshold(roster.voters().count()) {
        side.swap_remove(world.rng.index(side.len()));
    }
    side.push(own_id);
    let is_inside = |member: &ModelMember| side.contains(&member.settings.member_id);
    for from in &world.members {
        for to in &world.members {
            world
                .network
                .cut(from.index, to.index, is_inside(from) != is_inside(to));
        }
    }
    world.note(leader, &format!("is partitioned with {side:?}"));
}
