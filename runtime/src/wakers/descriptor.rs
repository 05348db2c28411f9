//! The file descriptor with which an application's event loop waits for its driver to receive data, or
//! for the agents that it invokes.

use std::{
    io,
    os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd},
};

use super::{RemoteWaker, WakerRegistry};

/// A descriptor that becomes readable when the driver has received data for any of its clients.
///
/// It is an epoll instance that watches the driver's wake-up pipe. Nobody reads that pipe, so only an
/// edge-triggered wait works on it, whereas this descriptor works with `poll` too. It also stays the
/// same if the driver restarts. An invoker's descriptor watches its thread's wakers and backend instead.
#[derive(Debug)]
pub struct WakeDescriptor(OwnedFd);

impl WakeDescriptor {
    /// Creates a descriptor that watches no driver yet.
    ///
    /// # Errors
    /// Any error from the operating system.
    pub fn new() -> io::Result<Self> {
        // SAFETY: no pointers are passed.
        match unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) } {
            -1 => Err(io::Error::last_os_error()),
            // SAFETY: the descriptor was just created and has no other owner.
            descriptor => Ok(Self(unsafe { OwnedFd::from_raw_fd(descriptor) })),
        }
    }

    /// Watches a driver for as long as `driver` exists, and returns whether that has worked.
    pub fn watch(&self, driver: &RemoteWaker) -> bool {
        let error = self.add(driver.descriptor()).err();
        error.is_none_or(|it| it.kind() == io::ErrorKind::AlreadyExists)
    }

    /// Makes the descriptor readable at each event of `source`, for as long as that is open.
    pub(crate) fn add(&self, source: RawFd) -> io::Result<()> {
        self.add_for(source, libc::EPOLLIN)
    }

    /// Like [`Self::add`], for these `epoll` events.
    pub(crate) fn add_for(&self, source: RawFd, events: libc::c_int) -> io::Result<()> {
        let events = (events | libc::EPOLLET).cast_unsigned();
        let (own, mut event) = (self.0.as_raw_fd(), libc::epoll_event { events, u64: 0 });
        // SAFETY: the event outlives the call.
        match unsafe { libc::epoll_ctl(own, libc::EPOLL_CTL_ADD, source, &raw mut event) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    pub(crate) fn remove(&self, source: RawFd) {
        let (own, no_event) = (self.0.as_raw_fd(), std::ptr::null_mut());
        // SAFETY: the event pointer is not read. A failure means that `source` was not watched.
        unsafe { libc::epoll_ctl(own, libc::EPOLL_CTL_DEL, source, no_event) };
    }

    /// Makes the descriptor unreadable, and asks `driver` for a wake-up. Returns whether one will come
    /// with the next data. The caller must then check for data once more.
    pub fn arm(&self, driver: Option<&RemoteWaker>) -> bool {
        self.reset();
        driver.is_some_and(RemoteWaker::listen)
    }

    /// Makes the descriptor unreadable until the next event.
    pub(crate) fn reset(&self) {
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; 64];
        // SAFETY: the array outlives the call, and has the given length. An event that is left
        // behind only causes a spurious wake-up.
        unsafe { libc::epoll_wait(self.0.as_raw_fd(), events.as_mut_ptr(), 64, 0) };
    }
}

impl AsFd for WakeDescriptor {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Makes the armed descriptors of a driver's clients readable. Call this after writing data into an
/// image.
#[inline]
pub fn wake_listeners(registry: &WakerRegistry) {
    if let Some(gate) = registry.shared.as_ref().and_then(|it| it.gate.get()) {
        gate.wake_listeners();
    }
}

#[cfg(all(test, not(miri), not(loom)))]
mod tests {
    use super::*;
    use crate::{mem::RegionMapper, testing::FreshDir, wakers::Wakers};

    fn is_readable(descriptor: &WakeDescriptor) -> bool {
        let mut entry = libc::pollfd {
            fd: descriptor.0.as_raw_fd(),
            events: libc::POLLIN,
            revents: 0,
        };
        // SAFETY: the entry outlives the call.
        unsafe { libc::poll(&raw mut entry, 1, 0) == 1 }
    }

    #[test]
    fn data_wakes_every_armed_descriptor_once() {
        let (directory, wakers) = (FreshDir::in_shm("wake-descriptor"), Wakers::new());
        wakers.open_gate(directory.path(), false).unwrap();
        let clients = [1, 2].map(|id| {
            let driver = RemoteWaker::find(&RegionMapper::of_files(), directory.path(), id);
            (WakeDescriptor::new().unwrap(), driver.unwrap())
        });
        let readable = || clients.each_ref().map(|it| is_readable(&it.0));
        let arm = |at: usize| clients[at].0.arm(Some(&clients[at].1));
        assert!(clients.iter().all(|(it, driver)| it.watch(driver)));
        assert!(!arm(0), "the driver may have missed the first request");
        for _ in 0..3 {
            assert!(arm(0) && arm(1));
            assert_eq!(readable(), [false; 2]);
            wake_listeners(&wakers.waker_registry());
            assert_eq!(readable(), [true; 2]);
        }
        clients[0].0.arm(None);
        wake_listeners(&wakers.waker_registry());
        assert_eq!(readable(), [false, true], "no client has asked again");
    }
}
