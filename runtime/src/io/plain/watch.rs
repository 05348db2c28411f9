//! Socket readiness with epoll. One call checks all of a thread's sockets, or waits for them while
//! the thread is parked.

use std::{
    io,
    os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd},
    ptr,
};

use crate::io::backend::IoWork;

/// An epoll instance for a thread's receiving sockets and its waker, the descriptor that other
/// threads write to in order to wake it.
pub(super) struct Poller {
    epoll: Option<OwnedFd>,
    events: Box<[libc::epoll_event]>,
    /// The number of entries in `events` that the last poll filled.
    found: usize,
    /// Whether `events` holds the result of a park that has not been consumed yet.
    is_fresh: bool,
    sockets: usize,
    /// The number of registered descriptors of applications.
    watches: usize,
    /// The indexes of those that have had an event, which the backend takes after each poll.
    pub(super) watched: Vec<u32>,
    /// Whether a socket could not be registered with epoll, so that every socket must be tried.
    has_unregistered: bool,
}

/// The sockets to receive from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    /// Any socket may have datagrams.
    Unknown,
    /// This many sockets are ready, and [`Poller::found`] returns their keys.
    Ready(usize),
}

/// The maximum number of events per poll. The kernel reports the other ready sockets first next
/// time.
const FOUND_MAX: usize = 64;
/// The epoll key of the waker.
const WAKER: u64 = u64::MAX;
/// The upper half of the epoll key of an application's descriptor.
const WATCH: u64 = 1;

impl Poller {
    pub(super) fn new() -> Self {
        // SAFETY: no pointers are passed.
        let epoll = unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) };
        Self {
            // SAFETY: the descriptor was just created and has no other owner.
            epoll: (epoll >= 0).then(|| unsafe { OwnedFd::from_raw_fd(epoll) }),
            events: vec![libc::epoll_event { events: 0, u64: 0 }; FOUND_MAX].into_boxed_slice(),
            found: 0,
            is_fresh: false,
            sockets: 0,
            watches: 0,
            watched: Vec::new(),
            has_unregistered: epoll < 0,
        }
    }

    /// Registers a socket under `key`, which [`Self::found`] returns when the socket is ready.
    pub(super) fn add(&mut self, socket: RawFd, key: u32) {
        let is_watched = self.register(socket, libc::EPOLLIN as u32, key.into());
        self.sockets += 1;
        self.has_unregistered |= !is_watched;
        self.is_fresh = false;
    }

    /// Unregisters a socket that is about to be closed.
    pub(super) fn remove(&mut self, socket: RawFd) {
        self.sockets -= 1;
        self.unregister(socket);
    }

    /// Registers an application's descriptor as edge-triggered.
    pub(super) fn watch(&mut self, fd: RawFd, index: u32) -> io::Result<()> {
        let events = libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLRDHUP | libc::EPOLLET;
        if !self.register(fd, events as u32, WATCH << 32 | u64::from(index)) {
            return Err(io::Error::last_os_error());
        }
        self.watches += 1;
        Ok(())
    }

    pub(super) fn unwatch(&mut self, fd: RawFd) {
        self.watches -= 1;
        self.unregister(fd);
    }

    fn unregister(&self, socket: RawFd) {
        if let Some(epoll) = &self.epoll {
            // SAFETY: the descriptors are open, and the event pointer is not read. A failure means
            // that the socket was not registered.
            unsafe {
                libc::epoll_ctl(
                    epoll.as_raw_fd(),
                    libc::EPOLL_CTL_DEL,
                    socket,
                    ptr::null_mut(),
                )
            };
        }
    }

    /// Registers a waker's descriptor as edge-triggered, so that each write to it ends the current
    /// or the next wait without being read.
    pub(super) fn hear(&mut self, waker: RawFd) -> bool {
        self.register(waker, (libc::EPOLLIN | libc::EPOLLET) as u32, WAKER)
    }

    /// Returns whether all sockets are registered, so that any datagram ends a wait.
    pub(super) fn sees_all(&self) -> bool {
        !self.has_unregistered
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sockets == 0
    }

    /// Returns the sockets to receive from. It reuses the result of a park that has just ended, and
    /// skips epoll for a single socket, where a receive is cheaper.
    pub(super) fn look(&mut self, tries_all: bool, work: &mut IoWork) -> Readiness {
        if std::mem::take(&mut self.is_fresh) {
            return Readiness::Ready(self.found);
        }
        if self.has_unregistered || self.sockets < 2 || tries_all {
            if self.watches > 0 {
                work.system_calls += 1;
                self.ask(0);
            }
            return Readiness::Unknown;
        }
        work.system_calls += 1;
        self.ask(0);
        Readiness::Ready(self.found)
    }

    /// Consumes the result of the park that has just ended and returns its number of events, or 0
    /// if it was already consumed. It does not poll, because the next park finds any other ready
    /// sockets.
    pub(super) fn take_fresh(&mut self) -> usize {
        match std::mem::take(&mut self.is_fresh) {
            true => self.found,
            false => 0,
        }
    }

    /// Returns the key of the ready socket at index `at`, or `None` if that event is no socket's.
    pub(super) fn found(&self, at: usize) -> Option<u32> {
        u32::try_from(self.events[at].u64).ok()
    }

    /// Waits for an event for at most `max_ns`, which must be less than a second.
    pub(super) fn wait(&mut self, max_ns: u64, work: &mut IoWork) {
        work.system_calls += 1;
        self.ask(max_ns);
        self.is_fresh = !self.has_unregistered;
    }

    /// Returns the epoll instance, for an application that waits for it in its own.
    pub(super) fn descriptor(&self) -> io::Result<BorrowedFd<'_>> {
        let missing = || io::Error::other("the thread's epoll instance could not be created");
        self.epoll.as_ref().map(AsFd::as_fd).ok_or_else(missing)
    }

    /// Consumes the edge-triggered events, and returns whether anything but a waker is ready. The next
    /// `look` asks again.
    pub(super) fn has_input(&mut self, work: &mut IoWork) -> bool {
        work.system_calls += 1;
        self.ask(0);
        self.is_fresh = false;
        let mut events = self.events[..self.found].iter();
        events.any(|event| { event.u64 } != WAKER)
    }

    fn register(&self, fd: RawFd, events: u32, key: u64) -> bool {
        let Some(epoll) = &self.epoll else {
            return false;
        };
        let mut event = libc::epoll_event { events, u64: key };
        // SAFETY: open descriptors, and an event that outlives the call.
        let registered =
            unsafe { libc::epoll_ctl(epoll.as_raw_fd(), libc::EPOLL_CTL_ADD, fd, &raw mut event) };
        registered == 0
    }

    fn ask(&mut self, max_ns: u64) {
        self.found = 0;
        let Some(epoll) = self.epoll.as_ref().map(AsRawFd::as_raw_fd) else {
            sleep_on(&mut [], max_ns);
            return;
        };
        let (events, room) = (self.events.as_mut_ptr(), self.events.len() as libc::c_int);
        let mut found = -1;
        if max_ns > 0 {
            let timeout = timespec(max_ns);
            let no_mask = ptr::null::<libc::sigset_t>();
            // SAFETY: the array has `room` entries, it and the timeout outlive the call, and there
            // is no signal mask.
            found = unsafe {
                libc::syscall(
                    libc::SYS_epoll_pwait2,
                    epoll,
                    events,
                    room,
                    &raw const timeout,
                    no_mask,
                    0_usize,
                )
            };
            if found < 0 && !is_interrupted() {
                // `epoll_pwait2` is missing before Linux 5.11, and older seccomp filters block it.
                let events = libc::POLLIN;
                sleep_on(
                    &mut [libc::pollfd {
                        fd: epoll,
                        events,
                        revents: 0,
                    }],
                    max_ns,
                );
            } else if found < 0 {
                return;
            }
        }
        if found < 0 {
            // SAFETY: the array has `room` entries and outlives the call.
            found = unsafe { libc::epoll_wait(epoll, events, room, 0) }.into();
        }
        self.found = usize::try_from(found).unwrap_or(0);
        if self.watches > 0 {
            let keys = self.events[..self.found].iter().map(|event| event.u64);
            self.watched
                .extend(keys.filter(|key| key >> 32 == WATCH).map(|key| key as u32));
        }
    }
}

/// Waits for at most `max_ns` until one of `fds` is ready. With no descriptors, it just sleeps.
fn sleep_on(fds: &mut [libc::pollfd], max_ns: u64) {
    let timeout = timespec(max_ns);
    // SAFETY: the array and the timeout outlive the call, and there is no signal mask. An error (a
    // signal) only ends the wait early.
    unsafe {
        libc::ppoll(
            fds.as_mut_ptr(),
            fds.len() as libc::nfds_t,
            &raw const timeout,
            ptr::null(),
        )
    };
}

fn timespec(ns: u64) -> libc::timespec {
    libc::timespec {
        tv_sec: (ns / 1_000_000_000) as _,
        tv_nsec: (ns % 1_000_000_000) as libc::c_long,
    }
}

fn is_interrupted() -> bool {
    io::Error::last_os_error().raw_os_error() == Some(libc::EINTR)
}
