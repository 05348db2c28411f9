//! The exactly-once client of a run, which sends its requests among the bids and meets every fault.

use super::Scenario;
use crate::testkit::sim::{
    error::SimError, features::Feature, workloads::tally_client::TallyOptions,
};

/// The client may send one request for this many answered bids.
const BIDS_PER_REQUEST: usize = 2;

/// Returns how the client of this run behaves, if the run has one. The seeds with a slow purge have
/// none, because they count on the bids alone to fill a segment.
pub(super) fn options(scenario: &Scenario<'_>) -> Option<TallyOptions> {
    let Scenario { plan, bug, .. } = scenario;
    let has_client = scenario.features.has(Feature::ExactlyOnce) && plan.slow_purge_at.is_none();
    has_client.then_some(TallyOptions {
        is_exactly_once: bug.is_none(),
        may_lose_data: may_lose_data(scenario),
    })
}

/// Returns whether a power failure in this run may lose committed messages.
pub(super) fn may_lose_data(scenario: &Scenario<'_>) -> bool {
    let Scenario { plan, features, .. } = scenario;
    (plan.blackout.is_some() || features.has(Feature::WrongDisk)) && plan.sync_level() == 0
}

/// Paces the client by the bids, and fails if it has found a violation.
pub(super) fn poll(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let Some(client) = &mut scenario.tally else {
        return Ok(());
    };
    client.allow((scenario.answered / BIDS_PER_REQUEST) as i64);
    let violation = client.progress().violation.clone();
    violation.map_or(Ok(()), |it| Err(SimError::Broken(vec![it])))
}

/// Waits for one more answer, which accounts for all earlier requests.
pub(super) fn conclude(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let Some(client) = &mut scenario.tally else {
        return Ok(());
    };
    let before = client.progress().answered;
    scenario.wait("a last exactly-once request to be answered", |scenario| {
        scenario.tally.as_mut().is_none_or(|client| {
            let progress = client.progress().clone();
            client.allow(progress.ended + 1);
            progress.answered > before
        })
    })
}
