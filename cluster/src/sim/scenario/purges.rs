//! The part of the scenario in which members purge most of their log, and one member then rejoins
//! with an empty disk (09 §19.4 S).

use taranis_runtime::config::{Bytes, Nanos};

use super::Scenario;
use crate::{
    node::NodeSettings,
    sim::{error::SimError, leaks::leaked_recordings, plan::Power},
};

/// The smallest term and segment lengths, so that the bids of a run fill several of each.
const TERM: &str = "aeron:udp?term-length=64k";
const SEGMENT: Bytes = Bytes(64 << 10);
/// In most runs, a member with an empty disk has rejoined within this time.
const SNAPSHOT_INSTALL_NS: u64 = 1_500_000_000;
/// Members have this time after their last snapshot to delete what they do not need.
const CLEAN_UP_NS: u64 = 5_000_000_000;
const LEAK_CHECK_INTERVAL_NS: u64 = 100_000_000;
/// The number of snapshots that a member retains.
const KEPT: usize = 2;

/// Uses small segments, so that segment files are often filled, synced and created.
pub(super) fn shorten_segments(settings: &mut NodeSettings) {
    settings.archive.storage.segment_file_length = SEGMENT;
    settings.cluster.context.log_channel = TERM.to_owned();
}

/// Retains only two snapshots and the log from the older one on, and purges without delay.
pub(super) fn keep_little(settings: &mut NodeSettings) {
    settings.cluster.context.purge_delay = Nanos(0);
    settings.cluster.context.snapshots_kept = KEPT;
}

impl Scenario<'_> {
    /// Takes snapshots until the one that was newest before this call is the oldest that is
    /// retained. The members then purge the log before it.
    pub(super) fn purge_logs(&mut self) -> Result<(), SimError> {
        (1..KEPT).try_for_each(|_| self.take_snapshot())
    }

    /// Kills and restarts either the member that is installing a snapshot or the leader. The leader
    /// is spared if kills are power failures, because it must not lose unsynced data while another
    /// member has an empty disk.
    pub(super) fn disturb_snapshot_install(&mut self, wiped: usize) -> Result<(), SimError> {
        let until_ns = self.simulation.now_ns() + self.rng.u64(0..SNAPSHOT_INSTALL_NS);
        self.pass_until(until_ns)?;
        let is_leaders_turn = self.plan.power != Power::OfOne && self.rng.bool();
        let leader = self.observer.leader().filter(|_| is_leaders_turn);
        self.observer.rules.release_leader();
        let killed = leader.unwrap_or(wiped);
        self.kill(killed)?;
        self.start(killed)?;
        self.wait("all members to be in one term again", |scenario| {
            scenario.all(|shown| shown.is_settled())
        })?;
        self.observer.rules.keep_leader();
        Ok(())
    }

    /// Waits until the archives contain only recordings that their members' recording logs name.
    /// A service may finish its part of an abandoned snapshot late, so the members take one more.
    pub(super) fn check_leaks(&mut self) -> Result<(), SimError> {
        self.take_snapshot()?;
        let deadline_ns = self.simulation.now_ns() + CLEAN_UP_NS;
        loop {
            self.pass_until(self.simulation.now_ns() + LEAK_CHECK_INTERVAL_NS)?;
            let leaks = (0..self.options.members).flat_map(|member| {
                let (host, checksum) = (self.machines[member].host, self.checksum_of(member));
                let leaked = leaked_recordings(&self.simulation, host, checksum).into_iter();
                leaked.map(move |recording| format!("member {member} has leaked {recording}"))
            });
            let leaks: Vec<_> = leaks.collect();
            if leaks.is_empty() {
                return Ok(());
            }
            if self.simulation.now_ns() > deadline_ns {
                return Err(SimError::Broken(leaks));
            }
        }
    }

    /// Restarts the members that have exited in order to start from an installed snapshot.
    pub(super) fn restart_after_install(&mut self) -> Result<(), SimError> {
        for member in 0..self.options.members {
            let machine = &mut self.machines[member];
            let has_ended = machine.process.is_some() && !machine.is_alive(&self.simulation);
            if has_ended && machine.needs_restart() {
                machine.process = None;
                self.installs += 1;
                self.observer.on_kill(member);
                self.start(member)?;
            }
        }
        Ok(())
    }
}
