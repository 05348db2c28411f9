//! The clock on which a member measures all its timeouts, and a snapshot its lack of progress.
//!
//! A paused member receives nothing, so the length of its own pause says nothing about its leader,
//! followers, clients or services. This clock therefore excludes pauses: the time between two duty
//! cycles counts as one heartbeat interval at most. After a pause, the member has the rest of each
//! timeout to read what has arrived, and to wait for what its peers could not send meanwhile.
//!
//! The one interval that does count has two purposes. The member's own heartbeat is due at once,
//! and a member that stalls in every duty cycle still reaches each timeout.

use crate::{clock::Now, io::queues::TICK_NS};

/// A monotonic clock that stands still while its member is paused.
#[derive(Debug)]
pub struct RunningClock {
    longest_step_ns: i64,
    /// The system's monotonic time at the last reading.
    read_ns: i64,
    /// How far this clock is behind the system's.
    paused_ns: i64,
}

impl RunningClock {
    /// Starts at the system's monotonic time `now_ns`.
    pub fn new(now_ns: i64, heartbeat_interval_ns: i64) -> Self {
        Self {
            // An idle member sleeps for half of this at most, which is not a pause.
            longest_step_ns: heartbeat_interval_ns.max(2 * TICK_NS),
            read_ns: now_ns,
            paused_ns: 0,
        }
    }

    /// Returns the member's time, and the nanoseconds of pause that were excluded since the last
    /// reading. The epoch time is passed through unchanged.
    #[inline]
    pub fn read(&mut self, system: Now) -> (Now, i64) {
        let step_ns = system.mono_ns - self.read_ns;
        let left_out_ns = (step_ns - self.longest_step_ns).max(0);
        self.read_ns = system.mono_ns;
        self.paused_ns += left_out_ns;
        let mono_ns = system.mono_ns - self.paused_ns;
        (Now { mono_ns, ..system }, left_out_ns)
    }

    /// Returns the member's time, unless there has been a pause since the last reading.
    #[inline]
    pub const fn peek(&self, system: Now) -> Now {
        let mono_ns = system.mono_ns - self.paused_ns;
        Now { mono_ns, ..system }
    }

    /// The system's monotonic time at which this clock shows `mono_ns`, unless there is a pause.
    pub const fn to_system_ns(&self, mono_ns: i64) -> i64 {
        mono_ns.saturating_add(self.paused_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i64 = 1_000_000;

    fn read(clock: &mut RunningClock, ms: i64) -> (i64, i64) {
        let (mono_ns, epoch_ns) = (ms * MS, 7 + ms * MS);
        let (now, left_out_ns) = clock.read(Now { mono_ns, epoch_ns });
        assert_eq!(now.epoch_ns, epoch_ns);
        (now.mono_ns / MS, left_out_ns / MS)
    }

    #[test]
    fn a_pause_counts_for_one_heartbeat_interval() {
        let mut clock = RunningClock::new(1_000 * MS, 200 * MS);
        assert_eq!(read(&mut clock, 1_200), (1_200, 0));
        assert_eq!(read(&mut clock, 9_200), (1_400, 7_800));
        assert_eq!(read(&mut clock, 9_200), (1_400, 0));
        assert_eq!(read(&mut clock, 9_201), (1_401, 0));
        assert_eq!(clock.to_system_ns(1_500 * MS), 9_300 * MS);
    }

    #[test]
    fn the_sleep_of_an_idle_member_is_not_a_pause() {
        let mut clock = RunningClock::new(0, MS);
        assert_eq!(read(&mut clock, TICK_NS / MS + 1).1, 0);
    }
}
