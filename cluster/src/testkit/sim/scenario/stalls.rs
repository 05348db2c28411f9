//! Fault injection in which the leader stays in contact with all members, but cannot commit.

use super::Scenario;
use crate::testkit::sim::{
    checks::stall_check::REPORT_NS, error::SimError, options::Options, plan::Plan,
};

/// The length of the stall. The driver samples the log's position only once per second.
const STALL_NS: u64 = REPORT_NS + 1_500_000_000;

/// Returns whether this seed has a stall. Seeds in which the client pauses reading do not, because
/// both faults would use the client's first bids.
pub(super) const fn has_stall(options: &Options, plan: &Plan) -> bool {
    options.seed % 13 == 10 && plan.deaf.is_none() && options.members > 2
}

/// Stalls the leader's disk at the start of a run, while its process goes on.
pub(super) fn inject(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let allowed = scenario.allowed;
    scenario.serve("the first bid", 1)?;
    let (leader, _) = scenario.leader_and_follower()?;
    let (host, now_ns) = (scenario.cluster.host(leader), scenario.cluster.now_ns());
    scenario.cluster.simulation.stall_disk(host, STALL_NS);
    scenario.let_send(allowed);
    scenario.pass_until(now_ns + STALL_NS)?;
    scenario.wait_for_all("all members to go on after a stall")
}
