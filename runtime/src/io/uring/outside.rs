//! The wake-ups of an application that waits for a ring in its own `epoll`.
//!
//! The ring's own descriptor does not report deferred work, but a registered eventfd does. The kernel may
//! delay that signal by an RCU grace period, which takes milliseconds, if the work comes from a wake-up,
//! as a datagram's does. So the application's descriptor also watches the sockets themselves.

use std::{
    io,
    os::fd::{AsRawFd as _, OwnedFd, RawFd},
    sync::Arc,
};

use io_uring::IoUring;

use crate::wakers::{descriptor::WakeDescriptor, open_eventfd};

/// The application's descriptor, and the ring's eventfd. There are none until the application asks.
#[derive(Default)]
pub(super) struct OutsideWait(Option<(Arc<WakeDescriptor>, OwnedFd)>);

impl OutsideWait {
    pub(super) fn new(uring: &IoUring, descriptor: &Arc<WakeDescriptor>) -> io::Result<Self> {
        let eventfd = open_eventfd()?;
        descriptor.add(eventfd.as_raw_fd())?;
        uring.submitter().register_eventfd(eventfd.as_raw_fd())?;
        Ok(Self(Some((Arc::clone(descriptor), eventfd))))
    }

    /// Watches a socket until it is closed. If that fails, the eventfd still reports its datagrams.
    pub(super) fn add_socket(&self, socket: RawFd) {
        if let Some((descriptor, _)) = &self.0 {
            let _ = descriptor.add(socket);
        }
    }

    /// Like [`Self::add_socket`], for a descriptor that an agent watches.
    pub(super) fn add_watch(&self, fd: RawFd) {
        if let Some((descriptor, _)) = &self.0 {
            let _ = descriptor.add_for(fd, libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLRDHUP);
        }
    }

    pub(super) fn remove_watch(&self, fd: RawFd) {
        if let Some((descriptor, _)) = &self.0 {
            descriptor.remove(fd);
        }
    }
}
