//! Fault injection that makes a follower miss more of the live log than its leader can retransmit,
//! which is called an overrun.

use taranis_runtime::sim::Act;

use super::Scenario;
use crate::{
    node::NodeSettings,
    testkit::sim::{error::SimError, options::Options, plan::Plan},
};

/// The follower must have caught up within this time. That leaves room for lost datagrams, and is
/// half of the time after which its image would time out.
const CATCH_UP_NS: u64 = 5_000_000_000;

/// The overrun of a follower at the start of a run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Overrun {
    /// The number of bids (client requests) that are answered before the link is restored.
    bids: usize,
}

impl Overrun {
    /// Returns this seed's overrun, if it has one. Seeds in which the client pauses reading do not,
    /// because both faults would use the client's first bids.
    pub(super) fn of(options: &Options, plan: &Plan) -> Option<Self> {
        let has_one = options.seed.is_multiple_of(3) && plan.deaf.is_none() && options.members > 2;
        has_one.then_some(Self {
            bids: options.bids / 6,
        })
    }

    /// Shrinks the log's term buffers, so that a few hundred bids fill one.
    pub(super) fn shorten_log_terms(settings: &mut NodeSettings) {
        "aeron:udp?term-length=64k".clone_into(&mut settings.cluster.context.log_channel);
    }

    /// Cuts the link from the leader to a follower while the first sixth of the bids is answered.
    /// That usually takes less than a heartbeat timeout, so the follower keeps its leader.
    pub(super) fn inject(self, scenario: &mut Scenario<'_>) -> Result<(), SimError> {
        let allowed = scenario.allowed;
        scenario.serve("the first bid", 1)?;
        let (leader, follower) = scenario.leader_and_follower()?;
        let (from, to) = (
            scenario.cluster.host(leader),
            scenario.cluster.host(follower),
        );
        scenario.cluster.simulation.act(Act::Cut(from, to));
        scenario.serve("bids that a follower misses", self.bids)?;
        scenario.cluster.simulation.act(Act::Heal(from, to));

        let healed_ns = scenario.cluster.now_ns();
        scenario.wait_for_all("an overrun follower to catch up")?;
        let took_ns = scenario.cluster.now_ns() - healed_ns;
        if took_ns > CATCH_UP_NS {
            return Err(SimError::Broken(vec![format!(
                "member {follower} was overrun and needed {} ms to catch up; the limit is {} ms",
                took_ns / 1_000_000,
                CATCH_UP_NS / 1_000_000
            )]));
        }
        scenario.let_send(allowed);
        Ok(())
    }
}
