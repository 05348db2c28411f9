//! The way of queries to one member: its publication, and the queries that share the next message.

use taranis_runtime::clock::Now;
use taranis_transport::client::{ExclusivePublication, Refused};

use super::options::{Level, QueryOptions};
use crate::{
    client::{ClusterError, ClusterSession, Endpoints, State, pending_ingress::PendingIngress},
    consensus::codecs::{
        SessionMessageHeader,
        query::{QUERY_OVERHEAD, Query, push_query},
    },
};

/// The longest message of several queries. It is one frame at the default MTU.
const BATCH_LENGTH: usize = 1_376;
/// A publication that has had no subscriber for this long is replaced, which also follows a change
/// of the member's endpoint.
const RECONNECT_NS: i64 = 5_000_000_000;

#[derive(Debug)]
pub(super) struct Link {
    /// `None` for the leader, which takes queries only on the session's own publication.
    follower: Option<Follower>,
    /// The entries of the queries that have not been sent. They have consecutive ids.
    held: Vec<u8>,
    held_ids: (i64, i64),
    held_options: QueryOptions,
    /// Whether a message has been sent since the session was last polled.
    has_sent: bool,
}

/// The publication to a member other than the leader.
#[derive(Debug)]
struct Follower {
    pending: PendingIngress,
    endpoints: Endpoints,
    publication: Option<ExclusivePublication>,
    /// The time from which the publication is known to have had no subscriber.
    unconnected_ns: Option<i64>,
}

impl Link {
    /// Creates the link to a follower, or to the leader if `member` is `None`.
    pub(super) fn to(member: Option<i32>, session: &ClusterSession) -> Result<Self, ClusterError> {
        let follower = member.map(|member_id| Follower::new(member_id, session));
        Ok(Self {
            follower: follower.transpose()?,
            held: Vec::new(),
            held_ids: (0, 0),
            held_options: QueryOptions::default(),
            has_sent: false,
        })
    }

    #[inline]
    pub(super) fn member(&self) -> Option<i32> {
        self.follower.as_ref().map(|it| it.pending.member_id)
    }

    /// Sends or holds a query, and returns whether it did.
    #[inline]
    pub(super) fn offer(
        &mut self,
        session: &mut ClusterSession,
        id: i64,
        options: QueryOptions,
        query: &[u8],
        now: Now,
    ) -> Result<bool, ClusterError> {
        let fits = self.held.len() + QUERY_OVERHEAD + query.len() <= BATCH_LENGTH;
        let joins = !self.held.is_empty() && (self.held_ids.1, self.held_options) == (id, options);
        if !(fits && joins) {
            if !self.flush(session, now) {
                return Ok(false);
            }
            let Some(max) = self.max_query_length(session, now)? else {
                return Ok(false);
            };
            if query.len() > max {
                let length = query.len();
                return Err(ClusterError::NotTaken(Refused::MessageTooLong {
                    length,
                    max,
                }));
            }
            (self.held_ids.0, self.held_options) = (id, options);
        }
        self.held_ids.1 = id + 1;
        push_query(&mut self.held, query);
        if !std::mem::replace(&mut self.has_sent, true) {
            self.flush(session, now);
        }
        Ok(true)
    }

    pub(super) const fn has_unsent(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn on_poll(&mut self, session: &mut ClusterSession, now: Now) {
        self.flush(session, now);
        self.has_sent = false;
    }

    /// Sends the held queries, or drops them if the connection is lost. Returns `false` if they
    /// stay because of back pressure.
    fn flush(&mut self, session: &mut ClusterSession, now: Now) -> bool {
        if self.held.is_empty() {
            return true;
        }
        let (is_linearizable, log_position) = match self.held_options.level {
            Level::Linearizable => (true, 0),
            Level::AtLeast(position) => (false, position),
        };
        let message = Query {
            cluster_session_id: session.cluster_session_id(),
            first_id: self.held_ids.0,
            log_position,
            service_id: self.held_options.service_id,
            is_linearizable,
            is_plain: false,
            entries: &self.held,
        };
        let parts = [&message.head()[..], &self.held];
        let mut offer = || match self.follower.as_mut().map(|it| &mut it.publication) {
            None => session.send(&parts, now),
            Some(Some(publication)) => publication.offer_parts(&parts),
            Some(None) => Err(Refused::NotConnected),
        };
        let offered = match offer() {
            Err(Refused::AdminAction) => offer(),
            offered => offered,
        };
        let stays = matches!(offered, Err(Refused::BackPressured | Refused::AdminAction));
        if !stays {
            self.held.clear();
        }
        !stays
    }

    /// Returns the length of the longest query, or `None` while the member is not connected.
    fn max_query_length(
        &mut self,
        session: &ClusterSession,
        now: Now,
    ) -> Result<Option<usize>, ClusterError> {
        let longest = match &mut self.follower {
            Some(follower) => follower.connect(session, now)?,
            None => (session.state() == State::Connected)
                .then(|| session.max_message_length() + SessionMessageHeader::LENGTH),
        };
        Ok(longest.map(|longest| longest.saturating_sub(QUERY_OVERHEAD)))
    }
}

impl Follower {
    fn new(member_id: i32, session: &ClusterSession) -> Result<Self, ClusterError> {
        let endpoints = known_members(session);
        if !endpoints.ids().any(|id| id == member_id) {
            let endpoints = endpoints.to_string();
            return Err(ClusterError::UnknownMember {
                member_id,
                endpoints,
            });
        }
        Ok(Self {
            pending: PendingIngress::to_follower(member_id),
            endpoints,
            publication: None,
            unconnected_ns: None,
        })
    }

    /// Advances the connection, and returns the length of the longest message once it is made.
    fn connect(
        &mut self,
        session: &ClusterSession,
        now: Now,
    ) -> Result<Option<usize>, ClusterError> {
        if let Some(publication) = self.publication.as_ref().filter(|it| it.is_connected()) {
            self.unconnected_ns = None;
            return Ok(Some(publication.max_message_length()));
        }
        let since_ns = *self.unconnected_ns.get_or_insert(now.mono_ns);
        if self.pending.is_refused() || now.mono_ns >= since_ns.saturating_add(RECONNECT_NS) {
            *self = Self::new(self.pending.member_id, session)?;
        }
        self.pending
            .advance(session.aeron(), session.context(), &self.endpoints)?;
        self.publication = self.publication.take().or_else(|| self.pending.take());
        Ok(None)
    }
}

/// Returns the members that a session can query. It learns of new members only from a new leader, so
/// the configured ones count too.
pub(in crate::client) fn known_members(session: &ClusterSession) -> Endpoints {
    // The list was checked when the session was opened.
    let configured = Endpoints::parse(&session.context().ingress_endpoints).unwrap_or_default();
    session.endpoints().extended(&configured)
}
