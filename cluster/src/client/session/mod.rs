//! An open cluster session, which sends messages, receives responses and reconnects to each new
//! leader (08 §4.4, §4.5).
//!
//! The session dispatches to its components. [`LeaderLink`] has the streams and follows the leader, and
//! [`Delivery`] is the mode in which messages are sent.

pub(super) mod delivery;
mod link;
pub(super) mod numbering;
mod packing;
mod resumption;
mod silences;
#[cfg(test)]
mod tests;
pub(super) mod transfer;
mod unconfirmed;
mod window;
pub(super) mod windowed;

use std::mem;

use taranis_runtime::{clock::Now, sbe::Message as _};
use taranis_transport::{
    client::{Aeron, ExclusivePublication, Refused, Subscription},
    log::Action,
    security::CredentialsSupplier,
};

use super::{
    admin::{AdminResponse, AdminResponses, snapshot_request},
    affiliation::Affiliation,
    connect::spares::Spares,
    context::ClusterContext,
    egress::Egress,
    endpoints::Endpoints,
    error::ClusterError,
    event::{ClientEvent, EventRelay},
    machine::Unshared,
    poll_outcome::{Change, Deferral, Origin, PollOutcome},
    queries::{Queries, QueryState},
    typed::replies::Replies,
};
use crate::consensus::{
    codecs::{SessionMessageHeader, resumption::AnswersPending},
    identity::Identity,
};
use delivery::Delivery;
use link::LeaderLink;
pub(crate) use link::SessionInfo;
pub use link::State;
use numbering::Numbering;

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
pub struct ClusterSession {
    aeron: Aeron,
    context: ClusterContext,
    queries: QueryState,
    link: LeaderLink,
    affiliation: Affiliation,
    delivery: Delivery,
    /// The number of messages and admin requests sent, apart from those of the client's `begin`.
    offered: u64,
    /// Set if the connect request was repeated, and may open further sessions.
    spares: Option<Spares>,
    /// The last `AnswersPending` notice received, until the client takes it. In this notice, a
    /// leader that steps down reports which requests are committed and must not be resent.
    answers_pending: Option<AnswersPending>,
    admin_responses: AdminResponses,
    /// Set for a typed client. It passes from each session to the next.
    replies: Option<Box<Replies>>,
    /// The supplier that opened this session, with which a client opens the next one.
    credentials: Unshared<Option<Box<dyn CredentialsSupplier>>>,
}

impl ClusterSession {
    pub(super) fn new(
        aeron: Aeron,
        context: ClusterContext,
        endpoints: Endpoints,
        ingress: ExclusivePublication,
        egress: Subscription,
        opened: SessionInfo,
    ) -> Self {
        Self {
            aeron,
            queries: QueryState::new(&ingress),
            link: LeaderLink::new(&context, endpoints, ingress, egress, opened),
            affiliation: Affiliation::new(None, context.accepts_other_cluster),
            context,
            delivery: Delivery::default(),
            offered: 0,
            spares: None,
            answers_pending: None,
            admin_responses: AdminResponses::default(),
            replies: None,
            credentials: Unshared::default(),
        }
    }

    /// Takes over what the attempt that has opened this session knows about its cluster and its repetitions.
    pub(super) fn on_opened(&mut self, affiliation: &mut Affiliation, spares: Option<Spares>) {
        mem::swap(&mut self.affiliation, affiliation);
        self.spares = spares;
    }

    /// Makes this the first session of a client, which has chosen its mode before.
    pub(super) fn begin_with(&mut self, delivery: Delivery, replies: Option<Box<Replies>>) {
        (self.delivery, self.replies) = (delivery, replies);
    }

    /// Makes this the successor of a client's `old` session.
    pub(super) fn succeed(&mut self, old: &mut Self) {
        self.begin_with(mem::take(&mut old.delivery), old.replies.take());
        self.delivery.on_new_session();
    }

    /// Returns the connection state.
    pub fn state(&self) -> State {
        self.link.state()
    }

    /// Returns the id that the cluster has assigned to this session.
    pub fn cluster_session_id(&self) -> i64 {
        self.link.info().cluster_session_id
    }

    /// Returns the leadership term id of the last known leader.
    pub fn leadership_term_id(&self) -> i64 {
        self.link.info().leadership_term_id
    }

    /// Returns the member id of the last known leader.
    pub fn leader_member_id(&self) -> i32 {
        self.link.info().leader_member_id
    }

    /// Returns the cluster's leader heartbeat timeout in nanoseconds.
    pub fn heartbeat_timeout_ns(&self) -> i64 {
        self.link.info().heartbeat_timeout_ns
    }

    /// Returns whether messages offered before the last [`Egress::NewLeader`] may have been lost.
    ///
    /// This is true after every leader change. One poll reports at most one leader change.
    /// Inside a handler, use [`Self::poll_events`] and [`ClientEvent::may_have_lost`].
    ///
    /// While the cluster [counts the client's messages](super::ClusterClient::begin), it is true only if a
    /// message was lost, or if the cluster has forgotten the client.
    pub fn may_have_lost(&self) -> bool {
        self.delivery.may_have_lost()
    }

    /// Returns the maximum length in bytes of a message for `offer`, or 0 while the session has no
    /// ingress publication.
    pub fn max_message_length(&self) -> usize {
        let longest = self
            .link
            .ingress()
            .map_or(0, ExclusivePublication::max_message_length);
        let of_log = self.delivery.numbering().and_then(Numbering::max_length);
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
        let position = self.delivery.offer(message, &mut self.link, now)?;
        self.offered += 1;
        Ok(position)
    }

    /// Sends the offers of a window that wait to be packed, or that an earlier leader or session has lost.
    #[inline]
    pub(super) fn resend_offers(&mut self, now: Now) -> Result<(), Refused> {
        let windowed = self.delivery.windowed_mut();
        windowed.map_or(Ok(()), |it| it.resend(&mut self.link, now))
    }

    /// Sends the client's request.
    pub(super) fn send_request(&mut self, now: Now) -> Result<i64, Refused> {
        self.delivery.send_request(&mut self.link, now)
    }

    /// Sends a keep-alive. If the application offers nothing, it must call this within the
    /// cluster's session timeout (10 s by default), including after a leader change.
    ///
    /// # Errors
    /// Fails like [`Self::offer`]: temporarily during back pressure or a leader change, and
    /// permanently if the session is closed.
    pub fn keep_alive(&mut self, now: Now) -> Result<i64, Refused> {
        self.link.keep_alive(now)
    }

    /// Asks the cluster to take a snapshot. The cluster's `AuthorisationService` must allow the
    /// request.
    ///
    /// A later [`Self::poll`] receives the response and queues it for
    /// [`Self::take_admin_response`]. The response may be lost if the leader changes first.
    ///
    /// # Errors
    /// Returns `Refused` if the request was not sent. The refusal is temporary during back pressure
    /// or a leader change, and permanent if the session is closed.
    pub fn send_admin_request_to_take_a_snapshot(
        &mut self,
        correlation_id: i64,
        now: Now,
    ) -> Result<i64, Refused> {
        let request = snapshot_request(self.link.info(), correlation_id);
        let position = self.link.send(&[&request.to_vec()], now)?;
        self.offered += 1;
        Ok(position)
    }

    /// Removes and returns the oldest queued admin response. Only the latest 64 are kept.
    pub fn take_admin_response(&mut self) -> Option<AdminResponse> {
        self.admin_responses.take()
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

    /// Closes the session. The close request is sent on a best-effort basis; without it, the
    /// cluster closes the session after its session timeout.
    pub fn close(mut self, now: Now) {
        self.send_close(now);
    }

    pub(super) fn send_close(&mut self, now: Now) {
        if let Some(windowed) = self.delivery.windowed_mut() {
            windowed.before_close(&mut self.link, now);
        }
        self.link.send_close(now);
    }

    pub(super) fn end(&mut self, why: &'static str) {
        self.link.end(why);
    }

    #[inline]
    pub(super) const fn close_reason(&self) -> Option<&'static str> {
        self.link.close_reason()
    }

    /// Returns whether the session waits only for messages on its egress.
    pub(super) fn is_settled(&self) -> bool {
        self.link.is_settled() && self.delivery.is_settled() && !self.queries.has_unsent()
    }

    pub(super) const fn aeron(&self) -> &Aeron {
        &self.aeron
    }

    pub(super) const fn context(&self) -> &ClusterContext {
        &self.context
    }

    /// Returns the members' endpoints, as the last leader has announced them.
    pub(super) const fn endpoints(&self) -> &Endpoints {
        self.link.endpoints()
    }

    /// Returns the identity of the session's cluster, once a member has named it.
    pub(crate) const fn cluster_identity(&self) -> Option<Identity> {
        self.affiliation.identity
    }

    pub(super) const fn egress(&mut self) -> Option<&mut Subscription> {
        self.link.egress()
    }

    /// Returns the number of messages and admin requests sent, apart from those of the client's `begin`.
    #[inline]
    pub(super) const fn offered(&self) -> u64 {
        self.offered
    }

    #[inline]
    pub(super) const fn delivery(&self) -> &Delivery {
        &self.delivery
    }

    #[inline]
    pub(super) const fn delivery_mut(&mut self) -> &mut Delivery {
        &mut self.delivery
    }

    #[inline]
    pub(super) const fn query_state(&mut self) -> &mut QueryState {
        &mut self.queries
    }

    /// Returns the queue of a typed client, which the first call creates.
    #[inline]
    pub(super) fn replies(&mut self) -> &mut Replies {
        self.replies.get_or_insert_default()
    }

    pub(super) fn keep_credentials(&mut self, supplier: Option<Box<dyn CredentialsSupplier>>) {
        *self.credentials.get() = supplier;
    }

    pub(super) fn take_credentials(&mut self) -> Option<Box<dyn CredentialsSupplier>> {
        self.credentials.get().take()
    }

    #[inline]
    pub(super) const fn take_answers_pending(&mut self) -> Option<AnswersPending> {
        self.answers_pending.take()
    }

    /// Returns whether another leader has come with the last one's term id since the last call.
    #[inline]
    pub(super) fn take_term_repeated(&mut self) -> bool {
        self.link.take_term_repeated()
    }

    /// Holds back or releases the requests and the offers.
    #[inline]
    pub(super) const fn hold_messages(&mut self, is_held: bool) {
        self.link.hold(is_held);
    }

    /// Sends a message that has its own header, and no number.
    #[inline]
    pub(super) fn send(&mut self, parts: &[&[u8]], now: Now) -> Result<i64, Refused> {
        self.link.send(parts, now)
    }

    /// See [`LeaderLink::probe`].
    pub(super) fn probe(&mut self, now: Now) -> bool {
        self.link.probe(now)
    }

    /// Like [`Self::poll`], but also passes the origin of each message to `handler`.
    pub(crate) fn poll_with_origins(
        &mut self,
        now: Now,
        mut handler: impl FnMut(Origin, Egress<'_>),
    ) -> Result<usize, ClusterError> {
        if self.aeron.is_closed() && self.close_reason().is_none() {
            self.end(CLIENT_CLOSED);
        }
        if let Some(why) = self.close_reason() {
            return Err(ClusterError::Closed { why });
        }
        self.delivery.check()?;
        // A new leader's messages arrive on a new image, so wake up for client events too.
        self.aeron.wake_for_events();
        let mut deferral = Deferral::Off;
        if let Some(windowed) = self.delivery.windowed_mut() {
            windowed.begin_poll(&mut self.link, now);
            deferral = Deferral::On;
        }
        let (mut polled, mut poll_outcome) = self.read(deferral, &mut handler);
        if poll_outcome.deferral == Deferral::Used
            && poll_outcome.change.is_none()
            && self.link.is_previous_leader_drained(now)
        {
            let (more, later) = self.read(Deferral::Off, &mut handler);
            polled += more;
            poll_outcome.change = later.change;
            poll_outcome.malformed = poll_outcome.malformed.or(later.malformed);
        }
        match poll_outcome.change {
            Some(change) => self.on_change(change, now)?,
            None => self.link.check_egress(now),
        }
        if let Some(replies) = &mut self.replies {
            let known = self.link.info();
            replies.follow(known.cluster_session_id, known.leadership_term_id);
        }
        self.link.advance(&self.aeron, &self.context, now)?;
        self.delivery.advance(&mut self.link, now, &mut handler);
        self.link.follow_transfer(&self.aeron, &self.context, now);
        if let Some(windowed) = self.delivery.windowed_mut() {
            windowed.end_poll(&mut self.link, now);
        }
        QueryState::flush(self, now);
        if let (Some(spares), Some(ingress)) = (&mut self.spares, self.link.ingress_mut()) {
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
        let polled = self.link.read(|message, known, resumption| {
            if !self.affiliation.admits(message, known) {
                return Action::Continue;
            }
            let (payload, id) = (message.payload, known.cluster_session_id);
            let spares = self.spares.as_mut();
            let is_spare = spares.is_some_and(|it| it.on_message(payload, id));
            if is_spare || self.queries.on_egress(payload, id) {
                return Action::Continue;
            }
            let (delivery, replies) = (&mut self.delivery, self.replies.as_deref_mut());
            let action = poll_outcome.on_message(message, known, delivery, replies, handler);
            if let Some(token) = poll_outcome.token.take() {
                resumption.on_message(token);
            }
            action
        });
        (polled, poll_outcome)
    }

    fn on_change(&mut self, change: Change, now: Now) -> Result<(), ClusterError> {
        match change {
            Change::NewLeader(new_leader) => {
                // The leader has changed even if its endpoints are invalid.
                let followed = self.link.on_new_leader(new_leader, now);
                self.delivery.on_new_leader(self.link.info());
                followed?;
            }
            Change::HandingOver(word) => self.link.on_handing_over(&word, now),
            Change::Invitation(invitation) => self.link.on_invitation(invitation, now),
            Change::AnswersPending(pending) => self.answers_pending = Some(pending),
            Change::Admin(response) => self.on_admin_response(response),
            Change::Closed => self.end("closed by the cluster"),
        }
        Ok(())
    }

    /// Queues a response for the application, unless it is that to a probe.
    fn on_admin_response(&mut self, response: AdminResponse) {
        let Some(probed_term) = response.probed_term() else {
            return self.admin_responses.push(response);
        };
        self.queries.on_aeron_leader(probed_term);
        if probed_term == self.leadership_term_id()
            && let Some(numbering) = self.delivery.numbering_mut()
        {
            numbering.waive();
        }
    }
}
