//! A sequence of faults after which a leader that does not know of its successor takes reads.
//!
//! The leader is isolated until another one has committed. It is then connected to one member
//! again, which may have lost its disk since it voted. Purely random faults produce such a sequence
//! only once in thousands of runs.

use crate::model_test::{
    member::ModelMember,
    random::{start, wipe},
    rng::Rng,
    world::World,
};

/// A sequence begins once in this many rounds.
const BEGINS_ONE_IN: u64 = 60;
/// The number of rounds within which a successor must commit.
const ELECTION_ROUNDS: u64 = 100;
/// The number of rounds for which the old leader is then kept from its successor.
const LINGER_ROUNDS: u64 = 20;

#[derive(Clone, Copy, Debug)]
pub(super) struct Deposal {
    /// The member that is cut off from all others: first the old leader, and then its successor.
    isolated: usize,
    has_successor: bool,
    until: u64,
}

impl Deposal {
    /// Advances the sequence by one round, or may begin one. Returns what remains of it.
    pub(super) fn play(
        current: Option<Self>,
        wipes: bool,
        rng: &mut Rng,
        world: &mut World,
    ) -> Option<Self> {
        let next = match current {
            None if rng.one_in(BEGINS_ONE_IN) => Self {
                isolated: world.members.iter().position(ModelMember::leads)?,
                has_successor: false,
                until: world.round + ELECTION_ROUNDS,
            },
            None => return None,
            Some(it) if world.round >= it.until => {
                world.network.join_all();
                return None;
            }
            Some(it) if it.has_successor => it,
            Some(it) => it.succeed(wipes, rng, world).unwrap_or(it),
        };
        // Other faults end at random, which must not end this one.
        let is_inside: Vec<_> = world
            .members
            .iter()
            .map(|it| next.holds(it, world))
            .collect();
        for (from, from_inside) in is_inside.iter().enumerate() {
            for (to, _) in is_inside
                .iter()
                .enumerate()
                .filter(|(_, it)| *it != from_inside)
            {
                world.network.cut(from, to, true);
            }
        }
        Some(next)
    }

    /// Returns whether a member is on the isolated side. The old leader keeps its learners.
    fn holds(self, member: &ModelMember, world: &World) -> bool {
        let (isolated, id) = (&world.members[self.isolated], member.settings.member_id);
        let common = isolated.process.as_ref().map(|it| &it.common);
        let is_learner = common.is_some_and(|it| it.index_of(id).is_some() && !it.is_voter(id));
        member.index == self.isolated || is_learner && !self.has_successor
    }

    /// Begins the second half, once a successor has applied more than the old leader.
    fn succeed(self, wipes: bool, rng: &mut Rng, world: &mut World) -> Option<Self> {
        let applied = |member: &ModelMember| member.process.as_ref().map(|it| it.applied);
        let old = applied(&world.members[self.isolated]);
        let is_ahead = |member: &ModelMember| member.leads() && applied(member) > old;
        let successor = world.members.iter().position(is_ahead)?;
        let is_other = |index: &usize| *index != successor && *index != self.isolated;
        let voter = (0..world.members.len()).find(is_other)?;
        world.note(self.isolated, "deposed, and connected again");
        world.network.join_all();
        if wipes && rng.one_in(2) {
            wipe(world, voter);
            start(world, voter);
        } else {
            world.network.cut(voter, self.isolated, true);
        }
        Some(Self {
            isolated: successor,
            has_successor: true,
            until: world.round + LINGER_ROUNDS,
        })
    }
}
