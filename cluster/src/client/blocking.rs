//! The blocking cluster client.

use std::time::Duration;

use taranis_runtime::{clock::Now, config::Nanos, mem::RegionMapper};
use taranis_transport::client::{
    Client, ClientError, Context, DriverState, Handlers, HeldClient, Refused, SharedClient,
    driver_state,
};

use super::{
    CallerId,
    backlog::Backlog,
    context::ClusterContext,
    error::{AWAITING_LEADER, ClusterError},
    event::{ClientEvent, Reconnection},
    machine::Matcher,
    non_blocking::ClusterClient,
    queries::{Level, QueryAnswer, QueryOptions},
    session::ClusterSession,
};

/// The interval at which a client without a media driver looks for a new one.
const DRIVER_CHECK_NS: i64 = 100_000_000;

/// The blocking cluster client, which wraps a [`ClusterClient`] and has its options. By default, it
/// reconnects after a session timeout, a restart of the cluster, and a restart of its media driver.
///
/// It reconnects only inside its calls, and reports each new session as a [`Reconnection`]. Dropping it closes
/// its session.
///
/// ```no_run
/// # use taranis_cluster::client::{ClusterContext, BlockingClient};
/// # use taranis_transport::client::Context;
/// let (driver, members) = (Context::new("/dev/shm/aeron-me"), "0=localhost:9002");
/// let mut cluster = BlockingClient::connect(driver, ClusterContext::new(members))?;
/// let length = cluster.request(b"colour")?.len();
/// while let Some(reconnection) = cluster.take_reconnection() {
///     eprintln!("{reconnection}");
/// }
/// # Ok::<(), taranis_cluster::client::ClusterError>(())
/// ```
#[derive(Debug)]
pub struct BlockingClient {
    pub(super) inner: ClusterClient,
    client: HeldClient<'static>,
    /// The settings for the next Aeron client, unless the application has provided the first.
    driver: Option<Context>,
    driver_check_ns: i64,
    backlog: Backlog,
}

impl BlockingClient {
    /// Connects to the media driver that `driver` names, and opens a session. It tries for up to
    /// the context's `request_timeout`, and logs a warning after 5 s.
    ///
    /// # Errors
    /// Fails if a context is invalid, there is no media driver, the cluster refuses the session, or
    /// the timeout passes.
    pub fn connect(driver: Context, context: ClusterContext) -> Result<Self, ClusterError> {
        Self::connect_with(driver, ClusterClient::new(context)?)
    }

    /// Connects like [`Self::connect`], with the options of `client`.
    ///
    /// # Errors
    /// Fails like [`Self::connect`].
    pub fn connect_with(driver: Context, client: ClusterClient) -> Result<Self, ClusterError> {
        let aeron = SharedClient::launch(driver.clone(), Handlers::default())?;
        Self::open(aeron.into(), Some(driver), client)
    }

    /// Connects like [`Self::connect_with`], through the application's [`Client`] or a handle to
    /// its [`SharedClient`]. The result does not outlive that Aeron client.
    ///
    /// # Errors
    /// Fails like [`Self::connect`].
    pub fn with_client(
        aeron: impl Into<Client>,
        client: ClusterClient,
    ) -> Result<Self, ClusterError> {
        Self::open(aeron.into(), None, client)
    }

    fn open(
        aeron: Client,
        driver: Option<Context>,
        inner: ClusterClient,
    ) -> Result<Self, ClusterError> {
        let mut cluster = Self {
            client: HeldClient::owned(aeron, inner.machine.context().idle_strategy),
            inner,
            driver,
            driver_check_ns: i64::MIN,
            backlog: Backlog::default(),
        };
        let deadline_ns = cluster.deadline_ns();
        while cluster.session().is_none() {
            cluster.wait_until(deadline_ns, |_| {})?;
        }
        Ok(cluster)
    }

    /// Returns the current session, or `None` while the client is reconnecting.
    pub fn session(&mut self) -> Option<&mut ClusterSession> {
        self.inner.session()
    }

    /// See [`ClusterClient::committed`].
    pub fn committed(&self) -> Option<u64> {
        self.inner.committed()
    }

    /// See [`ClusterClient::caller_id`].
    pub fn caller_id(&self) -> Option<CallerId> {
        self.inner.caller_id()
    }

    /// Sends a request and waits for its response, which is matched as in [`ClusterClient::poll`].
    ///
    /// While it waits, the call keeps the session alive, follows each new leader, and opens a new session if
    /// needed, which [`Self::take_reconnection`] then reports. The request is
    /// [never applied twice](ClusterClient::begin).
    ///
    /// # Errors
    /// Fails if the request is too long, its response or its outcome is lost, the cluster reports that it
    /// cannot answer, `request_timeout` passes, or the cluster rejects the credentials.
    pub fn request(&mut self, request: &[u8]) -> Result<&[u8], ClusterError> {
        self.await_answer(request, None)
    }

    /// Sends a request like [`Self::request`], but identifies the response by its content.
    /// `is_answer` is called with every message from the service, and the others are not kept.
    ///
    /// # Errors
    /// Fails like [`Self::request`].
    pub fn request_matching(
        &mut self,
        request: &[u8],
        mut is_answer: impl FnMut(&[u8]) -> bool,
    ) -> Result<&[u8], ClusterError> {
        self.await_answer(request, Some(&mut is_answer))
    }

    /// Reads the service's state on the leader, without writing to the log. The answer reflects
    /// every write that was answered before this call.
    ///
    /// The query is repeated until it is answered, even on a new session. Messages and events that
    /// arrive meanwhile go to the handler of the next call that has one. Once 16 MiB of them wait,
    /// queries fail with [`ClusterError::BacklogFull`] until you have polled.
    ///
    /// # Errors
    /// Fails if the service rejects the query, queries are unsupported, `request_timeout` passes,
    /// or the client fails. [`ClusterClient::poll_query`] lists the error variants.
    pub fn query(&mut self, query: &[u8]) -> Result<QueryAnswer<'_>, ClusterError> {
        self.query_with(QueryOptions::default(), query)
    }

    /// Like [`Self::query`], on the given member and at the given level.
    ///
    /// # Errors
    /// Fails like [`Self::query`], or if the member is not among the ingress endpoints.
    pub fn query_at(
        &mut self,
        member_id: i32,
        level: Level,
        query: &[u8],
    ) -> Result<QueryAnswer<'_>, ClusterError> {
        let options = QueryOptions::default().with_member(member_id);
        self.query_with(options.with_level(level), query)
    }

    /// Like [`Self::query`], with options that can also name a service.
    ///
    /// # Errors
    /// Fails like [`Self::query_at`].
    pub fn query_with(
        &mut self,
        options: QueryOptions,
        query: &[u8],
    ) -> Result<QueryAnswer<'_>, ClusterError> {
        self.inner.begin_query(options, query, Now::read());
        self.client.expect_answer();
        loop {
            if self.backlog.is_full() {
                return Err(ClusterError::BacklogFull);
            }
            let now = Now::read();
            self.replace_closed_client(now)?;
            let (session_id, offered) = self
                .session()
                .map_or((-1, 0), |it| (it.cluster_session_id(), it.offered()));
            let keep = |event: ClientEvent<'_>| self.backlog.keep_all(event, session_id, offered);
            let work = self.inner.work(self.client.aeron(), now, &mut None, keep)?;
            if self.inner.advance_query(now)? {
                return Ok(self.inner.query_answer());
            }
            self.client.idle(work);
        }
    }

    /// Removes and returns the oldest reconnection that happened during a request. One that is not
    /// taken goes to the handler of the next call that has one.
    ///
    /// A leader change during a request is returned too, if it may have lost earlier offers. The
    /// session continues then, so both session ids are equal. A handler receives it as
    /// [`ClientEvent::NewLeader`] instead.
    pub fn take_reconnection(&mut self) -> Option<Reconnection> {
        self.backlog.take()
    }

    /// Sends a message, retrying and reconnecting for up to `request_timeout`. Events that arrive
    /// meanwhile are passed to `handler`. Success does not mean that the message is committed.
    ///
    /// # Errors
    /// Fails if the message is too long, the timeout passes, or the cluster rejects the
    /// credentials. The message was then not sent.
    pub fn offer(
        &mut self,
        message: &[u8],
        mut handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<i64, ClusterError> {
        self.backlog.report(&mut handler);
        let mut deadline_ns = None;
        loop {
            let now = Now::read();
            match self.inner.offer(message, now) {
                Ok(position) => {
                    // The application may not poll soon. If this is refused, a poll sends the offer.
                    let _ = self.inner.session().map(|it| it.resend_offers(now));
                    self.client.expect_answer();
                    return Ok(position);
                }
                // If the client is closed for good, the poll below fails with the reason.
                Err(refused @ Refused::MessageTooLong { .. }) => {
                    return Err(ClusterError::NotTaken(refused));
                }
                Err(_) => {
                    let deadline_ns = *deadline_ns.get_or_insert_with(|| self.deadline_ns());
                    self.wait_until(deadline_ns, &mut handler)?;
                }
            }
        }
    }

    /// Passes available messages and events to `handler`, keeps the session alive, and advances a
    /// reconnection. It does not wait, and returns the work count.
    ///
    /// # Errors
    /// Fails if the cluster rejects the credentials or sends a malformed message, or if the media
    /// driver refuses a channel. The client may be used again after any error, unless it
    /// is closed for good.
    pub fn poll(
        &mut self,
        mut handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<usize, ClusterError> {
        let reported = self.backlog.report(&mut handler);
        let now = Now::read();
        self.replace_closed_client(now)?;
        let work = self
            .inner
            .work(self.client.aeron(), now, &mut None, handler)?;
        Ok(reported + work + self.client.invoke())
    }

    /// Polls for `time`, and sleeps while there is no work.
    ///
    /// # Errors
    /// Fails like [`Self::poll`].
    pub fn idle_for(
        &mut self,
        time: Duration,
        mut handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<(), ClusterError> {
        let until_ns = Now::read().mono_ns.saturating_add(Nanos::from(time).0);
        loop {
            let work = self.poll(&mut handler)?;
            self.client.idle(work);
            if Now::read().mono_ns >= until_ns {
                return Ok(());
            }
        }
    }

    /// Closes the session and the Aeron client.
    pub fn close(self) {
        drop(self);
    }

    fn await_answer(
        &mut self,
        request: &[u8],
        matcher: Matcher<'_>,
    ) -> Result<&[u8], ClusterError> {
        self.await_guarded(request, matcher, |_, _| Ok(()))?;
        Ok(self.inner.machine.answer())
    }

    /// Waits for a response, and calls `guard` after each poll.
    pub(super) fn await_guarded(
        &mut self,
        request: &[u8],
        mut matcher: Matcher<'_>,
        mut guard: impl FnMut(&mut ClusterClient, Now) -> Result<(), ClusterError>,
    ) -> Result<(), ClusterError> {
        self.inner.begin(request, Now::read());
        self.client.expect_answer();
        loop {
            let now = Now::read();
            self.replace_closed_client(now)?;
            let (session_id, offered) = self
                .session()
                .map_or((-1, 0), |it| (it.cluster_session_id(), it.offered()));
            let keep = |event: ClientEvent<'_>| self.backlog.keep(event, session_id, offered);
            let worked = self
                .inner
                .work(self.client.aeron(), now, &mut matcher, keep)
                .and_then(|work| guard(&mut self.inner, now).map(|()| work));
            let work = worked.inspect_err(|_| self.inner.machine.abandon())?;
            if self.inner.machine.conclude(now)? {
                return Ok(());
            }
            self.client.idle(work);
        }
    }

    fn deadline_ns(&self) -> i64 {
        let timeout_ns = self.inner.machine.context().request_timeout.0;
        Now::read().mono_ns.saturating_add(timeout_ns)
    }

    /// Polls and idles once, unless the deadline has passed.
    fn wait_until(
        &mut self,
        deadline_ns: i64,
        handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<(), ClusterError> {
        if Now::read().mono_ns > deadline_ns {
            let waiting_for = if self.client.aeron().is_closed() {
                "waiting for the media driver"
            } else {
                AWAITING_LEADER
            };
            return Err(self.inner.timeout(waiting_for));
        }
        let work = self.poll(handler)?;
        self.client.idle(work);
        Ok(())
    }

    /// Launches a new Aeron client if the old one is closed and a media driver is running.
    /// Fails if the closed one is the application's.
    fn replace_closed_client(&mut self, now: Now) -> Result<(), ClusterError> {
        if !self.client.aeron().is_closed() || now.mono_ns < self.driver_check_ns {
            return Ok(());
        }
        let driver = self.driver.as_ref().ok_or(ClientError::Closed)?;
        self.driver_check_ns = now.mono_ns.saturating_add(DRIVER_CHECK_NS);
        let (names, timeout_ns) = (RegionMapper::of_files(), driver.driver_timeout.as_ns());
        let state = driver_state(&names, &driver.aeron_dir, timeout_ns, now);
        if matches!(state, Ok(DriverState::Active)) {
            let idle = self.inner.machine.context().idle_strategy;
            match SharedClient::launch(driver.clone(), Handlers::default()) {
                Ok(client) => self.client = HeldClient::owned(client.into(), idle),
                Err(error) => tracing::warn!("cannot connect to the media driver yet: {error}"),
            }
        }
        Ok(())
    }
}

impl Drop for BlockingClient {
    fn drop(&mut self) {
        self.inner.machine.close(Now::read());
    }
}
