//! Detects services that are stuck waiting to join a log stream that has since been closed
//! (09 §14.3).

/// The most that one check adds to the services' stall time. A longer gap between checks may mean
/// that the whole machine was paused, including the services.
const LOOK_MAX_NS: i64 = 100_000_000;

/// Tracks the logs that services were told to join and have not joined.
///
/// An Aeron service blocks until such a log is available, and handles no other join meanwhile.
/// Replays are kept open for late services, but an abandoned leader's log cannot be, because the
/// next log needs its addresses. A service that waits for such a log waits forever, and so would a
/// leader that waits for the service.
#[derive(Debug, Default)]
pub(crate) struct Unjoined {
    logs: usize,
    seen: Option<ProgressSample>,
}

/// The services' progress at the last check.
#[derive(Clone, Copy, Debug)]
struct ProgressSample {
    at_ns: i64,
    positions: i64,
    /// How long the positions had been unchanged.
    still_ns: i64,
}

impl Unjoined {
    pub(crate) const fn on_join_log_sent(&mut self) {
        self.logs += 1;
    }

    pub(crate) fn on_joined(&mut self) {
        *self = Self::default();
    }

    /// Whether the services were told to join another log before they had joined the previous one,
    /// whose stream may therefore be closed.
    pub(super) const fn has_superseded(&self) -> bool {
        self.logs > 1
    }

    /// Checks the services' progress, given the sum of their positions.
    ///
    /// Returns the milliseconds without progress, if that time exceeds `stall_timeout_ns`.
    pub(crate) fn check(
        &mut self,
        at_ns: i64,
        stall_timeout_ns: i64,
        positions: i64,
    ) -> Option<i64> {
        let still_ns = match self.seen {
            Some(seen) if seen.positions == positions => {
                seen.still_ns + (at_ns - seen.at_ns).min(LOOK_MAX_NS)
            }
            _ => 0,
        };
        self.seen = Some(ProgressSample {
            at_ns,
            positions,
            still_ns,
        });
        (still_ns > stall_timeout_ns).then_some(still_ns / 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_service_is_tolerated_but_a_stalled_one_times_out() {
        let mut unjoined = Unjoined::default();
        unjoined.on_join_log_sent();
        assert!(!unjoined.has_superseded(), "that log is there");
        unjoined.on_join_log_sent();
        assert!(unjoined.has_superseded());
        for (now_ns, position) in [(0, 96), (30, 128), (60, 128)] {
            assert_eq!(unjoined.check(now_ns, 30, position), None);
        }
        assert_eq!(unjoined.check(61, 30, 128), Some(0));
        unjoined.on_joined();
        assert!(!unjoined.has_superseded());
    }

    #[test]
    fn a_pause_of_the_machine_does_not_count_as_a_stalled_service() {
        let mut unjoined = Unjoined::default();
        for at_ns in [0, 10 * LOOK_MAX_NS] {
            assert_eq!(unjoined.check(at_ns, 2 * LOOK_MAX_NS, 96), None);
        }
    }
}
