//! Fault injection that temporarily partitions the network.

use taranis_runtime::{
    cycle::Rng,
    sim::{Act, HostId},
};

use super::Scenario;
use crate::testkit::sim::error::SimError;

/// The duration of a partition. The range includes values below and above the cluster's timeouts.
const LASTS_NS: std::ops::Range<u64> = 300_000_000..20_000_000_000;

/// The kind of network partition. Each leaves a majority connected, so the cluster must keep
/// serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// The leader is cut off from all other members and from the client.
    Leader,
    /// A follower is cut off from all other members and from the client.
    Follower,
    /// The leader is cut off from the other members, but the client can reach every member.
    Deposed,
    /// The link between the leader and one follower is cut in both directions.
    Link,
    /// Datagrams from the leader to one follower are lost.
    FromLeader,
    /// Datagrams from one follower to the leader are lost.
    ToLeader,
}

impl Cut {
    pub(crate) const ALL: [Self; 6] = [
        Self::Leader,
        Self::Follower,
        Self::Deposed,
        Self::Link,
        Self::FromLeader,
        Self::ToLeader,
    ];

    pub(crate) fn choose(rng: &mut Rng) -> Self {
        Self::ALL[rng.usize(..Self::ALL.len())]
    }

    /// Returns the `(from, to)` pairs of machines to cut. The last machine is the client's.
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

    /// Cuts links, waits until a total of `bids` client requests is answered despite that, and
    /// restores the links.
    pub(super) fn inject(self, scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
        let (leader, follower) = scenario.leader_and_follower()?;
        let directions = self.directions(leader, follower, scenario.cluster.machines.len());
        scenario.cluster.observer.rules.release_leader();
        Self::act_on(scenario, &directions, Act::Cut);
        if matches!(self, Self::Leader | Self::Deposed) {
            scenario
                .cluster
                .observer
                .rules
                .depose(Some((leader, scenario.allowed)));
        }
        let until_ns = scenario.cluster.now_ns() + scenario.rng.u64(LASTS_NS);
        scenario.serve("bids answered while links are cut", bids)?;
        scenario.pass_until(until_ns)?;
        scenario.cluster.observer.rules.depose(None);
        Self::act_on(scenario, &directions, Act::Heal);
        scenario.wait_for_all("all members to be back after links were cut")
    }

    fn act_on(
        scenario: &mut Scenario<'_>,
        directions: &[(usize, usize)],
        act: fn(HostId, HostId) -> Act,
    ) {
        for (from, to) in directions {
            let act = act(scenario.cluster.host(*from), scenario.cluster.host(*to));
            scenario.cluster.simulation.act(act);
        }
    }
}
