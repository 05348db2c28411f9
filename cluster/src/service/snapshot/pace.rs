//! The rate limiter for a snapshot that is written while clients are being served. Without a limit,
//! the snapshot would take archive time away from recording the log.

const SECOND_NS: u64 = 1_000_000_000;
/// If the log has not advanced for this long, no client is waiting and the limit is lifted.
const QUIET_NS: i64 = 100_000_000;
/// Pieces are written in bursts, each of as many bytes as the rate allows in this time. Writing
/// each piece on its own would cost a write per piece and keep the node's threads from sleeping.
/// Unused allowance accumulates up to one burst.
const BURST_NS: i64 = 1_000_000;
/// The interval at which the rate doubles, so that a state of any size is saved before the snapshot
/// times out.
const DOUBLES_NS: i64 = 60_000_000_000;

/// The rate limiter of one snapshot.
pub(super) struct Pace {
    /// The limit in bytes per second, or 0 for no limit.
    rate: u64,
    doubles_ns: i64,
    next_ns: i64,
    /// When the last burst was written.
    burst_ns: i64,
    log_position: i64,
    quiet_from_ns: i64,
}

impl Pace {
    pub(super) const fn new(rate: u64, log_position: i64, now_ns: i64) -> Self {
        Self {
            rate,
            doubles_ns: now_ns.saturating_add(DOUBLES_NS),
            next_ns: now_ns,
            burst_ns: now_ns,
            log_position,
            quiet_from_ns: now_ns,
        }
    }

    /// Returns whether a piece may be written now, given the service's current log position.
    pub(super) fn is_due(&mut self, log_position: i64, now_ns: i64) -> bool {
        if log_position != self.log_position {
            self.log_position = log_position;
            self.quiet_from_ns = now_ns.saturating_add(QUIET_NS);
        }
        if now_ns >= self.quiet_from_ns {
            self.next_ns = now_ns;
        }
        if self.next_ns <= now_ns {
            self.burst_ns = now_ns;
        }
        self.next_ns < self.burst_ns.saturating_add(BURST_NS)
    }

    pub(super) fn on_written(&mut self, length: usize, now_ns: i64) {
        if now_ns >= self.doubles_ns {
            self.rate = self.rate.saturating_mul(2);
            self.doubles_ns = now_ns.saturating_add(DOUBLES_NS);
        }
        let takes_ns = SECOND_NS
            .saturating_mul(length as u64)
            .checked_div(self.rate);
        let from_ns = self.next_ns.max(now_ns.saturating_sub(BURST_NS));
        self.next_ns = from_ns.saturating_add_unsigned(takes_ns.unwrap_or(0));
    }
}

#[cfg(test)]
#[expect(
    clippy::arithmetic_side_effects,
    reason = "an overflow is a failed test"
)]
mod tests {
    use super::*;

    /// Returns the kilobytes written in each of three minutes, with one duty cycle per millisecond
    /// and at most ten 1 kB pieces per cycle.
    fn written(rate: u64, log_position: fn(i64) -> i64) -> [i64; 3] {
        let mut pace = Pace::new(rate, 0, 0);
        [0, 1, 2].map(|minute| {
            let mut written = 0;
            for ms in (1..=60_000).flat_map(|ms| [minute * 60_000 + ms; 10]) {
                if pace.is_due(log_position(ms), ms * 1_000_000) {
                    pace.on_written(1_000, ms * 1_000_000);
                    written += 1;
                }
            }
            written
        })
    }

    #[test]
    fn while_the_log_advances_the_rate_is_limited_and_doubles_each_minute() {
        let megabytes = written(1_000_000, |ms| ms).map(|written| (written + 500) / 1_000);
        assert_eq!(megabytes, [60, 120, 240]);
    }

    #[test]
    fn pieces_are_batched_into_few_duty_cycles() {
        let mut pace = Pace::new(16_000_000, 0, 0);
        let turns_with_pieces = (1..=10_000).filter(|turn| {
            let (now_ns, mut has_some) = (turn * 10_000, false);
            while pace.is_due(*turn, now_ns) {
                pace.on_written(1_000, now_ns);
                has_some = true;
            }
            has_some
        });
        assert!((90..=100).contains(&turns_with_pieces.count()));
    }

    #[test]
    fn nothing_is_throttled_if_the_log_is_idle_or_no_rate_is_set() {
        assert_eq!(written(1_000_000, |_| 0), [600_000; 3]);
        assert_eq!(written(0, |ms| ms), [600_000; 3]);
    }
}
