//! Detects services that are stuck waiting to join a log stream that has since been closed
//! (09 §14.3).

/// One look counts for so long at most: a machine that stands still stops services, too.
const LOOK_MAX_NS: i64 = 100_000_000;

/// Logs that services were told of and have not joined.
///
/// One of Aeron's services waits for such a log until it is there, and hears of no other meanwhile. Replays are kept for those that come late; a leader's log
/// that was given up can't be: the next one needs its addresses. A service that has come to one waits for ever, and a node that leads would wait for it.
#[derive(Debug, Default)]
pub(super) struct Unjoined {
    logs: usize,
    seen: Option<Seen>,
}

/// Services at the last look.
#[derive(Clone, Copy, Debug)]
struct Seen {
    at_ns: i64,
    positions: i64,
    /// For how long they had been there.
    still_ns: i64,
}

impl Unjoined {
    pub(super) const fn on_told(&mut self) {
        self.logs += 1;
    }

    pub(super) fn on_joined(&mut self) {
        *self = Self::default();
    }

    /// Whether there may be one that is gone.
    pub(super) const fn has_superseded(&self) -> bool {
        self.logs > 1
    }

    /// Looks how far services are, all positions taken together.
    ///
    /// Gives for how many milliseconds nothing has moved, if that is longer than `patience_ns`.
    pub(super) fn check(&mut self, at_ns: i64, patience_ns: i64, positions: i64) -> Option<i64> {
        let still_ns = match self.seen {
            Some(seen) if seen.positions == positions => {
                seen.still_ns + (at_ns - seen.at_ns).min(LOOK_MAX_NS)
            }
            _ => 0,
        };
        self.seen = Some(Seen {
            at_ns,
            positions,
            still_ns,
        });
        (still_ns > patience_ns).then_some(still_ns / 1_000_000)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_may_be_slow_and_may_not_stand_still() {
        let mut unjoined = Unjoined::default();
        unjoined.on_told();
        assert!(!unjoined.has_superseded(), "that log is there");
        unjoined.on_told();
        assert!(unjoined.has_superseded());
        for (now_ns, position) in [(0, 96), (30, 128), (60, 128)] {
            assert_eq!(unjoined.check(now_ns, 30, position), None);
        }
        assert_eq!(unjoined.check(61, 30, 128), Some(0));
        unjoined.on_joined();
        assert!(!unjoined.has_superseded());
    }

    #[test]
    fn a_machine_that_stood_still_is_no_service_that_does() {
        let mut unjoined = Unjoined::default();
        for at_ns in [0, 10 * LOOK_MAX_NS] {
            assert_eq!(unjoined.check(at_ns, 2 * LOOK_MAX_NS, 96), None);
        }
    }
}
