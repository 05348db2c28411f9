//! Back pressure by the age of the services' backlog (09 §19.4 L 5).
//!
//! A flood can fill the log's window before its first message has any age. So the leader admits only
//! as much unapplied log as its services have lately applied in one period.

/// The backlog in bytes that is always admitted.
const WINDOW_MIN: i64 = 64 << 10;

/// Decides whether a leader takes more of its clients' messages.
#[derive(Debug)]
pub(super) struct Throttle {
    period_ns: i64,
    /// Whether other services go on while one stands still, until the log is full.
    has_several_services: bool,
    /// The services' position at the start of this period, and that time.
    start: (i64, i64),
    window: i64,
    /// The commit position up to which no look at the services is needed in this period.
    limit: i64,
}

impl Throttle {
    pub(super) const fn new(period_ns: i64, service_count: usize) -> Self {
        Self {
            period_ns,
            has_several_services: service_count > 1,
            start: (i64::MAX, i64::MIN),
            window: WINDOW_MIN,
            limit: i64::MIN,
        }
    }

    /// Returns whether messages must wait. `applied` finds the position of the slowest service.
    #[inline]
    pub(super) fn holds(
        &mut self,
        commit: i64,
        now_ns: i64,
        applied: impl FnOnce() -> Option<i64>,
    ) -> bool {
        (commit > self.limit || now_ns > self.start.1 + self.period_ns)
            && applied().is_some_and(|applied| commit > self.renew(applied, commit, now_ns))
    }

    /// Returns the new limit.
    #[inline(never)]
    fn renew(&mut self, applied: i64, commit: i64, now_ns: i64) -> i64 {
        let done = applied.saturating_sub(self.start.0).max(0);
        let elapsed_ns = now_ns.saturating_sub(self.start.1);
        if elapsed_ns > self.period_ns {
            let stands_still = applied == self.start.0 && applied < commit;
            self.start = (applied, now_ns);
            self.window = match stands_still && self.has_several_services {
                true => i64::MAX,
                false => WINDOW_MIN.max(done / (elapsed_ns / self.period_ns.max(1))),
            };
        } else {
            self.window = self.window.max(done);
        }
        self.limit = applied.saturating_add(self.window);
        self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i64 = 1_000_000;

    /// Offers 16 KiB per millisecond for ten seconds to a service that applies `rate` bytes per
    /// millisecond. Returns the longest backlog, and the applied position.
    fn flood(services: usize, rate: i64) -> (i64, i64) {
        let mut throttle = Throttle::new(500 * MS, services);
        let (mut commit, mut applied, mut longest) = (0, 0, 0);
        for ms in 0..10_000 {
            if !throttle.holds(commit, ms * MS, || Some(applied)) {
                commit += 16 << 10;
            }
            applied = commit.min(applied + rate);
            longest = longest.max(commit - applied);
        }
        (longest, applied)
    }

    #[test]
    fn a_slow_service_stays_busy_and_about_one_period_behind() {
        for services in [1, 2] {
            let (longest, applied) = flood(services, 1_500);
            assert!(longest / 1_500 < 550, "{longest}");
            assert_eq!(applied, 10_000 * 1_500);
        }
    }

    #[test]
    fn a_fast_service_is_not_held_back() {
        assert_eq!(flood(1, 1 << 20), (0, 10_000 * (16 << 10)));
    }

    #[test]
    fn a_service_that_stands_still_holds_back_no_other_service() {
        assert!(flood(1, 0).0 < 2 * WINDOW_MIN);
        assert!(flood(2, 0).0 > 100 << 20);
    }
}
