//! The eventfds, one per thread, that wake a thread which is blocked in a system call.

use std::{
    io,
    os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd},
    sync::OnceLock,
};

/// The eventfds of a node's threads, indexed by slot, which is a thread's number within the node.
/// Each is created on first use and stays open until the node is dropped, because a thread may be
/// about to wake another that has just ended.
#[derive(Debug)]
pub(super) struct EventFds<const COUNT: usize> {
    eventfds: [OnceLock<Option<OwnedFd>>; COUNT],
}

impl<const COUNT: usize> EventFds<COUNT> {
    /// Returns the eventfd of slot `at`, creating it if necessary.
    pub(super) fn descriptor(&self, at: usize) -> Option<RawFd> {
        let eventfd = self.eventfds[at].get_or_init(|| open().ok()).as_ref();
        eventfd.map(AsRawFd::as_raw_fd)
    }

    /// Signals the eventfd of slot `at`. A simulated thread has no eventfd and needs no signal.
    pub(super) fn wake(&self, at: usize) {
        let Some(Some(eventfd)) = self.eventfds[at].get() else {
            return;
        };
        let one = 1_u64;
        // SAFETY: the descriptor is open, and the eight bytes outlive the call. The write fails
        // only after 2⁶⁴ - 2 unread wake-ups, and then the descriptor is already readable.
        unsafe {
            libc::write(
                eventfd.as_raw_fd(),
                (&raw const one).cast(),
                size_of::<u64>(),
            )
        };
    }
}

impl<const COUNT: usize> Default for EventFds<COUNT> {
    fn default() -> Self {
        Self {
            eventfds: [const { OnceLock::new() }; COUNT],
        }
    }
}

/// Creates a non-blocking eventfd.
pub(crate) fn open() -> io::Result<OwnedFd> {
    // SAFETY: no pointers are passed.
    match unsafe { libc::eventfd(0, libc::EFD_NONBLOCK | libc::EFD_CLOEXEC) } {
        -1 => Err(io::Error::last_os_error()),
        // SAFETY: the descriptor was just created and has no other owner.
        fd => Ok(unsafe { OwnedFd::from_raw_fd(fd) }),
    }
}
