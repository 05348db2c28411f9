//! The faults and the script that a seed chooses.

use std::ops::RangeInclusive;

use taranis_runtime::cycle::Rng;

use super::{
    clients::TestClient, cluster::TestCluster, failure::Failure, settings::MEMBERS,
    testbed::STEP_NS,
};

/// The number of faults in the last part of a random run.
const FAULTS: usize = 4;
/// A fault strikes within this time after the clients have begun to send.
const FAULT_WITHIN_NS: u64 = STEP_NS / 5;

impl TestCluster {
    /// Heals the cluster if a member is down or cut off, and injects a fault that the seed chooses.
    ///
    /// The fault kills or cuts off the leader or a follower, restarts a member from a new snapshot,
    /// or restarts all members. A majority remains, so requests are still answered.
    ///
    /// # Errors
    /// Fails if instances of the service differ, or if the cluster does not recover.
    pub fn inject_fault(&mut self) -> Result<(), Failure> {
        if self.testbed.reachable().len() < MEMBERS {
            self.heal()?;
        }
        let (leader, follower) = (self.leader()?, self.follower()?);
        match self.rng().usize(..6) {
            0 => self.kill(leader),
            1 => self.kill(follower),
            2 => self.partition(leader),
            3 => self.partition(follower),
            4 => {
                self.snapshot_if_supported()?;
                let member = self.rng().usize(..MEMBERS);
                self.restart(member)
            }
            _ => {
                (0..MEMBERS).try_for_each(|member| self.kill(member))?;
                self.heal()
            }
        }
    }
}

/// A script that sends generated messages from two clients, and injects faults among them.
pub(super) struct RandomScript<'a> {
    pub(super) generate: &'a mut dyn FnMut(&mut Rng) -> Vec<u8>,
    pub(super) messages: usize,
    pub(super) versions: RangeInclusive<u16>,
}

impl RandomScript<'_> {
    pub(super) fn run(&mut self, cluster: &mut TestCluster) -> Result<(), Failure> {
        let clients = [cluster.connect()?, cluster.connect()?];
        // The first half has no fault, so that a difference can only be non-determinism. One member
        // then applies its second quarter again, starting from a snapshot.
        let quarter = self.messages / 4;
        self.send(cluster, clients, quarter)?;
        cluster.settle()?;
        cluster.snapshot_if_supported()?;
        self.send(cluster, clients, quarter)?;
        cluster.settle()?;
        let follower = cluster.follower()?;
        cluster.restart(follower)?;

        let mut left = self.messages - 2 * quarter;
        // The newest version gets at least the last two faults.
        let mut later: Vec<_> = self
            .versions
            .clone()
            .skip(1)
            .rev()
            .take(FAULTS - 1)
            .collect();
        for faults in (1..=FAULTS).rev() {
            if faults <= later.len().max(2) + 1
                && let Some(version) = later.pop()
            {
                cluster.activate(version)?;
            }
            let share = left / faults;
            left -= share;
            self.send(cluster, clients, share / 2)?;
            cluster.testbed.run_until_sent()?;
            let delay_ns = cluster.rng().u64(0..FAULT_WITHIN_NS);
            cluster.testbed.run_for(delay_ns)?;
            cluster.inject_fault()?;
            cluster.settle()?;
            self.send(cluster, clients, share - share / 2)?;
            cluster.settle()?;
            cluster.heal()?;
        }
        // A last snapshot reveals differences in state that no output has shown.
        cluster.snapshot_if_supported().map(drop)
    }

    fn send(
        &mut self,
        cluster: &mut TestCluster,
        clients: [TestClient; 2],
        count: usize,
    ) -> Result<(), Failure> {
        for _ in 0..count {
            let client = clients[cluster.rng().usize(..clients.len())];
            let message = (self.generate)(cluster.rng());
            cluster.send(client, message)?;
        }
        Ok(())
    }
}
