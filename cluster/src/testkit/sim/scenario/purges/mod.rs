//! The part of the scenario in which members purge most of their log, and one member then rejoins
//! with an empty disk (09 §19.4 S).

pub(super) mod slow;

use taranis_runtime::config::{Bytes, Nanos};

use super::Scenario;
use crate::{
    node::NodeSettings,
    testkit::sim::{error::SimError, plan::Power},
};

/// The smallest term and segment lengths, so that the bids of a run fill several of each.
const TERM: &str = "aeron:udp?term-length=64k";
const SEGMENT: Bytes = Bytes(64 << 10);
/// In most runs, a member with an empty disk has rejoined within this time.
const SNAPSHOT_INSTALL_NS: u64 = 1_500_000_000;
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

/// Takes snapshots until the one that was newest before this call is the oldest that is retained.
/// The members then purge the log before it.
pub(super) fn purge_logs(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    (1..KEPT).try_for_each(|_| scenario.take_snapshot())
}

/// A kill while a member with an empty disk installs a snapshot.
pub(super) struct DisturbedInstall {
    /// The member with the empty disk.
    pub(super) wiped: usize,
}

impl DisturbedInstall {
    /// Kills and restarts either the member that is installing a snapshot or the leader. The leader
    /// is spared if kills are power failures, because it must not lose unsynced data while another
    /// member has an empty disk.
    pub(super) fn inject(self, scenario: &mut Scenario<'_>) -> Result<(), SimError> {
        let until_ns = scenario.cluster.now_ns() + scenario.rng.u64(0..SNAPSHOT_INSTALL_NS);
        scenario.pass_until(until_ns)?;
        let is_leaders_turn = scenario.plan.power != Power::OfOne && scenario.rng.bool();
        let leader = scenario
            .cluster
            .observer
            .leader()
            .filter(|_| is_leaders_turn);
        scenario.cluster.observer.rules.release_leader();
        let killed = leader.unwrap_or(self.wiped);
        scenario.kill(killed)?;
        scenario.start(killed)?;
        scenario.wait("all members to be in one term again", |scenario| {
            scenario.all(|shown| shown.is_settled())
        })?;
        scenario.cluster.observer.rules.keep_leader();
        Ok(())
    }
}
