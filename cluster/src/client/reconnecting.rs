//! The blocking cluster client that outlives its sessions and its media driver.

use std::time::Duration;

use taranis_runtime::{clock::Now, config::Nanos, idle::IdleStrategy, mem::RegionMapper};
use taranis_transport::client::{Context, DriverState, Handlers, SharedClient, driver_state};

use super::{
    context::ClusterContext,
    error::ClusterError,
    event::{ClientEvent, Reconnection},
    queries::{Level, Querier, QueryAnswer, QueryOptions},
    reconnector::Reconnector,
    requester::Matcher,
    session::ClusterSession,
    unreported::Unreported,
};

/// The interval at which a client without a media driver looks for a new one.
const DRIVER_CHECK_NS: i64 = 100_000_000;

/// A blocking cluster client that reconnects by itself: after a session timeout, after a restart of
/// the cluster, and after a restart of its own media driver.
///
/// It reconnects only inside its calls, and reports each new session as a [`Reconnection`].
///
/// ```no_run
/// use taranis_cluster::client::{ClusterContext, ReconnectingCluster};
/// use taranis_transport::client::Context;
///
/// let (driver, members) = (Context::new("/dev/shm/aeron-me"), "0=localhost:9002");
/// let mut cluster = ReconnectingCluster::connect(driver, ClusterContext::new(members))?;
/// let length = cluster.request(b"colour")?.len();
/// while let Some(reconnection) = cluster.take_reconnection() {
///     eprintln!("{reconnection}");
/// }
/// # Ok::<(), taranis_cluster::client::ClusterError>(())
/// ```
#[derive(Debug)]
pub struct ReconnectingCluster {
    reconnector: Reconnector,
    querier: Querier,
    client: SharedClient,
    driver: Context,
    driver_check_ns: i64,
    idle: IdleStrategy,
    unreported: Unreported,
}

impl ReconnectingCluster {
    /// Connects to the media driver that `driver` names, and opens a session. It tries for up to
    /// the context's `request_timeout`.
    ///
    /// # Errors
    /// Fails if a context is invalid, there is no media driver, the cluster refuses the session, or
    /// the timeout passes.
    pub fn connect(driver: Context, context: ClusterContext) -> Result<Self, ClusterError> {
        Self::with_reconnector(driver, Reconnector::new(context)?)
    }

    /// Connects like [`Self::connect`], with a [`Reconnector`] that may have its own credentials.
    ///
    /// # Errors
    /// Fails like [`Self::connect`].
    pub fn with_reconnector(
        driver: Context,
        reconnector: Reconnector,
    ) -> Result<Self, ClusterError> {
        let mut cluster = Self {
            client: SharedClient::launch(driver.clone(), Handlers::default())?,
            driver,
            driver_check_ns: i64::MIN,
            idle: reconnector.context().idle_strategy,
            querier: Querier::new(reconnector.context()),
            reconnector,
            unreported: Unreported::default(),
        };
        let deadline_ns = cluster.deadline_ns();
        while cluster.session().is_none() {
            cluster.wait_until(deadline_ns, |_| {})?;
        }
        Ok(cluster)
    }

    /// Returns the current session, or `None` while the client is reconnecting.
    pub fn session(&mut self) -> Option<&mut ClusterSession> {
        self.reconnector.session()
    }

    /// Sends a request and waits for its response, as
    /// [`AeronCluster::request`](super::AeronCluster::request) does. The request is also resent on
    /// a new session, which [`Self::take_reconnection`] then reports.
    ///
    /// # Errors
    /// Fails if the request is too long, the cluster reports that it cannot answer,
    /// `request_timeout` passes, or the cluster rejects the credentials.
    pub fn request(&mut self, request: &[u8]) -> Result<&[u8], ClusterError> {
        self.await_answer(request, None)
    }

    /// Sends a request like [`Self::request`], but identifies the response by its content.
    /// `is_answer` is called with every message from the service.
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
    /// The query is repeated as in [`AeronCluster::query`](super::AeronCluster::query), and also on
    /// a new session, which [`Self::take_reconnection`] then reports.
    ///
    /// # Errors
    /// Fails if the service rejects the query, queries are unsupported, `request_timeout` passes,
    /// or the client fails. [`Querier::poll`] lists the error variants.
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
        self.querier.begin(options, query, Now::read());
        self.idle.pause(1);
        loop {
            let now = Now::read();
            self.replace_closed_client(now);
            let (session_id, offered) = self
                .session()
                .map_or((-1, 0), |it| (it.cluster_session_id(), it.offered));
            let keep = |event: ClientEvent<'_>| self.unreported.keep(event, session_id, offered);
            let work = (self.reconnector).work(self.client.aeron(), now, &mut None, keep)?;
            if self.querier.advance(self.reconnector.session(), now)? {
                return Ok(self.querier.answer());
            }
            self.idle.pause(work);
        }
    }

    /// Removes and returns the oldest reconnection that happened during a request. One that is not
    /// taken goes to the handler of the next call that has one.
    ///
    /// A leader change during a request is returned too, if it may have lost earlier offers. The
    /// session continues then, so both session ids are equal. A handler receives it as
    /// [`ClientEvent::NewLeader`] instead.
    pub fn take_reconnection(&mut self) -> Option<Reconnection> {
        self.unreported.take()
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
        self.unreported.report(&mut handler);
        let mut deadline_ns = None;
        loop {
            match self.reconnector.offer(message, Now::read()) {
                Ok(position) => {
                    self.idle.pause(1);
                    return Ok(position);
                }
                Err(refused) if !refused.is_temporary() => {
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
    /// driver refuses a channel. The client may be used again after any error.
    pub fn poll(
        &mut self,
        mut handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<usize, ClusterError> {
        self.unreported.report(&mut handler);
        let now = Now::read();
        self.replace_closed_client(now);
        (self.reconnector).work(self.client.aeron(), now, &mut None, handler)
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
            self.idle.pause(work);
            if Now::read().mono_ns >= until_ns {
                return Ok(());
            }
        }
    }

    /// Closes the session and the Aeron client.
    pub fn close(self) {
        self.reconnector.close(Now::read());
    }

    fn await_answer(
        &mut self,
        request: &[u8],
        mut matcher: Matcher<'_>,
    ) -> Result<&[u8], ClusterError> {
        self.reconnector.begin(request, Now::read());
        self.idle.pause(1);
        loop {
            let now = Now::read();
            self.replace_closed_client(now);
            let (session_id, offered) = self
                .session()
                .map_or((-1, 0), |it| (it.cluster_session_id(), it.offered));
            let keep = |event: ClientEvent<'_>| self.unreported.keep(event, session_id, offered);
            let worked = (self.reconnector).work(self.client.aeron(), now, &mut matcher, keep);
            let work = worked.inspect_err(|_| self.reconnector.abandon())?;
            if self.reconnector.conclude(now)? {
                return Ok(self.reconnector.answer());
            }
            self.idle.pause(work);
        }
    }

    fn deadline_ns(&self) -> i64 {
        let timeout_ns = self.reconnector.context().request_timeout.0;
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
                "waiting for a leader that takes messages"
            };
            return Err(self.reconnector.timeout(waiting_for));
        }
        let work = self.poll(handler)?;
        self.idle.pause(work);
        Ok(())
    }

    /// Launches a new Aeron client if the old one is closed and a media driver is running.
    fn replace_closed_client(&mut self, now: Now) {
        if !self.client.aeron().is_closed() || now.mono_ns < self.driver_check_ns {
            return;
        }
        self.driver_check_ns = now.mono_ns.saturating_add(DRIVER_CHECK_NS);
        let (names, timeout_ns) = (RegionMapper::of_files(), self.driver.driver_timeout.as_ns());
        let state = driver_state(&names, &self.driver.aeron_dir, timeout_ns, now);
        if matches!(state, Ok(DriverState::Active)) {
            match SharedClient::launch(self.driver.clone(), Handlers::default()) {
                Ok(client) => self.client = client,
                Err(error) => tracing::warn!("cannot connect to the media driver yet: {error}"),
            }
        }
    }
}
