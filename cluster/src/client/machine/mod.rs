//! The state machine behind every client. It opens a session, sends the pending request, and decides
//! what follows each loss of a leader or a session.
//!
//! | The client | The request that was in flight |
//! |---|---|
//! | has had its messages counted | is sent again only if it was not applied |
//! | has not, because a leader could not count them | ends with an error |
//! | is at-least-once | is sent again |
//!
//! A client asks for the count with its first request, so that one which only offers or queries takes no
//! place among the cluster's callers. It reports a new session once the leader has said what was applied.

mod opener;
mod reports;
mod request;

use taranis_runtime::clock::Now;
use taranis_transport::client::Aeron;

use self::{opener::Opener, reports::Reports, request::Request};
pub(super) use self::{opener::Unshared, request::Matcher};
use super::{
    context::ClusterContext,
    egress::Egress,
    error::ClusterError,
    event::Reconnection,
    session::{ClusterSession, delivery::Delivery},
    typed::replies::Replies,
};
use crate::{
    archive_ops::login::Credentials,
    consensus::codecs::{callers::CallerId, query::is_for_queries},
};

/// A client's sessions, one after the other, and its request.
#[derive(Debug)]
pub(super) struct Machine {
    context: ClusterContext,
    reconnects: bool,
    /// The latest session. One that has ended stays until the next takes over its state.
    session: Option<Box<ClusterSession>>,
    /// The number of sessions that this machine has opened.
    session_count: u64,
    /// The mode and a typed client's queue, until the first session takes them.
    delivery: Delivery,
    replies: Option<Box<Replies>>,
    opener: Opener,
    reports: Reports,
    request: Request,
    keep_alive_ns: i64,
}

impl Machine {
    /// Returns a client that reconnects, and has no session yet.
    pub(super) fn new(context: ClusterContext) -> Self {
        let mut request = Request::default();
        // The cluster takes such a session's requests as queries, which change nothing and are not counted.
        request.resends = is_for_queries(&context.egress_channel);
        Self {
            context,
            reconnects: true,
            session: None,
            session_count: 0,
            delivery: Delivery::default(),
            replies: None,
            opener: Opener::default(),
            reports: Reports::default(),
            request,
            keep_alive_ns: 0,
        }
    }

    /// Returns a client whose first session is open.
    pub(super) fn of(session: ClusterSession) -> Self {
        let context = session.context().clone();
        Self {
            session: Some(Box::new(session)),
            session_count: 1,
            ..Self::new(context)
        }
    }

    pub(super) const fn set_reconnects(&mut self, reconnects: bool) {
        self.reconnects = reconnects;
    }

    pub(super) fn set_credentials(&mut self, credentials: Credentials) {
        self.opener.set_credentials(credentials);
    }

    pub(super) const fn set_resends(&mut self, resends: bool) {
        self.request.resends = resends;
    }

    pub(super) fn set_exactly_once(&mut self) {
        self.start_numbering();
        if let Some(numbering) = self.delivery_mut().numbering_mut() {
            numbering.require();
        }
    }

    /// Has the client's messages numbered from now on, under every leader that counts them.
    fn start_numbering(&mut self) {
        let has_offered = self.session.as_ref().is_some_and(|it| it.offered() > 0);
        self.delivery_mut().start_numbering(has_offered);
    }

    /// Starts again as a client with a window, which itself sends again what a transfer has lost.
    pub(super) fn set_window(&mut self, capacity: usize, caller: Option<CallerId>) {
        let delivery = Delivery::with_window(capacity, caller);
        if let Some(old) = self.session.as_deref_mut()
            && old.delivery().has_window()
        {
            // The next session takes over the cluster's identity and endpoints.
            *old.delivery_mut() = delivery;
            // The time would only set deadlines, which end with the session.
            old.send_close(Now {
                mono_ns: 0,
                epoch_ns: 0,
            });
            old.end("the client begins again as a new caller");
        } else {
            (self.session, self.delivery) = (None, delivery);
        }
    }

    #[inline]
    pub(super) const fn session_count(&self) -> u64 {
        self.session_count
    }

    /// Returns the latest session, even if it has ended.
    pub(super) fn latest_session(&mut self) -> Option<&mut ClusterSession> {
        self.session.as_deref_mut()
    }

    /// Returns the session, unless it is being replaced.
    #[inline]
    pub(super) fn session(&mut self) -> Option<&mut ClusterSession> {
        let is_kept = |it: &&mut ClusterSession| !self.reconnects || it.close_reason().is_none();
        self.session.as_deref_mut().filter(is_kept)
    }

    /// Notes an offer to the leader of this term, to which the service may respond.
    #[inline]
    pub(super) fn on_offer(&mut self, leadership_term_id: i64) {
        self.request.on_offer(leadership_term_id);
    }

    /// Starts a request, and abandons the pending one.
    pub(super) fn begin(&mut self, request: &[u8], now: Now) {
        if !self.request.resends {
            self.start_numbering();
        }
        let deadline_ns = now.mono_ns.saturating_add(self.context.request_timeout.0);
        self.delivery_mut().set_request(request);
        self.request.begin(request.len(), deadline_ns);
    }

    /// Ends the pending request, so that it is neither sent again nor answered.
    pub(super) fn abandon(&mut self) {
        self.request.abandon();
    }

    /// Polls the session, or opens the next one, and returns the work count.
    pub(super) fn work(
        &mut self,
        aeron: &Aeron,
        now: Now,
        matcher: &mut Matcher<'_>,
        handler: impl FnMut(Egress<'_>),
    ) -> Result<usize, ClusterError> {
        self.check_open().inspect_err(|_| self.abandon())?;
        self.poll_session(now, matcher, handler)
            .or_else(|error| self.recover(error, aeron, now))
    }

    /// Returns whether the response has arrived. A response or an error ends the request.
    pub(super) fn conclude(&mut self, now: Now) -> Result<bool, ClusterError> {
        if self.request.is_pending() && self.delivery().has_window() {
            self.abandon();
            return Err(ClusterError::ExactlyOnceUnavailable {
                why: "a client with a window sends only offers and queries",
                may_be_applied: false,
            });
        }
        self.request.conclude(now, || {
            let open = self
                .session
                .as_ref()
                .filter(|it| it.close_reason().is_none());
            let explained = open.and_then(|it| it.delivery().numbering()?.explain_timeout());
            let timeout = self.context.request_timeout;
            explained.unwrap_or(ClusterError::Unanswered { timeout })
        })
    }

    /// Removes and returns the report on the sessions that were replaced since the last call.
    #[inline]
    pub(super) fn take_reconnection(&mut self) -> Option<Reconnection> {
        self.reports.take()
    }

    /// Removes and returns the reason why the last attempt to connect has failed.
    pub(super) fn take_failure(&mut self) -> Option<ClusterError> {
        self.opener.take_failure()
    }

    /// Returns the cluster's reason, if it has refused the last attempt to connect.
    pub(super) fn refusal(&mut self) -> Option<&str> {
        self.opener.refusal()
    }

    /// Returns the step that keeps the client from connecting.
    pub(super) fn waiting_for(&mut self) -> Option<&'static str> {
        self.opener.waiting_for()
    }

    pub(super) fn close(&mut self, now: Now) {
        if let Some(session) = &mut self.session {
            session.send_close(now);
        }
    }

    pub(super) fn answer(&self) -> &[u8] {
        self.request.answer()
    }

    pub(super) const fn context(&self) -> &ClusterContext {
        &self.context
    }

    /// Returns the mode in which the client sends its messages.
    #[inline]
    pub(super) fn delivery(&self) -> &Delivery {
        let current = self.session.as_deref().map(ClusterSession::delivery);
        current.unwrap_or(&self.delivery)
    }

    #[inline]
    pub(super) fn delivery_mut(&mut self) -> &mut Delivery {
        let current = self
            .session
            .as_deref_mut()
            .map(ClusterSession::delivery_mut);
        current.unwrap_or(&mut self.delivery)
    }

    /// Returns the queue of a typed client, which the first call creates.
    #[inline]
    pub(super) fn replies(&mut self) -> &mut Replies {
        match &mut self.session {
            Some(session) => session.replies(),
            None => self.replies.get_or_insert_default(),
        }
    }

    /// Returns the egress channel of later sessions.
    pub(super) const fn egress_channel_mut(&mut self) -> &mut String {
        &mut self.context.egress_channel
    }

    /// Fails if the client has ended, or if its session has and no other is to replace it.
    #[inline]
    pub(super) fn check_open(&self) -> Result<(), ClusterError> {
        self.delivery().check_final()?;
        let only = self.session.as_ref().filter(|_| !self.reconnects);
        let why = only.and_then(|it| it.close_reason());
        why.map_or(Ok(()), |why| Err(ClusterError::Closed { why }))
    }

    /// Returns the time until which only a message from the cluster can give the client work, or
    /// `None` if it must be polled.
    pub(super) fn idle_until_ns(&self) -> Option<i64> {
        let session = self.session.as_ref().filter(|it| it.is_settled())?;
        let request_ns = self.request.idle_until_ns(session.leadership_term_id())?;
        Some(request_ns.min(self.keep_alive_ns))
    }

    /// Polls the egress, and sends the request or a keep-alive if one is due. Returns the number of
    /// fragments read.
    #[inline]
    fn poll_session(
        &mut self,
        now: Now,
        matcher: &mut Matcher<'_>,
        mut handler: impl FnMut(Egress<'_>),
    ) -> Result<usize, ClusterError> {
        let Some(session) = self.session.as_deref_mut() else {
            return Err(ClusterError::Closed {
                why: "it has not been opened yet",
            });
        };
        let numbering = session.delivery_mut().numbering_mut();
        let was_unbound = numbering.is_some_and(|it| self.request.before_poll(it));
        let polled = session.poll_with_origins(now, |origin, egress| {
            self.reports.on_egress(egress);
            self.request.on_egress(origin, egress, matcher, now);
            handler(egress);
        });
        if session.take_term_repeated() {
            self.request.forget_leader();
        }
        let polled = polled?;
        if let Some(numbering) = session.delivery_mut().numbering_mut() {
            self.request.after_poll(numbering, matcher);
            if numbering.is_ready() {
                self.reports.settle(session.may_have_lost());
                // Nothing may be sent before the application has seen the events of a new binding.
                if was_unbound {
                    return Ok(polled);
                }
            }
        }
        if self.request.send(session, polled, now)?
            || now.mono_ns >= self.keep_alive_ns && session.keep_alive(now).is_ok()
        {
            self.keep_alive_ns = now
                .mono_ns
                .saturating_add(self.context.keep_alive_interval.0);
        }
        Ok(polled)
    }

    /// Decides what follows an error of the session, and returns the work count if there is a way on.
    #[cold]
    fn recover(
        &mut self,
        error: ClusterError,
        aeron: &Aeron,
        now: Now,
    ) -> Result<usize, ClusterError> {
        let has_had_session = self.session.is_some();
        let is_numbered = has_had_session && !self.delivery().is_plain();
        let error = match error {
            ClusterError::Closed { why } if self.reconnects || !has_had_session => {
                match self.connect(aeron, why, now) {
                    Ok(work) => return Ok(work),
                    Err(error) => error,
                }
            }
            // Another leader announces itself, or the session times out and is replaced.
            error if (self.reconnects || is_numbered) && error.is_unknown_host() => {
                tracing::warn!("waiting for a member that has no address: {error}");
                return Ok(0);
            }
            error => error,
        };
        if is_numbered || matches!(error, ClusterError::Closed { .. }) {
            self.abandon();
        }
        Err(error)
    }

    /// Advances the opening of a session. The last one, if any, has ended for the reason `why`.
    fn connect(
        &mut self,
        aeron: &Aeron,
        why: &'static str,
        now: Now,
    ) -> Result<usize, ClusterError> {
        let old = self.session.as_deref_mut();
        let Some(mut session) = self.opener.poll(aeron, &self.context, old, now)? else {
            return Ok(0);
        };
        if let Some(mut old) = self.session.take() {
            let resends_request = self.request.on_session_lost();
            self.reports
                .on_replaced(&old, &session, why, resends_request);
            session.succeed(&mut old);
            if session.delivery().is_plain() {
                self.reports.settle(true);
            }
        } else {
            session.begin_with(std::mem::take(&mut self.delivery), self.replies.take());
        }
        (self.session, self.keep_alive_ns) = (Some(Box::new(session)), 0);
        self.session_count += 1;
        Ok(1)
    }
}
