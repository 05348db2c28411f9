//! Fault injection that makes a follower miss more of the live log than its leader can retransmit,
//! which is called an overrun.

use taranis_runtime::sim::Act;

use super::Scenario;
use crate::{node::NodeSettings, sim::error::SimError};

/// The follower must have caught up within this time. That leaves room for lost datagrams, and is
/// half of the time after which its image would time out.
const CATCH_UP_NS: u64 = 5_000_000_000;

impl Scenario<'_> {
    /// Returns whether this seed injects an overrun. Seeds in which the client pauses reading do
    /// not, because both faults would use the client's first requests (bids).
    fn has_overrun(&self) -> bool {
        self.options.seed.is_multiple_of(3) && self.plan.deaf.is_none() && self.options.members > 2
    }

    /// Shrinks the log's term buffers in seeds with an overrun, so that a few hundred bids fill
    /// one.
    pub(super) fn shorten_log_terms(&self, settings: &mut NodeSettings) {
        if self.has_overrun() {
            "aeron:udp?term-length=64k".clone_into(&mut settings.cluster.context.log_channel);
        }
    }

    /// Cuts the link from the leader to a follower while the first sixth of the bids is answered.
    /// That usually takes less than a heartbeat timeout, so the follower keeps its leader.
    pub(super) fn overrun_follower(&mut self) -> Result<(), SimError> {
        if !self.has_overrun() {
            return Ok(());
        }
        let allowed = self.allowed;
        self.serve("the first bid", 1)?;
        let (leader, follower) = self.leader_and_follower()?;
        let (from, to) = (self.machines[leader].host, self.machines[follower].host);
        self.simulation.act(Act::Cut(from, to));
        self.serve("bids that a follower misses", self.options.bids / 6)?;
        self.simulation.act(Act::Heal(from, to));

        let healed_ns = self.simulation.now_ns();
        self.wait_for_all("an overrun follower to catch up")?;
        let took_ns = self.simulation.now_ns() - healed_ns;
        if took_ns > CATCH_UP_NS {
            return Err(SimError::Broken(vec![format!(
                "member {follower} was overrun and needed {} ms to catch up; the limit is {} ms",
                took_ns / 1_000_000,
                CATCH_UP_NS / 1_000_000
            )]));
        }
        self.let_send(allowed);
        Ok(())
    }
}
