//! The monotonic and epoch clocks. The runtime reads the time once per duty cycle and passes it to
//! the agent.

/// A reading of both clocks, taken once per duty cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time in nanoseconds (`CLOCK_MONOTONIC`), used for liveness checks and timeouts.
    pub mono_ns: i64,
    /// Nanoseconds since the Unix epoch. This clock can jump, so use it only where a data format
    /// requires it.
    pub epoch_ns: i64,
}

impl Now {
    /// Reads the system clocks. Agents use the time in their `Cycle` instead.
    #[inline]
    pub fn read() -> Self {
        Self {
            mono_ns: read(libc::CLOCK_MONOTONIC),
            epoch_ns: read(libc::CLOCK_REALTIME),
        }
    }

    /// Returns the milliseconds since the Unix epoch, which is the format of heartbeats.
    #[inline]
    pub fn epoch_ms(self) -> i64 {
        self.epoch_ns.div_euclid(1_000_000)
    }
}

/// A thread's time source. It caches the offset between the epoch clock and the monotonic clock, so
/// that a duty cycle usually needs only one clock reading.
#[derive(Debug)]
pub(crate) struct Clocks {
    /// The readings of both clocks when the offset was last measured.
    compared: Now,
}

/// How often the offset is measured, and so how long a step of the epoch clock can go unnoticed.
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

/// The highest `pid_max` that Linux allows.
const PID_MAX: libc::pid_t = 1 << 22;

/// Returns the CPU time in nanoseconds that a process has used, including its terminated threads,
/// or `None` if the process does not exist.
pub fn cpu_ns_of(pid: u32) -> Option<i64> {
    // A CPU clock id encodes the process id, and cannot encode one above `PID_MAX`.
    let pid = libc::pid_t::try_from(pid)
        .ok()
        .filter(|pid| *pid <= PID_MAX)?;
    let mut clock = 0;
    // SAFETY: the kernel writes the clock id to `clock`, or fails if the process does not exist.
    let refusal = unsafe { libc::clock_getcpuclockid(pid, &raw mut clock) };
    (refusal == 0).then(|| read(clock))
}

#[inline]
fn read(clock: libc::clockid_t) -> i64 {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the kernel either fills the timespec or leaves it unchanged. The system clocks always
    // exist, but a process's CPU clock disappears with the process.
    let _ = unsafe { libc::clock_gettime(clock, &raw mut time) };
    time.tv_sec * 1_000_000_000 + time.tv_nsec
}

#[cfg(test)]
mod tests {
    use std::{hint::black_box, thread};

    use super::*;

    #[test]
    fn a_live_process_has_cpu_time_and_a_missing_one_has_none() {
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
