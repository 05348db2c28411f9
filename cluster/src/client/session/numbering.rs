//! A session's part in exactly-once requests: it binds the session to its caller, numbers its
//! messages, and collects what the cluster says about earlier ones (09 §19.4 O).
//!
//! A client that does not insist on them waives the numbering under a leader that will not count its
//! messages. It asks again in the next term or session.

use std::vec::Drain;

use taranis_runtime::{clock::Now, sbe::Malformed};
use taranis_transport::client::Refused;

use super::link::{LeaderLink, SessionInfo};
use crate::{
    client::{egress::Egress, error::ClusterError, poll_outcome::Origin},
    consensus::{
        codecs::callers::{AnswerKind, Bind, BindCode, Bound, CallerId, Repeated, ToCaller},
        exactly_once::{Caller, Fate, RolledBack},
    },
};

/// The interval at which an unanswered or refused `Bind` is sent again. A leader that joins a
/// multicast ingress late misses the first one.
const REPEAT_NS: i64 = 1_000_000_000;

pub(super) const SILENT: &str = "the leader does not respond to the request for them; it runs Aeron, \
    or the cluster is suspended";
const FULL: &str = "the cluster has as many such clients as its cluster.max_callers allows";
const NOT_STRICT: &str = "they need cluster.rules = \"strict\" on the members";

/// The state of an exactly-once client, which passes from each of its sessions to the next.
#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent of each other"
)]
pub(crate) struct Numbering {
    caller: Caller,
    need: Need,
    /// Whether the current leader has been sent an offer without a number, and no binding has followed.
    has_unnumbered_offers: bool,
    /// The length of the longest message that the log accepts.
    max_length: usize,
    /// When the current leader was first asked for a binding that is required, unless it has responded since.
    requested_ns: Option<i64>,
    ask_again_ns: Option<i64>,
    /// The term and the id of a new leader, until the application is told of it.
    new_leader: Option<(i64, i32)>,
    /// Whether an offer was lost in the latest change of leader or session.
    has_lost: bool,
    /// Whether a poll has ended since the session was bound, and so has reported that.
    is_reported: bool,
    trouble: Option<Trouble>,
    /// What has become of the pending request, until the client takes it.
    fate: Option<Fate>,
    /// The repeated answers to the pending request, until the client takes them.
    repeated: Vec<(AnswerKind, Vec<u8>)>,
}

/// Whether a client needs the leader to count its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Need {
    /// It sends nothing to a leader that does not.
    #[default]
    Required,
    Optional,
    /// It is optional, and the current leader does not.
    Waived,
}

/// An error that the next poll returns. With a window, all but `Unavailable` are final.
#[derive(Clone, Copy, Debug)]
pub(super) enum Trouble {
    Unavailable(&'static str),
    RolledBack(RolledBack),
    Expired,
    Superseded,
}

impl Numbering {
    /// Returns the state of a client that sends only to a leader that counts its messages. It takes over `caller`
    /// if that is given.
    pub(super) fn required(caller: Option<CallerId>) -> Self {
        Self {
            caller: caller.map(Caller::resuming).unwrap_or_default(),
            ..Self::default()
        }
    }

    /// Returns the state of a client that also sends to a leader that does not count its messages.
    pub(super) fn optional(has_offered: bool) -> Self {
        Self {
            need: Need::Optional,
            has_unnumbered_offers: has_offered,
            ..Self::default()
        }
    }

    /// Makes the client send only to a leader that counts its messages.
    pub(crate) const fn require(&mut self) {
        self.need = Need::Required;
    }

    /// Goes on without numbers under the current leader, if the client may. Later messages make the count
    /// meaningless, so what has been sent can never be settled.
    #[cold]
    pub(super) fn waive(&mut self) {
        if self.need == Need::Optional && !self.caller.is_bound() {
            let settlement = self.caller.start_again();
            self.has_lost |= settlement.has_lost_offers;
            self.fate = self.fate.or(settlement.request);
            self.need = Need::Waived;
        }
    }

    #[inline]
    pub(crate) fn is_waived(&self) -> bool {
        self.need == Need::Waived
    }

    /// Returns whether messages may be sent, with or without numbers.
    #[inline]
    pub(crate) fn is_ready(&self) -> bool {
        self.caller.is_bound() || self.is_waived()
    }

    #[inline]
    pub(crate) const fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Sends an offer or a request with its number.
    #[inline]
    pub(super) fn send(
        &mut self,
        message: &[u8],
        is_request: bool,
        link: &mut LeaderLink,
        now: Now,
    ) -> Result<i64, Refused> {
        let position = link.send_message(message, now, || self.stamp(message.len(), is_request))?;
        self.on_sent(is_request);
        Ok(position)
    }

    /// Notes that this many offers have been sent in a pack.
    #[inline]
    pub(super) const fn on_packed(&mut self, count: usize) {
        self.caller.on_offers(count);
    }

    /// Returns the value for the timestamp in the next message's header: its number, which is
    /// negated for a request.
    #[inline]
    fn stamp(&self, length: usize, is_request: bool) -> Result<i64, Refused> {
        let (number, max) = (self.caller.next_number(), self.max_length);
        let Some(number) = number else {
            return self.is_waived().then_some(0).ok_or(Refused::BackPressured);
        };
        if length > max {
            return Err(Refused::MessageTooLong { length, max });
        }
        Ok(if is_request {
            number.wrapping_neg()
        } else {
            number
        })
    }

    #[inline]
    const fn on_sent(&mut self, is_request: bool) {
        if !self.caller.is_bound() {
            self.has_unnumbered_offers |= !is_request;
        } else if is_request {
            self.caller.on_request();
        } else {
            self.caller.on_offers(1);
        }
    }

    /// Returns the length of the longest message that the log accepts, if that is known.
    pub(super) fn max_length(&self) -> Option<usize> {
        self.caller.is_bound().then_some(self.max_length)
    }

    /// Returns whether an offer was lost in the latest change of leader or session. Until the
    /// leader has said so, it returns whether one may have been.
    pub(super) const fn may_have_lost(&self) -> bool {
        self.has_lost || !self.caller.is_bound() && self.caller.has_unconfirmed_offers()
    }

    /// Returns whether nothing waits to be reported.
    pub(super) fn is_settled(&self) -> bool {
        self.is_ready() && self.trouble.is_none()
    }

    /// Notes a new leader, or with `None` the end of the session.
    pub(super) fn unbind(&mut self, session: Option<&SessionInfo>) {
        self.new_leader = session.map(|it| (it.leadership_term_id, it.leader_member_id));
        // A change that follows another before it was reported is reported with it.
        self.has_lost &= !std::mem::take(&mut self.is_reported);
        self.has_lost |= std::mem::take(&mut self.has_unnumbered_offers);
        if self.is_waived() {
            self.need = Need::Optional;
        }
        self.caller.unbind();
        (self.requested_ns, self.ask_again_ns) = (None, None);
    }

    /// Takes a message from the egress that the session itself does not know.
    pub(super) fn on_message(&mut self, message: &[u8], session_id: i64) -> Result<(), Malformed> {
        match ToCaller::decode(message)? {
            ToCaller::Bound(it) if it.cluster_session_id == session_id => self.on_bound(&it),
            ToCaller::Repeated(it) if it.cluster_session_id == session_id => self.on_repeated(&it),
            ToCaller::Bound(_)
            | ToCaller::Repeating(_)
            | ToCaller::NotKept(_)
            | ToCaller::Repeated(_)
            | ToCaller::Applied(_)
            | ToCaller::Unknown(_) => {}
        }
        Ok(())
    }

    pub(super) fn on_repeated(&mut self, repeated: &Repeated<'_>) {
        if self.caller.wants(repeated.attempt) {
            self.repeated
                .push((repeated.kind, repeated.answer.to_vec()));
        }
    }

    /// Notes that the leader is not silent, although it has yet to end the binding.
    #[inline]
    pub(super) const fn on_leader_active(&mut self) {
        self.requested_ns = None;
    }

    pub(super) const fn on_trouble(&mut self, trouble: Trouble) {
        self.trouble = Some(trouble);
    }

    pub(super) fn on_bound(&mut self, bound: &Bound) {
        let Some(settlement) = self.caller.on_bound(bound) else {
            return;
        };
        self.requested_ns = None;
        self.max_length = usize::try_from(bound.max_message_length).unwrap_or(0);
        self.has_lost |= settlement.has_lost_offers;
        self.fate = self.fate.or(settlement.request);
        self.trouble = match bound.code {
            BindCode::Ok => {
                // The binding is committed, and they precede it in the log.
                self.has_unnumbered_offers = false;
                settlement.rolled_back.map(Trouble::RolledBack)
            }
            BindCode::TooManyCallers | BindCode::NotStrict if self.need != Need::Required => {
                self.waive();
                None
            }
            BindCode::Expired | BindCode::OtherPrincipal | BindCode::Superseded => {
                self.ask_again_ns = None;
                None
            }
            BindCode::TooManyCallers => Some(Trouble::Unavailable(FULL)),
            BindCode::NotStrict => Some(Trouble::Unavailable(NOT_STRICT)),
        };
    }

    /// Removes and returns the error that an earlier poll has found.
    #[inline]
    pub(super) fn take_trouble(&mut self) -> Result<(), ClusterError> {
        self.trouble.take().map_or(Ok(()), |it| Err(self.error(it)))
    }

    /// Fails if the caller has been rolled back, has expired or is superseded, and leaves that error in place.
    #[inline]
    pub(super) const fn check_caller(&self) -> Result<(), ClusterError> {
        match self.trouble {
            None | Some(Trouble::Unavailable(_)) => Ok(()),
            Some(trouble) => Err(self.error(trouble)),
        }
    }

    #[cold]
    const fn error(&self, trouble: Trouble) -> ClusterError {
        match trouble {
            Trouble::Unavailable(why) => self.unavailable(why),
            Trouble::RolledBack(RolledBack { count, confirmed }) => {
                ClusterError::RolledBack { count, confirmed }
            }
            Trouble::Expired => ClusterError::Expired,
            Trouble::Superseded => ClusterError::Superseded,
        }
    }

    /// Returns the error for a request that has timed out, if more is known than that.
    pub(crate) fn explain_timeout(&self) -> Option<ClusterError> {
        if self.caller.is_request_applied() {
            return Some(ClusterError::AppliedUnanswered);
        }
        let is_unsent = self.requested_ns.is_some() && !self.caller.has_request();
        is_unsent.then(|| self.unavailable(SILENT))
    }

    const fn unavailable(&self, why: &'static str) -> ClusterError {
        ClusterError::ExactlyOnceUnavailable {
            why,
            may_be_applied: self.caller.has_request(),
        }
    }

    /// Forgets all about the pending request.
    #[inline]
    pub(crate) fn abandon_request(&mut self) {
        self.caller.abandon_request();
        self.fate = None;
        self.repeated.clear();
    }

    /// Notes that the pending request has its answer.
    #[inline]
    pub(crate) const fn on_answer(&mut self) {
        self.caller.on_answer();
    }

    #[inline]
    pub(crate) const fn take_fate(&mut self) -> Option<Fate> {
        self.fate.take()
    }

    #[inline]
    pub(crate) fn take_repeated(&mut self) -> Drain<'_, (AnswerKind, Vec<u8>)> {
        self.repeated.drain(..)
    }

    /// Reports a new leader to `handler`. Call it at the end of each poll in which the client
    /// [is ready](Self::is_ready), because only then is it known what was lost.
    #[inline]
    pub(super) fn report(&mut self, handler: &mut impl FnMut(Origin, Egress<'_>)) {
        self.is_reported = true;
        if let Some((leadership_term_id, leader_member_id)) = self.new_leader.take() {
            let event = Egress::NewLeader {
                leadership_term_id,
                leader_member_id,
            };
            handler(Origin::untagged(leadership_term_id), event);
        }
    }

    /// Asks the leader to bind the session, if that is due.
    #[cold]
    pub(super) fn ask(&mut self, link: &mut LeaderLink, now: Now) {
        if self.is_bind_due(now) {
            self.send_bind(&self.bind(link.info()), SILENT, link, now);
        }
    }

    pub(super) fn is_bind_due(&self, now: Now) -> bool {
        self.ask_again_ns.is_none_or(|at_ns| now.mono_ns >= at_ns)
    }

    /// See [`Caller::own_from`].
    pub(super) fn own_from(&mut self, session_id: i64) {
        self.caller.own_from(session_id);
    }

    pub(super) fn bind(&self, session: &SessionInfo) -> Bind {
        self.caller
            .bind(session.leadership_term_id, session.cluster_session_id)
    }

    /// Sends `bind`. If a binding is required and has been awaited for too long, `why` is the reason in the error.
    pub(super) fn send_bind(
        &mut self,
        bind: &Bind,
        why: &'static str,
        link: &mut LeaderLink,
        now: Now,
    ) {
        if link.send_control(bind, now).is_err() {
            return;
        }
        self.ask_again_ns = Some(now.mono_ns.saturating_add(REPEAT_NS));
        if self.need == Need::Optional {
            // Silence proves nothing, because a binding that is granted late would close the session at the
            // first message without a number. A probe that is refused now is sent with the next `Bind`.
            link.probe(now);
            return;
        }
        // A leader that has died is replaced within this time, so one that is silent for longer lives.
        let election_ns = link.info().heartbeat_timeout_ns.saturating_mul(2);
        let timeout_ns = election_ns.max(link.message_timeout_ns());
        let requested_ns = self.requested_ns.get_or_insert(now.mono_ns);
        if now.mono_ns.saturating_sub(*requested_ns) >= timeout_ns {
            *requested_ns = now.mono_ns;
            self.trouble = Some(Trouble::Unavailable(why));
        }
    }
}
