//! The failures that the demo injects, and the snapshots that it takes.

use std::time::Duration;

use taranis_runtime::clock::Now;

use super::{
    error::DemoError,
    load::Load,
    nodes::{configs::SNAPSHOTS_KEPT, supervisor::since_ms, views::NodeCounters},
    report::{Report, millis},
};
use crate::admin::{
    local::{self, AdminCommand},
    output::grouped,
};

/// The timeout for a snapshot. It must be shorter than the driver timeout, because this process's
/// driver does not run during the wait.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the log to be purged. A short log may never be purged.
const PURGE_NS: i64 = 1_000_000_000;

impl Load<'_> {
    /// Waits until all nodes have joined, then kills the leader, restarts it and waits for it to catch up.
    pub(super) fn kill_and_restart(&mut self, report: &mut Report) -> Result<(), DemoError> {
        let killed = self.work_until("all nodes to join the cluster", |load| {
            let leader = load.leader();
            let are_there = load.supervisor.have_all_joined()
                && load.supervisor.read_counters(leader).is_leader();
            are_there.then_some(leader)
        })?;
        report.killed = killed;
        self.kill_leader(killed, report)?;
        let began_ns = Now::read().mono_ns;
        self.supervisor.restart(killed)?;
        self.supervisor
            .print_event(&format!("node {killed} restarted with its existing files"))?;
        let mut leader = NodeCounters::default();
        self.work_until("the killed node to catch up", |load| {
            let shown = load.supervisor.read_counters(killed);
            let has_caught_up = shown.has_caught_up(&leader);
            leader = load.supervisor.read_counters(load.leader());
            has_caught_up.then_some(())
        })?;
        report.catchup_ms = since_ms(began_ns);
        self.supervisor.print_event(&format!(
            "node {killed} caught up in {}",
            millis(report.catchup_ms)
        ))
    }

    /// Kills the leader to simulate a crash, and returns once a new leader has committed a bid.
    fn kill_leader(&mut self, killed: usize, report: &mut Report) -> Result<(), DemoError> {
        let answered = grouped(self.bids.acknowledged() as u64);
        let began_ns = Now::read().mono_ns;
        self.supervisor.nodes.kill(killed)?;
        self.bids.on_leader_lost();
        self.bids.hold_from(self.bids.count());
        (self.is_disturbed, self.is_leaderless) = (true, true);
        self.supervisor.print_event(&format!(
            "{answered} bids answered; node {killed}, the leader, was killed"
        ))?;
        // The dead leader's counters are still readable. The bids that it applied were committed
        // before the kill.
        let applied = self
            .supervisor
            .read_counters(killed)
            .service
            .map_or(0, |service| service.count);
        let before = applied.max(self.newest);
        self.work_until("a bid to be committed by a new leader", |load| {
            (load.newest > before && load.leader() != killed).then_some(())
        })?;
        report.failover_ms = since_ms(began_ns);
        self.is_leaderless = false;
        report.second_leader = self.leader();
        self.supervisor.print_event(&format!(
            "node {} is the new leader; first new bid committed {} after the kill",
            report.second_leader,
            millis(report.failover_ms)
        ))
    }

    /// Takes snapshots, then deletes a follower's files and waits for it to recover. The snapshots
    /// let the other nodes purge the start of their logs, if the run has filled whole segments.
    pub(super) fn wipe_follower(&mut self, report: &mut Report) -> Result<(), DemoError> {
        let leader = self.leader();
        for _ in 0..SNAPSHOTS_KEPT {
            self.take_snapshot()?;
        }
        let deadline_ns = Now::read().mono_ns + PURGE_NS;
        report.is_from_snapshot = self.work_until("the log to be purged", |load| {
            let is_purged = !load.supervisor.nodes.has_first_segment(leader);
            (is_purged || Now::read().mono_ns > deadline_ns).then_some(is_purged)
        })?;
        let mut members = self.supervisor.members.iter().copied();
        let wiped = members.find(|it| *it != leader).unwrap_or(leader);
        self.supervisor.nodes.kill(wiped)?;
        self.supervisor.nodes.wipe(wiped)?;
        self.supervisor.print_event(&format!(
            "node {wiped} was killed and its files were deleted"
        ))?;
        let began_ns = Now::read().mono_ns;
        self.supervisor.restart(wiped)?;
        self.work_until("the wiped node to recover", |load| {
            load.supervisor.views[wiped].reopen();
            let (shown, leader) = (
                load.supervisor.read_counters(wiped),
                load.supervisor.read_counters(leader),
            );
            (shown.has_caught_up(&leader) && load.supervisor.have_all_joined()).then_some(())
        })?;
        (report.wiped, report.healing_ms) = (wiped, since_ms(began_ns));
        let (took, source) = (millis(report.healing_ms), report.source());
        self.supervisor
            .print_event(&format!("node {wiped} recovered in {took} from {source}"))
    }

    /// Asks the leader to take a snapshot and waits for it. Clients, including this one, pause
    /// briefly.
    pub(super) fn take_snapshot(&mut self) -> Result<(), DemoError> {
        let aeron_dir = &self.supervisor.views[self.leader()].aeron_dir;
        let node = local::Member::find(aeron_dir, None)?;
        let outcome = node.command(AdminCommand::Snapshot, SNAPSHOT_TIMEOUT)?;
        self.supervisor.print_event(&outcome)
    }
}
