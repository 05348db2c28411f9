//! A client's side of exactly-once requests: numbering its messages, and learning what became of
//! them (09 §19.4 O 1, O 4).

use crate::consensus::codecs::callers::{Bind, BindCode, Bound, CallerId};

/// The state of a client that outlives its sessions. It has at most one pending request, and any
/// number of plain offers.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    id: Option<CallerId>,
    /// The id of this process, if it has a window.
    owner: Option<i64>,
    /// Whether the caller belongs to another process until it is bound.
    resumes: bool,
    /// The number of the current `Bind`. Responses to others are stale.
    attempt: i64,
    is_bound: bool,
    /// The number of the last message sent.
    sent: i64,
    /// The highest number that is known to be applied.
    confirmed: i64,
    /// The number of the last plain offer since the last `Bound`, or 0.
    last_offer: i64,
    request: Option<Pending>,
}

/// A request that has been sent and lacks its answer.
#[derive(Clone, Copy, Debug)]
struct Pending {
    number: i64,
    /// Whether it was sent before the current `Bind`, which therefore asks for its answer.
    is_wanted: bool,
}

/// What has become of the pending request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It was not applied and never will be, so it can be sent again.
    NotApplied,
    /// It was applied, and its answer cannot be repeated.
    AnswerLost,
    /// The cluster has forgotten the caller.
    Unknown,
}

/// The cluster has fewer of the caller's messages than it had confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RolledBack {
    pub(crate) count: i64,
    pub(crate) confirmed: i64,
}

/// What a `Bound` reveals about the messages that were sent before the `Bind`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settlement {
    /// `None` if no request is pending, or if the request stays pending.
    pub request: Option<Fate>,
    /// Whether a plain offer was lost. If the cluster has forgotten the caller, it may have been.
    pub has_lost_offers: bool,
    /// If set, the pending request has ended too.
    pub rolled_back: Option<RolledBack>,
}

impl Caller {
    /// Returns a caller that takes over from another process.
    pub(crate) fn resuming(id: CallerId) -> Self {
        Self {
            id: Some(id),
            resumes: true,
            ..Self::default()
        }
    }

    /// Names the process of a caller with a window after its first session. Until the caller is its own,
    /// a lower session id replaces that, because it shows that the cluster has lost the first one.
    pub(crate) fn own_from(&mut self, session: i64) {
        if self.owner.is_none() || self.id.is_none() || self.resumes {
            self.owner = Some(self.owner.map_or(session, |it| it.min(session)));
        }
    }

    pub(crate) const fn id(&self) -> Option<CallerId> {
        self.id
    }

    #[inline]
    pub(crate) const fn attempt(&self) -> i64 {
        self.attempt
    }

    #[inline]
    pub(crate) const fn is_bound(&self) -> bool {
        self.is_bound
    }

    /// Stops sending until a new `Bind` is answered, because the session or the term has changed.
    pub const fn unbind(&mut self) {
        self.is_bound = false;
        self.attempt += 1;
        if let Some(request) = &mut self.request {
            request.is_wanted = true;
        }
    }

    /// Returns the request to bind this session in this term. It may be sent more than once.
    pub fn bind(&self, leadership_term_id: i64, cluster_session_id: i64) -> Bind {
        Bind {
            leadership_term_id,
            cluster_session_id,
            attempt: self.attempt,
            caller: self.id,
            wanted: self.request.map_or(0, |request| request.number),
            owner: self.owner,
            resumes: self.resumes,
        }
    }

    /// Returns the number of the next message, or `None` if nothing may be sent now.
    #[inline]
    pub const fn next_number(&self) -> Option<i64> {
        if self.is_bound {
            Some(self.sent.wrapping_add(1))
        } else {
            None
        }
    }

    /// Returns whether a service that has begun this many messages has yet to come to the pending request.
    #[inline]
    pub(crate) fn is_before_request(&self, count: i64) -> bool {
        self.request.is_some_and(|it| count < it.number)
    }

    /// Notes that plain offers have been sent with the next numbers.
    #[inline]
    pub const fn on_offers(&mut self, count: usize) {
        self.sent = self.sent.wrapping_add(count as i64);
        self.last_offer = self.sent;
    }

    /// Notes that a request has been sent with the next number.
    #[inline]
    pub const fn on_request(&mut self) {
        self.sent = self.sent.wrapping_add(1);
        self.request = Some(Pending {
            number: self.sent,
            is_wanted: false,
        });
    }

    /// Notes that the pending request has its answer.
    #[inline]
    pub const fn on_answer(&mut self) {
        if let Some(request) = self.request.take() {
            self.confirmed = request.number;
        }
    }

    /// Gives up the pending request, which is then applied once or not at all.
    #[inline]
    pub const fn abandon_request(&mut self) {
        self.request = None;
    }

    /// Returns whether a request has been sent and lacks its answer.
    pub const fn has_request(&self) -> bool {
        self.request.is_some()
    }

    /// Returns whether the pending request is known to be applied.
    pub(crate) fn is_request_applied(&self) -> bool {
        self.request.is_some_and(|it| it.number <= self.confirmed)
    }

    /// Returns whether a plain offer is not known to be applied.
    pub(crate) const fn has_unconfirmed_offers(&self) -> bool {
        self.last_offer > self.confirmed
    }

    /// Returns whether a `Repeated` message with this attempt concerns the pending request.
    pub fn wants(&self, attempt: i64) -> bool {
        attempt == self.attempt && self.request.is_some_and(|it| it.is_wanted)
    }

    /// Takes the response to a `Bind`, and returns `None` if it is stale. After a refusal, the
    /// caller is still unbound and makes a new attempt.
    pub fn on_bound(&mut self, bound: &Bound) -> Option<Settlement> {
        if self.is_bound || bound.attempt != self.attempt {
            return None;
        }
        Some(match bound.code {
            BindCode::Ok => self.settle(bound.caller?, bound.count),
            BindCode::Expired | BindCode::OtherPrincipal | BindCode::Superseded => {
                self.start_again()
            }
            BindCode::TooManyCallers | BindCode::NotStrict => {
                self.unbind();
                Settlement::default()
            }
        })
    }

    fn settle(&mut self, id: CallerId, count: i64) -> Settlement {
        let confirmed = self.confirmed;
        let rolled_back = (count < confirmed).then_some(RolledBack { count, confirmed });
        let lost = self.request.take_if(|request| request.number > count);
        let settlement = Settlement {
            request: (lost.is_some() && rolled_back.is_none()).then_some(Fate::NotApplied),
            has_lost_offers: self.last_offer > count,
            rolled_back,
        };
        (self.id, self.is_bound, self.resumes) = (Some(id), true, false);
        (self.sent, self.confirmed, self.last_offer) = (count, count, 0);
        settlement
    }

    /// Gives up the caller's id, so that the next `Bind` asks for a new one.
    pub(crate) fn start_again(&mut self) -> Settlement {
        let fate = if self.is_request_applied() {
            Fate::AnswerLost
        } else {
            Fate::Unknown
        };
        let settlement = Settlement {
            request: self.request.map(|_| fate),
            has_lost_offers: self.has_unconfirmed_offers(),
            rolled_back: None,
        };
        *self = Self {
            attempt: self.attempt + 1,
            ..Self::default()
        };
        settlement
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bound(caller: &Caller, count: i64) -> Bound {
        Bound {
            caller: Some(CallerId(1, 1)),
            count,
            ..Bound::refusing(&caller.bind(0, 1), BindCode::Ok)
        }
    }

    #[test]
    fn a_lower_session_replaces_the_owner_only_until_the_caller_is_resumed() {
        let mut caller = Caller::resuming(CallerId(1, 1));
        [7, 9, 5].into_iter().for_each(|it| caller.own_from(it));
        caller.on_bound(&bound(&caller, 0));
        caller.own_from(3);
        assert_eq!(caller.bind(0, 3).owner, Some(5));
    }

    #[test]
    fn a_count_below_an_answered_number_ends_the_request_and_numbering_resumes_there() {
        let mut caller = Caller::default();
        caller.on_bound(&bound(&caller, 0));
        caller.on_request();
        caller.on_answer();
        caller.on_request();
        caller.unbind();
        let settlement = caller.on_bound(&bound(&caller, 0)).unwrap();
        let (count, confirmed) = (0, 1);
        assert_eq!(
            settlement.rolled_back,
            Some(RolledBack { count, confirmed })
        );
        assert_eq!((settlement.request, caller.has_request()), (None, false));
        assert_eq!(caller.next_number(), Some(1));
    }
}
