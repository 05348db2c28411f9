//! Exactly-once clients on a walk of the consensus core.
//!
//! Each frame that the newest established leader appends carries the callers' entries that have
//! accumulated since its last one. Those entries are committed, kept or lost with that frame.

use super::Walk;
use crate::model_test::{disk::Block, history::Violation, member::ModelMember, world::World};

/// The number of steps that clients and services take in each round.
const STEPS: usize = 3;

/// The exactly-once clients of one walk, and the members' tables of callers.
pub(crate) struct Callers {
    walk: Walk,
    /// The term of the newest established leader, and its index.
    leader: Option<(i64, usize)>,
    /// That leader's frames, each with the position in the callers' log up to which it carries.
    frames: Vec<(Block, usize)>,
    /// The number of those frames that are committed.
    committed: usize,
    /// The process of each member whose table is in the model.
    lives: Vec<u32>,
}

impl Callers {
    pub(crate) fn new(seed: u64, members: usize) -> Self {
        Self {
            walk: Walk::new(seed, members, None),
            leader: None,
            frames: Vec::new(),
            committed: 0,
            lives: vec![0; members],
        }
    }

    /// Follows what has happened in the last round, and lets the clients act.
    pub(crate) fn work(&mut self, world: &mut World) {
        let term = |it: &ModelMember| it.is_settled().filter(|(_, leads)| *leads);
        let leaders = world
            .members
            .iter()
            .filter_map(|it| Some((term(it)?.0, it.index)));
        match leaders.max() {
            Some(leader) if Some(leader) == self.leader => self.append(&world.members[leader.1]),
            Some((term, index)) if Some((term, index)) > self.leader => {
                self.elect(term, index, world)
            }
            Some(_) | None => {}
        }
        while let Some((block, end)) = self.frames.get(self.committed)
            && world.history.has_answered(self.committed, block)
        {
            let cluster = &mut self.walk.cluster;
            cluster.commit_to(cluster.committed.max(*end));
            self.committed += 1;
        }
        for (member, life) in world.members.iter().zip(&mut self.lives) {
            if member.life != *life && self.walk.cluster.restart(member.index, &mut self.walk.seen)
            {
                *life = member.life;
            }
        }
        (0..STEPS).for_each(|_| self.walk.step());
    }

    /// Ends the walk, and returns the numbers of requests that were answered, and that were sent
    /// again or had their answer repeated.
    pub(crate) fn finish(mut self, world: &mut World) -> (u64, u64) {
        let seen = &self.walk.seen;
        let counts = (seen.answered, seen.resent + seen.repeated);
        if let Err(fault) = self.walk.finish() {
            report(world, &fault);
        }
        counts
    }

    fn carried(&self) -> usize {
        self.frames.last().map_or(0, |(_, end)| *end)
    }

    fn append(&mut self, leader: &ModelMember) {
        for block in leader.disk.log.blocks.iter().skip(self.frames.len()) {
            // A frame may end inside an entry.
            let end = self.walk.cluster.end();
            let end = end.saturating_sub(self.walk.rng.usize(..2));
            self.frames.push((*block, end.max(self.carried())));
        }
    }

    fn elect(&mut self, term: i64, index: usize, world: &mut World) {
        let blocks = &world.members[index].disk.log.blocks;
        let shared = (self.frames.iter().zip(blocks)).take_while(|((ours, _), its)| ours == *its);
        self.frames.truncate(shared.count());
        let (kept, others) = (self.carried(), blocks.iter().skip(self.frames.len()));
        self.frames.extend(others.map(|block| (*block, kept)));
        self.leader = Some((term, index));
        let Walk {
            cluster, rng, seen, ..
        } = &mut self.walk;
        if kept < cluster.committed {
            return report(
                world,
                "a new leader lacks entries that a client was told of",
            );
        }
        cluster.elect(index, kept, rng, seen);
    }
}

fn report(world: &mut World, fault: &str) {
    world.note(0, fault);
    world.history.broken(Violation::NotExactlyOnce);
}
