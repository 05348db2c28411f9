//! Fault injection that kills and restarts the leader and then a follower.

use super::{
    Scenario,
    purges::{self, DisturbedInstall},
};
use crate::testkit::sim::{error::SimError, plan::Plan};

/// The kills of a run, which are timed by the number of answered bids (client requests).
pub(super) struct Kills {
    leader_at: usize,
    follower_at: usize,
    /// The number of bids that the client may send before the second kill.
    sent_before_second: usize,
}

impl Kills {
    pub(super) fn of(plan: &Plan) -> Self {
        let [leader_at, follower_at] = plan.kills_at;
        Self {
            leader_at,
            follower_at,
            sent_before_second: plan.sent_before[1],
        }
    }

    /// Kills and restarts the leader and then a follower. Returns the failover time in nanoseconds.
    pub(super) fn inject(&self, scenario: &mut Scenario<'_>) -> Result<u64, SimError> {
        scenario.wait_for_bids("bids before the first kill", self.leader_at)?;
        // Wait for all members before any kill, because a member that has never followed a leader
        // cannot vote in the next election (09 §19.4 D).
        scenario.wait("all members to follow", |scenario| {
            scenario.all(|shown| shown.is_settled())
        })?;
        if scenario.plan.has_transfer {
            Self::transfer(scenario)?;
        }
        // The leader is killed during or after this snapshot.
        scenario.wait("a leader that takes a snapshot", |scenario| {
            scenario.cluster.observer.order_snapshot().is_some()
        })?;
        let failover_ns = self.kill_leader(scenario)?;
        scenario.wait_for_bids("bids before the second kill", self.follower_at)?;
        scenario.take_snapshot()?;
        if scenario.plan.has_purges {
            purges::purge_logs(scenario)?;
        }
        Self::kill_follower(scenario)?;
        Ok(failover_ns)
    }

    /// Transfers leadership, and waits until the client knows the new leader and all members follow
    /// it.
    fn transfer(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
        let (before, heard) = (scenario.cluster.observer.leader(), scenario.leader_events);
        scenario.wait("a leader that hands over", |scenario| {
            let leader = scenario.cluster.observer.leader();
            if leader == before {
                // A leader whose transfer fails remains leader, so the request can be repeated.
                scenario.cluster.observer.order_transfer(None);
            }
            leader.is_some() && leader != before && scenario.leader_events > heard
        })?;
        scenario.wait("all members to follow the next leader", |scenario| {
            scenario.all(|shown| shown.is_settled())
        })
    }

    /// Kills the leader, waits until a new leader answers a bid (client request), and restarts the
    /// old one. Returns the time from the kill to that answer.
    fn kill_leader(&self, scenario: &mut Scenario<'_>) -> Result<u64, SimError> {
        scenario.wait_for_followers()?;
        scenario.wait("a leader to kill", |scenario| {
            scenario.cluster.observer.leader().is_some()
        })?;
        let Some(leader) = scenario.cluster.observer.leader() else {
            return Ok(0);
        };
        let leaders = scenario.leader_events;
        scenario.kill(leader)?;
        scenario.let_send(self.sent_before_second);
        let killed_ns = scenario.cluster.now_ns();
        scenario.wait("a new leader", |scenario| scenario.leader_events > leaders)?;
        let answered = scenario.answered;
        scenario.wait("a bid answered by the new leader", |scenario| {
            scenario.answered > answered
        })?;
        let failover_ns = scenario.cluster.now_ns() - killed_ns;
        // Require the new leader to stay. Members restart from here on, but a majority always
        // follows it.
        scenario.cluster.observer.rules.keep_leader();
        scenario.start(leader)?;
        scenario.wait_for_member(leader)?;
        Ok(failover_ns)
    }

    /// Kills a follower and starts it again a little later.
    fn kill_follower(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
        scenario.wait("a leader", |scenario| {
            scenario.cluster.observer.leader().is_some()
        })?;
        let leader = scenario.cluster.observer.leader();
        let followers: Vec<_> = (0..scenario.options.members)
            .filter(|member| Some(*member) != leader)
            .collect();
        let follower = followers[scenario.rng.usize(..followers.len())];
        scenario.kill(follower)?;
        let until_ns = scenario.cluster.now_ns() + scenario.rng.u64(0..3_000_000_000);
        scenario.pass_until(until_ns)?;
        if scenario.plan.has_purges {
            scenario.cluster.wipe(follower);
        }
        if let Some(install) = scenario.plan.slow_install {
            return install.inject(scenario, follower);
        }
        scenario.start(follower)?;
        if scenario.plan.has_purges {
            DisturbedInstall { wiped: follower }.inject(scenario)?;
        }
        scenario.wait_for_member(follower)
    }
}
