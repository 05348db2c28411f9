//! A client with a window, which has each of its offers applied exactly once and in order (09 §19.4 O 8, O 10,
//! O 11).

use std::{ops::RangeInclusive, sync::OnceLock};

use taranis_runtime::{clock::Now, sbe::Malformed};
use taranis_transport::client::Refused;

use super::{
    link::{LeaderLink, SessionInfo},
    numbering::{Numbering, SILENT, Trouble},
    packing::Packing,
    unconfirmed::Unconfirmed,
    window::Window,
};
use crate::{
    client::typed::replies::Replies,
    consensus::{
        codecs::{
            callers::{
                Applied, BindCode, Bound, CallerId, NotKept, Receipt, Release, Repeating,
                ResponseTag, ToCaller,
            },
            pack::{PackBuffer, PackHeader},
        },
        exactly_once::RolledBack,
    },
};

const NO_REPORT: &str = "the leader's service does not report to a client with a window; it runs in \
    Aeron's Java container, or it does not respond to clients";
const NOT_KEPT: &str = "the request was applied, but the members have not kept its response";

/// The state of a client with a window.
#[derive(Debug)]
pub(crate) struct Windowed {
    numbering: Numbering,
    window: Window,
    queue: Unconfirmed,
    packing: Packing,
    /// The leader's consent, until a service has reported in the same attempt.
    consent: Option<Bound>,
    /// The latest attempt in which a service has reported.
    reported_attempt: Option<i64>,
    /// The latest binding that has been answered.
    answered: Option<Binding>,
    /// Whether the leader of that binding takes packs.
    supports_packs: bool,
    /// Set once the application knows the caller's id, so that another process may resume it.
    is_id_read: OnceLock<()>,
    /// Whether the client asks for a new caller if the one that it resumes has expired.
    may_renew: bool,
}

/// One attempt to bind a session under one leader.
#[derive(Clone, Copy, Debug)]
struct Binding {
    leadership_term_id: i64,
    attempt: i64,
}

impl Windowed {
    /// Returns a client with up to `capacity` offers in flight, which takes over `caller` if that is given.
    pub(super) fn new(capacity: usize, caller: Option<CallerId>) -> Self {
        Self {
            numbering: Numbering::required(caller),
            window: Window::default(),
            queue: Unconfirmed::with_capacity(capacity),
            packing: Packing::default(),
            consent: None,
            reported_attempt: None,
            answered: None,
            supports_packs: false,
            is_id_read: caller.map_or_else(OnceLock::new, |_| OnceLock::from(())),
            may_renew: false,
        }
    }

    #[inline]
    pub(super) const fn numbering(&self) -> &Numbering {
        &self.numbering
    }

    #[inline]
    pub(super) const fn numbering_mut(&mut self) -> &mut Numbering {
        &mut self.numbering
    }

    /// Returns the number of committed messages, once the cluster has reported it.
    #[inline]
    pub(crate) const fn committed(&self) -> Option<i64> {
        self.window.committed()
    }

    /// Returns the number of messages whose outcomes have all arrived, once the cluster has accepted the client.
    pub(crate) fn received(&self) -> Option<i64> {
        self.window.received()
    }

    /// Returns the caller's id for the application, once the cluster has accepted the client. A close then
    /// leaves the caller in the cluster.
    pub(crate) fn read_caller_id(&self) -> Option<CallerId> {
        let id = self
            .committed()
            .and_then(|_| self.numbering.caller().id())?;
        self.is_id_read.get_or_init(|| ());
        Some(id)
    }

    /// Lets the client begin as a new caller if the one that it resumes has expired.
    pub(crate) const fn allow_renewal(&mut self) {
        self.may_renew = true;
    }

    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.queue.is_full()
    }

    #[inline]
    pub(super) fn has_unsent(&self) -> bool {
        self.queue.has_unsent()
    }

    /// Returns whether offers wait only for the next poll.
    #[inline]
    pub(crate) const fn awaits_poll(&self) -> bool {
        self.packing.awaits_poll()
    }

    /// Returns whether the application has yet to be told of lost responses.
    #[inline]
    pub(crate) fn has_lost_responses(&mut self) -> bool {
        self.window.has_lost()
    }

    /// Returns the next messages whose responses are lost, for the application.
    #[inline]
    pub(crate) fn take_lost_responses(&mut self) -> Option<RangeInclusive<i64>> {
        self.window.take_lost()
    }

    /// Keeps an offer, and sends it unless it is to wait for a pack.
    #[inline]
    pub(super) fn offer(
        &mut self,
        offer: &[u8],
        link: &mut LeaderLink,
        now: Now,
    ) -> Result<i64, Refused> {
        if let Some(position) = self.delay_offer(offer, link, now) {
            return Ok(position);
        }
        self.resend(link, now)?;
        if self.queue.is_full() && link.ingress().is_some() {
            return Err(Refused::BackPressured);
        }
        let position = self.numbering.send(offer, false, link, now)?;
        self.queue.on_offer(offer);
        Ok(position)
    }

    /// Lets a busy client's offer wait, and returns the position of the ingress if it does.
    #[inline]
    fn delay_offer(&mut self, offer: &[u8], link: &mut LeaderLink, now: Now) -> Option<i64> {
        if !self.packing.is_busy() || self.queue.is_full() {
            return None;
        }
        let payload_max = link.ingress()?.max_payload_length();
        if !self.packing.has_room(offer, payload_max) {
            self.resend(link, now).ok()?;
        }
        let ingress = link.ingress()?;
        // An ingress that has room now accepts the pack later.
        let may_begin = || {
            self.queue.sent() > 0
                && !self.queue.has_unsent()
                && self.packing.has_room(offer, payload_max)
                && link.is_connected()
                && self.first_number(link).is_some()
                && ingress.available_window().is_some_and(|it| it > 0)
        };
        if !self.packing.awaits_poll() && !may_begin() {
            return None;
        }
        self.packing.push(offer);
        self.queue.add_unsent(offer);
        Some(ingress.position())
    }

    /// Sends the offers that wait to be packed, or that an earlier leader or session has lost.
    #[inline]
    pub(super) fn resend(&mut self, link: &mut LeaderLink, now: Now) -> Result<(), Refused> {
        while self.queue.has_unsent() {
            match self.send_unsent(link, now) {
                // The publication has rotated to its next term buffer.
                Ok(()) | Err(Refused::AdminAction) => {}
                Err(refused) => return Err(refused),
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn send_unsent(&mut self, link: &mut LeaderLink, now: Now) -> Result<(), Refused> {
        if !self.pack_unsent(link, now)? {
            self.numbering.send(self.queue.next(), false, link, now)?;
            self.queue.on_resent();
        }
        Ok(())
    }

    /// Returns the number of the next offer, if a pack may be sent now.
    #[inline]
    fn first_number(&self, link: &LeaderLink) -> Option<i64> {
        let may_pack = self.supports_packs && !link.is_held();
        self.numbering.caller().next_number().filter(|_| may_pack)
    }

    /// Sends the first unsent offers as a pack. Returns `false` if the first one must travel alone.
    fn pack_unsent(&mut self, link: &mut LeaderLink, now: Now) -> Result<bool, Refused> {
        let mut pack = self.packing.take();
        let mut sent = Ok(false);
        if let Some((first, ingress)) = self.first_number(link).zip(link.ingress()) {
            if pack.is_empty() {
                self.queue
                    .pack_unsent(&mut pack, ingress.max_payload_length());
            }
            if pack.count() > 1 {
                sent = self.send_pack(first, &pack, link, now).map(|()| true);
            }
        }
        self.packing.reuse(pack);
        sent
    }

    fn send_pack(
        &mut self,
        first: i64,
        pack: &PackBuffer,
        link: &mut LeaderLink,
        now: Now,
    ) -> Result<(), Refused> {
        let header = PackHeader {
            leadership_term_id: link.info().leadership_term_id,
            cluster_session_id: link.info().cluster_session_id,
            timestamp: 0,
            first,
        };
        link.send(&[&header.encoded(), pack.bytes()], now)?;
        self.queue.on_packed(pack);
        self.numbering.on_packed(pack.count());
        Ok(())
    }

    /// Begins a poll, by sending the offers that have waited for it.
    #[inline]
    pub(super) fn begin_poll(&mut self, link: &mut LeaderLink, now: Now) {
        if self.packing.awaits_poll() {
            // Refused offers stay queued.
            let _ = self.resend(link, now);
        }
        self.packing.on_poll(&self.queue);
    }

    /// Ends a poll, by sending the offers that an earlier leader or session has lost.
    #[inline]
    pub(super) fn end_poll(&mut self, link: &mut LeaderLink, now: Now) {
        // Refused offers stay queued for the next poll.
        let _ = self.resend(link, now);
        self.packing.on_polled(&self.queue, now);
    }

    /// Asks the leader to bind the session, if that is due and the client has not ended.
    #[cold]
    pub(super) fn ask(&mut self, link: &mut LeaderLink, now: Now) {
        if !self.numbering.is_bind_due(now) || self.numbering.check_caller().is_err() {
            return;
        }
        self.numbering.own_from(link.info().cluster_session_id);
        let mut bind = self.numbering.bind(link.info());
        bind.wanted = self.window.received().map_or(i64::MAX, |it| it + 1);
        let why = self.consent.map_or(SILENT, |_| NO_REPORT);
        self.numbering.send_bind(&bind, why, link, now);
    }

    /// Tells the members which outcomes they may forget, if that is due. A receipt that is lost is made up for by the
    /// next one.
    #[inline]
    pub(super) fn send_receipt(&mut self, is_last: bool, link: &mut LeaderLink, now: Now) {
        let Some(count) = self.window.due_receipt(is_last, now.mono_ns) else {
            return;
        };
        let receipt = Receipt {
            cluster_session_id: link.info().cluster_session_id,
            count,
        };
        if link.send_control(&receipt, now).is_ok() {
            self.window.on_receipt_sent(now.mono_ns);
        }
    }

    /// Sends what must precede the session's close request.
    pub(super) fn before_close(&mut self, link: &mut LeaderLink, now: Now) {
        let _ = self.resend(link, now);
        self.send_receipt(true, link, now);
        if self.is_id_read.get().is_none() {
            let cluster_session_id = link.info().cluster_session_id;
            // Without this, the cluster forgets the caller after its timeout.
            let _ = link.send_control(&Release { cluster_session_id }, now);
        }
    }

    pub(super) fn on_new_leader(&mut self, session: &SessionInfo) {
        self.numbering.unbind(Some(session));
        self.consent = None;
    }

    pub(super) fn on_new_session(&mut self) {
        self.numbering.unbind(None);
        (self.consent, self.packing) = (None, Packing::default());
    }

    /// Takes a response or an error that a service has sent in this term with this tag. Returns whether it is for the
    /// application.
    #[inline]
    pub(super) fn on_reply(
        &mut self,
        leadership_term_id: i64,
        tag: ResponseTag,
        reply: Result<&[u8], &str>,
    ) -> bool {
        // A later leader has repeated it or reported it as lost, and later responses may have been delivered.
        let is_overtaken = self
            .answered
            .is_some_and(|it| leadership_term_id < it.leadership_term_id);
        // Repeated outcomes precede the report that ends a binding.
        self.numbering.on_leader_active();
        !is_overtaken && self.window.on_response(tag, reply, &self.queue)
    }

    /// Takes a message from the egress that the session itself does not know.
    pub(super) fn on_message(
        &mut self,
        message: &[u8],
        known: &SessionInfo,
        replies: Option<&mut Replies>,
    ) -> Result<(), Malformed> {
        let session = known.cluster_session_id;
        match ToCaller::decode(message)? {
            ToCaller::Bound(it) if it.cluster_session_id == session => self.on_bound(&it),
            ToCaller::Applied(it) if it.cluster_session_id == session => self.on_applied(&it),
            ToCaller::Repeated(it) if it.cluster_session_id == session => {
                self.numbering.on_repeated(&it)
            }
            ToCaller::Repeating(it) if it.cluster_session_id == session => self.on_repeating(&it),
            ToCaller::NotKept(it) if it.cluster_session_id == session => {
                self.on_not_kept(&it, replies)
            }
            ToCaller::Bound(_)
            | ToCaller::Repeating(_)
            | ToCaller::NotKept(_)
            | ToCaller::Repeated(_)
            | ToCaller::Applied(_)
            | ToCaller::Unknown(_) => {}
        }
        let caller = self.numbering.caller();
        if caller.is_bound() {
            self.answered = Some(Binding {
                leadership_term_id: known.leadership_term_id,
                attempt: caller.attempt(),
            });
        }
        Ok(())
    }

    /// Returns whether a later attempt than this one has been answered.
    fn is_overtaken(&self, attempt: i64) -> bool {
        self.answered.is_some_and(|it| attempt < it.attempt)
    }

    /// Returns whether the session waits to be bound in this attempt.
    fn is_awaited(&self, attempt: i64) -> bool {
        let caller = self.numbering.caller();
        !caller.is_bound() && attempt == caller.attempt()
    }

    fn on_repeating(&mut self, notice: &Repeating) {
        if self.is_overtaken(notice.attempt) {
            return;
        }
        self.window
            .on_repeating(notice.service_id, notice.first, &self.queue);
        self.answered = Some(Binding {
            leadership_term_id: notice.leadership_term_id,
            attempt: notice.attempt,
        });
    }

    fn on_not_kept(&mut self, notice: &NotKept, replies: Option<&mut Replies>) {
        if self.is_overtaken(notice.attempt) {
            return;
        }
        let numbers = notice.first..=notice.last;
        let lost =
            self.window
                .on_not_kept(notice.service_id, notice.is_silent, numbers, &self.queue);
        if let Some((lost, replies)) = lost.zip(replies) {
            lost.for_each(|number| replies.push(number, 0, Err(NOT_KEPT)));
        }
    }

    fn on_applied(&mut self, report: &Applied) {
        if self.is_overtaken(report.attempt) {
            return;
        }
        if !self.is_awaited(report.attempt) {
            return self
                .window
                .on_applied(report.service_id, report.count, &mut self.queue);
        }
        self.window.on_service(report.service_id, report.count);
        self.reported_attempt = Some(report.attempt);
        if let Some(consent) = self.consent.take() {
            self.on_bound(&consent);
        }
    }

    fn on_bound(&mut self, bound: &Bound) {
        if !self.is_awaited(bound.attempt) || self.numbering.check_caller().is_err() {
            return;
        }
        let (window, numbering) = (&mut self.window, &mut self.numbering);
        let (count, confirmed) = (bound.count, window.confirmed());
        match bound.code {
            BindCode::Ok if count < confirmed => {
                numbering.on_trouble(Trouble::RolledBack(RolledBack { count, confirmed }));
            }
            BindCode::Ok if self.reported_attempt != Some(bound.attempt) => {
                self.consent = Some(*bound);
            }
            BindCode::Ok => {
                window.settle(count, bound.supports_packs, &mut self.queue);
                self.supports_packs = bound.supports_packs;
                numbering.on_bound(bound);
            }
            BindCode::Expired if self.may_renew && window.committed().is_none() => {
                numbering.on_bound(bound);
            }
            BindCode::Expired | BindCode::OtherPrincipal => numbering.on_trouble(Trouble::Expired),
            BindCode::Superseded => numbering.on_trouble(Trouble::Superseded),
            BindCode::TooManyCallers | BindCode::NotStrict => numbering.on_bound(bound),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{delivery::Delivery, unconfirmed::tests::resend};

    #[test]
    fn a_window_keeps_no_request() {
        let mut delivery = Delivery::with_window(2, None);
        delivery.windowed_mut().unwrap().queue.on_offer(b"a");
        delivery.set_request(b"refused");
        let queue = &mut delivery.windowed_mut().unwrap().queue;
        queue.on_offer(b"b");
        queue.rewind();
        assert_eq!(resend(queue, 9), b"ab");
    }
}
