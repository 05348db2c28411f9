//! An open cluster session, which sends messages, receives responses and reconnects to each new
//! leader (08 §4.4, §4.5).

use std::collections::VecDeque;

use taranis_runtime::{clock::Now, sbe::Message};
use taranis_transport::client::{Aeron, ExclusivePublication, Refused, Subscription};

use super::{
    admin::AdminResponse,
    context::ClusterContext,
    egress::Egress,
    endpoints::Endpoints,
    error::ClusterError,
    news::{Change, NewLeader, News},
    resumption::Resumption,
    transfer::{NOT_CARRIED, Transfer},
    way::Way,
};
use crate::codecs::{
    SessionMessageHeader,
    ingress::{SessionCloseRequest, SessionKeepAlive},
    pending_answers::AnswersPending,
    transfer::{HandingOver, Invitation},
};

/// Fragments taken in one poll.
const FRAGMENT_LIMIT: usize = 10;
/// Why a session ends whose own streams are gone. No leader could ever reach it again.
const CLIENT_CLOSED: &str = "its Aeron client is closed: this client's own media driver has \
    stopped, restarted or timed it out, or the application has closed it";

/// A session with a cluster.
///
/// # Threading
/// Belongs to one agent or application thread. Nothing in it waits.
#[derive(Debug)]
pub struct ClusterSession {
    aeron: Aeron,
    context: ClusterContext,
    endpoints: Endpoints,
    egress: Subscription,
    ingress: Option<ExclusivePublication>,
    opened: Opened,
    new_leader_timeout_ns: i64,
    link: Link,
    transfer: Transfer,
    resumption: Resumption,
    may_have_lost: bool,
    /// The last such notice that was read.
    pub(super) answers_pending: Option<AnswersPending>,
    pub(super) admin_responses: VecDeque<AdminResponse>,
}

/// What the cluster said when the session opened, kept up with each new leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Opened {
    pub(super) cluster_session_id: i64,
    pub(super) leadership_term_id: i64,
    pub(super) leader_member_id: i32,
    pub(super) heartbeat_timeout_ns: i64,
    /// Session id of the egress image in use.
    pub(super) image_id: i32,
}

/// Where a session stands, for its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Offers go to the leader.
    Connected,
    /// The leader is gone; a new one is waited for.
    AwaitNewLeader,
    /// There is a new leader; the way to it is being made.
    AwaitNewLeaderConnection,
    /// It is over.
    Closed {
        /// Why.
        why: &'static str,
    },
}

#[derive(Debug)]
enum Link {
    Connected,
    AwaitNewLeader { deadline_ns: i64 },
    AwaitConnection { deadline_ns: i64, way: Way },
    Closed { why: &'static str },
}

impl ClusterSession {
    pub(super) fn new(
        aeron: Aeron,
        (context, endpoints): (ClusterContext, Endpoints),
        (ingress, egress): (ExclusivePublication, Subscription),
        opened: Opened,
    ) -> Self {
        let two_heartbeats_ns = opened.heartbeat_timeout_ns.saturating_mul(2);
        let given = context.new_leader_timeout.map(|timeout| timeout.0);
        let new_leader_timeout_ns = given.unwrap_or(two_heartbeats_ns);
        let (ingress, link) = (Some(ingress), Link::Connected);
        Self {
            aeron,
            context,
            endpoints,
            egress,
            ingress,
            opened,
            new_leader_timeout_ns,
            link,
            transfer: Transfer::default(),
            resumption: Resumption::default(),
            may_have_lost: false,
            answers_pending: None,
            admin_responses: VecDeque::new(),
        }
    }

    /// Where the session stands.
    pub fn state(&self) -> State {
        match self.link {
            Link::Connected => State::Connected,
            Link::AwaitNewLeader { .. } => State::AwaitNewLeader,
            Link::AwaitConnection { .. } => State::AwaitNewLeaderConnection,
            Link::Closed { why } => State::Closed { why },
        }
    }

    /// Id of the session in the cluster.
    pub fn cluster_session_id(&self) -> i64 {
        self.opened.cluster_session_id
    }

    /// Term of the leader in use.
    pub fn leadership_term_id(&self) -> i64 {
        self.opened.leadership_term_id
    }

    /// Member id of the leader in use.
    pub fn leader_member_id(&self) -> i32 {
        self.opened.leader_member_id
    }

    /// Heartbeat time-out of the cluster.
    pub fn heartbeat_timeout_ns(&self) -> i64 {
        self.opened.heartbeat_timeout_ns
    }

    /// Whether messages that were offered before the last [`Egress::NewLeader`] may never be applied. That is so after every change of leader, but for one that
    /// was handed over with [`ClusterContext::carry_over`] set. A poll brings one change at most.
    pub fn may_have_lost(&self) -> bool {
        self.may_have_lost
    }

    /// Longest message that one offer takes.
    pub fn max_message_length(&self) -> usize {
        let longest = self
            .ingress
            .as_ref()
            .map_or(0, ExclusivePublication::max_message_length);
        longest.saturating_sub(SessionMessageHeader::LENGTH)
    }

    /// Offers a message; it has been taken, but it is not committed before it is answered. Allocates nothing.
    ///
    /// # Errors
    /// [`Refused`]: temporary while the leader is busy or being changed, final when the session is closed.
    pub fn offer(&mut self, message: &[u8], now: Now) -> Result<i64, Refused> {
        self.carry_over(now)?;
        self.send_message(message, 0, now)
    }

    /// The same for whoever sends the message again to each new leader.
    pub(super) fn offer_uncarried(&mut self, message: &[u8], now: Now) -> Result<i64, Refused> {
        self.carry_over(now)?;
        let timestamp = if self.context.carry_over {
            NOT_CARRIED
        } else {
            0
        };
        self.send_message(message, timestamp, now)
    }

    /// Sends what the last leader has not taken.
    #[inline]
    fn carry_over(&mut self, now: Now) -> Result<(), Refused> {
        while let Some(message) = self.transfer.untaken.pop_front() {
            if let Err(refused) = self.send_message(&message, 0, now) {
                self.transfer.untaken.push_front(message);
                return Err(refused);
            }
        }
        Ok(())
    }

    #[inline]
    fn send_message(&mut self, message: &[u8], timestamp: i64, now: Now) -> Result<i64, Refused> {
        let header = SessionMessageHeader {
            leadership_term_id: self.opened.leadership_term_id,
            cluster_session_id: self.opened.cluster_session_id,
            timestamp,
        };
        let mut bytes = [0; SessionMessageHeader::LENGTH];
        header
            .encode(&mut bytes)
            .expect("a session header has 32 bytes");
        self.send(&[&bytes, message], now)
    }

    /// Tells the cluster that the session lives. Needed within the cluster's session time-out (10 s) when nothing is
    /// offered, and after a change of leader.
    ///
    /// # Errors
    /// As [`Self::offer`].
    pub fn keep_alive(&mut self, now: Now) -> Result<i64, Refused> {
        let message = SessionKeepAlive {
            leadership_term_id: self.opened.leadership_term_id,
            cluster_session_id: self.opened.cluster_session_id,
        };
        let mut bytes = [0; 32];
        let length = message
            .encode(&mut bytes)
            .expect("a keep-alive has 24 bytes");
        self.send(&[&bytes[..length]], now)
    }

    /// Takes what the cluster said to this session and looks after the way to the leader; gives the number of fragments.
    ///
    /// # Errors
    /// [`ClusterError::Closed`] once the session is over, with the reason.
    pub fn poll(
        &mut self,
        now: Now,
        mut handler: impl FnMut(Egress<'_>),
    ) -> Result<usize, ClusterError> {
        self.poll_with_terms(now, |_, egress| handler(egress))
    }

    pub(super) fn context(&self) -> &ClusterContext {
        &self.context
    }

    /// As [`Self::poll`], with the leadership term in which each thing was said.
    pub(super) fn poll_with_terms(
        &mut self,
        now: Now,
        mut handler: impl FnMut(i64, Egress<'_>),
    ) -> Result<usize, ClusterError> {
        if self.aeron.is_closed() && !matches!(self.link, Link::Closed { .. }) {
            self.end(CLIENT_CLOSED);
        }
        if let Link::Closed { why } = self.link {
            return Err(ClusterError::Closed { why });
        }
        // A new leader comes with a new image.
        self.aeron.wake_for_events();
        let (mut polled, mut news) = self.read(self.context.carry_over, &mut handler);
        if news.has_held && news.change.is_none() && self.has_heard_the_last_leader(now) {
            let (more, later) = self.read(false, &mut handler);
            polled += more;
            news.change = later.change;
            news.malformed = news.malformed.or(later.malformed);
        }
        match news.change {
            Some(Change::NewLeader(new_leader)) => self.on_new_leader(new_leader, now)?,
            Some(Change::HandingOver(word)) => self.on_handing_over(&word, now),
            Some(Change::Invitation(invitation)) => self.on_invitation(invitation, now),
            Some(Change::AnswersPending(pending)) => self.answers_pending = Some(pending),
            Some(Change::Admin(response)) => self.keep_admin_response(response),
            Some(Change::Closed) => self.end("closed by the cluster"),
            None if self.egress_is_gone() => self.lose_leader(now),
            None => {}
        }
        self.advance(now)?;
        self.follow_transfer(polled, now);
        match news.malformed {
            Some(error) => Err(error.into()),
            None => Ok(polled),
        }
    }

    #[inline]
    fn read(
        &mut self,
        holds_new_leader: bool,
        handler: &mut impl FnMut(i64, Egress<'_>),
    ) -> (usize, News) {
        let mut news = News {
            holds_new_leader,
            ..News::default()
        };
        let known = &self.opened;
        let polled = (self.egress).controlled_poll(FRAGMENT_LIMIT, |message| {
            news.on_message(&message, known, &mut self.resumption, handler)
        });
        (polled, news)
    }

    /// Whether nothing more is to come that says how far it has taken this session's messages: leaders' streams are read in any order.
    fn has_heard_the_last_leader(&mut self, now: Now) -> bool {
        let is_awaited = self.transfer.awaits_beside_a_new_leader(now.mono_ns);
        let image = self.egress.image_by_session_id(self.opened.image_id);
        image
            .is_none_or(|image| image.is_closed() || !is_awaited && image.frames().next().is_none())
    }

    fn heartbeat_from(&self, now: Now) -> i64 {
        now.mono_ns.saturating_add(self.opened.heartbeat_timeout_ns)
    }

    /// It also announces the hand-over to a client for which the leader's egress had no room.
    fn on_invitation(&mut self, invitation: Invitation, now: Now) {
        let until_ns = self.heartbeat_from(now);
        if self.ingress.is_some() || self.transfer.has_former() {
            self.transfer.awaited_until_ns = Some(until_ns);
        }
        self.transfer.on_invitation(invitation, until_ns);
    }

    /// From its last word on, a leader is offered nothing that it would drop.
    fn on_handing_over(&mut self, word: &HandingOver, now: Now) {
        let Some(position) = word.ingress_position else {
            self.transfer.awaited_until_ns = Some(self.heartbeat_from(now));
            return;
        };
        self.transfer.awaited_until_ns = None;
        self.lose_leader(now);
        self.transfer.take_back(word.ingress_session_id, position);
    }

    /// Makes the way that it is invited to, and lets go of what nobody will ask for any more.
    #[inline]
    fn follow_transfer(&mut self, polled: usize, now: Now) {
        let transfer = &mut self.transfer;
        if let Some(invited) = &mut transfer.invited {
            // What is wrong with it is said when that member leads.
            let made = invited
                .way
                .advance(&self.aeron, (&self.context, &self.endpoints));
            if made.is_err() || now.mono_ns > invited.until_ns {
                transfer.invited = None;
            }
        }
        if polled == 0 && transfer.awaited_until_ns < Some(now.mono_ns) {
            transfer.give_up_former();
        }
        // What is refused stays for the next poll.
        let _ = self.carry_over(now);
    }

    /// Ends the session. A message that can't be sent any more is not missed: the cluster's time-out ends it, too.
    pub fn close(mut self, now: Now) {
        let _ = self.carry_over(now);
        let message = SessionCloseRequest {
            leadership_term_id: self.opened.leadership_term_id,
            cluster_session_id: self.opened.cluster_session_id,
        };
        let mut bytes = [0; 32];
        if let Ok(length) = message.encode(&mut bytes) {
            for _ in 0..3 {
                if self.send(&[&bytes[..length]], now).is_ok() {
                    break;
                }
            }
        }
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
                if matches!(self.link, Link::AwaitConnection { .. }) {
                    self.link = Link::Connected;
                }
            }
            Err(Refused::NotConnected | Refused::Closed)
                if matches!(self.link, Link::Connected) =>
            {
                self.lose_leader(now);
            }
            Err(Refused::MaxPositionExceeded) => self.end("the ingress stream is at its end"),
            Err(_) => {}
        }
        offered
    }

    fn egress_is_gone(&mut self) -> bool {
        if matches!(self.link, Link::AwaitNewLeader { .. }) {
            return false;
        }
        let image_id = self.opened.image_id;
        self.egress
            .image_by_session_id(image_id)
            .is_none_or(|image| image.is_closed())
    }

    fn leave_ingress(&mut self) {
        if let Some(ingress) = self.ingress.take() {
            self.transfer
                .on_left(self.context.carry_over.then_some(ingress));
        }
    }

    fn lose_leader(&mut self, now: Now) {
        self.leave_ingress();
        let deadline_ns = now.mono_ns.saturating_add(self.new_leader_timeout_ns);
        self.link = Link::AwaitNewLeader { deadline_ns };
    }

    fn on_new_leader(&mut self, new_leader: NewLeader, now: Now) -> Result<(), ClusterError> {
        self.opened.leadership_term_id = new_leader.leadership_term_id;
        self.opened.leader_member_id = new_leader.leader_member_id;
        self.opened.image_id = new_leader.image_id;
        self.resumption.on_new_leader(new_leader.leadership_term_id);
        self.leave_ingress();
        self.may_have_lost = !self.transfer.conclude() || !self.context.carry_over;
        if !self.endpoints.is_empty() {
            let endpoints = Endpoints::parse(&new_leader.ingress_endpoints)?;
            if endpoints != self.endpoints {
                self.transfer.invited = None;
            }
            self.endpoints = endpoints;
        }
        let way =
            (self.transfer).way_to(new_leader.leader_member_id, new_leader.leadership_term_id);
        let deadline_ns = now.mono_ns.saturating_add(self.context.message_timeout.0);
        self.link = Link::AwaitConnection { deadline_ns, way };
        Ok(())
    }

    /// Makes the way to a new leader, and minds the deadlines.
    fn advance(&mut self, now: Now) -> Result<(), ClusterError> {
        match &mut self.link {
            Link::Connected => {}
            Link::AwaitNewLeader { deadline_ns } => {
                if now.mono_ns > *deadline_ns {
                    self.end("no new leader within the time-out");
                }
            }
            Link::AwaitConnection { deadline_ns, way } => {
                if now.mono_ns > *deadline_ns {
                    self.end("no connection to the new leader within the time-out");
                    return Ok(());
                }
                way.advance(&self.aeron, (&self.context, &self.endpoints))?;
                self.ingress = self.ingress.take().or_else(|| way.take());
                // The first thing said to the new leader makes it known.
                if self.ingress.as_ref().is_some_and(|it| it.is_connected()) {
                    let _ = self.keep_alive(now);
                }
            }
            Link::Closed { .. } => {}
        }
        Ok(())
    }

    fn end(&mut self, why: &'static str) {
        self.ingress = None;
        self.transfer = Transfer::default();
        self.link = Link::Closed { why };
    }
}
