//! A session's part in exactly-once requests: it binds the session to its caller, numbers its
//! messages, and collects what the cluster says about earlier ones (09 §19.4 O).
//!
//! A client that does not insist on them waives the numbering under a leader that will not count its
//! messages. It asks again in the next term or session.

use taranis_runtime::{clock::Now, sbe::Malformed};
use taranis_transport::client::Refused;

use super::{ClusterSession, SessionInfo, link::Link, unconfirmed::Unconfirmed, window::Window};
use crate::{
    client::{egress::Egress, error::ClusterError, poll_outcome::Origin, typed::replies::Replies},
    consensus::{
        codecs::{
            callers::{
                AnswerKind, Applied, BindCode, Bound, CallerId, NotKept, Receipt, Repeating,
                ResponseTag, ToCaller,
            },
            pack::{PackBuffer, PackHeader},
        },
        exactly_once::{Caller, Fate, RolledBack},
    },
};

/// The interval at which an unanswered or refused `Bind` is sent again. A leader that joins a
/// multicast ingress late misses the first one.
const REPEAT_NS: i64 = 1_000_000_000;

const SILENT: &str = "the leader does not respond to the request for them; it runs Aeron, \
    or the cluster is suspended";
const NO_REPORT: &str = "the leader's service does not report to a client with a window; it runs in \
    Aeron's Java container, or it does not respond to clients";
const FULL: &str = "the cluster has as many such clients as its cluster.max_callers allows";
const NOT_KEPT: &str = "the request was applied, but the members have not kept its response";
const NOT_STRICT: &str = "they need cluster.rules = \"strict\" on the members";

/// The state of an exactly-once client, which passes from each of its sessions to the next.
#[derive(Debug, Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent of each other"
)]
pub(crate) struct Numbering {
    pub(crate) caller: Caller,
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
    pub(crate) fate: Option<Fate>,
    /// The repeated answers to the pending request, until the client takes them.
    pub(crate) repeated: Vec<(AnswerKind, Vec<u8>)>,
    /// Set if the client sends its offers again.
    pub(crate) window: Option<Window>,
    /// With a window, the leader's consent, until a service has reported in the same attempt.
    consent: Option<Bound>,
    /// The latest attempt in which a service has reported.
    reported_attempt: Option<i64>,
    /// With a window, the leadership term and the attempt of the latest binding that has been answered.
    bound_in: Option<(i64, i64)>,
    /// Whether the leader of that binding takes packs.
    supports_packs: bool,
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
enum Trouble {
    Unavailable(&'static str),
    RolledBack(RolledBack),
    Expired,
    Superseded,
}

impl Numbering {
    /// Returns the state of a client with a window, which takes over `caller` if that is given.
    pub(crate) fn with_window(caller: Option<CallerId>) -> Self {
        let window = Window::default();
        if caller.is_some() {
            window.is_id_read.get_or_init(|| ());
        }
        Self {
            caller: caller.map(Caller::resuming).unwrap_or_default(),
            window: Some(window),
            ..Self::default()
        }
    }

    /// Returns the state of a client that also sends to a leader that does not count its messages.
    pub(crate) fn optional(has_offered: bool) -> Self {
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
    pub(crate) fn waive(&mut self) {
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

    /// Returns the value for the timestamp in the next message's header: its number, which is
    /// negated for a request.
    #[inline]
    pub(super) fn stamp(&self, length: usize, is_request: bool) -> Result<i64, Refused> {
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
    pub(super) const fn on_sent(&mut self, is_request: bool) {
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
    pub(crate) const fn may_have_lost(&self) -> bool {
        self.window.is_none()
            && (self.has_lost || !self.caller.is_bound() && self.caller.has_unconfirmed_offers())
    }

    /// Returns whether nothing waits to be reported.
    pub(super) fn is_settled(&self) -> bool {
        self.is_ready() && self.trouble.is_none()
    }

    /// Returns whether the client has a window, and its leader takes packs.
    #[inline]
    pub(super) const fn may_pack(&self) -> bool {
        self.supports_packs && self.window.is_some()
    }

    /// Takes a response or an error that a service has sent in this term with this tag. Returns whether it is for the
    /// application.
    #[inline]
    pub(in crate::client) fn on_reply(
        &mut self,
        (leadership_term_id, tag): (i64, ResponseTag),
        reply: Result<&[u8], &str>,
        queue: &Unconfirmed,
    ) -> bool {
        let Some(window) = &mut self.window else {
            return true;
        };
        // A later leader has repeated it or reported it as lost, and later responses may have been delivered.
        let is_overtaken = self.bound_in.is_some_and(|it| leadership_term_id < it.0);
        // Repeated outcomes precede the report that ends a binding, and show that the leader is not silent.
        self.requested_ns = None;
        !is_overtaken && window.on_response(tag, reply, queue)
    }

    /// Returns whether the application has yet to be told of lost responses.
    #[inline]
    pub(in crate::client) fn has_lost_responses(&mut self) -> bool {
        self.window.as_mut().is_some_and(Window::has_lost)
    }

    /// Notes a new leader, or with `None` the end of the session.
    pub(crate) fn unbind(&mut self, session: Option<&SessionInfo>) {
        self.new_leader = session.map(|it| (it.leadership_term_id, it.leader_member_id));
        // A change that follows another before it was reported is reported with it.
        self.has_lost &= !std::mem::take(&mut self.is_reported);
        self.has_lost |= std::mem::take(&mut self.has_unnumbered_offers);
        if self.is_waived() {
            self.need = Need::Optional;
        }
        self.caller.unbind();
        (self.requested_ns, self.ask_again_ns, self.consent) = (None, None, None);
    }

    /// Takes a message from the egress that the session itself does not know.
    pub(crate) fn on_message(
        &mut self,
        message: &[u8],
        known: &SessionInfo,
        queue: &mut Unconfirmed,
        replies: Option<&mut Replies>,
    ) -> Result<(), Malformed> {
        let session = known.cluster_session_id;
        match ToCaller::decode(message)? {
            ToCaller::Bound(bound) if bound.cluster_session_id == session => {
                if self.window.is_some() {
                    self.on_bound_with_window(&bound, queue);
                } else {
                    self.on_bound(&bound);
                }
            }
            ToCaller::Applied(it) if it.cluster_session_id == session => {
                self.on_applied(&it, queue)
            }
            ToCaller::Repeated(it)
                if it.cluster_session_id == session && self.caller.wants(it.attempt) =>
            {
                self.repeated.push((it.kind, it.answer.to_vec()));
            }
            ToCaller::Repeating(it) if it.cluster_session_id == session => {
                self.on_repeating(&it, queue);
            }
            ToCaller::NotKept(it) if it.cluster_session_id == session => {
                self.on_not_kept(&it, queue, replies)
            }
            ToCaller::Bound(_)
            | ToCaller::Repeating(_)
            | ToCaller::NotKept(_)
            | ToCaller::Repeated(_)
            | ToCaller::Applied(_)
            | ToCaller::Unknown(_) => {}
        }
        if self.window.is_some() && self.caller.is_bound() {
            self.bound_in = Some((known.leadership_term_id, self.caller.attempt()));
        }
        Ok(())
    }

    /// Returns the window, unless a later attempt than this one has been answered.
    fn window_of(&mut self, attempt: i64) -> Option<&mut Window> {
        let is_overtaken = self.bound_in.is_some_and(|it| attempt < it.1);
        self.window.as_mut().filter(|_| !is_overtaken)
    }

    fn on_repeating(&mut self, notice: &Repeating, queue: &Unconfirmed) {
        if let Some(window) = self.window_of(notice.attempt) {
            window.on_repeating(notice.service_id, notice.first, queue);
            self.bound_in = Some((notice.leadership_term_id, notice.attempt));
        }
    }

    fn on_not_kept(
        &mut self,
        notice: &NotKept,
        queue: &Unconfirmed,
        replies: Option<&mut Replies>,
    ) {
        let (window, numbers) = (self.window_of(notice.attempt), notice.first..=notice.last);
        let lost = window
            .and_then(|it| it.on_not_kept(notice.service_id, notice.is_silent, numbers, queue));
        if let Some((lost, replies)) = lost.zip(replies) {
            lost.for_each(|number| replies.push(number, 0, Err(NOT_KEPT)));
        }
    }

    fn on_applied(&mut self, report: &Applied, queue: &mut Unconfirmed) {
        let is_first = !self.caller.is_bound() && report.attempt == self.caller.attempt();
        let Some(window) = self.window_of(report.attempt) else {
            return;
        };
        if !is_first {
            return window.on_applied(report.service_id, report.count, queue);
        }
        window.on_service(report.service_id, report.count);
        self.reported_attempt = Some(report.attempt);
        if let Some(consent) = self.consent.take() {
            self.on_bound_with_window(&consent, queue);
        }
    }

    fn on_bound_with_window(&mut self, bound: &Bound, queue: &mut Unconfirmed) {
        let is_current = !self.caller.is_bound() && bound.attempt == self.caller.attempt();
        let has_ended = self.check_final().is_err();
        let Some(window) = self.window.as_mut().filter(|_| is_current && !has_ended) else {
            return;
        };
        let (count, confirmed) = (bound.count, window.confirmed());
        match bound.code {
            BindCode::Ok if count < confirmed => {
                self.trouble = Some(Trouble::RolledBack(RolledBack { count, confirmed }));
            }
            BindCode::Ok if self.reported_attempt != Some(bound.attempt) => {
                self.consent = Some(*bound);
            }
            BindCode::Ok => {
                window.settle(count, bound.supports_packs, queue);
                self.supports_packs = bound.supports_packs;
                self.on_bound(bound);
            }
            BindCode::Expired if window.may_renew && window.committed().is_none() => {
                self.on_bound(bound);
            }
            BindCode::Expired | BindCode::OtherPrincipal => self.trouble = Some(Trouble::Expired),
            BindCode::Superseded => self.trouble = Some(Trouble::Superseded),
            BindCode::TooManyCallers | BindCode::NotStrict => self.on_bound(bound),
        }
    }

    fn on_bound(&mut self, bound: &Bound) {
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

    /// Returns the error that an earlier poll has found, once unless it is final.
    #[inline]
    pub(super) fn check(&mut self) -> Result<(), ClusterError> {
        self.check_final()?;
        self.trouble.take().map_or(Ok(()), |it| Err(self.error(it)))
    }

    /// Fails if a client with a window can never send again.
    #[inline]
    pub(crate) fn check_final(&self) -> Result<(), ClusterError> {
        match self.trouble {
            None | Some(Trouble::Unavailable(_)) => Ok(()),
            Some(_) if self.window.is_none() => Ok(()),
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
}

/// Ends a poll of a session. While the session is unbound, this asks the leader to bind it. After
/// that, it reports a new leader to `handler`, because only then is it known what was lost.
#[inline]
pub(crate) fn advance(
    session: &mut ClusterSession,
    now: Now,
    handler: &mut impl FnMut(Origin, Egress<'_>),
) {
    let Some(numbering) = &mut session.numbering else {
        return;
    };
    if !numbering.is_ready() {
        return ask(session, now);
    }
    numbering.is_reported = true;
    if let Some((leadership_term_id, leader_member_id)) = numbering.new_leader.take() {
        let event = Egress::NewLeader {
            leadership_term_id,
            leader_member_id,
        };
        handler(Origin::untagged(leadership_term_id), event);
    }
    send_receipt(session, false, now);
}

/// Tells the members which outcomes they may forget, if that is due. A receipt that is lost is made up for by the
/// next one.
#[inline]
pub(super) fn send_receipt(session: &mut ClusterSession, is_last: bool, now: Now) {
    let window = session.window();
    let Some(count) = window.and_then(|it| it.due_receipt(is_last, now.mono_ns)) else {
        return;
    };
    let receipt = Receipt {
        cluster_session_id: session.cluster_session_id(),
        count,
    };
    if session.send_control(&receipt, now).is_ok()
        && let Some(window) = session.window()
    {
        window.on_receipt_sent(now.mono_ns);
    }
}

#[cold]
fn ask(session: &mut ClusterSession, now: Now) {
    let (term, id) = (session.leadership_term_id(), session.cluster_session_id());
    let is_due = |it: &&mut Numbering| {
        it.ask_again_ns.is_none_or(|at_ns| now.mono_ns >= at_ns) && it.check_final().is_ok()
    };
    let Some(numbering) = session.numbering.as_deref_mut().filter(is_due) else {
        return;
    };
    if numbering.window.is_some() {
        numbering.caller.own_from(id);
    }
    let mut bind = numbering.caller.bind(term, id);
    if let Some(window) = &numbering.window {
        bind.wanted = window.received().map_or(i64::MAX, |it| it + 1);
    }
    if session.send_control(&bind, now).is_err() {
        return;
    }
    // A leader that has died is replaced within this time, so one that is silent for longer lives.
    let election_ns = session.heartbeat_timeout_ns().saturating_mul(2);
    let timeout_ns = election_ns.max(session.context().message_timeout.0);
    let Some(numbering) = &mut session.numbering else {
        return;
    };
    numbering.ask_again_ns = Some(now.mono_ns.saturating_add(REPEAT_NS));
    if numbering.need == Need::Optional {
        // Silence proves nothing, because a binding that is granted late would close the session at the
        // first message without a number. A probe that is refused now is sent with the next `Bind`.
        session.probe(now);
        return;
    }
    let requested_ns = numbering.requested_ns.get_or_insert(now.mono_ns);
    if now.mono_ns.saturating_sub(*requested_ns) >= timeout_ns {
        *requested_ns = now.mono_ns;
        let why = numbering.consent.map_or(SILENT, |_| NO_REPORT);
        numbering.trouble = Some(Trouble::Unavailable(why));
    }
}

/// Lets a busy client's offer wait, and returns the position of the ingress if it does.
#[inline]
pub(super) fn delay_offer(session: &mut ClusterSession, offer: &[u8], now: Now) -> Option<i64> {
    if !session.packing.is_busy || session.unconfirmed.is_full() {
        return None;
    }
    let payload_max = session.ingress.as_ref()?.max_payload_length();
    if !session.packing.waiting.has_room(offer.len(), payload_max) {
        session.resend_offers(now).ok()?;
    }
    let ingress = session.ingress.as_ref()?;
    // An ingress that has room now accepts the pack later.
    let may_begin = || {
        session.unconfirmed.sent() > 0
            && !session.unconfirmed.has_unsent()
            && session.packing.waiting.has_room(offer.len(), payload_max)
            && matches!(session.link, Link::Connected)
            && first_number(session).is_some()
            && ingress.available_window().is_some_and(|it| it > 0)
    };
    if !session.packing.awaits_poll() && !may_begin() {
        return None;
    }
    session.packing.waiting.push(&[], offer);
    session.unconfirmed.add_unsent(offer);
    Some(ingress.position())
}

/// Returns the number of the next offer, if a pack may be sent now.
#[inline]
fn first_number(session: &ClusterSession) -> Option<i64> {
    let numbering = session.numbering.as_ref().filter(|it| it.may_pack())?;
    numbering.caller.next_number().filter(|_| !session.is_held)
}

/// Sends the first unsent offers as a pack. Returns `false` if the first one must travel alone.
pub(super) fn pack_unsent(session: &mut ClusterSession, now: Now) -> Result<bool, Refused> {
    let mut pack = std::mem::take(&mut session.packing.waiting);
    let mut sent = Ok(false);
    if let Some((first, ingress)) = first_number(session).zip(session.ingress.as_ref()) {
        if pack.is_empty() {
            (session.unconfirmed).pack_unsent(&mut pack, ingress.max_payload_length());
        }
        if pack.count() > 1 {
            sent = send_pack(session, first, &pack, now).map(|()| true);
        }
    }
    pack.clear();
    session.packing.waiting = pack;
    sent
}

fn send_pack(
    session: &mut ClusterSession,
    first: i64,
    pack: &PackBuffer,
    now: Now,
) -> Result<(), Refused> {
    let header = PackHeader {
        leadership_term_id: session.leadership_term_id(),
        cluster_session_id: session.cluster_session_id(),
        timestamp: 0,
        first,
    };
    session.send(&[&header.encoded(), pack.bytes()], now)?;
    session.unconfirmed.on_packed(pack);
    (session.numbering.iter_mut()).for_each(|it| it.caller.on_offers(pack.count()));
    Ok(())
}
