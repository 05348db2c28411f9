//! The monotonic and epoch clocks. The runtime reads the time once per duty cycle and passes it to
//! the agent.

/// The clocks, read once per turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Monotonic nanoseconds (`CLOCK_MONOTONIC`); liveness and time-outs run on this.
    pub mono_ns: i64,
    /// Nanoseconds since the Unix epoch; only for what a format carries. May jump.
    pub epoch_ns: i64,
}

impl Now {
    /// Reads the system's clocks. Agents don't: their cycle carries the time.
    #[inline]
    pub fn read() -> Self {
        Self {
            mono_ns: read(libc::CLOCK_MONOTONIC),
            epoch_ns: read(libc::CLOCK_REALTIME),
        }
    }

    /// Milliseconds since the Unix epoch, as heartbeats carry them.
    pub fn epoch_ms(self) -> i64 {
        self.epoch_ns.div_euclid(1_000_000)
    }
}

/// The clocks of a thread. How far the epoch is ahead of the monotonic clock is read now and then, so that a turn costs one reading.
#[derive(Debug)]
pub(crate) struct Clocks {
    /// Both, when they were last compared.
    compared: Now,
}

/// For so long it may go unnoticed that somebody has set the epoch's clock.
const COMPARED_EVERY_NS: i64 = 100_000;

impl Clocks {
    pub(crate) fn new() -> Self {
        Self {
            compared: Now::read(),
        }
    }

    #[inline]
    pub(crate) fn now(&mut self) -> Now {
        let mono_ns = read(libc::CLOCK_MONOTONIC);
        if mono_ns - self.compared.mono_ns > COMPARED_EVERY_NS {
            let epoch_ns = read(libc::CLOCK_REALTIME);
            self.compared = Now { mono_ns, epoch_ns };
        }
        Now {
            mono_ns,
            epoch_ns: self.compared.epoch_ns + (mono_ns - self.compared.mono_ns),
        }
    }
}

/// The largest number of processes that Linux can be set to.
const PID_MAX: libc::pid_t = 1 << 22;

/// Processor time that a process has used, with all threads it ever had. `None` when there is no such process.
pub fn cpu_ns_of(pid: u32) -> Option<i64> {
    // A clock's id has no room for more.
    let pid = libc::pid_t::try_from(pid)
        .ok()
        .filter(|pid| *pid <= PID_MAX)?;
    let mut clock = 0;
    // SAFETY: the kernel fills the clock's id, and refuses processes that are not there.
    let refusal = unsafe { libc::clock_getcpuclockid(pid, &raw mut clock) };
    (refusal == 0).then(|| read(clock))
}

#[inline]
fn read(clock: libc::clockid_t) -> i64 {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the kernel fills the timespec, or leaves it: the system's clocks exist on every Linux, a process may have ended since.
    let _ = unsafe { libc::clock_gettime(clock, &raw mut time) };
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

#[cfg(test)]
mod tests {
    use std::{hint::black_box, thread};

    use super::*;

    #[test]
    fn a_process_has_used_some_time_and_one_that_is_not_there_has_none() {
        let before_ns = cpu_ns_of(std::process::id()).unwrap();
        assert!(before_ns > 0);
        thread::scope(|scope| scope.spawn(|| black_box((0..100_000).sum::<u64>())).join()).unwrap();
        assert!(cpu_ns_of(std::process::id()).unwrap() > before_ns);
        assert_eq!(cpu_ns_of(PID_MAX.cast_unsigned()), None);
        assert_eq!(cpu_ns_of(u32::MAX), None);
    }

    #[test]
    fn monotonic_time_does_not_go_back_and_the_epoch_is_this_century() {
        let first = Now::read();
        let second = Now::read();
        assert!(second.mono_ns >= first.mono_ns);
        assert!(first.epoch_ms() > 946_684_800_000);
    }
}
