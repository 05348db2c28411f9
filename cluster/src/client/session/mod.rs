//! An open cluster session, which sends messages, receives responses and reconnects to each new
//! leader (08 §4.4, §4.5).

mod link;
pub(super) mod numbering;
mod packing;
pub(super) mod resumption;
mod silences;
#[cfg(test)]
mod tests;
pub(super) mod transfer;
pub(super) mod unconfirmed;
mod window;

use std::collections::VecDeque;

use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::{
    client::{Aeron, ExclusivePublication, Image, Refused, Subscription},
    log::Action,
    security::CredentialsSupplier,
};

use super::{
    admin::AdminResponse,
    affiliation::Affiliation,
    connect::spares::Spares,
    context::ClusterContext,
    egress::Egress,
    endpoints::Endpoints,
    error::ClusterError,
    event::{ClientEvent, EventRelay},
    machine::Unshared,
    poll_outcome::{Change, Deferral, NewLeader, Origin, PollOutcome},
    queries::{Queries, QueryState},
};
use crate::consensus::{
    codecs::{
        SessionMessageHeader,
        callers::Release,
        ingress::{SessionCloseRequest, SessionKeepAlive},
        resumption::AnswersPending,
        transfer::{HandingOver, Invitation},
    },
    identity::Identity,
};
use link::Link;
pub(crate) use link::SessionInfo;
pub use link::State;
use numbering::Numbering;
use packing::Packing;
use resumption::Resumption;
use transfer::Transfer;
use unconfirmed::Unconfirmed;
use window::Window;

/// The maximum number of fragments read in one poll.
const FRAGMENT_LIMIT: usize = 10;
/// The least default wait for a new leader. A short heartbeat timeout does not shorten the callbacks
/// and restarts that an election may have to wait for.
const NEW_LEADER_LEAST_NS: i64 = 10_000_000_000;
/// The close reason of a session whose Aeron client is closed. No leader could reach it again.
const CLIENT_CLOSED: &str = "its Aeron client is closed: this client's own media driver has \
    stopped, restarted or timed it out, or the application has closed it";

/// An open, non-blocking session with a cluster.
///
/// Create one with `Connect`, send messages with `offer`, and call `poll` regularly to receive
/// responses and to follow leader changes. Call `keep_alive` while there is nothing to send.
///
/// # Threading
/// A session belongs to one agent or application thread. None of its methods block.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent of each other"
)]
pub struct ClusterSession {
    pub(super) aeron: Aeron,
    context: ClusterContext,
    pub(super) endpoints: Endpoints,
    pub(super) queries: QueryState,
    /// It is closed with the session, because a subscription that is not read holds its stream back.
    egress: Option<Subscription>,
    ingress: Option<ExclusivePublication>,
    opened: SessionInfo,
    pub(super) affiliation: Affiliation,
    new_leader_timeout_ns: i64,
    link: Link,
    transfer: Transfer,
    pub(super) unconfirmed: Unconfirmed,
    pub(super) packing: Packing,
    resumption: Resumption,
    may_have_lost: bool,
    /// Whether messages are back pressured, because a typed client has yet to compare its types.
    pub(super) is_held: bool,
    /// Whether another leader has come with the last one's term id, until the client takes it. That
    /// happens if the cluster has been restored, or has lost its latest votes.
    pub(super) has_term_repeated: bool,
    /// The number of messages and admin requests sent, apart from those of the client's `begin`.
    pub(super) offered: u64,
    /// Set if the connect request was repeated, and may open further sessions.
    pub(super) spares: Option<Spares>,
    /// The last `AnswersPending` notice received, until the client takes it. In this notice, a
    /// leader that steps down reports which requests are committed and must not be resent.
    pub(super) answers_pending: Option<AnswersPending>,
    pub(super) admin_responses: VecDeque<AdminResponse>,
    /// Set once the client has the cluster count its messages.
    pub(super) numbering: Option<Box<Numbering>>,
    /// Set for a typed client. It passes from each session to the next.
    pub(super) replies: Option<Box<super::typed::replies::Replies>>,
    /// The supplier that opened this session, with which a client opens the next one.
    pub(super) credentials: Unshared<Option<Box<dyn CredentialsSupplier>>>,
}

impl ClusterSession {
    pub(super) fn new(
        aeron: Aeron,
        (context, endpoints): (ClusterContext, Endpoints),
        (ingress, egress): (ExclusivePublication, Subscription),
        opened: SessionInfo,
    ) -> Self {
        let two_heartbeats_ns = opened.heartbeat_timeout_ns.saturating_mul(2);
        let given = context.new_leader_timeout.map(|timeout| timeout.0);
        let new_leader_timeout_ns =
            given.unwrap_or_else(|| two_heartbeats_ns.max(NEW_LEADER_LEAST_NS));
        Self {
            affiliation: Affiliation::new(None, context.accepts_other_cluster),
            aeron,
            context,
            endpoints,
            queries: QueryState::new(&ingress),
            egress: Some(egress),
            ingress: Some(ingress),
            opened,
            new_leader_timeout_ns,
            link: Link::Connected,
            transfer: Transfer::default(),
            unconfirmed: Unconfirmed::default(),
            packing: Packing::default(),
            resumption: Resumption::default(),
            may_have_lost: false,
            is_held: false,
            has_term_repeated: false,
            offered: 0,
            spares: None,
            answers_pending: None,
            admin_responses: VecDeque::new(),
            numbering: None,
            replies: None,
            credentials: Unshared::default(),
        }
    }

    /// Returns the connection state.
    pub fn state(&self) -> State {
        self.link.state()
    }

    /// Returns the id that the cluster has assigned to this session.
    pub fn cluster_session_id(&self) -> i64 {
        self.opened.cluster_session_id
    }

    /// Returns the leadership term id of the last known leader.
    pub fn leadership_term_id(&self) -> i64 {
        self.opened.leadership_term_id
    }

    /// Returns the member id of the last known leader.
    pub fn leader_member_id(&self) -> i32 {
        self.opened.leader_member_id
    }

    /// Returns the cluster's leader heartbeat timeout in nanoseconds.
    pub fn heartbeat_timeout_ns(&self) -> i64 {
        self.opened.heartbeat_timeout_ns
    }

    /// Returns whether messages offered before the last [`Egress::NewLeader`] may have been lost.
    ///
    /// This is true after every leader change. One poll reports at most one leader change.
    /// Inside a handler, use [`Self::poll_events`] and [`ClientEvent::may_have_lost`].
    ///
    /// While the cluster [counts the client's messages](super::ClusterClient::begin), it is true only if a
    /// message was lost, or if the cluster has forgotten the client.
    pub fn may_have_lost(&self) -> bool {
        self.numbering
            .as_ref()
            .map_or(self.may_have_lost, |it| it.may_have_lost())
    }

    /// Returns the maximum length in bytes of a message for `offer`, or 0 while the session has no
    /// ingress publication.
    pub fn max_message_length(&self) -> usize {
        let longest = self
            .ingress
            .as_ref()
            .map_or(0, ExclusivePublication::max_message_length);
        let of_log = self.numbering.as_ref().and_then(|it| it.max_length());
        (longest.saturating_sub(SessionMessageHeader::LENGTH)).min(of_log.unwrap_or(usize::MAX))
    }

    /// Sends a message to the leader without waiting or allocating, and returns the new position of
    /// the ingress publication.
    ///
    /// Success does not mean that the message is committed. Only a response from the service shows
    /// that.
    ///
    /// # Errors
    /// Returns [`Refused`]. The refusal is temporary during back pressure or a leader change, and
    /// permanent if the message is too long or the session is closed.
    pub fn offer(&mut self, message: &[u8], now: Now) -> Result<i64, Refused> {
        if let Some(position) = numbering::delay_offer(self, message, now) {
            self.offered += 1;
            return Ok(position);
        }
        self.resend_offers(now)?;
        if self.unconfirmed.is_full() && self.ingress.is_some() {
            return Err(Refused::BackPressured);
        }
        let position = self.send_message(message, false, now)?;
        self.unconfirmed.on_offer(message);
        self.offered += 1;
        Ok(position)
    }

    /// Sends the queue's request.
    pub(super) fn send_request(&mut self, now: Now) -> Result<i64, Refused> {
        self.resend_offers(now)?;
        self.send_queued(true, now)
    }

    /// Sends the offers that wait to be packed, or that an earlier leader or session has lost.
    #[inline]
    pub(super) fn resend_offers(&mut self, now: Now) -> Result<(), Refused> {
        while self.unconfirmed.has_unsent() {
            match self.send_unsent(now) {
                // The publication has rotated to its next term buffer.
                Ok(()) | Err(Refused::AdminAction) => {}
                Err(refused) => return Err(refused),
            }
        }
        Ok(())
    }

    #[inline(never)]
    fn send_unsent(&mut self, now: Now) -> Result<(), Refused> {
        if !numbering::pack_unsent(self, now)? {
            self.send_queued(false, now)?;
            self.unconfirmed.on_resent();
        }
        Ok(())
    }

    fn send_queued(&mut self, is_request: bool, now: Now) -> Result<i64, Refused> {
        let mut queue = std::mem::take(&mut self.unconfirmed);
        let sent = self.send_message(queue.next(), is_request, now);
        self.unconfirmed = queue;
        sent
    }

    #[inline]
    pub(super) fn window(&mut self) -> Option<&mut Window> {
        self.numbering.as_mut()?.window.as_mut()
    }

    #[inline]
    fn send_message(&mut self, message: &[u8], is_request: bool, now: Now) -> Result<i64, Refused> {
        if self.is_held {
            return Err(Refused::BackPressured);
        }
        let numbering = self.numbering.as_ref().filter(|_| self.ingress.is_some());
        let timestamp = numbering.map_or(Ok(0), |it| it.stamp(message.len(), is_request))?;
        let header = SessionMessageHeader {
            leadership_term_id: self.opened.leadership_term_id,
            cluster_session_id: self.opened.cluster_session_id,
            timestamp,
        };
        let position = self.send(&[&header.encoded(), message], now)?;
        self.numbering
            .iter_mut()
            .for_each(|it| it.on_sent(is_request));
        Ok(position)
    }

    /// Sends a keep-alive. If the application offers nothing, it must call this within the
    /// cluster's session timeout (10 s by default), including after a leader change.
    ///
    /// # Errors
    /// Fails like [`Self::offer`]: temporarily during back pressure or a leader change, and
    /// permanently if the session is closed.
    pub fn keep_alive(&mut self, now: Now) -> Result<i64, Refused> {
        let message = SessionKeepAlive {
            leadership_term_id: self.opened.leadership_term_id,
            cluster_session_id: self.opened.cluster_session_id,
        };
        self.send_control(&message, now)
    }

    /// Passes this session's egress messages and events to `handler`, and reconnects after a leader
    /// change. Returns the number of fragments read.
    ///
    /// # Errors
    /// Returns [`ClusterError::Closed`], with the reason, once the session is closed. It also fails
    /// if the cluster sends a malformed message, or if the publication to a new leader cannot be
    /// added.
    pub fn poll(
        &mut self,
        now: Now,
        mut handler: impl FnMut(Egress<'_>),
    ) -> Result<usize, ClusterError> {
        self.poll_with_origins(now, |_, egress| handler(egress))
    }

    /// Like [`Self::poll`], but the event of a leader change says whether messages may have been
    /// lost, so that the handler can decide what to resend.
    ///
    /// # Errors
    /// Fails like [`Self::poll`].
    pub fn poll_events(
        &mut self,
        now: Now,
        handler: impl FnMut(ClientEvent<'_>),
    ) -> Result<usize, ClusterError> {
        let mut relay = EventRelay::to(handler);
        let polled = self.poll(now, |egress| relay.on_egress(egress));
        relay.finish(self.may_have_lost());
        polled
    }

    /// Returns the interface for queries, which read a service's state without writing to the log.
    pub fn queries(&mut self) -> Queries<'_> {
        Queries(self)
    }

    /// Returns whether the session waits only for messages on its egress.
    pub(super) fn is_settled(&self) -> bool {
        matches!(self.link, Link::Connected)
            && self.transfer.is_idle()
            && !self.unconfirmed.has_unsent()
            && self.numbering.as_ref().is_none_or(|it| it.is_settled())
            && !self.queries.has_unsent()
    }

    pub(super) const fn egress(&mut self) -> Option<&mut Subscription> {
        self.egress.as_mut()
    }

    #[inline]
    pub(super) const fn close_reason(&self) -> Option<&'static str> {
        match self.link {
            Link::Closed { why } => Some(why),
            _ => None,
        }
    }

    pub(super) fn context(&self) -> &ClusterContext {
        &self.context
    }

    /// Like [`Self::poll`], but also passes the origin of each message to `handler`.
    pub(crate) fn poll_with_origins(
        &mut self,
        now: Now,
        mut handler: impl FnMut(Origin, Egress<'_>),
    ) -> Result<usize, ClusterError> {
        if self.aeron.is_closed() && !matches!(self.link, Link::Closed { .. }) {
            self.end(CLIENT_CLOSED);
        }
        if let Link::Closed { why } = self.link {
            return Err(ClusterError::Closed { why });
        }
        self.numbering.as_mut().map_or(Ok(()), |it| it.check())?;
        // A new leader's messages arrive on a new image, so wake up for client events too.
        self.aeron.wake_for_events();
        if self.packing.awaits_poll() {
            // Refused offers stay queued.
            let _ = self.resend_offers(now);
        }
        let had_filled = self.unconfirmed.is_full().then(|| self.unconfirmed.sent());
        let deferral = match self.window().is_some() {
            true => Deferral::On,
            false => Deferral::Off,
        };
        let (mut polled, mut poll_outcome) = self.read(deferral, &mut handler);
        if poll_outcome.deferral == Deferral::Used
            && poll_outcome.change.is_none()
            && self.is_previous_leader_drained(now)
        {
            let (more, later) = self.read(Deferral::Off, &mut handler);
            polled += more;
            poll_outcome.change = later.change;
            poll_outcome.malformed = poll_outcome.malformed.or(later.malformed);
        }
        match poll_outcome.change {
            Some(Change::NewLeader(new_leader)) => self.on_new_leader(new_leader, now)?,
            Some(Change::HandingOver(word)) => self.on_handing_over(&word, now),
            Some(Change::Invitation(invitation)) => self.on_invitation(invitation, now),
            Some(Change::AnswersPending(pending)) => self.answers_pending = Some(pending),
            Some(Change::Admin(response)) => self.keep_admin_response(response),
            Some(Change::Closed) => self.end("closed by the cluster"),
            None if self.egress_is_gone() => self.lose_leader(now),
            None => {}
        }
        if let Some(replies) = &mut self.replies {
            replies.follow(
                self.opened.cluster_session_id,
                self.opened.leadership_term_id,
            );
        }
        self.advance(now)?;
        numbering::advance(self, now, &mut handler);
        self.follow_transfer(now);
        self.packing.on_polled(had_filled, &self.unconfirmed, now);
        QueryState::flush(self, now);
        if let (Some(spares), Some(ingress)) = (&mut self.spares, &mut self.ingress) {
            spares.send(ingress);
        }
        match poll_outcome.malformed {
            Some(error) => Err(error.into()),
            None => Ok(polled),
        }
    }

    #[inline]
    fn read(
        &mut self,
        deferral: Deferral,
        handler: &mut impl FnMut(Origin, Egress<'_>),
    ) -> (usize, PollOutcome) {
        let mut poll_outcome = PollOutcome {
            deferral,
            ..PollOutcome::default()
        };
        let (known, Some(egress)) = (&self.opened, &mut self.egress) else {
            return (0, poll_outcome);
        };
        let polled = egress.controlled_poll(FRAGMENT_LIMIT, |message| {
            if !self.affiliation.admits(&message, known) {
                return Action::Continue;
            }
            let (payload, id) = (message.payload, known.cluster_session_id);
            let spares = self.spares.as_mut();
            let is_spare = spares.is_some_and(|it| it.on_message(payload, id));
            if is_spare || self.queries.on_egress(payload, id) {
                return Action::Continue;
            }
            let numbering = self
                .numbering
                .as_deref_mut()
                .zip(Some(&mut self.unconfirmed));
            let replies = self.replies.as_deref_mut();
            let action = poll_outcome.on_message(&message, known, numbering, replies, handler);
            if let Some(token) = poll_outcome.token.take() {
                self.resumption.on_message(token);
            }
            action
        });
        (polled, poll_outcome)
    }

    /// Returns whether the old leader can no longer be expected to report how many of this
    /// session's messages it accepted. The images of different leaders are read in any order.
    fn is_previous_leader_drained(&mut self, now: Now) -> bool {
        let is_awaited = self.transfer.still_awaits_final_notice(now.mono_ns);
        self.leader_image()
            .is_none_or(|image| !is_awaited && image.frames().next().is_none())
    }

    /// Returns the identity of the session's cluster, once a member has named it.
    pub(crate) const fn cluster_identity(&self) -> Option<Identity> {
        self.affiliation.identity
    }

    /// Returns the egress image of the last known leader, unless it is closed.
    fn leader_image(&mut self) -> Option<&mut Image> {
        let image = self
            .egress
            .as_mut()?
            .image_by_session_id(self.opened.image_id);
        image.filter(|it| !it.is_closed())
    }

    fn heartbeat_from(&self, now: Now) -> i64 {
        now.mono_ns.saturating_add(self.opened.heartbeat_timeout_ns)
    }

    /// Handles an invitation to connect early to the member that expects to become leader. The
    /// invitation also shows that a leadership transfer has begun, in case the old leader's own
    /// announcement was back pressured.
    fn on_invitation(&mut self, invitation: Invitation, now: Now) {
        let until_ns = self.heartbeat_from(now);
        if self.ingress.is_some() {
            self.transfer.awaited_until_ns = Some(until_ns);
        }
        self.transfer.on_invitation(invitation, until_ns);
    }

    /// Handles either of the leader's two notices in a leadership transfer. The first announces the
    /// transfer. The final one gives the ingress position up to which the leader accepted messages.
    /// It would drop any later message, so no more are sent to it.
    fn on_handing_over(&mut self, word: &HandingOver, now: Now) {
        if word.ingress_position.is_some() {
            self.transfer.awaited_until_ns = None;
            self.lose_leader(now);
        } else {
            self.transfer.awaited_until_ns = Some(self.heartbeat_from(now));
        }
    }

    /// Advances a leadership transfer: adds the publication to the expected leader, and sends a
    /// window's offers again.
    #[inline]
    fn follow_transfer(&mut self, now: Now) {
        let transfer = &mut self.transfer;
        if let Some(invited) = &mut transfer.invited {
            // Adding the publication early is optional, so an error only drops the invitation. If
            // that member becomes leader, the publication is added again and any error is reported.
            let made = invited
                .pending_ingress
                .advance(&self.aeron, (&self.context, &self.endpoints));
            if made.is_err() || now.mono_ns > invited.until_ns {
                transfer.invited = None;
            }
        }
        // Refused messages stay queued for the next poll.
        let _ = self.resend_offers(now);
    }

    /// Closes the session. The close request is sent on a best-effort basis; without it, the
    /// cluster closes the session after its session timeout.
    pub fn close(mut self, now: Now) {
        self.send_close(now);
    }

    pub(super) fn send_close(&mut self, now: Now) {
        let _ = self.resend_offers(now);
        numbering::send_receipt(self, true, now);
        if self
            .window()
            .is_some_and(|it| it.is_id_read.get().is_none())
        {
            let cluster_session_id = self.cluster_session_id();
            // Without this, the cluster forgets the caller after its timeout.
            let _ = self.send_control(&Release { cluster_session_id }, now);
        }
        let message = SessionCloseRequest {
            leadership_term_id: self.opened.leadership_term_id,
            cluster_session_id: self.opened.cluster_session_id,
        };
        for _ in 0..3 {
            if self.send_control(&message, now).is_ok() {
                break;
            }
        }
    }

    /// Sends a short message of the protocol itself, without allocating.
    pub(super) fn send_control(
        &mut self,
        message: &impl Message,
        now: Now,
    ) -> Result<i64, Refused> {
        let mut bytes = [0; 96];
        let length = message.encode(&mut bytes).expect("it has at most 96 bytes");
        self.send(&[&bytes[..length]], now)
    }

    pub(super) fn send(&mut self, parts: &[&[u8]], now: Now) -> Result<i64, Refused> {
        let Some(ingress) = &mut self.ingress else {
            return Err(if matches!(self.link, Link::Closed { .. }) {
                Refused::Closed
            } else {
                Refused::NotConnected
            });
        };
        let presented = self.resumption.present(ingress);
        let offered = presented.and_then(|()| ingress.offer_parts(parts));
        match offered {
            Ok(_) => {
                if matches!(
                    self.link,
                    Link::AwaitConnection { .. } | Link::Unreachable { .. }
                ) {
                    self.link = Link::Connected;
                }
            }
            Err(Refused::NotConnected) if matches!(self.link, Link::Connected) => {
                let deadline_ns = self.new_leader_deadline_ns(now);
                self.link = Link::Unreachable { deadline_ns };
            }
            Err(Refused::Closed)
                if matches!(self.link, Link::Connected | Link::Unreachable { .. }) =>
            {
                self.lose_leader(now);
            }
            Err(Refused::MaxPositionExceeded) => self.end("the ingress publication is exhausted"),
            Err(_) => {}
        }
        offered
    }

    fn egress_is_gone(&mut self) -> bool {
        !matches!(self.link, Link::AwaitNewLeader { .. }) && self.leader_image().is_none()
    }

    fn lose_leader(&mut self, now: Now) {
        self.ingress = None;
        let deadline_ns = self.new_leader_deadline_ns(now);
        self.link = Link::AwaitNewLeader { deadline_ns };
    }

    fn new_leader_deadline_ns(&self, now: Now) -> i64 {
        match self.link {
            Link::Unreachable { deadline_ns } => deadline_ns,
            _ => now.mono_ns.saturating_add(self.new_leader_timeout_ns),
        }
    }

    fn on_new_leader(&mut self, new_leader: NewLeader, now: Now) -> Result<(), ClusterError> {
        self.has_term_repeated |= self.opened.leadership_term_id == new_leader.leadership_term_id
            && self.opened.image_id != new_leader.image_id;
        self.opened.leadership_term_id = new_leader.leadership_term_id;
        self.opened.leader_member_id = new_leader.leader_member_id;
        self.opened.image_id = new_leader.image_id;
        self.resumption.on_new_leader(new_leader.leadership_term_id);
        self.ingress = None;
        (self.may_have_lost, self.transfer.awaited_until_ns) = (true, None);
        if let Some(numbering) = &mut self.numbering {
            numbering.unbind(Some(&self.opened));
        }
        if !self.endpoints.is_empty() {
            let endpoints = Endpoints::parse(&new_leader.ingress_endpoints)?;
            if endpoints != self.endpoints {
                self.transfer.invited = None;
            }
            self.endpoints = endpoints;
        }
        let pending_ingress = self
            .transfer
            .ingress_to(new_leader.leader_member_id, new_leader.leadership_term_id);
        let deadline_ns = now.mono_ns.saturating_add(self.context.message_timeout.0);
        self.link = Link::AwaitConnection {
            deadline_ns,
            pending_ingress,
        };
        Ok(())
    }

    /// Connects to a new leader, and closes the session if a deadline has passed.
    fn advance(&mut self, now: Now) -> Result<(), ClusterError> {
        match &mut self.link {
            Link::Connected | Link::Closed { .. } => {}
            Link::Unreachable { deadline_ns } | Link::AwaitNewLeader { deadline_ns } => {
                if now.mono_ns > *deadline_ns {
                    self.end("no new leader within the timeout");
                } else if self.ingress.as_ref().is_some_and(|it| it.is_connected()) {
                    let _ = self.keep_alive(now);
                }
            }
            Link::AwaitConnection {
                deadline_ns,
                pending_ingress,
            } => {
                if now.mono_ns > *deadline_ns {
                    self.end("no connection to the new leader within the timeout");
                    return Ok(());
                }
                pending_ingress.advance(&self.aeron, (&self.context, &self.endpoints))?;
                self.ingress = self.ingress.take().or_else(|| pending_ingress.take());
                // The first message on the new publication identifies the session to the leader.
                if self.ingress.as_ref().is_some_and(|it| it.is_connected()) {
                    let _ = self.keep_alive(now);
                }
            }
        }
        Ok(())
    }

    pub(super) fn end(&mut self, why: &'static str) {
        (self.ingress, self.egress) = (None, None);
        self.transfer = Transfer::default();
        self.link = Link::Closed { why };
    }
}
