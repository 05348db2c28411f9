//! Fault injection in which a member with an empty disk copies and loads (installs) a large
//! snapshot over a slow link, while the others take more snapshots and purge their logs (09 §19.4
//! S).

use std::ops::Range;

use taranis_runtime::sim::{Act, Delay};

use super::Scenario;
use crate::testkit::sim::{configs, error::SimError};

/// The delay of the slow link in each direction. The copy then takes several seconds.
const DELAY_NS: Range<u64> = 30_000_000..60_000_000;
/// The time between two snapshots, which is much less than a copy takes.
const SNAPSHOT_INTERVAL_NS: Range<u64> = 500_000_000..900_000_000;
/// The time for which the member loads the snapshot. Most values exceed the heartbeat timeout.
const LOADING_NS: Range<u64> = 500_000_000..4_000_000_000;
/// With `SlowInstall::WithElections`, the leadership is transferred this many times, each time
/// after a snapshot.
const TRANSFERS: usize = 4;
/// The range of times for which the old leader's disk stalls at each leadership transfer, so that
/// the purge after its snapshot is slow.
const PURGE_NS: Range<u64> = 0..200_000_000;

/// Whether the leader changes while a member installs a snapshot over a slow link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SlowInstall {
    /// The leader stays, so the member must need at most one snapshot.
    WithOneLeader,
    /// The leadership is transferred several times while the members purge their logs.
    WithElections,
}

/// The state of a slow install while it runs.
struct Installation {
    member: usize,
    /// The number of leadership transfers that are still to come.
    transfers: usize,
    /// The number of installed snapshots whose loading has been slowed down.
    loaded: usize,
    interval_ns: u64,
    /// The time of the next snapshot.
    snapshot_ns: u64,
    /// The leader that was asked for a snapshot, and its snapshot count before that request.
    taking: Option<(usize, i64)>,
}

impl SlowInstall {
    /// Starts a member whose disk has been emptied, and has the cluster take snapshots until that
    /// member has caught up.
    pub(super) fn inject(self, scenario: &mut Scenario<'_>, member: usize) -> Result<(), SimError> {
        let delay_ns = scenario.rng.u64(DELAY_NS);
        scenario.set_delay(member, Delay::between(delay_ns, delay_ns));
        scenario.start(member)?;
        scenario.installs = 0;
        let mut installation = Installation {
            member,
            transfers: match self {
                Self::WithOneLeader => 0,
                Self::WithElections => TRANSFERS,
            },
            loaded: 0,
            interval_ns: scenario.rng.u64(SNAPSHOT_INTERVAL_NS),
            snapshot_ns: scenario.cluster.now_ns(),
            taking: None,
        };
        let goal = scenario.answered as i64;
        scenario.cluster.observer.rules.release_leader();
        let what = "a member to install a snapshot over a slow link";
        scenario.wait(what, |scenario| {
            installation.load_slowly(scenario);
            installation.order_snapshot(scenario);
            installation.order_transfer(scenario);
            let shown = scenario.cluster.observer.shown(member);
            shown.is_some_and(|shown| shown.is_settled() && shown.service.count >= goal)
        })?;
        scenario.set_delay(member, configs::world(scenario.options.seed).link.delay);
        if self == Self::WithOneLeader && scenario.installs > 1 {
            let broken = format!("member {member} installed {} snapshots", scenario.installs);
            return Err(SimError::Broken(vec![broken]));
        }
        Ok(())
    }
}

impl Installation {
    /// Stalls the process after each install, as if a service were loading its snapshot on the
    /// node's only thread.
    fn load_slowly(&mut self, scenario: &mut Scenario<'_>) {
        if std::mem::replace(&mut self.loaded, scenario.installs) < scenario.installs
            && let Some(process) = scenario.cluster.machines[self.member].process
        {
            let loading_ns = scenario.rng.u64(LOADING_NS);
            scenario
                .cluster
                .simulation
                .act(Act::Stall(process, loading_ns));
        }
    }

    fn order_snapshot(&mut self, scenario: &mut Scenario<'_>) {
        if scenario.cluster.now_ns() >= self.snapshot_ns
            && let Some(leader) = scenario.cluster.observer.order_snapshot()
        {
            self.snapshot_ns = scenario.cluster.now_ns() + self.interval_ns;
            self.taking = snapshots_of(scenario, leader).map(|before| (leader, before));
        }
    }

    /// Transfers the leadership once the leader has taken its snapshot, and stalls its disk.
    fn order_transfer(&mut self, scenario: &mut Scenario<'_>) {
        if let Some((leader, before)) = self.taking
            && self.transfers > 0
            && snapshots_of(scenario, leader) > Some(before)
            && scenario.cluster.observer.order_transfer(None).is_some()
        {
            (self.taking, self.transfers) = (None, self.transfers - 1);
            let stall_ns = scenario.rng.u64(PURGE_NS);
            let host = scenario.cluster.host(leader);
            scenario.cluster.simulation.stall_disk(host, stall_ns);
        }
    }
}

fn snapshots_of(scenario: &mut Scenario<'_>, member: usize) -> Option<i64> {
    scenario
        .cluster
        .observer
        .shown(member)
        .map(|shown| shown.snapshots)
}
