//! The non-blocking cluster client.

use taranis_runtime::clock::Now;
use taranis_transport::client::{Aeron, Refused};

use super::{
    connect::Connect,
    context::ClusterContext,
    egress::Egress,
    endpoints::Endpoints,
    error::ClusterError,
    event::{ClientEvent, EventRelay, Reconnection},
    opener::{Failure, Opener, may_pass},
    queries::{Querier, QueryAnswer, QueryOptions},
    requester::{Matcher, Requester},
    session::{ClusterSession, State, numbering::Numbering},
    waiting::Waiter,
};
use crate::{
    archive_ops::login::Credentials,
    consensus::codecs::{EventCode, callers::CallerId},
};

/// The non-blocking cluster client. It connects, follows the leader, keeps its session alive, and
/// opens a new one whenever the session has ended. [`BlockingClient`](super::BlockingClient) is its
/// blocking form.
///
/// Each new session is announced with [`ClientEvent::Reconnected`] before anything is sent on it.
/// If the media driver restarts, the Aeron client closes. Pass a new one to [`Self::poll`] then.
///
/// One request and one query can be pending at a time. Memory is allocated only for one that is
/// longer than all earlier ones.
///
/// ```no_run
/// # use taranis_cluster::client::{ClusterClient, ClusterContext, ClusterError};
/// # use taranis_runtime::clock::Now;
/// # fn ask(aeron: &taranis_transport::client::Aeron) -> Result<(), ClusterError> {
/// let mut client = ClusterClient::new(ClusterContext::new("0=localhost:9002"))?.exactly_once();
/// client.begin(b"add 1", Now::read());
/// while client.poll(aeron, Now::read(), |event| println!("{event:?}"))?.is_none() {
///     // … the loop's other work
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct ClusterClient {
    context: ClusterContext,
    /// The members' endpoints as the last session knew them.
    learned: Endpoints,
    credentials: Option<Credentials>,
    /// If set, the first `Requester` is kept, and opens the later sessions itself.
    is_exactly_once: bool,
    /// The state of a client with a window, until its first session takes it.
    windowed: Option<Box<Numbering>>,
    reconnects: bool,
    querier: Querier,
    opener: Opener,
    /// `None` while the client is connecting.
    requester: Option<Box<Requester>>,
    /// The pending request, kept so that it can be sent on the next session.
    request: Vec<u8>,
    request_deadline_ns: Option<i64>,
    /// The reason that the cluster gave when it closed the current session.
    close_detail: Option<String>,
    /// The report on the last session, until the next one is open.
    ended: Option<Reconnection>,
    /// Why the last attempt to connect failed.
    last_failure: Option<ClusterError>,
    pub(super) waiter: Waiter,
}

impl ClusterClient {
    /// Creates a client, which connects when it is polled.
    ///
    /// # Errors
    /// Fails if a channel or the endpoints cannot be parsed, or are required but not set.
    pub fn new(context: ClusterContext) -> Result<Self, ClusterError> {
        let endpoints = context.ingress_endpoints.parse()?;
        Ok(Self {
            querier: Querier::new(&context),
            context: context.concluded(&endpoints)?,
            learned: Endpoints::default(),
            credentials: None,
            is_exactly_once: false,
            windowed: None,
            reconnects: true,
            opener: Opener::default(),
            requester: None,
            request: Vec::new(),
            request_deadline_ns: None,
            close_detail: None,
            ended: None,
            last_failure: None,
            waiter: Waiter::default(),
        })
    }

    /// Authenticates each session with these credentials, which also answer challenges.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// Keeps the client closed once its first session has ended, as Aeron's clients stay. It still
    /// follows each new leader within that session. Afterwards, polls return
    /// [`ClusterError::Closed`].
    #[must_use]
    pub const fn without_reconnection(mut self) -> Self {
        self.reconnects = false;
        self
    }

    /// Makes sure that no request that begins from now on is applied twice, whatever happens to the
    /// leader, the session or the media driver.
    ///
    /// The client then sends a request again only after the cluster has confirmed that it was not
    /// applied. If it was applied, the cluster repeats the lost response.
    ///
    /// Plain offers are not sent again, but [`ClientEvent::may_have_lost`] becomes exact. They are
    /// back pressured until a poll has received the leader's consent, at first and after each
    /// change of leader or session.
    ///
    /// The members must run Taranis with `cluster.rules = "strict"`. The service may be Aeron's.
    ///
    /// | A request ends with | It was applied |
    /// |---|---|
    /// | Its response, or [`ClusterError::AppliedUnanswered`] | once |
    /// | [`ClusterError::NotTaken`] | never |
    /// | Any other error | at most once |
    #[must_use]
    pub fn exactly_once(mut self) -> Self {
        self.is_exactly_once = true;
        self.requester = self.requester.map(|it| Box::new(it.exactly_once()));
        self
    }

    /// Makes sure that every [offer](Self::offer) is applied exactly once and in order, with up to
    /// `window` of them in flight, and at least one. Call it before the first poll.
    ///
    /// The client keeps each offer until it is [committed](Self::committed), and a full window is back
    /// pressure. After a change of leader or session, it sends again exactly those that were not
    /// applied. [`ClientEvent::ResponsesLost`] names those whose responses will not arrive.
    ///
    /// Such a client sends offers and queries, but no requests. It ends for good with
    /// [`ClusterError::Expired`], [`ClusterError::RolledBack`] or [`ClusterError::Superseded`]. The
    /// members and the service must run Taranis, with `cluster.rules = "strict"`.
    #[must_use]
    pub fn with_window(self, window: usize) -> Self {
        self.windowed(Numbering::with_window(window, None))
    }

    /// Like [`Self::with_window`], but continues the client of another process, which has stored its
    /// [`Self::caller_id`]. That process can never send again. Poll until [`Self::committed`] is known,
    /// and go on with the message after that count.
    #[must_use]
    pub fn resume(self, caller_id: CallerId, window: usize) -> Self {
        self.windowed(Numbering::with_window(window, Some(caller_id)))
    }

    fn windowed(mut self, numbering: Numbering) -> Self {
        // The window itself sends again what a transfer has lost.
        self.context.carry_over = false;
        (self.requester, self.windowed) = (None, Some(Box::new(numbering)));
        self.exactly_once()
    }

    /// Returns how many offers of a client with a window are committed, including those of the
    /// processes that it has resumed. It is `None` until the cluster has accepted the client.
    pub fn committed(&self) -> Option<u64> {
        let window = self.numbering()?.window.as_ref()?;
        window.committed().map(i64::cast_unsigned)
    }

    /// Returns the id for [`Self::resume`], once [`Self::committed`] is known. Store it before the
    /// first offer.
    pub fn caller_id(&self) -> Option<CallerId> {
        self.committed().and(self.numbering()?.caller.id())
    }

    fn numbering(&self) -> Option<&Numbering> {
        let current = self.requester.as_ref().map(|it| &it.session.numbering);
        current.unwrap_or(&self.windowed).as_deref()
    }

    /// Returns the current session, or `None` while the client is connecting.
    pub fn session(&mut self) -> Option<&mut ClusterSession> {
        open_session(self.requester.as_deref_mut())
    }

    /// Sends a message, as [`ClusterSession::offer`] does. It is never resent on a later session,
    /// unless the client [has a window](Self::with_window).
    ///
    /// # Errors
    /// Returns [`Refused`]. The refusal is permanent only if the message is too long, or if the
    /// client is closed for good.
    pub fn offer(&mut self, message: &[u8], now: Now) -> Result<i64, Refused> {
        self.check_open().map_err(|_| Refused::Closed)?;
        let session = self.session().ok_or(Refused::NotConnected)?;
        let offered = session.offer(message, now);
        if offered.is_err() && !session.window().is_some_and(|it| it.is_full()) {
            self.waiter.on_refused_offer();
        }
        match offered {
            Err(Refused::Closed | Refused::MaxPositionExceeded) => Err(Refused::NotConnected),
            offered => offered,
        }
    }

    /// Starts a request, which the next poll sends. A request that is still pending is abandoned.
    /// Until it is answered or times out, it is resent to each new leader and on each new session,
    /// so it may be applied twice, unless you use [`Self::exactly_once`].
    pub fn begin(&mut self, request: &[u8], now: Now) {
        request.clone_into(&mut self.request);
        let timeout_ns = self.context.request_timeout.0;
        self.request_deadline_ns = Some(now.mono_ns.saturating_add(timeout_ns));
        if !self.has_window()
            && let Some(requester) = &mut self.requester
        {
            requester.begin(request, now);
        }
    }

    /// Does the client's work, and passes all messages and events to `handler`. Returns the
    /// response to the pending request once it has arrived. The handler has then received it too.
    ///
    /// Responses are matched by order, so the service must answer each request with exactly one
    /// message and send nothing else. If it does not, use [`Self::poll_matching`].
    ///
    /// # Errors
    /// [`ClusterError::Unanswered`] (a timeout), [`ClusterError::Unanswerable`] (the cluster cannot
    /// answer) and [`ClusterError::NotTaken`] (too long) end the request. Connecting fails if the
    /// cluster rejects the credentials or the media driver refuses a channel. Its timeout, a full
    /// cluster and a closed Aeron client are not errors, and neither is an unknown hostname once the
    /// client has had a session. The client may be polled again after any error.
    pub fn poll(
        &mut self,
        aeron: &Aeron,
        now: Now,
        handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<Option<&[u8]>, ClusterError> {
        self.work(aeron, now, &mut None, handler)?;
        Ok(self.conclude(now)?.then(|| self.answer()))
    }

    /// Like [`Self::poll`], but identifies the response by its content. `is_answer` is called with
    /// every message from the service, and returns `true` for the response.
    ///
    /// # Errors
    /// Fails like [`Self::poll`].
    pub fn poll_matching(
        &mut self,
        aeron: &Aeron,
        now: Now,
        mut is_answer: impl FnMut(&[u8]) -> bool,
        handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<Option<&[u8]>, ClusterError> {
        self.work(aeron, now, &mut Some(&mut is_answer), handler)?;
        Ok(self.conclude(now)?.then(|| self.answer()))
    }

    /// Starts a query, which reads the service's state without writing to the log. A query that is
    /// still pending is abandoned. [`ClusterSession::queries`] sends many at a time.
    pub fn begin_query(&mut self, options: QueryOptions, query: &[u8], now: Now) {
        self.querier.begin(options, query, now);
    }

    /// Sends or repeats the pending query, and returns its answer once it has arrived. Call it
    /// after each [`Self::poll`], which receives the answer. While a query is pending, the answers
    /// to those of [`ClusterSession::queries`] are discarded.
    ///
    /// # Errors
    /// An error ends the query, and leaves the session as it is.
    /// - [`ClusterError::QueryRejected`] if the service rejects the query.
    /// - [`ClusterError::QueriesUnsupported`] if the cluster or the service answers no queries.
    /// - [`ClusterError::NotTaken`] or [`ClusterError::Unanswerable`] if the query or its answer is
    ///   too long, or the service does not exist.
    /// - [`ClusterError::UnknownMember`] if the client has no endpoint for the member.
    /// - [`ClusterError::QueryUnanswered`] after `request_timeout`.
    pub fn poll_query(&mut self, now: Now) -> Result<Option<QueryAnswer<'_>>, ClusterError> {
        Ok(self.advance_query(now)?.then(|| self.query_answer()))
    }

    /// Closes the session, if there is one.
    pub fn close(self, now: Now) {
        if let Some(requester) = self.requester {
            requester.close(now);
        }
    }

    /// Connects or polls the session, and returns the work count.
    pub(super) fn work(
        &mut self,
        aeron: &Aeron,
        now: Now,
        matcher: &mut Matcher<'_>,
        mut handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<usize, ClusterError> {
        self.check_open().inspect_err(|_| self.abandon())?;
        let Some(requester) = &mut self.requester else {
            return self.connect(aeron, now, handler);
        };
        requester.use_client(aeron);
        let mut relay = EventRelay::to(&mut handler);
        let polled = requester.work(now, matcher, |egress| {
            if let Egress::Session { code, detail, .. } = egress
                && code == EventCode::Closed
            {
                self.close_detail = Some(detail.to_owned());
            }
            relay.on_egress(egress);
        });
        relay.finish(requester.session().may_have_lost());
        if let Some(mut reconnection) = requester.take_reconnection() {
            if let Some(detail) = self.close_detail.take() {
                reconnection.why = format!("{}: {detail}", reconnection.why);
            }
            handler(ClientEvent::Reconnected(&reconnection));
        }
        if let Some(lost) = requester.session.window().and_then(|it| it.lost.take()) {
            let [first, last] = [*lost.start(), *lost.end()].map(i64::cast_unsigned);
            handler(ClientEvent::ResponsesLost { first, last });
        }
        match polled {
            Err(error @ ClusterError::Closed { .. }) if !self.reconnects => {
                self.abandon();
                Err(error)
            }
            // The requester waits for another Aeron client.
            Err(ClusterError::Closed { .. }) if self.is_exactly_once => Ok(0),
            Err(ClusterError::Closed { why }) => {
                self.on_closed(why);
                Ok(1)
            }
            // Another leader announces itself, or the session times out and is replaced.
            Err(error) if self.reconnects && error.is_unknown_host() => {
                tracing::warn!("waiting for a member that has no address: {error}");
                Ok(0)
            }
            Err(error) if !requester.is_pending() => {
                self.request_deadline_ns = None;
                Err(error)
            }
            polled => polled,
        }
    }

    /// Returns whether the response has arrived. A response or an error ends the request.
    pub(super) fn conclude(&mut self, now: Now) -> Result<bool, ClusterError> {
        let Some(deadline_ns) = self.request_deadline_ns.take() else {
            return Ok(false);
        };
        if self.has_window() {
            return Err(ClusterError::ExactlyOnceUnavailable {
                why: "a client with a window sends only offers and queries",
                may_be_applied: false,
            });
        }
        if let Some(requester) = &mut self.requester
            && requester.conclude(now)?
        {
            return Ok(true);
        }
        if now.mono_ns <= deadline_ns {
            self.request_deadline_ns = Some(deadline_ns);
            return Ok(false);
        }
        self.abandon();
        let timeout = self.context.request_timeout;
        let explained = self.requester.as_ref().map(|it| it.timeout_error());
        Err(explained.unwrap_or(ClusterError::Unanswered { timeout }))
    }

    /// Ends the pending request, so that it is not sent any more.
    pub(super) fn abandon(&mut self) {
        self.request_deadline_ns = None;
        if let Some(requester) = &mut self.requester {
            requester.abandon();
        }
    }

    pub(super) fn answer(&self) -> &[u8] {
        self.requester.as_ref().map_or(&[], |it| it.answer())
    }

    pub(super) fn advance_query(&mut self, now: Now) -> Result<bool, ClusterError> {
        self.querier
            .advance(open_session(self.requester.as_deref_mut()), now)
    }

    pub(super) fn query_answer(&self) -> QueryAnswer<'_> {
        self.querier.answer()
    }

    fn has_window(&self) -> bool {
        self.numbering().is_some_and(|it| it.window.is_some())
    }

    /// Returns the time until which only a message from the cluster can give the client work, or
    /// `None` if it must be polled.
    pub(super) fn idle_until_ns(&mut self) -> Option<i64> {
        let requester = self.requester.as_deref_mut()?;
        let request_ns = self.request_deadline_ns.unwrap_or(i64::MAX);
        let query_ns = self.querier.idle_until_ns(&requester.session)?;
        Some(requester.idle_until_ns()?.min(request_ns).min(query_ns))
    }

    /// Fails if the client has ended, or if its session has and no other is to replace it.
    #[inline]
    fn check_open(&self) -> Result<(), ClusterError> {
        self.numbering().map_or(Ok(()), Numbering::check_final)?;
        if let (false, Some(requester)) = (self.reconnects, &self.requester)
            && let State::Closed { why } = requester.session.state()
        {
            return Err(ClusterError::Closed { why });
        }
        Ok(())
    }

    /// Returns the error for a caller that gives up waiting for a session.
    pub(super) fn timeout(&mut self, waiting_for: &'static str) -> ClusterError {
        let waiting_for = match self.last_failure.take() {
            Some(ClusterError::Timeout { waiting_for, .. }) => waiting_for,
            Some(refused @ ClusterError::Refused { .. }) => return refused,
            Some(error) if error.is_unknown_host() => return error,
            _ => waiting_for,
        };
        ClusterError::Timeout {
            waiting_for,
            timeout_ms: self.context.request_timeout.0 / 1_000_000,
        }
    }

    pub(super) const fn context(&self) -> &ClusterContext {
        &self.context
    }

    fn on_closed(&mut self, why: &str) {
        let Some(mut requester) = self.requester.take() else {
            return;
        };
        self.learned.clone_from(&requester.session().endpoints);
        let detail = self.close_detail.take();
        self.ended = Some(Reconnection {
            why: detail.map_or_else(|| why.to_owned(), |detail| format!("{why}: {detail}")),
            old_session_id: requester.session().cluster_session_id(),
            new_session_id: -1,
            offered: requester.session().offered,
            resends_request: requester.is_in_flight(),
        });
    }

    fn connect(
        &mut self,
        aeron: &Aeron,
        now: Now,
        mut handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<usize, ClusterError> {
        if self.opener.is_due(now) && !aeron.is_closed() {
            let mut connect = Connect::with_learned(self.context.clone(), &self.learned, now)?;
            connect.credentials = self.credentials.as_ref().map(Credentials::supplier);
            self.opener.begin(connect, now);
            return Ok(1);
        }
        let session = match self.opener.poll(aeron, now) {
            Ok(Some(session)) => session,
            Ok(None) => return Ok(0),
            Err(Failure { error, .. }) => {
                let is_absent = self.ended.is_some() && error.is_unknown_host();
                if !is_absent && !may_pass(&error) {
                    return Err(error);
                }
                self.last_failure = Some(error);
                return Ok(0);
            }
        };
        self.last_failure = None;
        let has_request = self.request_deadline_ns.is_some();
        if let Some(mut reconnection) = self.ended.take() {
            reconnection.new_session_id = session.cluster_session_id();
            reconnection.resends_request &= has_request;
            tracing::warn!("{reconnection}");
            handler(ClientEvent::Reconnected(&reconnection));
        }
        let has_request = has_request && !self.has_window();
        let mut requester = Box::new(Requester::from(session));
        requester.session.numbering = self.windowed.take();
        if self.is_exactly_once {
            *requester = requester.exactly_once();
        }
        if has_request {
            requester.begin(&self.request, now);
        }
        self.requester = Some(requester);
        Ok(1)
    }
}

/// Returns the session, unless the requester is replacing it.
fn open_session(requester: Option<&mut Requester>) -> Option<&mut ClusterSession> {
    requester
        .filter(|it| !it.is_reopening())
        .map(Requester::session)
}
