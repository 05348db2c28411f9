//! Liveness tests in which links between three members are cut permanently. Any two members that
//! can still communicate in both directions must continue to serve (09 §19.4 G 5).

use taranis_runtime::config::Nanos;

use super::{
    member::ModelMember,
    world::{ROUND_NS, World},
};
use taranis_cluster::{consensus::rules::Rules, module::ModuleContext};

const MEMBERS: usize = 3;
/// The number of rounds within which all members must have joined, before any link is cut.
const TIMEOUT: u64 = 600;

/// The one-way links to cut, as pairs of sender and receiver indices.
pub type Cuts = Vec<(usize, usize)>;

/// Returns every way to cut one or two of the six one-way links. In each, two members can still
/// communicate in both directions.
#[must_use]
pub fn one_or_two_cut() -> Vec<Cuts> {
    let links: Cuts = (0..MEMBERS)
        .flat_map(|from| (0..MEMBERS).map(move |to| (from, to)))
        .filter(|(from, to)| from != to)
        .collect();
    let mut all = Vec::new();
    for (at, first) in links.iter().enumerate() {
        all.push(vec![*first]);
        all.extend(links[at + 1..].iter().map(|second| vec![*first, *second]));
    }
    all
}

/// Cuts links while `leader` leads, and runs for `rounds` rounds under constant load. Returns the
/// longest time without a commit, in rounds, and the event trace.
#[must_use]
pub fn longest_pause(cuts: &Cuts, leader: usize, seed: u64, rounds: u64) -> (u64, Vec<String>) {
    pause_in(
        World::new(MEMBERS, Rules::Strict, seed),
        cuts,
        leader,
        rounds,
    )
}

/// Like [`longest_pause`], but with a real member's timeouts and intervals. Each round advances the
/// clock by `round_ns`. Every message and every disk write takes one or two rounds.
#[must_use]
pub fn longest_pause_with_timeouts(
    cuts: &Cuts,
    leader: usize,
    seed: u64,
    rounds: u64,
    context: &ModuleContext,
    round_ns: i64,
) -> (u64, Vec<String>) {
    let mut world = World::new(MEMBERS, Rules::Strict, seed);
    let in_model = |duration: Nanos| duration.0 / round_ns * ROUND_NS;
    for ModelMember { settings, .. } in &mut world.members {
        settings.leader_heartbeat_timeout_ns = in_model(context.leader_heartbeat_timeout);
        settings.leader_heartbeat_interval_ns = in_model(context.leader_heartbeat_interval);
        settings.startup_canvass_timeout_ns = in_model(context.startup_canvass_timeout);
        settings.election_timeout_ns = in_model(context.election_timeout);
        settings.election_status_interval_ns = in_model(context.election_status_interval);
    }
    pause_in(world, cuts, leader, rounds)
}

fn pause_in(mut world: World, cuts: &Cuts, leader: usize, rounds: u64) -> (u64, Vec<String>) {
    let appointed = world.members[leader].settings.member_id;
    for index in 0..MEMBERS {
        world.members[index].settings.appointed_leader = Some(appointed);
        world.start(index);
    }
    while !world.members.iter().all(is_in) {
        assert!(world.round < TIMEOUT, "the cluster does not begin");
        world.run_round();
    }
    for member in &mut world.members {
        member.settings.appointed_leader = None;
    }
    world.trace = Some(Vec::new());
    for &(from, to) in cuts {
        world.network.cut(from, to, true);
    }
    let (mut answered, mut since, mut longest) = (0, world.round, 0);
    for _ in 0..rounds {
        world.run_round();
        if world.history.position() > answered {
            (answered, since) = (world.history.position(), world.round);
        }
        longest = longest.max(world.round - since);
    }
    if let Some(violation) = world.history.violation {
        world.note(leader, &violation.to_string());
        longest = u64::MAX;
    }
    (longest, world.trace.unwrap_or_default())
}

/// Returns whether `member` is an established leader or follower with intact state.
fn is_in(member: &ModelMember) -> bool {
    member.is_settled().is_some() && member.is_whole()
}
