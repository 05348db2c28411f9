//! The non-blocking cluster client.

use taranis_runtime::clock::Now;
use taranis_transport::client::{Aeron, Refused};

use super::{
    absence::Absence,
    context::ClusterContext,
    error::{AWAITING_LEADER, ClusterError},
    event::{ClientEvent, EventRelay},
    machine::{Machine, Matcher},
    queries::{Querier, QueryAnswer, QueryOptions},
    session::{ClusterSession, windowed::Windowed},
    shutdown::{Drain, ShutdownHold},
    waiting::Waiter,
};
use crate::{archive_ops::login::Credentials, consensus::codecs::callers::CallerId};

/// The non-blocking cluster client. It connects, follows the leader, keeps its session alive, and
/// opens a new one whenever the session has ended. [`BlockingClient`](super::BlockingClient) is its
/// blocking form.
///
/// Each new session is announced with [`ClientEvent::Reconnected`] before anything is sent on it.
/// If the media driver restarts, the Aeron client closes. Pass a new one to [`Self::poll`] then.
///
/// One request and any number of queries can be pending at a time. Memory is allocated only for one that is
/// longer than all earlier ones.
///
/// ```no_run
/// # use taranis_cluster::client::{ClusterClient, ClusterContext, ClusterError};
/// # use taranis_runtime::clock::Now;
/// # fn ask(aeron: &taranis_transport::client::Aeron) -> Result<(), ClusterError> {
/// let mut client = ClusterClient::new(ClusterContext::new("0=localhost:9002"))?;
/// client.begin(b"add 1", Now::read());
/// while client.poll(aeron, Now::read(), |event| println!("{event:?}"))?.is_none() {
///     // … the loop's other work
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct ClusterClient {
    pub(super) machine: Machine,
    querier: Querier,
    pub(super) waiter: Waiter,
    absence: Absence,
    /// Set for a member's own client.
    drain: Option<Drain>,
}

/// Continues a session that [`Connect`](super::Connect) has opened.
impl From<ClusterSession> for ClusterClient {
    fn from(session: ClusterSession) -> Self {
        Self::with_machine(Machine::of(session))
    }
}

impl ClusterClient {
    /// Creates a client, which connects when it is polled.
    ///
    /// # Errors
    /// Fails if a channel or the endpoints cannot be parsed, or are required but not set.
    pub fn new(context: ClusterContext) -> Result<Self, ClusterError> {
        let endpoints = context.ingress_endpoints.parse()?;
        let machine = Machine::new(context.concluded(&endpoints)?);
        Ok(Self::with_machine(machine))
    }

    fn with_machine(machine: Machine) -> Self {
        Self {
            querier: Querier::new(machine.context()),
            machine,
            waiter: Waiter::default(),
            absence: Absence::default(),
            drain: None,
        }
    }

    /// Authenticates each session with these credentials, which also answer challenges.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Credentials) -> Self {
        self.machine.set_credentials(credentials);
        self
    }

    /// Keeps the client closed once its first session has ended, as Aeron's clients stay. It still
    /// follows each new leader within that session. Afterwards, polls return
    /// [`ClusterError::Closed`].
    #[must_use]
    pub const fn without_reconnection(mut self) -> Self {
        self.machine.set_reconnects(false);
        self
    }

    /// Sends nothing to a leader that cannot tell what became of a [request](Self::begin). Polls then fail
    /// with [`ClusterError::ExactlyOnceUnavailable`], and no request ends with
    /// [`ClusterError::OutcomeUnknown`].
    ///
    /// The client becomes a caller at once, and not with its first request. Plain offers are not sent
    /// again, but [`ClientEvent::may_have_lost`] is exact from the start.
    #[must_use]
    pub fn exactly_once(mut self) -> Self {
        self.machine.set_exactly_once();
        self
    }

    /// Sends an unanswered request again to each new leader and on each new session, without asking what
    /// became of it. **It may then be applied twice**, so this is for a service that detects duplicates.
    /// Call it before the first request.
    ///
    /// It has no effect on a typed client, or together with [`Self::exactly_once`] or a window.
    #[must_use]
    pub const fn at_least_once(mut self) -> Self {
        self.machine.set_resends(true);
        self
    }

    /// Makes sure that every [offer](Self::offer) is applied exactly once and in order, with up to
    /// `window` of them in flight, and at least one. Call it before the first poll.
    ///
    /// The client keeps each offer until it is [committed](Self::committed), and a full window is back
    /// pressure. After a change of leader or session, it sends again exactly those that were not
    /// applied, and the cluster repeats the responses and rejections that it has missed.
    /// [`ClientEvent::ResponsesLost`] names the offers whose responses are no longer kept.
    ///
    /// A client with 32 or more offers in flight that fills its window or polls without a pause packs its
    /// offers. They are then sent when they fill a frame, or else by the next poll.
    ///
    /// Such a client sends offers and queries, but no requests. It ends for good with
    /// [`ClusterError::Expired`], [`ClusterError::RolledBack`] or [`ClusterError::Superseded`]. The
    /// members and the service must run Taranis, with `cluster.rules = "strict"`.
    ///
    /// A later call drops the offers in flight, and has the client begin again as a new caller of the same cluster.
    #[must_use]
    pub fn with_window(mut self, window: usize) -> Self {
        self.machine.set_window(window, None);
        self
    }

    /// Like [`Self::with_window`], but continues the client of another process, which has stored its
    /// [`Self::caller_id`]. That process can never send again. Poll until [`Self::committed`] is known,
    /// and go on with the message after that count.
    #[must_use]
    pub fn resume(mut self, caller_id: CallerId, window: usize) -> Self {
        self.machine.set_window(window, Some(caller_id));
        self
    }

    /// Returns how many offers of a client with a window are committed, including those of the
    /// processes that it has resumed. It is `None` until the cluster has accepted the client.
    pub fn committed(&self) -> Option<u64> {
        let windowed = self.machine.delivery().windowed()?;
        windowed.committed().map(i64::cast_unsigned)
    }

    /// Returns the id for [`Self::resume`], once [`Self::committed`] is known. Store it before the
    /// first offer.
    ///
    /// The cluster forgets a client at its [close](Self::close) unless this has returned its id.
    pub fn caller_id(&self) -> Option<CallerId> {
        self.machine.delivery().windowed()?.read_caller_id()
    }

    /// Returns the current session, or `None` while the client is connecting.
    pub fn session(&mut self) -> Option<&mut ClusterSession> {
        self.machine.session()
    }

    /// Sends a message, as [`ClusterSession::offer`] does. It is never resent on a later session,
    /// unless the client [has a window](Self::with_window).
    ///
    /// # Errors
    /// Returns [`Refused`]. The refusal is permanent only if the message is too long, or if the
    /// client is closed for good.
    pub fn offer(&mut self, message: &[u8], now: Now) -> Result<i64, Refused> {
        self.machine.check_open().map_err(|_| Refused::Closed)?;
        let session = self.session().ok_or(Refused::NotConnected)?;
        let (offered, term) = (session.offer(message, now), session.leadership_term_id());
        if offered.is_err() && !session.delivery().windowed().is_some_and(Windowed::is_full) {
            self.waiter.on_refused_offer();
        }
        if offered.is_ok() {
            self.machine.on_offer(term);
        }
        match offered {
            Err(Refused::Closed | Refused::MaxPositionExceeded) => Err(Refused::NotConnected),
            offered => offered,
        }
    }

    /// Starts a request, which the next poll sends. A request that is still pending is abandoned.
    ///
    /// It is never applied twice, whatever happens to the leader, the session or the media driver. From the
    /// first request on, the cluster counts the client's messages. After a loss, the client sends the request
    /// again only if it was not applied, and otherwise the cluster repeats the response. Offers are back
    /// pressured until a poll has received the count, at first and after each change of leader or session.
    ///
    /// That needs members that run Taranis with `cluster.rules = "strict"`, and a free place among their
    /// callers. Otherwise such a loss ends the request with [`ClusterError::OutcomeUnknown`].
    ///
    /// | A request ends with | It was applied |
    /// |---|---|
    /// | Its response, or [`ClusterError::AppliedUnanswered`] | once |
    /// | [`ClusterError::NotTaken`] | never |
    /// | Any other error | at most once |
    pub fn begin(&mut self, request: &[u8], now: Now) {
        self.machine.begin(request, now);
    }

    /// Does the client's work, and passes all messages and events to `handler`. Returns the
    /// response to the pending request once it has arrived. The handler has then received it too.
    ///
    /// Responses are matched by order, so the service must answer each request with exactly one
    /// message and send nothing else. If it does not, use [`Self::poll_matching`].
    ///
    /// # Errors
    /// [`ClusterError::Unanswered`] (a timeout), [`ClusterError::Unanswerable`] (the cluster cannot
    /// answer), [`ClusterError::NotTaken`] (too long) and the others of [`Self::begin`] end the request.
    /// Connecting fails if the cluster rejects the credentials or the media driver refuses a channel. Its timeout, a full
    /// cluster and a closed Aeron client are not errors, and neither is an unknown hostname once the
    /// client has had a session. A wait of over 5 s is logged as a warning. The client may be polled again
    /// after any error.
    pub fn poll(
        &mut self,
        aeron: &Aeron,
        now: Now,
        handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<Option<&[u8]>, ClusterError> {
        self.work(aeron, now, &mut None, handler)?;
        Ok(self.machine.conclude(now)?.then(|| self.machine.answer()))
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
        Ok(self.machine.conclude(now)?.then(|| self.machine.answer()))
    }

    /// Starts a query, which reads the service's state without writing to the log. A query that is
    /// still pending is abandoned. [`Self::offer_query`] sends many at a time.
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

    /// Starts a query beside any others, and returns its number. The client keeps and repeats it until
    /// [`Self::poll_answers`] has passed on its outcome, so the application must bound how many are open.
    ///
    /// The first query to a member after a poll leaves at once. Further ones share a message, which leaves when it
    /// is full, with the next poll, or before a [wait](Self::prepare_to_wait).
    #[inline]
    pub fn offer_query(&mut self, options: QueryOptions, query: &[u8], now: Now) -> u64 {
        let number = self.querier.add(options, query, now);
        if let Some(session) = self.machine.session() {
            self.querier.send(session, now);
        }
        number
    }

    /// Sends or repeats the [offered queries](Self::offer_query), and passes each that has ended to `handler`, with
    /// its number. Returns how many have. Call it after each [`Self::poll`], which receives the answers.
    ///
    /// They end in any order, with an answer or with an error of [`Self::poll_query`].
    #[inline]
    pub fn poll_answers(
        &mut self,
        now: Now,
        handler: impl FnMut(u64, Result<QueryAnswer<'_>, ClusterError>),
    ) -> usize {
        self.querier.advance(self.machine.session(), now);
        self.querier.take_others(handler)
    }

    /// Gives up an [offered query](Self::offer_query), which then has no outcome.
    pub fn abandon_query(&mut self, number: u64) {
        self.querier.abandon(number);
    }

    /// Closes the session, if there is one. A client that is dropped instead keeps its session and its place
    /// among the callers until their timeouts.
    pub fn close(mut self, now: Now) {
        self.machine.close(now);
    }

    /// Returns a hold on its node's shutdown if this is a member's own client, and otherwise `None`.
    pub fn shutdown_hold(&self) -> Option<ShutdownHold> {
        self.drain.as_ref().map(Drain::hold)
    }

    /// Marks the client as that of a member, whose node waits for `drain`.
    pub(crate) fn of_member(mut self, drain: Drain) -> Self {
        self.drain = Some(drain);
        self.printing_warnings()
    }

    /// Has the warnings about a long wait printed, if the program logs nothing.
    pub(crate) const fn printing_warnings(mut self) -> Self {
        self.absence.prints = true;
        self
    }

    /// Connects or polls the session, and returns the work count.
    pub(super) fn work(
        &mut self,
        aeron: &Aeron,
        now: Now,
        matcher: &mut Matcher<'_>,
        mut handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<usize, ClusterError> {
        self.absence.on_poll(&mut self.machine, now);
        let mut relay = EventRelay::to(&mut handler);
        let worked = (self.machine).work(aeron, now, matcher, |it| relay.on_egress(it));
        relay.finish(
            self.machine
                .latest_session()
                .is_some_and(|it| it.may_have_lost()),
        );
        if let Some(reconnection) = self.machine.take_reconnection() {
            handler(ClientEvent::Reconnected(&reconnection));
        }
        let mut windowed = self.machine.delivery_mut().windowed_mut();
        while let Some(lost) = windowed.as_mut().and_then(|it| it.take_lost_responses()) {
            let [first, last] = [*lost.start(), *lost.end()].map(i64::cast_unsigned);
            handler(ClientEvent::ResponsesLost { first, last });
        }
        worked
    }

    pub(super) fn advance_query(&mut self, now: Now) -> Result<bool, ClusterError> {
        self.querier.advance(self.machine.session(), now);
        self.querier.take_single()
    }

    pub(super) fn query_answer(&self) -> QueryAnswer<'_> {
        self.querier.answer()
    }

    /// Returns the time until which only a message from the cluster can give the client work, or
    /// `None` if it must be polled.
    pub(super) fn idle_until_ns(&mut self) -> Option<i64> {
        let query_ns = self.querier.idle_until_ns(self.machine.session()?)?;
        Some(self.machine.idle_until_ns()?.min(query_ns))
    }

    /// Returns the error for a caller that gives up waiting for a session.
    pub(super) fn timeout(&mut self, waiting_for: &'static str) -> ClusterError {
        let step = self.machine.waiting_for();
        let waiting_for = match self.machine.take_failure() {
            Some(ClusterError::Timeout { waiting_for, .. }) => waiting_for,
            Some(refused @ ClusterError::Refused { .. }) => return refused,
            Some(error) if error.is_unknown_host() => return error,
            _ if waiting_for == AWAITING_LEADER => step.unwrap_or(waiting_for),
            _ => waiting_for,
        };
        ClusterError::Timeout {
            waiting_for,
            timeout_ms: self.machine.context().request_timeout.0 / 1_000_000,
        }
    }
}
