//! The process's limit of open files (`RLIMIT_NOFILE`).
//!
//! Most systems start a process with a soft limit of 1,024 and a much higher hard limit. A driver
//! needs a socket for each endpoint, so it raises the soft limit when it needs to, as the JVM does
//! for Aeron's driver.

use std::os::fd::RawFd;

/// Returns how many files the process can have open: its hard limit.
pub fn limit() -> u64 {
    limits().map_or(u64::MAX, |limits| limits.rlim_max)
}

/// Raises the soft limit to the hard limit if `newest` shows that half of it is in use.
///
/// Linux hands out the lowest free descriptor, so all descriptors below a new one are open. Acting
/// at half of the limit leaves room for the files that other threads open meanwhile.
pub(crate) fn make_room_after(newest: RawFd) {
    let Some(mut limits) = limits() else {
        return;
    };
    let is_half_used = u64::from(newest.unsigned_abs()) >= limits.rlim_cur / 2;
    if is_half_used && limits.rlim_cur < limits.rlim_max {
        limits.rlim_cur = limits.rlim_max;
        // SAFETY: the structure outlives the call. If the call fails, the old limit stays, and
        // the call that reaches it gets EMFILE.
        unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limits) };
    }
}

fn limits() -> Option<libc::rlimit> {
    let mut limits = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: the structure outlives the call.
    let result = unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limits) };
    (result == 0).then_some(limits)
}
