//! A client's pending request, and the matching of its response across leader changes (09 §19.4 O 4,
//! O 5).
//!
//! Aeron's session messages carry no correlation id, but they do carry a leadership term id. A
//! leader accepts only messages of its own term, and its service responds in that term. If a
//! request was sent to two leaders, the term therefore distinguishes the two responses.

use std::mem;

use taranis_runtime::clock::Now;
use taranis_transport::client::Refused;

use crate::{
    client::{
        egress::Egress,
        error::ClusterError,
        poll_outcome::Origin,
        session::{ClusterSession, numbering::Numbering, transfer::FINAL_NOTICE_TIMEOUT_NS},
        typed::reasons,
    },
    consensus::{
        codecs::{EventCode, callers::AnswerKind},
        dropped,
        exactly_once::Fate,
    },
};

/// A predicate that identifies the response to a request. If `None`, responses are matched by
/// order.
pub(crate) type Matcher<'m> = Option<&'m mut dyn FnMut(&[u8]) -> bool>;

/// One request at a time. The session's `Delivery` keeps its bytes.
#[derive(Debug, Default)]
pub(super) struct Request {
    length: usize,
    stage: Stage,
    deadline_ns: i64,
    /// The leadership term in which the last request was sent.
    term: i64,
    tracking: Tracking,
    /// Whether a request of unknown fate is sent again.
    pub(super) resends: bool,
    /// The number of unanswered requests in that term, including abandoned ones.
    unanswered: usize,
    offers: Offers,
    answer: Vec<u8>,
    /// For a short time after a leader change, the old leader's response may still be unread. Until
    /// this deadline, a request is therefore resent or given up only after a poll that found the egress empty.
    reads_first_until_ns: Option<i64>,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    ToSend,
    Sent,
    Answered,
    Unanswerable(String),
    AppliedUnanswered,
    Expired,
    OutcomeUnknown,
}

/// The offers of one term that have had no response. A response without a tag is taken for theirs first.
#[derive(Clone, Copy, Debug, Default)]
struct Offers {
    term: i64,
    /// Their number before the request that awaits its response, and after it.
    ahead: usize,
    behind: usize,
}

/// What can be known about a request that was sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Tracking {
    /// Nothing, once its leader or its session is lost. It ends at this position of the ingress.
    Unnumbered(i64),
    /// A leader that stepped down has reported it as committed.
    Committed,
    /// The cluster will say whether it was applied.
    #[default]
    Numbered,
}

impl Request {
    pub(super) fn begin(&mut self, length: usize, deadline_ns: i64) {
        (self.stage, self.length, self.deadline_ns) = (Stage::ToSend, length, deadline_ns);
    }

    pub(super) fn abandon(&mut self) {
        self.stage = Stage::Idle;
    }

    #[inline]
    pub(super) fn on_offer(&mut self, term: i64) {
        if self.offers.term != term {
            self.offers = Offers {
                term,
                ..Offers::default()
            };
        }
        match self.stage {
            Stage::Sent => self.offers.behind += 1,
            _ => self.offers.ahead += 1,
        }
    }

    /// Sends the request if it is due, and handles a leader change that leaves its fate unknown. `polled` is
    /// the number of fragments that the session has just read. Returns whether it was sent.
    #[inline]
    pub(super) fn send(
        &mut self,
        session: &mut ClusterSession,
        polled: usize,
        now: Now,
    ) -> Result<bool, ClusterError> {
        if let Some(pending) = session.take_answers_pending()
            && pending.leadership_term_id == self.term
            && matches!(self.tracking, Tracking::Unnumbered(end) if end <= pending.ingress_position)
        {
            self.tracking = Tracking::Committed;
        }
        let term = session.leadership_term_id();
        let is_due = match (&self.stage, self.tracking) {
            (Stage::ToSend, _) => !session.delivery().has_window(),
            // Images are read in any order, so the old leader's response may still be unread.
            (Stage::Sent, Tracking::Unnumbered(_)) => {
                let reads_first = self.reads_first_until_ns.is_some_and(|it| now.mono_ns < it);
                self.term != term
                    && (polled == 0 || !reads_first)
                    && session
                        .delivery()
                        .numbering()
                        .is_none_or(Numbering::is_ready)
            }
            _ => false,
        };
        if !is_due {
            return Ok(false);
        }
        if self.stage == Stage::Sent && !self.resends {
            self.stage = Stage::OutcomeUnknown;
            return Ok(false);
        }
        match session.send_request(now) {
            Ok(position) => {
                self.tracking = match session.delivery().numbering() {
                    Some(numbering) if !numbering.is_waived() => Tracking::Numbered,
                    _ => Tracking::Unnumbered(position),
                };
                self.unanswered = if self.term == term {
                    self.unanswered + 1
                } else {
                    1
                };
                self.offers.ahead += mem::take(&mut self.offers.behind);
                (self.stage, self.term) = (Stage::Sent, term);
                Ok(true)
            }
            Err(Refused::MessageTooLong { .. }) => {
                self.abandon();
                let (length, max) = (self.length, session.max_message_length());
                Err(ClusterError::NotTaken(Refused::MessageTooLong {
                    length,
                    max,
                }))
            }
            // Retry later. Either the session reconnects, or a later poll reports it closed.
            Err(_) => Ok(false),
        }
    }

    /// Stops expecting responses to what has been sent, even if the next leader has the same term id.
    pub(super) const fn forget_leader(&mut self) {
        (self.term, self.unanswered) = (-1, 0);
        (self.offers.ahead, self.offers.behind) = (0, 0);
    }

    /// Notes that another session has taken over. Returns whether the request may now be applied twice.
    pub(super) fn on_session_lost(&mut self) -> bool {
        // The responses to earlier requests go to the old session.
        self.forget_leader();
        if self.stage != Stage::Sent {
            return false;
        }
        self.stage = match self.tracking {
            Tracking::Numbered => Stage::Sent,
            _ if self.resends => Stage::ToSend,
            Tracking::Committed => Stage::AppliedUnanswered,
            Tracking::Unnumbered(_) => Stage::OutcomeUnknown,
        };
        self.stage == Stage::ToSend
    }

    /// Prepares a poll of an exactly-once session. Returns whether the session waits to be bound.
    #[inline]
    pub(super) fn before_poll(&self, numbering: &mut Numbering) -> bool {
        if self.stage != Stage::Sent {
            numbering.abandon_request();
        }
        !numbering.is_ready()
    }

    /// Applies what a poll of an exactly-once session has revealed about the request.
    #[inline]
    pub(super) fn after_poll(&mut self, numbering: &mut Numbering, matcher: &mut Matcher<'_>) {
        for (kind, answer) in numbering.take_repeated() {
            self.stage = match kind {
                _ if self.stage != Stage::Sent => break,
                AnswerKind::Message if matcher.as_mut().is_some_and(|it| !it(&answer)) => continue,
                AnswerKind::Message => {
                    self.answer = answer;
                    Stage::Answered
                }
                AnswerKind::Rejection => {
                    Stage::Unanswerable(String::from_utf8_lossy(&answer).into())
                }
                AnswerKind::End => Stage::AppliedUnanswered,
            };
        }
        match (numbering.take_fate(), &self.stage) {
            (Some(Fate::NotApplied), Stage::Sent) => self.stage = Stage::ToSend,
            (Some(Fate::AnswerLost), Stage::Sent) => self.stage = Stage::AppliedUnanswered,
            (Some(Fate::Unknown), Stage::Sent) if numbering.is_waived() => {
                self.stage = Stage::OutcomeUnknown;
            }
            (Some(Fate::Unknown), Stage::Sent) => self.stage = Stage::Expired,
            (_, Stage::Answered | Stage::Unanswerable(_) | Stage::AppliedUnanswered) => {
                numbering.on_answer();
            }
            _ => {}
        }
    }

    pub(super) fn on_egress(
        &mut self,
        origin: Origin,
        egress: Egress<'_>,
        matcher: &mut Matcher<'_>,
        now: Now,
    ) {
        match egress {
            Egress::Message { payload, .. } => {
                let matches = matcher.as_mut().map(|is_answer| is_answer(payload));
                if self.settles(origin, matches) {
                    payload.clone_into(&mut self.answer);
                    self.stage = Stage::Answered;
                }
            }
            Egress::Session {
                code: EventCode::Error,
                detail,
                ..
            } => {
                let is_last = self.settles(origin, None);
                // The consensus module reports at once that it dropped an oversized message,
                // possibly before the service has answered earlier ones. So the request is matched
                // by its length, not by order.
                let ends_request = dropped::length(detail).map_or(is_last, |length| {
                    (origin.leadership_term_id, length) == (self.term, self.length)
                        && self.stage == Stage::Sent
                });
                if ends_request {
                    self.stage = Stage::Unanswerable(detail.to_owned());
                }
            }
            Egress::NewLeader { .. } => {
                self.reads_first_until_ns =
                    Some(now.mono_ns.saturating_add(FINAL_NOTICE_TIMEOUT_NS));
            }
            Egress::Session { .. } => {}
        }
    }

    /// Returns whether the response has arrived. A response or an error ends the request.
    pub(super) fn conclude(
        &mut self,
        now: Now,
        timeout: impl FnOnce() -> ClusterError,
    ) -> Result<bool, ClusterError> {
        match mem::take(&mut self.stage) {
            Stage::Answered => Ok(true),
            Stage::Unanswerable(detail) => Err(reasons::of_request(&detail)),
            Stage::AppliedUnanswered => Err(ClusterError::AppliedUnanswered),
            Stage::Expired => Err(ClusterError::Expired),
            Stage::OutcomeUnknown => Err(ClusterError::OutcomeUnknown),
            Stage::ToSend | Stage::Sent if now.mono_ns > self.deadline_ns => Err(timeout()),
            stage => {
                self.stage = stage;
                Ok(false)
            }
        }
    }

    pub(super) fn answer(&self) -> &[u8] {
        &self.answer
    }

    /// Returns whether a request has begun and has not been concluded.
    pub(super) fn is_pending(&self) -> bool {
        self.stage != Stage::Idle
    }

    /// Returns the time until which the request needs no poll in this term, if there is one.
    pub(super) fn idle_until_ns(&self, leadership_term_id: i64) -> Option<i64> {
        match self.stage {
            Stage::Idle => Some(i64::MAX),
            Stage::Sent if self.term == leadership_term_id => Some(self.deadline_ns),
            _ => None,
        }
    }

    /// Counts a response, and returns whether it answers the current request.
    /// `matches` is the verdict of the application's predicate, or `None` to match by order.
    fn settles(&mut self, origin: Origin, matches: Option<bool>) -> bool {
        let (term, offers) = (origin.leadership_term_id, &mut self.offers);
        let may_be_of_offer = term == offers.term && offers.ahead > 0;
        offers.ahead -= usize::from(may_be_of_offer);
        if term != self.term {
            return false;
        }
        self.unanswered = match (matches, origin.is_before_request) {
            (Some(true), _) => 0,
            (Some(false), _) => return false,
            (None, None) if may_be_of_offer => return false,
            (None, Some(true)) => self.unanswered.saturating_sub(1).max(1),
            (None, _) => self.unanswered.saturating_sub(1),
        };
        if self.unanswered == 0 {
            offers.ahead = mem::take(&mut offers.behind);
        }
        self.unanswered == 0 && self.stage == Stage::Sent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERM: i64 = 3;

    /// Returns the state after the leader drops a message of `length` bytes, while `unanswered`
    /// requests are unanswered and the last of them has 9,000 bytes.
    fn after_drop(unanswered: usize, length: usize) -> Request {
        let mut request = Request {
            stage: Stage::Sent,
            term: TERM,
            length: 9_000,
            unanswered,
            ..Request::default()
        };
        let event = Egress::Session {
            correlation_id: -1,
            code: EventCode::Error,
            detail: &dropped::detail(1, length, length - 1),
        };
        request.on_egress(
            Origin::untagged(TERM),
            event,
            &mut None,
            Now {
                mono_ns: 0,
                epoch_ns: 0,
            },
        );
        request
    }

    /// Returns the number of the response that answers a request after two offers.
    fn answer_after_offers(tags: &[Option<bool>]) -> Option<usize> {
        let mut request = Request::default();
        (0..2).for_each(|_| request.on_offer(TERM));
        (request.stage, request.term, request.unanswered) = (Stage::Sent, TERM, 1);
        request.on_offer(TERM);
        tags.iter().position(|tag| {
            let origin = Origin {
                is_before_request: *tag,
                ..Origin::untagged(TERM)
            };
            request.settles(origin, None)
        })
    }

    #[test]
    fn responses_to_earlier_offers_are_passed_over_with_or_without_tags() {
        assert_eq!(answer_after_offers(&[None; 4]), Some(2));
        assert_eq!(
            answer_after_offers(&[None, Some(true), Some(false)]),
            Some(2)
        );
        // The service leaves the offers unanswered, or responds to each of them twice.
        assert_eq!(answer_after_offers(&[Some(false)]), Some(0));
        assert_eq!(answer_after_offers(&[Some(true); 4]), None);
    }

    #[test]
    fn a_dropped_request_ends_although_an_earlier_answer_is_still_to_come() {
        let request = after_drop(2, 9_000);
        assert!(matches!(request.stage, Stage::Unanswerable(_)));
        assert_eq!(request.unanswered, 1);
    }

    #[test]
    fn another_dropped_message_does_not_end_the_request() {
        for unanswered in [1, 2] {
            let mut request = after_drop(unanswered, 20_000);
            assert_eq!(request.stage, Stage::Sent);
            assert!(request.settles(Origin::untagged(TERM), None));
        }
    }
}
