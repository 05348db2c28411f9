//! The non-blocking client of earlier releases, which begins with an open session.

use taranis_runtime::clock::Now;

use super::{error::ClusterError, event::Reconnection, machine::Machine, session::ClusterSession};

/// These auto traits belong to the released interface.
const _: () = {
    use std::panic::{RefUnwindSafe, UnwindSafe};
    const fn has_auto_traits<T: Send + Sync + UnwindSafe + RefUnwindSafe>() {}
    has_auto_traits::<Requester>();
};

/// A non-blocking form of [`AeronCluster::request`](super::AeronCluster::request), for use in the
/// application's own loop. It handles one request at a time.
///
/// Polling sends the request, resends it to each new leader, and keeps the session alive, even
/// between requests. A request that is sent twice may be applied twice, unless you use
/// [`Self::exactly_once`]. The request's bytes are sent unchanged. Memory is allocated only for a
/// request or response that is longer than all earlier ones.
///
/// A leader that steps down as planned while a service is stalled reports which requests it has
/// committed. Such a request is not resent: it receives that service's late response, or times out.
///
/// ```no_run
/// # use taranis_cluster::client::{ClusterError, ClusterSession, Requester};
/// # use taranis_runtime::clock::Now;
/// # fn ask(session: ClusterSession) -> Result<(), ClusterError> {
/// let mut requester = Requester::from(session);
/// requester.begin(b"colour", Now::read());
/// loop {
///     if let Some(answer) = requester.poll(Now::read())? {
///         println!("{} bytes", answer.len());
///         return Ok(());
///     }
///     // … the loop's other work
/// }
/// # }
/// ```
#[derive(Debug)]
#[cfg_attr(not(clippy), doc(hidden))]
pub struct Requester {
    pub(super) machine: Machine,
}

impl From<ClusterSession> for Requester {
    fn from(session: ClusterSession) -> Self {
        let machine = Machine::of(session);
        Self { machine }
    }
}

impl Requester {
    /// Makes sure that no request that begins from now on is applied twice, as
    /// [`ClusterClient::exactly_once`](super::ClusterClient::exactly_once) describes.
    #[must_use]
    pub fn exactly_once(mut self) -> Self {
        self.machine.set_exactly_once();
        self.machine.set_reconnects(true);
        self
    }

    /// Removes and returns the report on the sessions that an exactly-once requester has replaced
    /// since the last call. Its `offered` is 0 unless a plain offer was lost.
    pub fn take_reconnection(&mut self) -> Option<Reconnection> {
        self.machine.take_reconnection()
    }

    /// Starts a request, which the next poll sends. A request that is still pending is abandoned.
    pub fn begin(&mut self, request: &[u8], now: Now) {
        self.machine.begin(request, now);
    }

    /// Advances the request, and returns the response once it has arrived.
    ///
    /// Responses are matched by order, so the service must answer each request with exactly one
    /// message, in order, and send nothing else.
    ///
    /// # Errors
    /// [`ClusterError::Unanswered`] (a timeout), [`ClusterError::Unanswerable`] (the cluster cannot
    /// answer) and [`ClusterError::NotTaken`] (too long) end the request but leave the session
    /// open. Other errors, such as a closed session, come from [`ClusterSession::poll`].
    pub fn poll(&mut self, now: Now) -> Result<Option<&[u8]>, ClusterError> {
        self.machine.work(None, now, &mut None, |_| {})?;
        Ok(self.machine.conclude(now)?.then(|| self.machine.answer()))
    }

    /// Advances the request like `poll`, but identifies the response by its content. `is_answer` is
    /// called with every message from the service, and returns `true` for the response.
    ///
    /// # Errors
    /// Fails like [`Self::poll`]: if the request times out, cannot be answered or is too long, or
    /// if the session fails.
    pub fn poll_matching(
        &mut self,
        now: Now,
        mut is_answer: impl FnMut(&[u8]) -> bool,
    ) -> Result<Option<&[u8]>, ClusterError> {
        self.machine
            .work(None, now, &mut Some(&mut is_answer), |_| {})?;
        Ok(self.machine.conclude(now)?.then(|| self.machine.answer()))
    }

    /// Returns the underlying session. [`Self::poll`] does not count messages that are offered or
    /// polled on it directly, so they can break matching by order.
    pub fn session(&mut self) -> &mut ClusterSession {
        self.machine
            .latest_session()
            .expect("it has begun with one")
    }

    /// Closes the session.
    pub fn close(self, now: Now) {
        self.machine.close(now);
    }
}
