//! Fault injection that sets one member's wall clock wrong for a while.

use taranis_runtime::sim::Act;

use super::Scenario;
use crate::testkit::sim::error::SimError;

const MILLISECOND_NS: i64 = 1_000_000;
/// The base 2 logarithm of the largest step in milliseconds, which is a day and a half.
const STEP_BITS: u32 = 27;
/// The clock is corrected within this time.
const WRONG_NS: u64 = 3_000_000_000;

/// Steps the clock of the leader or a follower forward or back, while the client sends requests
/// (bids) up to a total of `bids`. No election may follow, and the bids' timers must still fire.
pub(super) fn step(scenario: &mut Scenario<'_>, bids: usize) -> Result<(), SimError> {
    let (leader, follower) = scenario.leader_and_follower()?;
    let rng = &mut scenario.rng;
    let host = scenario
        .cluster
        .host(if rng.u8(..4) == 0 { follower } else { leader });
    let by_ns = (MILLISECOND_NS << rng.u32(..=STEP_BITS)) * if rng.bool() { 1 } else { -1 };
    let wrong_ns = rng.u64(1..WRONG_NS);
    let until_ns = scenario.cluster.now_ns() + wrong_ns;
    scenario.cluster.observer.rules.keep_leader();
    scenario.cluster.simulation.act(Act::StepEpoch(host, by_ns));
    scenario
        .cluster
        .simulation
        .plan(wrong_ns, Act::StepEpoch(host, -by_ns));
    scenario.serve("bids while a clock is wrong", bids)?;
    scenario.pass_until(until_ns)?;
    scenario.wait("the timers from while a clock was wrong", |scenario| {
        scenario.all(|shown| shown.timer_workload.left == 0)
    })
}
