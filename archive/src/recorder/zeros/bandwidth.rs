//! Whether the disk has the bandwidth to write a recording twice (07 §9.5).

/// The highest rate of frames that gets zeros, in bytes per millisecond. Beyond it, writes share their journal commit
/// among so many frames that zeros cost more than they save.
const RATE_MAX: i64 = (128 << 20) / 1_000;
/// The time over which the rate is measured.
const PERIOD_MS: i64 = 100;
/// A mean length of the writes that shows a backlog, if they keep the disk busy. A step of zeros then saves at most
/// three journal commits. A publisher's window may keep the writes from growing much longer.
const BACKLOG: i64 = super::STEP_MAX / 4;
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
    /// The time that the period's completed writes have taken.
    busy_ns: i64,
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
            busy_ns: 0,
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

    #[inline]
    pub(super) const fn on_written(&mut self, took_ns: i64) {
        self.busy_ns += took_ns;
    }

    /// Returns whether there is room for zeros. Call it after each write.
    #[inline]
    pub(super) fn has_room(&mut self, now_ns: i64) -> bool {
        let elapsed_ms = now_ns.saturating_sub(self.began_ns) / 1_000_000;
        if elapsed_ms >= PERIOD_MS {
            self.end_period(elapsed_ms);
            (self.began_ns, self.length, self.count, self.busy_ns) = (now_ns, 0, 0, 0);
        }
        self.is_exceeded |= self.length > self.limit * PERIOD_MS;
        !self.is_exceeded
    }

    fn end_period(&mut self, elapsed_ms: i64) {
        let rate = self.length / elapsed_ms;
        let is_busy = self.busy_ns / 1_000_000 > elapsed_ms / 2;
        let is_behind = is_busy && self.count > 1 && self.length / self.count >= BACKLOG;
        // A disk that is saturated by zeros lets less through than the limit, so the rate alone would keep them on.
        self.limit = if is_behind && !self.is_exceeded {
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

    /// Writes of one length at a fixed interval.
    #[derive(Clone, Copy, Debug)]
    struct Load {
        length: i64,
        every_ms: usize,
        took_us: i64,
    }

    /// Writes to a disk that takes 2 GB/s.
    const fn quick(length: i64, every_ms: usize) -> Load {
        Load {
            length,
            every_ms,
            took_us: length / 2_000,
        }
    }

    /// Writes that follow each other without a pause.
    const fn busy(length: i64, every_ms: usize) -> Load {
        Load {
            length,
            every_ms,
            took_us: every_ms as i64 * 1_000,
        }
    }

    /// Returns the share of the writes that have room for zeros, in percent.
    fn share(it: &mut Bandwidth, from_ms: i64, load: Load) -> usize {
        let times = (from_ms..from_ms + 2_000).step_by(load.every_ms);
        let count = times.clone().count();
        let has_room = |ms: &i64| {
            it.on_write(load.length);
            let has_room = it.has_room(ms * 1_000_000);
            it.on_written(load.took_us * 1_000);
            has_room
        };
        100 * times.filter(has_room).count() / count
    }

    #[test]
    fn the_rate_decides_and_not_the_length_of_a_write() {
        let long = [quick(300_000, 25), quick(4 << 20, 500)];
        let short = [quick(100, 1), quick(20_000, 25), busy(120_000, 1)];
        for load in long.into_iter().chain(short) {
            assert_eq!(share(&mut Bandwidth::default(), 0, load), 100, "{load:?}");
        }
        assert!(share(&mut Bandwidth::default(), 0, quick(200_000, 1)) < 5);
    }

    #[test]
    fn a_disk_that_falls_behind_gets_no_zeros_at_that_rate_for_a_while() {
        for backlog in [busy(2_000_000, 25), busy(400_000, 5), busy(160_000, 2)] {
            let mut it = Bandwidth::default();
            assert!(share(&mut it, 0, backlog) < 10, "{backlog:?}");
            assert!(share(&mut it, 2_000, quick(80_000, 1)) < 5);
            assert!(share(&mut it, 4_000, quick(40_000, 1)) > 90);
            assert_eq!(share(&mut it, 60_000, quick(80_000, 1)), 100);
        }
    }
}
