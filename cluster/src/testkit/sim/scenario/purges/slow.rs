//! Fault injection in which a follower's election ends while its archive purges the log. That
//! member then becomes the leader of a member with an empty disk, and must know that it has to
//! offer a snapshot (09 §19.4 S).
//!
//! An archive extends a recording only after its purges have finished, so the purge must begin late
//! in the election. The scenario arranges that by having the follower take a snapshot while it
//! catches up over a slow link. The purge must also be the follower's first, because after an
//! earlier one it would offer a snapshot anyway.

use std::ops::Range;

use taranis_runtime::sim::Delay;

use super::Scenario;
use crate::testkit::sim::{configs, error::SimError, options::Options, plan::Plan};

/// The delay of the follower's links. Joining the live log then takes longer than a snapshot.
const DELAY_NS: Range<u64> = 30_000_000..60_000_000;
/// The follower's disk is slow for the writes that begin within this time after its snapshot.
const WINDOW_NS: u64 = 20_000_000;
/// The duration of a slow write to the follower's disk, which is longer than the rest of the
/// election.
const WRITE_NS: Range<u64> = 1_000_000_000..3_000_000_000;

/// A first purge that outlasts a follower's election.
pub(crate) struct SlowPurge {
    /// The number of bids (client requests) that are answered before it.
    bids: usize,
}

impl SlowPurge {
    /// Returns this seed's slow purge, if it has one.
    pub(crate) fn of(options: &Options, plan: &Plan) -> Option<Self> {
        let bids = plan.slow_purge_at.filter(|_| options.members == 3)?;
        Some(Self { bids })
    }

    /// Makes a follower's election end during its first purge. No snapshot may have been taken
    /// before.
    pub(crate) fn inject(self, scenario: &mut Scenario<'_>) -> Result<(), SimError> {
        let allowed = scenario.allowed;
        scenario.serve("bids that fill a segment", self.bids)?;
        scenario.wait("all members to be idle", |scenario| {
            scenario.all(|shown| shown.is_settled() && shown.timer_workload.left == 0)
        })?;
        let (leader, follower) = scenario.leader_and_follower()?;
        scenario.take_snapshot()?;
        scenario.wait("all members to have the first snapshot", |scenario| {
            scenario.all(|shown| shown.snapshots > 0)
        })?;
        scenario.kill(follower)?;
        scenario.take_snapshot()?;
        Self::rejoin(scenario, follower)?;

        scenario.wait("the member that has purged to lead", |scenario| {
            let leads = scenario.cluster.observer.leader() == Some(follower);
            if !leads {
                scenario
                    .cluster
                    .observer
                    .order_transfer(Some(follower as i32));
            }
            leads
        })?;
        scenario.wait_for_followers()?;
        scenario.kill(leader)?;
        scenario.cluster.wipe(leader);
        scenario.start(leader)?;
        scenario.wait_for_all("a wiped member to be offered a snapshot")?;
        scenario.let_send(allowed);
        Ok(())
    }

    fn rejoin(scenario: &mut Scenario<'_>, member: usize) -> Result<(), SimError> {
        let (delay_ns, write_ns) = (scenario.rng.u64(DELAY_NS), scenario.rng.u64(WRITE_NS));
        scenario.set_delay(member, Delay::between(delay_ns, delay_ns));
        scenario.start(member)?;
        scenario.wait(
            "a follower to take the snapshot that it missed",
            |scenario| {
                let shown = scenario.cluster.observer.shown(member);
                shown.is_some_and(|shown| shown.snapshots > 0 || shown.is_settled())
            },
        )?;
        let (host, now_ns) = (scenario.cluster.host(member), scenario.cluster.now_ns());
        scenario.cluster.simulation.stall_disk(host, write_ns);
        scenario.pass_until(now_ns + WINDOW_NS)?;
        // End the stall. Writes that began during it still complete late.
        scenario.cluster.simulation.stall_disk(host, 0);
        scenario.pass_until(now_ns + write_ns)?;
        scenario.set_delay(member, configs::world(scenario.options.seed).link.delay);
        scenario.wait_for_followers()
    }
}
