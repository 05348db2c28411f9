//! A session's streams to and from its leader, and how they follow each new one (08 §4.4, §4.5).

use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::{
    client::{Aeron, ExclusivePublication, Image, Refused, Subscription},
    log::{Action, Fragment},
};

use super::{resumption::Resumption, transfer::Transfer};
use crate::{
    client::{
        admin::probe_request, context::ClusterContext, endpoints::Endpoints, error::ClusterError,
        pending_ingress::PendingIngress, poll_outcome::NewLeader,
    },
    consensus::codecs::{
        SessionMessageHeader,
        ingress::{SessionCloseRequest, SessionKeepAlive},
        transfer::{HandingOver, Invitation},
    },
};

/// The maximum number of fragments read in one poll.
const FRAGMENT_LIMIT: usize = 10;
/// The least default wait for a new leader. A short heartbeat timeout does not shorten the callbacks
/// and restarts that an election may have to wait for.
const NEW_LEADER_LEAST_NS: i64 = 10_000_000_000;

/// The session's ids and timeout as the cluster reported them, updated at each leader change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionInfo {
    pub(in crate::client) cluster_session_id: i64,
    pub(in crate::client) leadership_term_id: i64,
    pub(in crate::client) leader_member_id: i32,
    pub(in crate::client) heartbeat_timeout_ns: i64,
    /// The Aeron session id of the current leader's egress image.
    pub(in crate::client) image_id: i32,
}

/// The connection state of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The session is connected to the leader.
    Connected,
    /// The session has lost its leader, and is waiting for a new one.
    AwaitNewLeader,
    /// A new leader is known, and the session is connecting to it.
    AwaitNewLeaderConnection,
    /// The session is closed and cannot be used again.
    Closed {
        /// The reason.
        why: &'static str,
    },
}

/// How far a session is connected to its leader.
#[derive(Debug)]
enum Stage {
    Connected,
    /// The leader takes no messages, but its egress is still there. It may only be paused.
    Unreachable {
        deadline_ns: i64,
    },
    AwaitNewLeader {
        deadline_ns: i64,
    },
    AwaitConnection {
        deadline_ns: i64,
        pending_ingress: PendingIngress,
    },
    Closed {
        why: &'static str,
    },
}

impl Stage {
    #[inline]
    const fn state(&self) -> State {
        match *self {
            Self::Connected => State::Connected,
            Self::Unreachable { .. } | Self::AwaitNewLeader { .. } => State::AwaitNewLeader,
            Self::AwaitConnection { .. } => State::AwaitNewLeaderConnection,
            Self::Closed { why } => State::Closed { why },
        }
    }
}

/// A session's connection to its leader.
#[derive(Debug)]
pub(super) struct LeaderLink {
    endpoints: Endpoints,
    /// It is closed with the session, because a subscription that is not read holds its stream back.
    egress: Option<Subscription>,
    ingress: Option<ExclusivePublication>,
    opened: SessionInfo,
    message_timeout_ns: i64,
    new_leader_timeout_ns: i64,
    stage: Stage,
    transfer: Transfer,
    resumption: Resumption,
    /// Whether messages are back pressured, because a typed client has yet to compare its types.
    is_held: bool,
    /// Whether another leader has come with the last one's term id, until the client takes it. That
    /// happens if the cluster has been restored, or has lost its latest votes.
    has_term_repeated: bool,
}

impl LeaderLink {
    pub(super) fn new(
        context: &ClusterContext,
        endpoints: Endpoints,
        ingress: ExclusivePublication,
        egress: Subscription,
        opened: SessionInfo,
    ) -> Self {
        let two_heartbeats_ns = opened.heartbeat_timeout_ns.saturating_mul(2);
        let given = context.new_leader_timeout.map(|timeout| timeout.0);
        let new_leader_timeout_ns =
            given.unwrap_or_else(|| two_heartbeats_ns.max(NEW_LEADER_LEAST_NS));
        Self {
            endpoints,
            egress: Some(egress),
            ingress: Some(ingress),
            opened,
            message_timeout_ns: context.message_timeout.0,
            new_leader_timeout_ns,
            stage: Stage::Connected,
            transfer: Transfer::default(),
            resumption: Resumption::default(),
            is_held: false,
            has_term_repeated: false,
        }
    }

    #[inline]
    pub(super) const fn info(&self) -> &SessionInfo {
        &self.opened
    }

    #[inline]
    pub(super) const fn state(&self) -> State {
        self.stage.state()
    }

    #[inline]
    pub(super) const fn is_connected(&self) -> bool {
        matches!(self.stage, Stage::Connected)
    }

    /// Returns whether the leader is connected, and no transfer is under way.
    pub(super) fn is_settled(&self) -> bool {
        self.is_connected() && self.transfer.is_idle()
    }

    #[inline]
    pub(super) const fn close_reason(&self) -> Option<&'static str> {
        match self.stage {
            Stage::Closed { why } => Some(why),
            _ => None,
        }
    }

    pub(super) const fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    pub(super) const fn message_timeout_ns(&self) -> i64 {
        self.message_timeout_ns
    }

    #[inline]
    pub(super) const fn ingress(&self) -> Option<&ExclusivePublication> {
        self.ingress.as_ref()
    }

    #[inline]
    pub(super) const fn ingress_mut(&mut self) -> Option<&mut ExclusivePublication> {
        self.ingress.as_mut()
    }

    pub(super) const fn egress(&mut self) -> Option<&mut Subscription> {
        self.egress.as_mut()
    }

    #[inline]
    pub(super) const fn is_held(&self) -> bool {
        self.is_held
    }

    #[inline]
    pub(super) const fn hold(&mut self, is_held: bool) {
        self.is_held = is_held;
    }

    #[inline]
    pub(super) fn take_term_repeated(&mut self) -> bool {
        std::mem::take(&mut self.has_term_repeated)
    }

    /// Sends an application's message. `stamp` gives the timestamp of its header, or refuses it. A missing
    /// ingress is reported before such a refusal.
    #[inline]
    pub(super) fn send_message(
        &mut self,
        message: &[u8],
        now: Now,
        stamp: impl FnOnce() -> Result<i64, Refused>,
    ) -> Result<i64, Refused> {
        if self.is_held {
            return Err(Refused::BackPressured);
        }
        let header = SessionMessageHeader {
            leadership_term_id: self.opened.leadership_term_id,
            cluster_session_id: self.opened.cluster_session_id,
            timestamp: if self.ingress.is_some() { stamp()? } else { 0 },
        };
        self.send(&[&header.encoded(), message], now)
    }

    pub(super) fn keep_alive(&mut self, now: Now) -> Result<i64, Refused> {
        let message = SessionKeepAlive {
            leadership_term_id: self.opened.leadership_term_id,
            cluster_session_id: self.opened.cluster_session_id,
        };
        self.send_control(&message, now)
    }

    /// Sends the leader the request to which only Aeron responds, and returns whether it was sent. Such a
    /// leader ignores queries and bindings.
    #[cold]
    pub(super) fn probe(&mut self, now: Now) -> bool {
        self.send_control(&probe_request(&self.opened), now).is_ok()
    }

    pub(super) fn send_close(&mut self, now: Now) {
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
            return Err(if matches!(self.stage, Stage::Closed { .. }) {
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
                    self.stage,
                    Stage::AwaitConnection { .. } | Stage::Unreachable { .. }
                ) {
                    self.stage = Stage::Connected;
                }
            }
            Err(Refused::NotConnected) if matches!(self.stage, Stage::Connected) => {
                let deadline_ns = self.new_leader_deadline_ns(now);
                self.stage = Stage::Unreachable { deadline_ns };
            }
            Err(Refused::Closed)
                if matches!(self.stage, Stage::Connected | Stage::Unreachable { .. }) =>
            {
                self.lose_leader(now);
            }
            Err(Refused::MaxPositionExceeded) => self.end("the ingress publication is exhausted"),
            Err(_) => {}
        }
        offered
    }

    /// Passes messages of the egress to `handler`, and returns the number of fragments read.
    #[inline]
    pub(super) fn read(
        &mut self,
        mut handler: impl FnMut(&Fragment<'_>, &SessionInfo, &mut Resumption) -> Action,
    ) -> usize {
        let Some(egress) = &mut self.egress else {
            return 0;
        };
        egress.controlled_poll(FRAGMENT_LIMIT, |message| {
            handler(&message, &self.opened, &mut self.resumption)
        })
    }

    /// Returns whether the old leader can no longer be expected to report how many of this
    /// session's messages it accepted. The images of different leaders are read in any order.
    pub(super) fn is_previous_leader_drained(&mut self, now: Now) -> bool {
        let is_awaited = self.transfer.still_awaits_final_notice(now.mono_ns);
        self.leader_image()
            .is_none_or(|image| !is_awaited && image.frames().next().is_none())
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
    pub(super) fn on_invitation(&mut self, invitation: Invitation, now: Now) {
        let until_ns = self.heartbeat_from(now);
        if self.ingress.is_some() {
            self.transfer.await_final_notice(until_ns);
        }
        self.transfer.on_invitation(invitation, until_ns);
    }

    /// Handles either of the leader's two notices in a leadership transfer. The first announces the
    /// transfer. The final one gives the ingress position up to which the leader accepted messages.
    /// It would drop any later message, so no more are sent to it.
    pub(super) fn on_handing_over(&mut self, word: &HandingOver, now: Now) {
        if word.ingress_position.is_some() {
            self.transfer.stop_awaiting_final_notice();
            self.lose_leader(now);
        } else {
            self.transfer.await_final_notice(self.heartbeat_from(now));
        }
    }

    /// Advances a leadership transfer, by adding the publication to the expected leader.
    #[inline]
    pub(super) fn follow_transfer(&mut self, aeron: &Aeron, context: &ClusterContext, now: Now) {
        self.transfer
            .advance(aeron, context, &self.endpoints, now.mono_ns);
    }

    /// Waits for a new leader if the egress of the last one has ended.
    #[inline]
    pub(super) fn check_egress(&mut self, now: Now) {
        if !matches!(self.stage, Stage::AwaitNewLeader { .. }) && self.leader_image().is_none() {
            self.lose_leader(now);
        }
    }

    fn lose_leader(&mut self, now: Now) {
        self.ingress = None;
        let deadline_ns = self.new_leader_deadline_ns(now);
        self.stage = Stage::AwaitNewLeader { deadline_ns };
    }

    fn new_leader_deadline_ns(&self, now: Now) -> i64 {
        match self.stage {
            Stage::Unreachable { deadline_ns } => deadline_ns,
            _ => now.mono_ns.saturating_add(self.new_leader_timeout_ns),
        }
    }

    pub(super) fn on_new_leader(
        &mut self,
        new_leader: NewLeader,
        now: Now,
    ) -> Result<(), ClusterError> {
        self.has_term_repeated |= self.opened.leadership_term_id == new_leader.leadership_term_id
            && self.opened.image_id != new_leader.image_id;
        self.opened.leadership_term_id = new_leader.leadership_term_id;
        self.opened.leader_member_id = new_leader.leader_member_id;
        self.opened.image_id = new_leader.image_id;
        self.resumption.on_new_leader(new_leader.leadership_term_id);
        self.ingress = None;
        self.transfer.stop_awaiting_final_notice();
        if !self.endpoints.is_empty() {
            let endpoints = Endpoints::parse(&new_leader.ingress_endpoints)?;
            if endpoints != self.endpoints {
                self.transfer.drop_invitation();
            }
            self.endpoints = endpoints;
        }
        let pending_ingress = self
            .transfer
            .ingress_to(new_leader.leader_member_id, new_leader.leadership_term_id);
        let deadline_ns = now.mono_ns.saturating_add(self.message_timeout_ns);
        self.stage = Stage::AwaitConnection {
            deadline_ns,
            pending_ingress,
        };
        Ok(())
    }

    /// Connects to a new leader, and closes the session if a deadline has passed.
    pub(super) fn advance(
        &mut self,
        aeron: &Aeron,
        context: &ClusterContext,
        now: Now,
    ) -> Result<(), ClusterError> {
        match &mut self.stage {
            Stage::Connected | Stage::Closed { .. } => {}
            Stage::Unreachable { deadline_ns } | Stage::AwaitNewLeader { deadline_ns } => {
                if now.mono_ns > *deadline_ns {
                    self.end("no new leader within the timeout");
                } else if self.ingress.as_ref().is_some_and(|it| it.is_connected()) {
                    let _ = self.keep_alive(now);
                }
            }
            Stage::AwaitConnection {
                deadline_ns,
                pending_ingress,
            } => {
                if now.mono_ns > *deadline_ns {
                    self.end("no connection to the new leader within the timeout");
                    return Ok(());
                }
                pending_ingress.advance(aeron, context, &self.endpoints)?;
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
        self.stage = Stage::Closed { why };
    }
}
