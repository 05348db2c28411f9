//! The blocking client of earlier releases, which has one session and Aeron's name.

use std::time::Duration;

use taranis_runtime::{clock::Now, config::Nanos};
use taranis_transport::{
    client::{Client, HeldClient},
    security::CredentialsSupplier,
};

use super::{
    backlog::Backlog,
    connect::Connect,
    context::ClusterContext,
    egress::Egress,
    error::ClusterError,
    event::{ClientEvent, EventRelay},
    machine::Matcher,
    queries::{Level, Querier, QueryAnswer, QueryOptions},
    requester::Requester,
    session::{ClusterSession, State},
};

/// A blocking wrapper of a [`Requester`]. New programs use [`BlockingClient`](super::BlockingClient),
/// whose methods of the same names have the details.
#[derive(Debug)]
#[cfg_attr(not(clippy), doc(hidden))]
pub struct AeronCluster<'c> {
    client: HeldClient<'c>,
    querier: Querier,
    requester: Requester,
    backlog: Backlog,
}

impl<'c> AeronCluster<'c> {
    /// Opens a session, waiting for up to the context's `message_timeout`.
    ///
    /// # Errors
    /// Fails if the context is invalid, the timeout passes, the cluster refuses the session or
    /// sends a challenge, or the Aeron client fails. [`Connect::poll`] lists the error variants.
    pub fn connect(client: &'c mut Client, context: ClusterContext) -> Result<Self, ClusterError> {
        let client = HeldClient::borrowed(client, context.idle_strategy);
        let connect = Connect::new(context, Now::read())?;
        Self::open(client, connect)
    }

    /// Opens a session like `connect`, but authenticates with `credentials`, which also answers
    /// challenges.
    ///
    /// # Errors
    /// Fails if the context is invalid, its `message_timeout` passes, the cluster refuses the
    /// session, or the Aeron client fails. [`Connect::poll`] lists the error variants.
    pub fn connect_with(
        client: &'c mut Client,
        context: ClusterContext,
        credentials: Box<dyn CredentialsSupplier>,
    ) -> Result<Self, ClusterError> {
        let client = HeldClient::borrowed(client, context.idle_strategy);
        let connect = Connect::new(context, Now::read())?.with_credentials(credentials);
        Self::open(client, connect)
    }

    /// Opens a session like `connect`, but takes ownership of a [`Client`] or of a handle to a
    /// [`SharedClient`](taranis_transport::client::SharedClient). The result borrows nothing, so it
    /// can be an `AeronCluster<'static>`.
    ///
    /// # Errors
    /// Fails if the context is invalid, its `message_timeout` passes, the cluster refuses the
    /// session or sends a challenge, or the Aeron client fails. [`Connect::poll`] lists the error
    /// variants.
    pub fn with_client(
        client: impl Into<Client>,
        context: ClusterContext,
    ) -> Result<Self, ClusterError> {
        let client = HeldClient::owned(client.into(), context.idle_strategy);
        Self::open(client, Connect::new(context, Now::read())?)
    }

    fn open(mut client: HeldClient<'c>, mut connect: Connect) -> Result<Self, ClusterError> {
        let aeron = client.aeron().clone();
        loop {
            if let Some(session) = connect.poll(&aeron, Now::read())? {
                return Ok(Self {
                    client,
                    querier: Querier::new(session.context()),
                    requester: session.into(),
                    backlog: Backlog::default(),
                });
            }
            client.idle(0);
        }
    }

    /// Makes sure that no request is applied twice, as [`Requester::exactly_once`] describes. If
    /// the session ends, [`Self::request`] and [`Self::idle_for`] open a new one.
    #[must_use]
    pub fn exactly_once(self) -> Self {
        let requester = self.requester.exactly_once();
        Self { requester, ..self }
    }

    /// Returns the underlying session, for operations that have no blocking form.
    pub fn session(&mut self) -> &mut ClusterSession {
        self.requester.session()
    }

    /// Returns the non-blocking request API, for use in the application's own loop.
    pub fn requester(&mut self) -> &mut Requester {
        &mut self.requester
    }

    /// Sends a request and waits for its response.
    ///
    /// # Errors
    /// Fails if the request is too long, the cluster reports that it cannot answer,
    /// `request_timeout` passes, or the session fails. [`Requester::poll`] lists the error
    /// variants.
    pub fn request(&mut self, request: &[u8]) -> Result<&[u8], ClusterError> {
        self.await_answer(request, None)
    }

    /// Sends a request and waits for its response like `request`, but identifies the response by
    /// its content. `is_answer` is called with every message from the service, and returns `true`
    /// for the response.
    ///
    /// # Errors
    /// Fails if the request is too long, the cluster reports that it cannot answer,
    /// `request_timeout` passes, or the session fails. [`Requester::poll`] lists the error
    /// variants.
    pub fn request_matching(
        &mut self,
        request: &[u8],
        mut is_answer: impl FnMut(&[u8]) -> bool,
    ) -> Result<&[u8], ClusterError> {
        self.await_answer(request, Some(&mut is_answer))
    }

    /// Reads the service's state on the leader, without writing to the log. The answer reflects
    /// every write that was answered before this call.
    /// Other messages go to the handler of the next call that has one.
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
        self.client.expect_answer();
        loop {
            let now = Now::read();
            let mut relay =
                EventRelay::to(|event: ClientEvent<'_>| self.backlog.keep_all(event, -1, 0));
            let work = self
                .requester
                .machine
                .work(None, now, &mut None, |egress| relay.on_egress(egress));
            relay.finish(self.requester.session().may_have_lost());
            let work = work?;
            if self.querier.advance(Some(self.requester.session()), now)? {
                return Ok(self.querier.answer());
            }
            self.client.idle(work);
        }
    }

    /// Waits for `time` while it keeps the session alive and passes egress to `handler`.
    ///
    /// Use this between requests. A cluster closes a session that is silent for longer than its
    /// session timeout (10 s by default).
    ///
    /// # Errors
    /// Fails if the session is closed, the cluster sends a malformed message, or the publication to
    /// a new leader cannot be added, as [`ClusterSession::poll`] does.
    pub fn idle_for(
        &mut self,
        time: Duration,
        mut handler: impl FnMut(Egress<'_>),
    ) -> Result<(), ClusterError> {
        self.report(&mut handler);
        let until_ns = Now::read().mono_ns.saturating_add(Nanos::from(time).0);
        loop {
            let now = Now::read();
            let work = self
                .requester
                .machine
                .work(None, now, &mut None, &mut handler)?;
            self.client.idle(work);
            if now.mono_ns >= until_ns {
                return Ok(());
            }
        }
    }

    /// Sends a message, retrying until the ingress publication accepts it, and returns the new
    /// position of that publication. Egress that arrives meanwhile is passed to `handler`.
    ///
    /// Success does not mean that the message is committed.
    ///
    /// # Errors
    /// Returns `ClusterError::NotTaken` if the message is refused permanently, for example because
    /// it is too long. Returns [`ClusterError::Closed`], with the reason, if the session is closed.
    pub fn offer(
        &mut self,
        message: &[u8],
        mut handler: impl FnMut(Egress<'_>),
    ) -> Result<i64, ClusterError> {
        self.report(&mut handler);
        loop {
            match self.session().offer(message, Now::read()) {
                Ok(position) => {
                    self.client.expect_answer();
                    return Ok(position);
                }
                Err(refused) if !refused.is_temporary() && self.is_connected() => {
                    return Err(ClusterError::NotTaken(refused));
                }
                // If the session is closed, the poll fails with the reason.
                Err(_) => {
                    let polled = self.session().poll(Now::read(), &mut handler)?;
                    self.client.idle(polled);
                }
            }
        }
    }

    /// Passes available egress to `handler`, and returns the number of fragments read.
    ///
    /// If there is none, the call runs the Aeron client's conductor or yields the thread. It never
    /// sleeps, because the caller's loop may have other work. To sleep, use [`Self::idle_for`].
    ///
    /// # Errors
    /// Fails if the session is closed, the cluster sends a malformed message, or the publication to
    /// a new leader cannot be added, as [`ClusterSession::poll`] does.
    pub fn poll(&mut self, mut handler: impl FnMut(Egress<'_>)) -> Result<usize, ClusterError> {
        let polled = self.report(&mut handler) + self.session().poll(Now::read(), handler)?;
        Ok(self.yield_if_idle(polled))
    }

    /// Like [`Self::poll`], but the event of a leader change says whether messages may have been
    /// lost.
    ///
    /// # Errors
    /// Fails like [`Self::poll`].
    pub fn poll_events(
        &mut self,
        mut handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<usize, ClusterError> {
        let polled =
            self.backlog.report(&mut handler) + self.session().poll_events(Now::read(), handler)?;
        Ok(self.yield_if_idle(polled))
    }

    /// Closes the session.
    pub fn close(self) {
        self.requester.close(Now::read());
    }

    fn await_answer(
        &mut self,
        request: &[u8],
        mut matcher: Matcher<'_>,
    ) -> Result<&[u8], ClusterError> {
        self.requester.begin(request, Now::read());
        self.client.expect_answer();
        loop {
            let now = Now::read();
            let work = self
                .requester
                .machine
                .work(None, now, &mut matcher, |_| {})?;
            if self.requester.machine.conclude(now)? {
                return Ok(self.requester.machine.answer());
            }
            self.client.idle(work);
        }
    }

    fn report(&mut self, handler: &mut impl FnMut(Egress<'_>)) -> usize {
        self.backlog.report(&mut |event: ClientEvent<'_>| {
            event.egress().into_iter().for_each(&mut *handler)
        })
    }

    fn yield_if_idle(&mut self, polled: usize) -> usize {
        if polled == 0 && self.client.invoke() == 0 {
            std::thread::yield_now();
        }
        polled
    }

    fn is_connected(&mut self) -> bool {
        self.session().state() == State::Connected
    }
}
