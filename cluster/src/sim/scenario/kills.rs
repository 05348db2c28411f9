//! Fault injection that kills and restarts the leader and then a follower.

use super::{POWER_WITHIN_NS, Scenario};
use crate::sim::{
    error::SimError,
    plan::{Plan, Power},
};

/// A process is killed within this many of its simulation steps.
const KILL_WITHIN: u64 = 400;

impl Scenario<'_> {
    /// Kills and restarts the leader and then a follower. Returns the failover time in nanoseconds.
    pub(super) fn kill_one_by_one(&mut self) -> Result<u64, SimError> {
        let Plan {
            kills_at: [leader_at, follower_at],
            sent_before: [_, before_second],
            ..
        } = self.plan;
        self.wait_for_bids("bids before the first kill", leader_at)?;
        // Wait for all members before any kill, because a member that has never followed a leader
        // cannot vote in the next election (09 §19.4 D).
        self.wait("all members to follow", |scenario| {
            scenario.all(|shown| shown.is_settled())
        })?;
        if self.plan.has_transfer {
            self.transfer()?;
        }
        // The leader is killed during or after this snapshot.
        self.wait("a leader that takes a snapshot", |scenario| {
            scenario.observer.order_snapshot().is_some()
        })?;
        let failover_ns = self.kill_leader(before_second)?;
        self.wait_for_bids("bids before the second kill", follower_at)?;
        self.take_snapshot()?;
        if self.plan.has_purges {
            self.purge_logs()?;
        }
        self.kill_follower()?;
        Ok(failover_ns)
    }

    /// Transfers leadership, and waits until the client knows the new leader and all members follow
    /// it.
    fn transfer(&mut self) -> Result<(), SimError> {
        let (before, heard) = (self.observer.leader(), self.leader_events);
        self.wait("a leader that hands over", |scenario| {
            let leader = scenario.observer.leader();
            if leader == before {
                // A leader whose transfer fails remains leader, so the request can be repeated.
                scenario.observer.order_transfer(None);
            }
            leader.is_some() && leader != before && scenario.leader_events > heard
        })?;
        self.wait("all members to follow the next leader", |scenario| {
            scenario.all(|shown| shown.is_settled())
        })
    }

    /// Kills the leader, waits until a new leader answers a bid (client request), and restarts the
    /// old one. Returns the time from the kill to that answer.
    fn kill_leader(&mut self, sent_before_next: usize) -> Result<u64, SimError> {
        self.wait_for_followers()?;
        self.wait("a leader to kill", |scenario| {
            scenario.observer.leader().is_some()
        })?;
        let Some(leader) = self.observer.leader() else {
            return Ok(0);
        };
        let leaders = self.leader_events;
        self.kill(leader)?;
        self.let_send(sent_before_next);
        let killed_ns = self.simulation.now_ns();
        self.wait("a new leader", |scenario| scenario.leader_events > leaders)?;
        let answered = self.answered;
        self.wait("a bid answered by the new leader", |scenario| {
            scenario.answered > answered
        })?;
        let failover_ns = self.simulation.now_ns() - killed_ns;
        // Require the new leader to stay. Members restart from here on, but a majority always
        // follows it.
        self.observer.rules.keep_leader();
        self.start(leader)?;
        self.wait_for_member(leader)?;
        Ok(failover_ns)
    }

    /// Requests a cluster snapshot, and waits until the leader has taken its own.
    pub(super) fn take_snapshot(&mut self) -> Result<(), SimError> {
        let mut leader = None;
        self.wait("a leader that takes a snapshot", |scenario| {
            leader = scenario.observer.order_snapshot();
            leader.is_some()
        })?;
        let taken = |scenario: &mut Self| {
            let shown = scenario.observer.shown(leader?)?;
            Some(shown.snapshots)
        };
        let before = taken(self);
        self.wait("a snapshot", |scenario| taken(scenario) > before)
    }

    /// Kills a follower and starts it again a little later.
    fn kill_follower(&mut self) -> Result<(), SimError> {
        self.wait("a leader", |scenario| scenario.observer.leader().is_some())?;
        let leader = self.observer.leader();
        let followers: Vec<_> = (0..self.options.members)
            .filter(|member| Some(*member) != leader)
            .collect();
        let follower = followers[self.rng.usize(..followers.len())];
        self.kill(follower)?;
        let until_ns = self.simulation.now_ns() + self.rng.u64(0..3_000_000_000);
        self.pass_until(until_ns)?;
        if self.plan.has_purges {
            self.machines[follower].wipe(&mut self.simulation);
        }
        if let Some(install) = self.plan.slow_install {
            return self.install_slowly(follower, install);
        }
        self.start(follower)?;
        if self.plan.has_purges {
            self.disturb_snapshot_install(follower)?;
        }
        self.wait_for_member(follower)
    }

    pub(super) fn kill(&mut self, member: usize) -> Result<(), SimError> {
        let (steps, after_ns) = (
            self.rng.u64(0..KILL_WITHIN),
            self.rng.u64(0..POWER_WITHIN_NS),
        );
        let machine = &self.machines[member];
        // A process may exit for a restart before its machine loses power. Wait for the power
        // failure, so that it does not hit the next process.
        let mut until_ns = 0;
        match self.plan.power {
            Power::OfOne => {
                until_ns = self.simulation.now_ns() + after_ns;
                machine.lose_power_after(&mut self.simulation, after_ns);
            }
            Power::Stays | Power::OfAll => machine.kill_after(&mut self.simulation, steps),
        }
        let process = self.machines[member].process.take();
        self.wait("a kill", |scenario| {
            let is_alive = process.is_some_and(|process| scenario.simulation.is_alive(process));
            !is_alive && scenario.simulation.now_ns() >= until_ns
        })?;
        self.observer.on_kill(member);
        Ok(())
    }
}
