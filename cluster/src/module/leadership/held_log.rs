//! Transfers the leadership when a stalled service of the leader blocks the log.
//!
//! The leader's services read the live log, so one that stops reading eventually stops all appends.
//! Another member can then continue as the leader.

use super::transfer::transfer_refusal;
use crate::module::{
    component::{Component, Due, needs},
    control::Activity,
    error::ModuleError,
    events::Event,
    log::leader::LeaderLog,
};

/// A service counts as blocking the log if it lags by more than the term length divided by this.
/// The log can be at most half a term ahead of its slowest reader.
const PART: i64 = 4;

needs! {
    struct HeldLogNeeds;
    mut: faults, outbox;
    ref: services, leader_log, log, now, control, election;
}

/// The position at which a stalled service blocks this leader's log, and the time when that began.
#[derive(Debug, Default)]
pub(crate) struct HeldLog(Option<(i64, i64)>);

impl Component for HeldLog {
    type Needs<'a> = HeldLogNeeds<'a>;

    #[inline]
    fn due(&self, _: &HeldLogNeeds<'_>) -> Due {
        Due::Periodic
    }

    /// Starts a leadership transfer once a service has blocked the log for a leader heartbeat
    /// timeout, provided that a transfer is possible.
    fn poll(&mut self, needs: &mut HeldLogNeeds<'_>) -> Result<usize, ModuleError> {
        let (election, now_ns) = (needs.election, needs.now.mono_ns);
        if !election.leads() || needs.control.has(Activity::Transfer) {
            return Ok(0);
        }
        let blocking = blocking_service(needs.leader_log, election.common().commit(), || {
            needs.services.slowest(needs.log)
        });
        let Some((end, service_id, log_position)) = blocking else {
            self.0 = None;
            return Ok(0);
        };
        // Any progress restarts the timeout, so a service that is merely slow causes no transfer.
        let held = self.0.filter(|(before, _)| *before == end);
        let (_, since_ns) = *self.0.insert(held.unwrap_or((end, now_ns)));
        let waited_ns = now_ns.saturating_sub(since_ns);
        if waited_ns < election.settings().leader_heartbeat_timeout_ns
            || transfer_refusal(None, election, needs.control, now_ns).is_some()
        {
            return Ok(0);
        }
        self.0 = None;
        needs.faults.report(ModuleError::LogHeld {
            service_id,
            log_position,
            waited_ms: waited_ns / 1_000_000,
        });
        needs.outbox.publish(Event::LogBlocked);
        Ok(1)
    }

    fn on_election(&mut self, _: i64, _: &mut HeldLogNeeds<'_>) {
        self.0 = None;
    }
}

/// Returns the log's position, and the id and position of the service that blocks it, if any.
/// `slowest` finds the service that is furthest behind.
pub(crate) fn blocking_service(
    log: &LeaderLog,
    commit: i64,
    slowest: impl FnOnce() -> Option<(i32, i64)>,
) -> Option<(i64, i32, i64)> {
    let (position, publication) = (log.position()?, log.publication()?);
    if publication.available_window()? > 0 {
        return None;
    }
    let term_length = i64::from(publication.shape().term_length());
    let (service_id, at) = slowest()?;
    // A service may only read up to the commit position. Beyond that, the log waits for followers.
    let is_behind = commit.saturating_sub(at) > term_length / PART;
    is_behind.then_some((position, service_id, at))
}
