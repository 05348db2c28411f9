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
use crate::sim::{configs, error::SimError};

/// The delay of the follower's links. Joining the live log then takes longer than a snapshot.
const DELAY_NS: Range<u64> = 30_000_000..60_000_000;
/// The follower's disk is slow for the writes that begin within this time after its snapshot.
const WINDOW_NS: u64 = 20_000_000;
/// The duration of a slow write to the follower's disk, which is longer than the rest of the
/// election.
const WRITE_NS: Range<u64> = 1_000_000_000..3_000_000_000;

impl Scenario<'_> {
    /// Makes a follower's election end during its first purge, if the seed's plan asks for that. No
    /// snapshot may have been taken before.
    pub(super) fn end_election_during_purge(&mut self) -> Result<(), SimError> {
        let Some(bids) = self
            .plan
            .slow_purge_at
            .filter(|_| self.options.members == 3)
        else {
            return Ok(());
        };
        let allowed = self.allowed;
        self.serve("bids that fill a segment", bids)?;
        self.wait("all members to be idle", |scenario| {
            scenario.all(|shown| shown.is_settled() && shown.timer_workload.left == 0)
        })?;
        let (leader, follower) = self.leader_and_follower()?;
        self.take_snapshot()?;
        self.wait("all members to have the first snapshot", |scenario| {
            scenario.all(|shown| shown.snapshots > 0)
        })?;
        self.kill(follower)?;
        self.take_snapshot()?;
        self.rejoin_with_slow_purge(follower)?;

        self.wait("the member that has purged to lead", |scenario| {
            let leads = scenario.observer.leader() == Some(follower);
            if !leads {
                scenario.observer.order_transfer(Some(follower as i32));
            }
            leads
        })?;
        self.wait_for_followers()?;
        self.kill(leader)?;
        self.machines[leader].wipe(&mut self.simulation);
        self.start(leader)?;
        self.wait_for_all("a wiped member to be offered a snapshot")?;
        self.let_send(allowed);
        Ok(())
    }

    fn rejoin_with_slow_purge(&mut self, member: usize) -> Result<(), SimError> {
        let (delay_ns, write_ns) = (self.rng.u64(DELAY_NS), self.rng.u64(WRITE_NS));
        self.set_delay(member, Delay::between(delay_ns, delay_ns));
        self.start(member)?;
        self.wait(
            "a follower to take the snapshot that it missed",
            |scenario| {
                let shown = scenario.observer.shown(member);
                shown.is_some_and(|shown| shown.snapshots > 0 || shown.is_settled())
            },
        )?;
        let (host, now_ns) = (self.machines[member].host, self.simulation.now_ns());
        self.simulation.stall_disk(host, write_ns);
        self.pass_until(now_ns + WINDOW_NS)?;
        // End the stall. Writes that began during it still complete late.
        self.simulation.stall_disk(host, 0);
        self.pass_until(now_ns + write_ns)?;
        self.set_delay(member, configs::world(self.options.seed).link.delay);
        self.wait_for_followers()
    }
}
