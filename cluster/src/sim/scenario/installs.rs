//! Fault injection in which a member with an empty disk copies and loads (installs) a large
//! snapshot over a slow link, while the others take more snapshots and purge their logs (09 §19.4
//! S).

use std::ops::Range;

use taranis_runtime::sim::{Act, Delay};

use super::Scenario;
use crate::sim::{configs, error::SimError};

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
pub(in crate::sim) enum SlowInstall {
    /// The leader stays, so the member must need at most one snapshot.
    WithOneLeader,
    /// The leadership is transferred several times while the members purge their logs.
    WithElections,
}

impl Scenario<'_> {
    /// Starts a member whose disk has been emptied, and has the cluster take snapshots until that
    /// member has caught up.
    pub(super) fn install_slowly(
        &mut self,
        member: usize,
        install: SlowInstall,
    ) -> Result<(), SimError> {
        let delay_ns = self.rng.u64(DELAY_NS);
        self.set_delay(member, Delay::between(delay_ns, delay_ns));
        self.start(member)?;
        self.installs = 0;
        let mut transfers = match install {
            SlowInstall::WithOneLeader => 0,
            SlowInstall::WithElections => TRANSFERS,
        };
        let (goal, mut loaded) = (self.answered as i64, 0);
        let interval_ns = self.rng.u64(SNAPSHOT_INTERVAL_NS);
        let mut snapshot_ns = self.simulation.now_ns();
        // The leader that was asked for a snapshot, and its snapshot count before that request.
        let mut taking = None;
        self.observer.rules.release_leader();
        self.wait(
            "a member to install a snapshot over a slow link",
            |scenario| {
                if std::mem::replace(&mut loaded, scenario.installs) < scenario.installs {
                    scenario.load_slowly(member);
                }
                if scenario.simulation.now_ns() >= snapshot_ns
                    && let Some(leader) = scenario.observer.order_snapshot()
                {
                    snapshot_ns = scenario.simulation.now_ns() + interval_ns;
                    taking = scenario.snapshots_of(leader).map(|before| (leader, before));
                }
                if let Some((leader, before)) = taking
                    && transfers > 0
                    && scenario.snapshots_of(leader) > Some(before)
                    && scenario.observer.order_transfer(None).is_some()
                {
                    (taking, transfers) = (None, transfers - 1);
                    let stall_ns = scenario.rng.u64(PURGE_NS);
                    let host = scenario.machines[leader].host;
                    scenario.simulation.stall_disk(host, stall_ns);
                }
                let shown = scenario.observer.shown(member);
                shown.is_some_and(|shown| shown.is_settled() && shown.service.count >= goal)
            },
        )?;
        self.set_delay(member, configs::world(self.options.seed).link.delay);
        if install == SlowInstall::WithOneLeader && self.installs > 1 {
            let broken = format!("member {member} installed {} snapshots", self.installs);
            return Err(SimError::Broken(vec![broken]));
        }
        Ok(())
    }

    fn snapshots_of(&mut self, member: usize) -> Option<i64> {
        self.observer.shown(member).map(|shown| shown.snapshots)
    }

    /// Stalls the process, as if a service were loading its snapshot on the node's only thread.
    fn load_slowly(&mut self, member: usize) {
        if let Some(process) = self.machines[member].process {
            let loading_ns = self.rng.u64(LOADING_NS);
            self.simulation.act(Act::Stall(process, loading_ns));
        }
    }

    /// Sets the delay between a member and the other members.
    pub(super) fn set_delay(&mut self, member: usize, delay: Delay) {
        let mut link = configs::world(self.options.seed).link;
        link.delay = delay;
        let host = self.machines[member].host;
        for other in (0..self.options.members).filter(|other| *other != member) {
            let other = self.machines[other].host;
            self.simulation.set_link(host, other, link.clone());
            self.simulation.set_link(other, host, link.clone());
        }
    }
}
