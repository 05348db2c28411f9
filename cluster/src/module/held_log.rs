//! Transfers the leadership when a stalled service of the leader blocks the log.
//!
//! The leader's services read the live log, so one that stops reading eventually stops all appends.
//! Another member can then continue as the leader.

use super::{error::ModuleError, member::Member};

/// Of a term, how far a service must be behind to be the cause: a log may have half a term that it has not read.
const PART: i64 = 4;

impl Member {
    /// Hands over when the log has taken nothing for a heartbeat time-out, as far as there is somebody to hand over to.
    pub(super) fn leave_held_log(&mut self) {
        let now_ns = self.node.now.mono_ns;
        let Some((end, service_id, log_position)) = self.holding_service() else {
            self.control.held = None;
            return;
        };
        // A service that is only slow lets it go on now and then.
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

    /// Where the log takes nothing more, for which service, and where that is.
    fn holding_service(&mut self) -> Option<(i64, i32, i64)> {
        let publisher = self.node.log.publisher.as_mut()?;
        let position = publisher.position();
        let publication = publisher.publication();
        if publication.available_window()? > 0 {
            return None;
        }
        let term_length = i64::from(publication.shape().term_length());
        let (service_id, at) = self.node.slowest_service()?;
        // It may read no further than is committed: beyond that the log waits for followers.
        let is_behind = self.common.commit().saturating_sub(at) > term_length / PART;
        is_behind.then_some((position, service_id, at))
    }
}
