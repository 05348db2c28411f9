//! Socket readiness with epoll. One call checks all of a thread's sockets, or waits for them while
//! the thread is parked.

use std::{
    os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd},
    ptr,
};

use crate::io::backend::{Asking, IoWork};

/// The sockets that a thread receives on, and its bell, registered once with epoll.
pub(super) struct Watch {
    epoll: Option<OwnedFd>,
    events: Box<[libc::epoll_event]>,
    /// How many of the events are the last look's.
    found: usize,
    /// The last look was the end of a park, and nobody has used it.
    is_fresh: bool,
    sockets: usize,
    /// Something is not registered, so that every socket is to be tried.
    is_blind: bool,
    pub(super) asking: Asking,
}

/// Whom to receive from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// Anybody may have something.
    Anybody,
    /// Those that [`Watch::found`] names, that many.
    These(usize),
}

/// Sockets that one look finds; the kernel has others first next time.
const FOUND_MAX: usize = 64;
/// What the bell is registered as.
const WAKER: u64 = u64::MAX;

impl Watch {
    pub(super) fn new() -> Self {
        // SAFETY: no pointers are passed.
        let epoll = unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) };
        Self {
            // SAFETY: a descriptor that the system has just given, and that nobody else has.
            epoll: (epoll >= 0).then(|| unsafe { OwnedFd::from_raw_fd(epoll) }),
            events: vec![libc::epoll_event { events: 0, u64: 0 }; FOUND_MAX].into_boxed_slice(),
            found: 0,
            is_fresh: false,
            sockets: 0,
            is_blind: epoll < 0,
            asking: Asking::First,
        }
    }

    /// Watches a socket from now on; `key` is what [`Self::found`] will say.
    pub(super) fn add(&mut self, socket: RawFd, key: u32) {
        let is_watched = self.register(socket, libc::EPOLLIN as u32, key.into());
        self.sockets += 1;
        self.is_blind |= !is_watched;
        self.is_fresh = false;
    }

    /// Forgets a socket, which is about to be closed.
    pub(super) fn remove(&mut self, socket: RawFd) {
        self.sockets -= 1;
        if let Some(epoll) = &self.epoll {
            // SAFETY: open descriptors; nothing is read through the pointer. One that was not registered is none now either.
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

    /// Has an eventfd that nobody reads end each wait that it is written in, or was written before.
    pub(super) fn hear(&mut self, waker: RawFd) -> bool {
        self.register(waker, (libc::EPOLLIN | libc::EPOLLET) as u32, WAKER)
    }

    /// Whether all sockets end a wait.
    pub(super) fn sees_all(&self) -> bool {
        !self.is_blind
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sockets == 0
    }

    /// Who has something. A park that just ended has said it; a single socket is best asked by receiving.
    pub(super) fn look(&mut self, work: &mut IoWork) -> Found {
        if std::mem::take(&mut self.is_fresh) {
            return Found::These(self.found);
        }
        if self.is_blind || self.sockets < 2 || self.asking == Asking::Never {
            return Found::Anybody;
        }
        work.system_calls += 1;
        self.ask(0);
        Found::These(self.found)
    }

    /// How many the park found that has just ended, if nobody has asked since. Without a look of its own: a park that follows finds the
    /// rest.
    pub(super) fn take_fresh(&mut self) -> usize {
        match std::mem::take(&mut self.is_fresh) {
            true => self.found,
            false => 0,
        }
    }

    /// The key of a socket that the last look found; `None` for the bell.
    pub(super) fn found(&self, at: usize) -> Option<u32> {
        u32::try_from(self.events[at].u64).ok()
    }

    /// Waits for at most `max_ns`, which is less than a second.
    pub(super) fn wait(&mut self, max_ns: u64, work: &mut IoWork) {
        work.system_calls += 1;
        self.ask(max_ns);
        self.is_fresh = !self.is_blind;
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
            // SAFETY: the array has `room` entries and outlives the call, as the timeout does; there is no signal mask.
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
                // Linux before 5.11, or a filter from that time.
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
            // SAFETY: as above.
            found = unsafe { libc::epoll_wait(epoll, events, room, 0) }.into();
        }
        self.found = usize::try_from(found).unwrap_or(0);
    }
}

/// Waits for descriptors that may be none.
fn sleep_on(fds: &mut [libc::pollfd], max_ns: u64) {
    let timeout = timespec(max_ns);
    // SAFETY: array and timeout outlive the call, and there is no signal mask. An error (a signal) only ends the wait early.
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
        tv_sec: 0,
        tv_nsec: ns as libc::c_long,
    }
}

fn is_interrupted() -> bool {
    std::io::Error::last_os_error().raw_os_error() == Some(libc::EINTR)
}
