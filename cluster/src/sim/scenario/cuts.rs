//! Fault injection that temporarily partitions the network.

use taranis_runtime::{
    cycle::Rng,
    sim::{Act, HostId},
};

use super::Scenario;
use crate::sim::error::SimError;

/// Longer than every time-out of the cluster, or shorter.
const LASTS_NS: std::ops::Range<u64> = 300_000_000..20_000_000_000;

/// Which links are cut. With each of them a majority can still talk, and so has to serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum Cut {
    /// The leader hears nobody, and nobody hears it, nor does the client.
    Leader,
    /// The same of a follower.
    Follower,
    /// The leader is alone with the client, whom the others reach, too.
    Deposed,
    /// The leader and one follower do not hear each other.
    Link,
    /// The follower does not hear the leader.
    FromLeader,
    /// The leader does not hear the follower.
    ToLeader,
}

impl Cut {
    pub(in crate::sim) const ALL: [Self; 6] = [
        Self::Leader,
        Self::Follower,
        Self::Deposed,
        Self::Link,
        Self::FromLeader,
        Self::ToLeader,
    ];

    pub(in crate::sim) fn choose(rng: &mut Rng) -> Self {
        Self::ALL[rng.usize(..Self::ALL.len())]
    }

    /// The directions between machines that it takes away. The last machine is the client's.
    fn directions(self, leader: usize, follower: usize, machines: usize) -> Vec<(usize, usize)> {
        let alone = |machine: usize, machines: usize| {
            let others = (0..machines).filter(move |other| *other != machine);
            others
                .flat_map(|other| [(machine, other), (other, machine)])
                .collect()
        };
        match self {
            Self::Leader => alone(leader, machines),
            Self::Deposed => alone(leader, machines - 1),
            Self::Follower => alone(follower, machines),
            Self::Link => vec![(leader, follower), (follower, leader)],
            Self::FromLeader => vec![(leader, follower)],
            Self::ToLeader => vec![(follower, leader)],
        }
    }
}

impl Scenario<'_> {
    /// Cuts links, waits until the cluster has answered so many bids all the same, and heals them.
    pub(super) fn cut_links(&mut self, cut: Cut, bids: usize) -> Result<(), SimError> {
        let (leader, follower) = self.leader_and_follower()?;
        let directions = cut.directions(leader, follower, self.machines.len());
        self.observer.rules.release_leader();
        self.act_on(&directions, Act::Cut);
        if matches!(cut, Cut::Leader | Cut::Deposed) {
            self.observer.rules.depose(Some((leader, self.allowed)));
        }
        let until_ns = self.simulation.now_ns() + self.rng.u64(LASTS_NS);
        self.serve("bids answered while links are cut", bids)?;
        self.pass_until(until_ns)?;
        self.observer.rules.depose(None);
        self.act_on(&directions, Act::Heal);
        self.wait_for_all("all members to be back after links were cut")
    }

    fn act_on(&mut self, directions: &[(usize, usize)], act: fn(HostId, HostId) -> Act) {
        for (from, to) in directions {
            let act = act(self.machines[*from].host, self.machines[*to].host);
            self.simulation.act(act);
        }
    }
}
