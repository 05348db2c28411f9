//! The eventfds, one per thread, that wake a thread which is blocked in a system call.

use std::{
    os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd},
    sync::OnceLock,
};

/// A place for the eventfd of each thread. They are made when their thread first asks, and stay until the node is gone: somebody may be
/// about to ring a thread that has just ended.
#[derive(Debug)]
pub(super) struct Doors<const COUNT: usize> {
    doors: [OnceLock<Option<OwnedFd>>; COUNT],
}

impl<const COUNT: usize> Doors<COUNT> {
    /// The eventfd at a place.
    pub(super) fn descriptor(&self, at: usize) -> Option<RawFd> {
        let door = self.doors[at].get_or_init(open).as_ref();
        door.map(AsRawFd::as_raw_fd)
    }

    /// Waits until the eventfd at a place is readable, for at most `max_ns`, and reads it.
    pub(super) fn wait(&self, at: usize, max_ns: u64) {
        let Some(fd) = self.descriptor(at) else {
            return;
        };
        let mut poll = libc::pollfd {
            fd,
            events: libc::POLLIN,
            revents: 0,
        };
        let timeout = libc::timespec {
            tv_sec: (max_ns / 1_000_000_000) as _,
            tv_nsec: (max_ns % 1_000_000_000) as libc::c_long,
        };
        let mut rings = 0_u64;
        // SAFETY: one entry, the timeout and eight bytes, all of which outlive the calls; there is no signal mask. An error (a signal) ends
        // the wait early, and where nothing is to be read nothing is.
        unsafe {
            libc::ppoll(&raw mut poll, 1, &raw const timeout, std::ptr::null());
            libc::read(fd, (&raw mut rings).cast(), size_of::<u64>());
        }
    }

    /// Makes the eventfd at a place readable anew. A thread that has none (a simulated one) waits for no descriptor.
    pub(super) fn wake(&self, at: usize) {
        let Some(Some(door)) = self.doors[at].get() else {
            return;
        };
        let one = 1_u64;
        // SAFETY: an open descriptor, and eight bytes that outlive the call. It fails only when 2⁶⁴ - 2 rings were not read, and then the
        // descriptor is readable already.
        unsafe { libc::write(door.as_raw_fd(), (&raw const one).cast(), size_of::<u64>()) };
    }
}

impl<const COUNT: usize> Default for Doors<COUNT> {
    fn default() -> Self {
        Self {
            doors: [const { OnceLock::new() }; COUNT],
        }
    }
}

fn open() -> Option<OwnedFd> {
    // SAFETY: no pointers are passed.
    let fd = unsafe { libc::eventfd(0, libc::EFD_NONBLOCK | libc::EFD_CLOEXEC) };
    // SAFETY: a descriptor that the system has just given, and that nobody else has.
    (fd >= 0).then(|| unsafe { OwnedFd::from_raw_fd(fd) })
}
