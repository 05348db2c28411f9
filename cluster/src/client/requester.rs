//! Request and response matching over a session, including across leader changes.
//!
//! Aeron's session messages carry no correlation id, but they do carry a leadership term id. A
//! leader accepts only messages of its own term, and its service responds in that term. If a
//! request was sent to two leaders, the term therefore distinguishes the two responses.

use std::mem;

use taranis_runtime::clock::Now;
use taranis_transport::client::Refused;

use super::{
    egress::Egress,
    error::ClusterError,
    reopening::Reopening,
    session::{ClusterSession, transfer::FINAL_NOTICE_TIMEOUT_NS},
};
use crate::consensus::{codecs::EventCode, dropped};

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
    pub(super) session: ClusterSession,
    request: Vec<u8>,
    pub(super) answers: ResponseTracker,
    /// Set if requests are applied exactly once.
    pub(super) reopening: Option<Box<Reopening>>,
    deadline_ns: i64,
    keep_alive_ns: i64,
    /// For a short time after a leader change, the old leader's response may still be unread. Until
    /// this deadline, a request is therefore resent only after a poll that found the egress empty.
    reads_first_until_ns: i64,
    /// The ingress publication's position after the request. It is cleared if the leader reports
    /// the request as committed, so that the request is not resent.
    unconfirmed_position: Option<i64>,
}

/// A predicate that identifies the response to a request. If `None`, responses are matched by
/// order.
pub(crate) type Matcher<'m> = Option<&'m mut dyn FnMut(&[u8]) -> bool>;

/// The state that matches egress messages to the current request.
#[derive(Debug, Default)]
pub(crate) struct ResponseTracker {
    pub(super) stage: Stage,
    /// The leadership term in which the last request was sent.
    pub(super) term: i64,
    /// The length of the last request.
    length: usize,
    /// The number of unanswered requests in that term, including abandoned ones.
    pub(super) unanswered: usize,
    pub(super) last: Vec<u8>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    #[default]
    Idle,
    ToSend,
    Sent,
    Answered,
    Unanswerable(String),
    AppliedUnanswered,
    Expired,
}

impl From<ClusterSession> for Requester {
    fn from(session: ClusterSession) -> Self {
        Self {
            session,
            request: Vec::new(),
            answers: ResponseTracker::default(),
            reopening: None,
            deadline_ns: 0,
            keep_alive_ns: 0,
            reads_first_until_ns: i64::MIN,
            unconfirmed_position: None,
        }
    }
}

impl Requester {
    /// Starts a request, which the next poll sends. A request that is still pending is abandoned.
    pub fn begin(&mut self, request: &[u8], now: Now) {
        request.clone_into(&mut self.request);
        self.answers.stage = Stage::ToSend;
        self.deadline_ns = now
            .mono_ns
            .saturating_add(self.session.context().request_timeout.0);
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
        self.work(now, &mut None, |_| {})?;
        Ok(self.conclude(now)?.then(|| self.answer()))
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
        self.work(now, &mut Some(&mut is_answer), |_| {})?;
        Ok(self.conclude(now)?.then(|| self.answer()))
    }

    /// Returns the underlying session. [`Self::poll`] does not count messages that are offered or
    /// polled on it directly, so they can break matching by order.
    pub fn session(&mut self) -> &mut ClusterSession {
        &mut self.session
    }

    /// Closes the session.
    pub fn close(self, now: Now) {
        self.session.close(now);
    }

    /// Returns whether the pending request has been sent, so that it may have been applied.
    pub(super) fn is_in_flight(&self) -> bool {
        self.answers.stage == Stage::Sent
    }

    /// Ends the pending request, so that it is neither sent again nor answered.
    pub(super) fn abandon(&mut self) {
        self.answers.stage = Stage::Idle;
    }

    /// See [`ClusterSession::is_settled`]. Returns the time of the next keep-alive.
    pub(super) fn idle_until_ns(&self) -> Option<i64> {
        let is_idle = matches!(self.answers.stage, Stage::Idle)
            || self.is_in_flight() && self.answers.term == self.session.leadership_term_id();
        (is_idle && self.session.is_settled()).then_some(self.keep_alive_ns)
    }

    pub(super) fn answer(&self) -> &[u8] {
        &self.answers.last
    }

    /// Polls the egress, and sends the request or a keep-alive if one is due. Returns the number of
    /// fragments read.
    pub(super) fn work(
        &mut self,
        now: Now,
        matcher: &mut Matcher<'_>,
        mut handler: impl FnMut(Egress<'_>),
    ) -> Result<usize, ClusterError> {
        let was_unbound = self.begin_exact_poll();
        let polled = self.session.poll_with_terms(now, |term, egress| {
            if matches!(egress, Egress::NewLeader { .. }) {
                self.reads_first_until_ns = now.mono_ns.saturating_add(FINAL_NOTICE_TIMEOUT_NS);
            }
            self.answers.on_egress(term, egress, matcher);
            handler(egress);
        });
        let polled = match polled {
            Ok(polled) if self.end_exact_poll(was_unbound, matcher) => return Ok(polled),
            Ok(polled) => polled,
            Err(error) => return self.recover(error, now),
        };
        if let Some(pending) = self.session.answers_pending.take()
            && pending.leadership_term_id == self.answers.term
        {
            self.unconfirmed_position
                .take_if(|position| *position <= pending.ingress_position);
        }
        // Images are read in any order, so the old leader's response may still be unread.
        let may_be_answered = self.answers.stage == Stage::Sent
            && polled > 0
            && now.mono_ns < self.reads_first_until_ns;
        if !may_be_answered && self.send(now)?
            || now.mono_ns >= self.keep_alive_ns && self.session.keep_alive(now).is_ok()
        {
            let interval_ns = self.session.context().keep_alive_interval.0;
            self.keep_alive_ns = now.mono_ns.saturating_add(interval_ns);
        }
        Ok(polled)
    }

    /// Returns whether the response has arrived. A response or an error ends the request.
    pub(super) fn conclude(&mut self, now: Now) -> Result<bool, ClusterError> {
        match mem::take(&mut self.answers.stage) {
            Stage::Answered => Ok(true),
            Stage::Unanswerable(detail) => Err(ClusterError::Unanswerable { detail }),
            Stage::AppliedUnanswered => Err(ClusterError::AppliedUnanswered),
            Stage::Expired => Err(ClusterError::Expired),
            Stage::ToSend | Stage::Sent if now.mono_ns > self.deadline_ns => {
                Err(self.timeout_error())
            }
            stage => {
                self.answers.stage = stage;
                Ok(false)
            }
        }
    }

    /// Sends the request if it is new or may have been lost in a leader change. Returns whether it
    /// was sent.
    fn send(&mut self, now: Now) -> Result<bool, ClusterError> {
        let (term, answers) = (self.session.leadership_term_id(), &mut self.answers);
        let may_be_lost = answers.term != term && self.unconfirmed_position.is_some();
        let is_due = answers.stage == Stage::ToSend || answers.stage == Stage::Sent && may_be_lost;
        if !is_due {
            return Ok(false);
        }
        match self.session.offer_uncarried(&self.request, now) {
            Ok(position) => {
                self.unconfirmed_position = self.reopening.is_none().then_some(position);
                answers.unanswered = if answers.term == term {
                    answers.unanswered + 1
                } else {
                    1
                };
                (answers.stage, answers.term) = (Stage::Sent, term);
                answers.length = self.request.len();
                Ok(true)
            }
            Err(Refused::MessageTooLong { .. }) => {
                answers.stage = Stage::Idle;
                let (length, max) = (self.request.len(), self.session.max_message_length());
                Err(ClusterError::NotTaken(Refused::MessageTooLong {
                    length,
                    max,
                }))
            }
            // Retry later. Either the session reconnects, or a later poll reports it closed.
            Err(_) => Ok(false),
        }
    }
}

impl ResponseTracker {
    fn on_egress(&mut self, term: i64, egress: Egress<'_>, matcher: &mut Matcher<'_>) {
        match egress {
            Egress::Message { payload, .. } => {
                let matches = matcher.as_mut().map(|is_answer| is_answer(payload));
                if self.settles(term, matches) {
                    payload.clone_into(&mut self.last);
                    self.stage = Stage::Answered;
                }
            }
            Egress::Session {
                code: EventCode::Error,
                detail,
                ..
            } => {
                let is_last = self.settles(term, None);
                // The consensus module reports at once that it dropped an oversized message,
                // possibly before the service has answered earlier ones. So the request is matched
                // by its length, not by order.
                let ends_request = dropped::length(detail).map_or(is_last, |length| {
                    (term, length) == (self.term, self.length) && self.stage == Stage::Sent
                });
                if ends_request {
                    self.stage = Stage::Unanswerable(detail.to_owned());
                }
            }
            Egress::Session { .. } | Egress::NewLeader { .. } => {}
        }
    }

    /// Counts a response of the given term, and returns whether it answers the current request.
    /// `matches` is the verdict of the application's predicate, or `None` to match by order.
    fn settles(&mut self, term: i64, matches: Option<bool>) -> bool {
        if term != self.term {
            return false;
        }
        self.unanswered = match matches {
            Some(true) => 0,
            Some(false) => return false,
            None => self.unanswered.saturating_sub(1),
        };
        self.unanswered == 0 && self.stage == Stage::Sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERM: i64 = 3;

    /// Returns the state after the leader drops a message of `length` bytes, while `unanswered`
    /// requests are unanswered and the last of them has 9,000 bytes.
    fn after_drop(unanswered: usize, length: usize) -> ResponseTracker {
        let mut answers = ResponseTracker {
            stage: Stage::Sent,
            term: TERM,
            length: 9_000,
            unanswered,
            last: Vec::new(),
        };
        let event = Egress::Session {
            correlation_id: -1,
            code: EventCode::Error,
            detail: &dropped::detail(1, length, length - 1),
        };
        answers.on_egress(TERM, event, &mut None);
        answers
    }

    #[test]
    fn a_dropped_request_ends_although_an_earlier_answer_is_still_to_come() {
        let answers = after_drop(2, 9_000);
        assert!(matches!(answers.stage, Stage::Unanswerable(_)));
        assert_eq!(answers.unanswered, 1);
    }

    #[test]
    fn another_dropped_message_does_not_end_the_request() {
        for unanswered in [1, 2] {
            let mut answers = after_drop(unanswered, 20_000);
            assert_eq!(answers.stage, Stage::Sent);
            assert!(answers.settles(TERM, None));
        }
    }
}
