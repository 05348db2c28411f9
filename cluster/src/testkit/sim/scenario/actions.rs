//! The actions on members that several faults use, and the check for leaked recordings.

use taranis_runtime::sim::Delay;

use super::{POWER_WITHIN_NS, Scenario};
use crate::testkit::sim::{
    checks::leaks::leaked_recordings, configs, error::SimError, plan::Power,
};

/// A process is killed within this many of its simulation steps.
const KILL_WITHIN: u64 = 400;
/// Members have this time after their last snapshot to delete what they do not need.
const CLEAN_UP_NS: u64 = 5_000_000_000;
const LEAK_CHECK_INTERVAL_NS: u64 = 100_000_000;

impl Scenario<'_> {
    /// Kills a member's process or cuts its power, as the plan says, and waits until it is dead.
    pub(super) fn kill(&mut self, member: usize) -> Result<(), SimError> {
        let (steps, after_ns) = (
            self.rng.u64(0..KILL_WITHIN),
            self.rng.u64(0..POWER_WITHIN_NS),
        );
        let machine = &self.cluster.machines[member];
        // A process may exit for a restart before its machine loses power. Wait for the power
        // failure, so that it does not hit the next process.
        let mut until_ns = 0;
        match self.plan.power {
            Power::OfOne => {
                until_ns = self.cluster.now_ns() + after_ns;
                machine.lose_power_after(&mut self.cluster.simulation, after_ns);
            }
            Power::Stays | Power::OfAll => machine.kill_after(&mut self.cluster.simulation, steps),
        }
        let process = self.cluster.machines[member].process.take();
        self.wait("a kill", |scenario| {
            let is_alive =
                process.is_some_and(|process| scenario.cluster.simulation.is_alive(process));
            !is_alive && scenario.cluster.now_ns() >= until_ns
        })?;
        self.cluster.observer.on_kill(member);
        Ok(())
    }

    /// Requests a cluster snapshot, and waits until the leader has taken its own.
    pub(super) fn take_snapshot(&mut self) -> Result<(), SimError> {
        let mut leader = None;
        self.wait("a leader that takes a snapshot", |scenario| {
            leader = scenario.cluster.observer.order_snapshot();
            leader.is_some()
        })?;
        let taken = |scenario: &mut Self| {
            let shown = scenario.cluster.observer.shown(leader?)?;
            Some(shown.snapshots)
        };
        let before = taken(self);
        self.wait("a snapshot", |scenario| taken(scenario) > before)
    }

    /// Sets the delay between a member and the other members.
    pub(super) fn set_delay(&mut self, member: usize, delay: Delay) {
        let mut link = configs::world(self.options.seed).link;
        link.delay = delay;
        let host = self.cluster.host(member);
        for other in (0..self.options.members).filter(|other| *other != member) {
            let other = self.cluster.host(other);
            self.cluster.simulation.set_link(host, other, link.clone());
            self.cluster.simulation.set_link(other, host, link.clone());
        }
    }

    /// Restarts the members that have exited in order to start from an installed snapshot.
    pub(super) fn restart_after_install(&mut self) -> Result<(), SimError> {
        for member in 0..self.options.members {
            let machine = &mut self.cluster.machines[member];
            let has_ended =
                machine.process.is_some() && !machine.is_alive(&self.cluster.simulation);
            if has_ended && machine.needs_restart() {
                machine.process = None;
                self.installs += 1;
                self.cluster.observer.on_kill(member);
                self.start(member)?;
            }
        }
        Ok(())
    }

    /// Waits until the archives contain only recordings that their members' recording logs name.
    /// A service may finish its part of an abandoned snapshot late, so the members take one more.
    pub(super) fn check_leaks(&mut self) -> Result<(), SimError> {
        self.take_snapshot()?;
        let deadline_ns = self.cluster.now_ns() + CLEAN_UP_NS;
        loop {
            self.pass_until(self.cluster.now_ns() + LEAK_CHECK_INTERVAL_NS)?;
            let leaks = (0..self.options.members).flat_map(|member| {
                let (host, checksum) = (self.cluster.host(member), self.checksum_of(member));
                let leaked =
                    leaked_recordings(&self.cluster.simulation, host, checksum).into_iter();
                leaked.map(move |recording| format!("member {member} has leaked {recording}"))
            });
            let leaks: Vec<_> = leaks.collect();
            if leaks.is_empty() {
                return Ok(());
            }
            if self.cluster.now_ns() > deadline_ns {
                return Err(SimError::Broken(leaks));
            }
        }
    }
}
