//! Transfers the leadership when a stalled service of the leader blocks the log.
//!
//! The leader's services read the live log, so one that stops reading eventually stops all appends.
//! Another member can then continue as the leader.

use super::{error::ModuleError, member::Member};

/// A service counts as blocking the log if it lags by more than the term length divided by this.
/// The log can be at most half a term ahead of its slowest reader.
const PART: i64 = 4;

impl Member {
    /// Starts a leadership transfer once a service has blocked the log for a leader heartbeat
    /// timeout, provided that a transfer is possible.
    pub(super) fn transfer_if_log_blocked(&mut self) {
        let now_ns = self.node.now.mono_ns;
        let Some((end, service_id, log_position)) = self.blocking_service() else {
            self.control.held = None;
            return;
        };
        // Any progress restarts the timeout, so a service that is merely slow causes no transfer.
        let held = self.control.held.filter(|(before, _)| *before == end);
        let (_, since_ns) = *self.control.held.insert(held.unwrap_or((end, now_ns)));
        let waited_ns = now_ns.saturating_sub(since_ns);
        if waited_ns < self.settings.leader_heartbeat_timeout_ns || !self.may_transfer() {
            return;
        }
        self.control.held = None;
        self.node.report(ModuleError::LogHeld {
            service_id,
            log_position,
            waited_ms: waited_ns / 1_000_000,
        });
        self.begin_transfer(None);
    }

    /// Returns the log's position, and the id and position of the service that blocks it, if any.
    fn blocking_service(&mut self) -> Option<(i64, i32, i64)> {
        let publisher = self.node.log.publisher.as_mut()?;
        let position = publisher.position();
        let publication = publisher.publication();
        if publication.available_window()? > 0 {
            return None;
        }
        let term_length = i64::from(publication.shape().term_length());
        let (service_id, at) = self.node.slowest_service()?;
        // A service may only read up to the commit position. Beyond that, the log waits for
        // followers.
        let is_behind = self.common.commit().saturating_sub(at) > term_length / PART;
        is_behind.then_some((position, service_id, at))
    }
}
