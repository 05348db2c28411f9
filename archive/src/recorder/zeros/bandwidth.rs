//! Whether the disk has the bandwidth to write a recording twice (07 §9.5).

/// The highest rate of frames that gets zeros, in bytes per millisecond. Beyond it, writes share their journal commit
/// among so many frames that zeros cost more than they save.
const RATE_MAX: i64 = (128 << 20) / 1_000;
/// The time over which the rate is measured.
const PERIOD_MS: i64 = 100;
/// A mean length of the writes that shows a disk which falls behind.
const BACKLOG: i64 = 1 << 20;
/// By how much a lowered limit rises in each millisecond, which is 1 MB/s in each second.
const RECOVERY: i64 = 1;

#[derive(Debug)]
pub(super) struct Bandwidth {
    /// The highest rate at which this disk has kept up with zeros.
    limit: i64,
    /// The beginning of the present period, and its writes.
    began_ns: i64,
    length: i64,
    count: i64,
    /// Whether this period or the last one has exceeded the limit.
    is_exceeded: bool,
}

impl Default for Bandwidth {
    fn default() -> Self {
        Self {
            limit: RATE_MAX,
            began_ns: i64::MIN,
            length: 0,
            count: 0,
            is_exceeded: false,
        }
    }
}

impl Bandwidth {
    #[inline]
    pub(super) const fn on_write(&mut self, length: i64) {
        self.length += length;
        self.count += 1;
    }

    /// Returns whether there is room for zeros. Call it after each write.
    #[inline]
    pub(super) fn has_room(&mut self, now_ns: i64) -> bool {
        let elapsed_ms = now_ns.saturating_sub(self.began_ns) / 1_000_000;
        if elapsed_ms >= PERIOD_MS {
            self.end_period(elapsed_ms);
            (self.began_ns, self.length, self.count) = (now_ns, 0, 0);
        }
        self.is_exceeded |= self.length > self.limit * PERIOD_MS;
        !self.is_exceeded
    }

    fn end_period(&mut self, elapsed_ms: i64) {
        let rate = self.length / elapsed_ms;
        // A disk that is saturated by zeros lets less through than the limit, so the rate alone would keep them on.
        self.limit = if !self.is_exceeded && self.count > 1 && self.length / self.count >= BACKLOG {
            self.limit.min(rate * 3 / 4)
        } else {
            RATE_MAX.min(self.limit + RECOVERY * elapsed_ms)
        };
        self.is_exceeded = rate > self.limit;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the share of the writes that have room for zeros, in percent.
    fn share(it: &mut Bandwidth, from_ms: i64, length: i64, every_ms: usize) -> usize {
        let times = (from_ms..from_ms + 2_000).step_by(every_ms);
        let count = times.clone().count();
        let has_room = |ms: &i64| {
            it.on_write(length);
            it.has_room(ms * 1_000_000)
        };
        100 * times.filter(has_room).count() / count
    }

    #[test]
    fn the_rate_decides_and_not_the_length_of_a_write() {
        for (length, every_ms) in [(100, 1), (20_000, 25), (120_000, 1), (4 << 20, 500)] {
            assert_eq!(
                share(&mut Bandwidth::default(), 0, length, every_ms),
                100,
                "{length}"
            );
        }
        assert!(share(&mut Bandwidth::default(), 0, 200_000, 1) < 5);
    }

    #[test]
    fn a_disk_that_falls_behind_gets_no_zeros_at_that_rate_for_a_while() {
        let mut it = Bandwidth::default();
        assert!(share(&mut it, 0, 2_000_000, 25) < 10);
        assert!(share(&mut it, 2_000, 80_000, 1) < 5);
        assert!(share(&mut it, 4_000, 40_000, 1) > 90);
        assert_eq!(share(&mut it, 60_000, 80_000, 1), 100);
    }
}
