//! Liveness checks, which decide from timestamps whether the driver or the client itself has timed
//! out (spec 05 §1.5, §1.6, §1.11).

use crate::cnc::layout::HEARTBEAT_CLOSED;

const NS_PER_MS: i64 = 1_000_000;

/// The intervals and timeouts of the liveness checks, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The interval between liveness checks.
    pub(super) idle_sleep_ns: i64,
    /// The interval between this client's heartbeats.
    pub(super) keep_alive_interval_ns: i64,
    /// The longest allowed gap between the conductor's duty cycles. After it, the driver has timed
    /// the client out.
    pub(super) inter_service_timeout_ns: i64,
    /// The longest allowed gap between the driver's heartbeats.
    pub(super) driver_timeout_ns: i64,
}

/// The liveness work that is due in a duty cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    /// No check is due yet.
    Nothing,
    /// Check for timeouts.
    TimeOuts,
    /// Check for timeouts and update the client's heartbeat.
    KeepAlive,
}

/// The liveness failure that forces the client to close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LivenessFailure {
    /// The conductor ran no duty cycle for `interval_ns`.
    NotServiced { interval_ns: i64 },
    /// The driver has marked its heartbeat as closed.
    DriverShutdown,
    /// The driver's heartbeat has not changed for `age_ms`.
    DriverSilent { age_ms: i64 },
}

/// Monitors the gaps between the conductor's duty cycles, and the driver's heartbeat.
///
/// The heartbeat's age is the monotonic time since its value last changed, so a step of the wall
/// clock cannot cause a timeout.
#[derive(Debug)]
pub(super) struct Liveness {
    limits: Limits,
    last_service_ns: i64,
    last_keep_alive_ns: i64,
    heartbeat_ms: i64,
    heartbeat_changed_ns: i64,
}

impl Liveness {
    pub(super) fn new(limits: Limits, heartbeat_ms: i64, now_ns: i64) -> Self {
        Self {
            limits,
            last_service_ns: now_ns,
            last_keep_alive_ns: now_ns,
            heartbeat_ms,
            heartbeat_changed_ns: now_ns,
        }
    }

    /// Counts both timeouts from now.
    pub(super) const fn restart(&mut self, now_ns: i64) {
        (self.last_service_ns, self.heartbeat_changed_ns) = (now_ns, now_ns);
    }

    /// Returns how long the conductor was stalled before this duty cycle, if another thread wrote
    /// the client's heartbeat during the stall (most recently at `stand_in_ns`). Otherwise returns
    /// 0.
    pub(super) fn stalled_ns(&self, now_ns: i64, stand_in_ns: i64) -> i64 {
        if stand_in_ns > self.last_service_ns {
            now_ns.saturating_sub(self.last_service_ns)
        } else {
            0
        }
    }

    /// Checks liveness and returns the work that is due. Call it once per duty cycle.
    pub(super) fn turn(
        &mut self,
        now_ns: i64,
        stand_in_ns: i64,
        heartbeat_ms: impl FnOnce() -> i64,
    ) -> Result<Due, LivenessFailure> {
        let interval_ns = now_ns.saturating_sub(self.last_service_ns);
        if interval_ns <= self.limits.idle_sleep_ns {
            return Ok(Due::Nothing);
        }
        if now_ns.saturating_sub(stand_in_ns.max(self.last_service_ns))
            > self.limits.inter_service_timeout_ns
        {
            return Err(LivenessFailure::NotServiced { interval_ns });
        }
        self.last_service_ns = now_ns;
        self.watch_driver(now_ns, heartbeat_ms())?;
        if now_ns.saturating_sub(self.last_keep_alive_ns) > self.limits.keep_alive_interval_ns {
            return Ok(Due::KeepAlive);
        }
        Ok(Due::TimeOuts)
    }

    /// Records that the heartbeat was updated. Until this is called, every check returns
    /// `Due::KeepAlive`.
    pub(super) fn kept_alive(&mut self, now_ns: i64) {
        self.last_keep_alive_ns = now_ns;
    }

    /// Returns the time at which the next liveness check is due.
    pub(super) fn next_poll_ns(&self) -> i64 {
        self.last_service_ns
            .saturating_add(self.limits.idle_sleep_ns)
            .saturating_add(1)
    }

    fn watch_driver(&mut self, now_ns: i64, heartbeat_ms: i64) -> Result<(), LivenessFailure> {
        if heartbeat_ms == HEARTBEAT_CLOSED {
            return Err(LivenessFailure::DriverShutdown);
        }
        if heartbeat_ms != self.heartbeat_ms {
            self.heartbeat_ms = heartbeat_ms;
            self.heartbeat_changed_ns = now_ns;
            return Ok(());
        }
        let age_ns = now_ns.saturating_sub(self.heartbeat_changed_ns);
        if age_ns > self.limits.driver_timeout_ns {
            return Err(LivenessFailure::DriverSilent {
                age_ms: age_ns / NS_PER_MS,
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits {
        idle_sleep_ns: 16,
        keep_alive_interval_ns: 500,
        inter_service_timeout_ns: 10_000,
        driver_timeout_ns: 10_000,
    };

    const NEVER: i64 = i64::MIN;

    #[test]
    fn checks_are_rate_limited_and_a_keep_alive_stays_due_until_it_is_sent() {
        let mut liveness = Liveness::new(LIMITS, 1, 0);
        assert_eq!(
            liveness.turn(16, NEVER, || panic!("not looked at")),
            Ok(Due::Nothing)
        );
        assert_eq!(liveness.next_poll_ns(), 17);
        assert_eq!(liveness.turn(17, NEVER, || 1), Ok(Due::TimeOuts));
        assert_eq!(liveness.turn(501, NEVER, || 1), Ok(Due::KeepAlive));
        assert_eq!(
            liveness.turn(520, NEVER, || 1),
            Ok(Due::KeepAlive),
            "the counter was not found yet"
        );
        liveness.kept_alive(520);
        assert_eq!(liveness.turn(1020, NEVER, || 1), Ok(Due::TimeOuts));
        assert_eq!(liveness.turn(1037, NEVER, || 1), Ok(Due::KeepAlive));
    }

    #[test]
    fn a_suspended_client_notices_in_its_first_duty_cycle() {
        let mut liveness = Liveness::new(LIMITS, 1, 0);
        assert_eq!(liveness.turn(10_000, NEVER, || 1), Ok(Due::KeepAlive));
        assert_eq!(
            liveness.turn(20_001, NEVER, || panic!("not looked at")),
            Err(LivenessFailure::NotServiced {
                interval_ns: 10_001
            })
        );
    }

    #[test]
    fn driver_liveness_depends_on_when_its_heartbeat_last_changed() {
        let mut liveness = Liveness::new(LIMITS, 1_000_000, 0);
        // The driver's wall clock steps back. The changed value still counts as a heartbeat.
        assert_eq!(liveness.turn(9_000, NEVER, || 5), Ok(Due::KeepAlive));
        assert_eq!(liveness.turn(19_000, NEVER, || 5), Ok(Due::KeepAlive));
        assert_eq!(
            liveness.turn(19_017, NEVER, || 5),
            Err(LivenessFailure::DriverSilent { age_ms: 0 })
        );
        let mut liveness = Liveness::new(LIMITS, 5, 0);
        assert_eq!(
            liveness.turn(17, NEVER, || -1),
            Err(LivenessFailure::DriverShutdown)
        );
    }

    /// Another thread updated the client's heartbeat while the conductor was stalled, so the driver
    /// has not timed the client out.
    #[test]
    fn a_stalled_client_continues_if_another_thread_kept_its_heartbeat() {
        let mut liveness = Liveness::new(LIMITS, 1, 0);
        assert_eq!(liveness.stalled_ns(60_000, 55_000), 60_000);
        assert_eq!(liveness.turn(60_000, 55_000, || 2), Ok(Due::KeepAlive));
        assert_eq!(liveness.stalled_ns(60_017, 55_000), 0, "that is over");
        assert_eq!(
            liveness.turn(70_001, 55_000, || 2),
            Err(LivenessFailure::NotServiced {
                interval_ns: 10_001
            })
        );
    }
}
