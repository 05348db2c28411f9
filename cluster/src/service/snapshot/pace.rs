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

/// A duty cycle that takes longer than this has kept the snapshot from its work.
const LONG_CYCLE_NS: i64 = 2_000_000;
/// After such a cycle, the log waits for this fraction of its duration while pieces are due.
const CYCLE_PER_TURN: i64 = 4;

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
    /// When the last duty cycle began.
    cycle_ns: i64,
    /// How much unused allowance may accumulate.
    saved_ns: i64,
    /// The time until which the snapshot goes before the log.
    turn_until_ns: i64,
    holds_log: bool,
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
            cycle_ns: now_ns,
            saved_ns: BURST_NS,
            turn_until_ns: now_ns,
            holds_log: false,
        }
    }

    /// Begins a duty cycle. After a long one, the snapshot may make up for that time.
    pub(super) fn on_cycle(&mut self, now_ns: i64) {
        let took_ns = now_ns.saturating_sub(std::mem::replace(&mut self.cycle_ns, now_ns));
        if !std::mem::take(&mut self.holds_log) {
            let lost_ns = if took_ns > LONG_CYCLE_NS {
                took_ns.min(QUIET_NS)
            } else {
                0
            };
            self.saved_ns = lost_ns.max(BURST_NS);
            self.turn_until_ns = now_ns.saturating_add(lost_ns / CYCLE_PER_TURN);
        }
    }

    /// Notes that more pieces are due than one duty cycle writes.
    pub(super) const fn on_more(&mut self) {
        self.holds_log = self.cycle_ns < self.turn_until_ns;
    }

    pub(super) const fn holds_log(&self) -> bool {
        self.holds_log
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
        let from_ns = self.next_ns.max(now_ns.saturating_sub(self.saved_ns));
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
    fn a_busy_service_leaves_the_snapshot_a_share_of_the_thread_and_its_whole_rate() {
        // The log takes 50 ms per duty cycle, and 64 pieces of 100 bytes take 100 µs.
        let (mut pace, mut now_ns, mut bytes) = (Pace::new(4_000_000, 0, 0), 0, 0);
        while now_ns < 1_000_000_000 {
            pace.on_cycle(now_ns);
            for piece in 0..=64 {
                if !pace.is_due(now_ns, now_ns) {
                    break;
                } else if piece == 64 {
                    pace.on_more();
                } else {
                    pace.on_written(100, now_ns);
                    bytes += 100;
                }
            }
            now_ns += if pace.holds_log() {
                100_000
            } else {
                50_000_000
            };
        }
        assert!((3_500_000..=4_100_000).contains(&bytes), "{bytes}");
    }

    #[test]
    fn nothing_is_throttled_if_the_log_is_idle_or_no_rate_is_set() {
        assert_eq!(written(1_000_000, |_| 0), [600_000; 3]);
        assert_eq!(written(0, |ms| ms), [600_000; 3]);
    }
}
