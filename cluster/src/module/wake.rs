//! Computes when a member needs its next duty cycle.

use taranis_runtime::{clock::Now, cycle::Cycle};

use super::member::Member;
use crate::election::{Closed, State};

impl Member {
    /// Sets the latest time for the member's next duty cycle, if nothing wakes it earlier.
    pub(super) fn schedule_wake(&self, cycle: &mut Cycle<'_>) {
        let is_quiet = match &self.state {
            State::Closed(Closed::Leader(leading)) => leading.told >= self.common.commit(),
            State::Closed(_) => true,
            _ => false,
        };
        let now_ns = self.node.now.mono_ns;
        let soon_ns = now_ns.saturating_add(self.soon_ns());
        let is_busy = self.control.is_taking()
            || self.control.transfer.is_some()
            || self.control.expects_until_ns.is_some()
            || self.control.node_order.is_some()
            || self.retention.is_busy()
            || self.orphans.is_busy()
            || self.files.garbage.is_busy()
            || self.snapshot_install.is_busy();
        let mut wake_at = |mono_ns| cycle.wake.at(self.clock.to_system_ns(mono_ns));
        if !is_quiet || !self.tasks.is_empty() || is_busy {
            return wake_at(soon_ns);
        }
        if self.is_new(now_ns) {
            wake_at(self.slow_tick_ns);
        }
        // Wake exactly when the leader's heartbeat times out, so that a failover does not wait for
        // the next periodic wake-up.
        if let State::Closed(Closed::Follower(following)) = &self.state {
            wake_at(following.silent_ns(&self.settings));
        }
        if let Some(timer_ns) = self.next_timer_ns() {
            let is_refused = timer_ns <= now_ns;
            // An overdue timer could not be appended to the log, so retry soon.
            wake_at(if is_refused { soon_ns } else { timer_ns });
        }
        cycle.wake.tick(cycle.now);
    }

    /// Returns the monotonic time at which a leader's next timer is due. The wait is computed from
    /// the system clock, because cluster time stands still while that clock is behind the log's
    /// latest timestamp.
    fn next_timer_ns(&self) -> Option<i64> {
        let deadline = self.node.services.asked.timers.next_deadline()?;
        let Now { mono_ns, epoch_ns } = self.node.now;
        let deadline_ns = deadline.saturating_mul(self.node.context.time_unit.nanos());
        let left_ns = deadline_ns.saturating_sub(epoch_ns);
        (self.leads() && self.control.is_active()).then(|| mono_ns.saturating_add(left_ns))
    }
}
