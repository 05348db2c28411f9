//! What a `Requester` does differently for exactly-once requests (09 §19.4 O 4, O 5).

use taranis_runtime::clock::Now;
use taranis_transport::client::Aeron;

use super::{
    error::ClusterError,
    event::Reconnection,
    requester::{Matcher, Requester, Stage},
    session::State,
};
use crate::consensus::{codecs::callers::AnswerKind, exactly_once::Fate};

impl Requester {
    /// Makes sure that no request that begins from now on is applied twice, as
    /// [`ClusterClient::exactly_once`](super::ClusterClient::exactly_once) describes.
    #[must_use]
    pub fn exactly_once(mut self) -> Self {
        self.reopening.get_or_insert_default();
        self.session.numbering.get_or_insert_default();
        self
    }

    /// Removes and returns the report on the sessions that an exactly-once requester has replaced
    /// since the last call. Its `offered` is 0 unless a plain offer was lost.
    pub fn take_reconnection(&mut self) -> Option<Reconnection> {
        self.reopening.as_mut()?.settled.take()
    }

    /// Returns whether the session is closed, and polling opens a new one.
    pub(super) fn is_reopening(&self) -> bool {
        self.reopening.is_some() && matches!(self.session.state(), State::Closed { .. })
    }

    /// Opens the next session with `aeron` if the last one's client is closed.
    pub(super) fn use_client(&mut self, aeron: &Aeron) {
        if self.is_reopening() && self.session.aeron.is_closed() && !aeron.is_closed() {
            self.session.aeron = aeron.clone();
        }
    }

    /// Returns whether a request has begun and has not been concluded.
    pub(super) fn is_pending(&self) -> bool {
        self.answers.stage != Stage::Idle
    }

    /// Prepares a poll of the session. Returns whether the session waits to be bound.
    #[inline]
    pub(super) fn begin_exact_poll(&mut self) -> bool {
        let Some(numbering) = &mut self.session.numbering else {
            return false;
        };
        if self.answers.stage != Stage::Sent {
            numbering.caller.abandon_request();
            numbering.fate = None;
            numbering.repeated.clear();
        }
        !numbering.caller.is_bound()
    }

    /// Applies what a poll has revealed about the pending request. Returns whether the session has
    /// just been bound. Nothing may then be sent before the application has seen the poll's events.
    #[inline]
    pub(super) fn end_exact_poll(&mut self, was_unbound: bool, matcher: &mut Matcher<'_>) -> bool {
        let Some(numbering) = &mut self.session.numbering else {
            return false;
        };
        let answers = &mut self.answers;
        for (kind, answer) in numbering.repeated.drain(..) {
            answers.stage = match kind {
                _ if answers.stage != Stage::Sent => break,
                AnswerKind::Message if matcher.as_mut().is_some_and(|it| !it(&answer)) => continue,
                AnswerKind::Message => {
                    answers.last = answer;
                    Stage::Answered
                }
                AnswerKind::Rejection => {
                    Stage::Unanswerable(String::from_utf8_lossy(&answer).into())
                }
                AnswerKind::End => Stage::AppliedUnanswered,
            };
        }
        match (numbering.fate.take(), &answers.stage) {
            (Some(Fate::NotApplied), Stage::Sent) => answers.stage = Stage::ToSend,
            (Some(Fate::AnswerLost), Stage::Sent) => answers.stage = Stage::AppliedUnanswered,
            (Some(Fate::Unknown), Stage::Sent) => answers.stage = Stage::Expired,
            (_, Stage::Answered | Stage::Unanswerable(_) | Stage::AppliedUnanswered) => {
                numbering.caller.on_answer();
            }
            _ => {}
        }
        let is_newly_bound = was_unbound && numbering.caller.is_bound();
        if numbering.caller.is_bound()
            && let Some(reopening) = &mut self.reopening
        {
            reopening.on_bound(numbering.may_have_lost());
        }
        is_newly_bound
    }

    /// Handles an error of the session's poll, and returns the work count if there is a way on.
    #[cold]
    pub(super) fn recover(&mut self, error: ClusterError, now: Now) -> Result<usize, ClusterError> {
        let Some(reopening) = &mut self.reopening else {
            return Err(error);
        };
        let reopened = match error {
            ClusterError::Closed { why } => reopening.poll(&mut self.session, why, now),
            error => Err(error),
        };
        match reopened {
            Ok(is_new) => {
                if is_new {
                    // The responses to earlier requests go to the old session.
                    (self.answers.term, self.answers.unanswered) = (-1, 0);
                }
                Ok(is_new.into())
            }
            // The request goes on if the session is given another Aeron client.
            Err(error @ ClusterError::Closed { .. }) => Err(error),
            Err(error) if error.is_unknown_host() => {
                tracing::warn!("waiting for a member that has no address: {error}");
                Ok(0)
            }
            Err(error) => {
                self.abandon();
                Err(error)
            }
        }
    }

    /// Returns the error for a request that has timed out.
    pub(super) fn timeout_error(&self) -> ClusterError {
        let timeout = self.session.context().request_timeout;
        let numbering = self.session.numbering.as_ref();
        let explained = numbering.filter(|_| !self.is_reopening());
        let explained = explained.and_then(|it| it.explain_timeout());
        explained.unwrap_or(ClusterError::Unanswered { timeout })
    }
}
