//! How a non-blocking client waits in another event loop.

use std::{
    io,
    os::fd::{AsFd as _, BorrowedFd},
    time::Duration,
};

use taranis_runtime::{clock::Now, wakers::descriptor::WakeDescriptor};
use taranis_transport::client::{
    Aeron,
    aeron::{event_position, remote_waker},
};

use super::{local::is_local, non_blocking::ClusterClient, queries::QueryState};

/// The timeout while the client waits for something that does not make its descriptor readable.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long the client is polled after an event of the driver. The Aeron client's conductor needs that
/// time to pass on a new image, whose data may have arrived already.
const AFTER_EVENT_NS: i64 = 50_000_000;

/// A client's descriptor, and the reasons not to rely on it.
#[derive(Debug, Default)]
pub(super) struct Waiter {
    descriptor: Option<WakeDescriptor>,
    /// The id of the Aeron client whose driver the descriptor watches.
    watched: Option<i64>,
    event_position: i64,
    polls_until_ns: i64,
    has_refused_offer: bool,
    /// Whether the client runs in the loop that invokes its node, whose descriptor reports all egress.
    is_invoked: bool,
}

impl Waiter {
    /// Notes an offer that only an event without a wake-up can let through, such as a status message.
    pub(super) const fn on_refused_offer(&mut self) {
        self.has_refused_offer = true;
    }

    /// Resets the descriptor, and returns whether it will report all that the client waits for.
    fn arm(&mut self, aeron: &Aeron, now: Now) -> bool {
        if self.is_invoked {
            return !std::mem::take(&mut self.has_refused_offer);
        }
        let Some(descriptor) = &self.descriptor else {
            return false;
        };
        let (driver, id) = (remote_waker(aeron), Some(aeron.client_id()));
        if aeron.is_closed() {
            self.watched = None;
        } else if self.watched != id && driver.is_some_and(|it| descriptor.watch(it)) {
            self.watched = id;
        }
        let is_armed = descriptor.arm(driver.filter(|_| self.watched == id));
        let position = event_position(aeron);
        if position != std::mem::replace(&mut self.event_position, position) {
            self.polls_until_ns = now.mono_ns.saturating_add(AFTER_EVENT_NS);
        }
        let has_refused_offer = std::mem::take(&mut self.has_refused_offer);
        is_armed && !has_refused_offer && now.mono_ns >= self.polls_until_ns
    }
}

impl ClusterClient {
    /// Marks the client as one whose caller waits for its node's descriptor.
    pub(crate) const fn invoked(mut self) -> Self {
        self.waiter.is_invoked = true;
        self
    }

    /// Returns a file descriptor for `poll`, `epoll`, mio or tokio. It becomes readable when the client
    /// may have work, and stays the same for the client's lifetime. Do not read from it.
    ///
    /// # Errors
    /// The first call fails if the process can open no more descriptors.
    pub fn descriptor(&mut self) -> io::Result<BorrowedFd<'_>> {
        let descriptor = match self.waiter.descriptor.take() {
            Some(descriptor) => descriptor,
            None => WakeDescriptor::new()?,
        };
        Ok((*self.waiter.descriptor.insert(descriptor)).as_fd())
    }

    /// Returns how long the application may wait for the [descriptor](Self::descriptor) before it polls
    /// the client again. Call it after the poll and the offers, directly before each wait.
    ///
    /// The timeout is zero while messages are unread, or offers wait to be packed. It is a polling interval of 1 ms while the client
    /// connects or is back pressured, and if the media driver cannot signal the descriptor. That holds
    /// for Aeron's drivers, and for egress over IPC.
    ///
    /// A client of an `Invoked` node needs no descriptor of its own. Wait for that of the node, and call
    /// this after the node's `prepare_to_wait`.
    pub fn prepare_to_wait(&mut self, aeron: &Aeron, now: Now) -> Duration {
        let (is_armed, is_invoked) = (self.waiter.arm(aeron, now), self.waiter.is_invoked);
        if let Some(session) = self.session() {
            QueryState::flush(session, now);
            if session
                .delivery()
                .windowed()
                .is_some_and(|it| it.awaits_poll())
            {
                return Duration::ZERO;
            }
        }
        let Some(egress) = self.session().and_then(|it| it.egress()) else {
            return POLL_INTERVAL;
        };
        if egress.has_work() {
            return Duration::ZERO;
        }
        let may_be_ipc = |channel: &str| channel.starts_with("aeron:ipc") || is_local(channel);
        let is_signalled = is_armed && (is_invoked || !may_be_ipc(egress.channel()));
        let until_ns = self.idle_until_ns().filter(|_| is_signalled);
        let left_ns = until_ns.and_then(|it| it.saturating_sub(now.mono_ns).try_into().ok());
        left_ns.map_or(POLL_INTERVAL, Duration::from_nanos)
    }
}
