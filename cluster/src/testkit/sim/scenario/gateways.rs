//! The gateway and the consumer of a run, which work among the bids and meet every fault.

use super::Scenario;
use crate::{
    client::Cursor,
    testkit::sim::{
        error::SimError,
        features::Feature,
        workloads::gateway::{Command, GatewayControl, Refusal},
    },
};

/// The gateway may send this many orders for each answered bid, in bursts of that many bids.
const ORDERS_PER_BID: u64 = 2;
const BURST_BIDS: u64 = 8;
/// The gateway's process is replaced after this many orders.
const RESUME_EVERY: u64 = 448;
/// The length of a long fill, which exceeds the longest message on the consumer's egress.
const LONG: usize = 9_000;

/// A scenario's state of its gateway.
pub(super) struct Gateways {
    control: GatewayControl,
    may_lose_data: bool,
    allowed: u64,
}

impl Gateways {
    pub(super) const fn new(control: GatewayControl, may_lose_data: bool) -> Self {
        Self {
            control,
            may_lose_data,
            allowed: 0,
        }
    }

    fn allow(&mut self, last_id: u64) {
        if last_id > self.allowed {
            self.control.command(Command::Send(last_id, LONG));
            if last_id / RESUME_EVERY > self.allowed / RESUME_EVERY {
                self.control.command(Command::Resume);
            }
            self.allowed = last_id;
        }
    }
}

/// Returns whether the run has a gateway. The seeds with a slow purge have none, because they count on
/// the bids alone to fill a segment.
pub(super) fn is_wanted(scenario: &Scenario<'_>) -> bool {
    scenario.features.has(Feature::Gateway) && scenario.plan.slow_purge_at.is_none()
}

/// Paces the gateway by the bids, and fails if it or the consumer has found a violation.
pub(super) fn poll(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let Some(gateway) = &mut scenario.gateway else {
        return Ok(());
    };
    gateway.allow(scenario.answered as u64 / BURST_BIDS * BURST_BIDS * ORDERS_PER_BID);
    let report = gateway.control.report();
    if let Some(violation) = &report.violation {
        return Err(SimError::Broken(vec![violation.clone()]));
    }
    match report.refusal.clone() {
        None => {}
        Some(Refusal::UnknownCursor) if gateway.may_lose_data => {
            gateway.control.consume(Cursor::START, None);
        }
        // Each member may have installed a snapshot since then.
        Some(Refusal::Purged(oldest)) if report.fills.is_none() && scenario.plan.has_purges => {
            gateway.control.consume(oldest, None);
        }
        Some(refusal) => {
            let violation = format!("the consumer is refused: {refusal:?}");
            return Err(SimError::Broken(vec![violation]));
        }
    }
    Ok(())
}

/// Waits for one more order's response and fill, and then has another consumer read all fills.
pub(super) fn conclude(scenario: &mut Scenario<'_>) -> Result<(), SimError> {
    let Some(gateway) = &mut scenario.gateway else {
        return Ok(());
    };
    let last_id = gateway.allowed + 1;
    gateway.allow(last_id);
    let is_done = |scenario: &mut Scenario<'_>| {
        scenario.gateway.as_mut().is_none_or(|gateway| {
            let report = gateway.control.report();
            let consumed = report.fills.map(|(_, last)| last);
            (report.committed, report.answered, consumed) == (last_id, last_id, Some(last_id))
        })
    };
    scenario.wait("the last order's response and fill", is_done)?;
    let member_id = scenario.rng.usize(..scenario.options.members) as i32;
    if let Some(gateway) = &mut scenario.gateway {
        gateway.control.consume(Cursor::START, Some(member_id));
    }
    scenario.wait("a late consumer to catch up", is_done)
}
