//! Queries, which read a service's state without writing to the log (09 §19.4 Q).
//!
//! [`Queries`] sends any number of queries and repeats none. `Querier` builds on it, and repeats
//! each query until it is answered. Each client has a `Querier`.

mod inbox;
mod lane;
mod link;
mod options;
mod querier;

use taranis_runtime::clock::Now;
use taranis_transport::client::ExclusivePublication;

pub(super) use link::known_members;
pub use options::{Level, QueryAnswer, QueryOptions};
pub(super) use querier::Querier;

use self::{inbox::Inbox, link::Link};
use super::{
    error::ClusterError,
    session::{ClusterSession, State},
};

/// A session's queries. It holds nothing but the first id until a query is offered.
#[derive(Debug)]
pub(crate) struct QueryState {
    first_id: i64,
    active: Option<Box<Active>>,
}

#[derive(Debug)]
struct Active {
    next_id: i64,
    links: Vec<Link>,
    inbox: Inbox,
    /// The last term whose leader has been sent a probe.
    probed_term: i64,
    /// The last term whose leader has shown that it does not know queries.
    unsupported_term: i64,
}

impl QueryState {
    /// Derives the query ids from the random ids of the session's first publication. A follower
    /// takes queries from any sender, so others must not be able to guess which ids are awaited.
    pub(super) fn new(ingress: &ExclusivePublication) -> Self {
        let high = i64::from(ingress.term_id().cast_unsigned() >> 2);
        Self {
            first_id: high << 32 | i64::from(ingress.session_id().cast_unsigned()),
            active: None,
        }
    }

    /// Keeps an egress message if it answers this session's queries, and returns whether it does.
    #[inline]
    pub(super) fn on_egress(&mut self, message: &[u8], session_id: i64) -> bool {
        self.active.as_mut().is_some_and(|active| {
            let ids = self.first_id..active.next_id;
            active.inbox.keep(message, session_id, ids)
        })
    }

    /// Notes that the leader of this term has responded to a probe, and so does not know queries.
    pub(super) fn on_aeron_leader(&mut self, leadership_term_id: i64) {
        if let Some(active) = &mut self.active {
            active.unsupported_term = active.unsupported_term.max(leadership_term_id);
        }
    }

    pub(super) fn has_unsent(&self) -> bool {
        let mut links = self.active.iter().flat_map(|active| &active.links);
        links.any(Link::has_unsent)
    }

    /// Sends the queries that were held back to share a message.
    #[inline]
    pub(super) fn flush(session: &mut ClusterSession, now: Now) {
        if let Some(mut active) = session.query_state().active.take() {
            for link in &mut active.links {
                link.on_poll(session, now);
            }
            session.query_state().active = Some(active);
        }
    }
}

/// A session's interface for many queries at a time, from [`ClusterSession::queries`].
///
/// An election, a timeout in the cluster or a lost connection loses a query without notice, so the
/// application must ask again. [`ClusterClient::offer_query`](super::ClusterClient::offer_query)
/// does that itself.
///
/// ```no_run
/// # use taranis_cluster::client::{ClusterError, ClusterSession, QueryOptions};
/// # use taranis_runtime::clock::Now;
/// # fn ask(session: &mut ClusterSession) -> Result<(), ClusterError> {
/// let sent = session.queries().offer(QueryOptions::default(), b"price", Now::read())?;
/// session.poll(Now::read(), |_| {})?;
/// while let Some((id, answer)) = session.queries().take_answer() {
///     println!("query {id}: {} bytes", answer?.bytes.len());
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Queries<'s>(pub(super) &'s mut ClusterSession);

impl<'s> Queries<'s> {
    /// Sends a query without waiting, and returns its id. Ids are consecutive within a session.
    /// Returns `None` during back pressure, or while there is no connection to the member.
    ///
    /// The first query to a member after each [`ClusterSession::poll`] is sent at once. Further
    /// ones share a message, which leaves when it is full or with the next poll.
    ///
    /// # Errors
    /// Fails if the query is too long for the ingress, the member is unknown, the session is
    /// closed, or the leader has shown that it does not support queries.
    pub fn offer(
        &mut self,
        options: QueryOptions,
        query: &[u8],
        now: Now,
    ) -> Result<Option<i64>, ClusterError> {
        self.offer_as(None, options, query, now)
    }

    /// Like [`Self::offer`]. With an `id`, it repeats the query that was sent with that id.
    #[inline]
    fn offer_as(
        &mut self,
        id: Option<i64>,
        options: QueryOptions,
        query: &[u8],
        now: Now,
    ) -> Result<Option<i64>, ClusterError> {
        if let State::Closed { why } = self.0.state() {
            return Err(ClusterError::Closed { why });
        }
        let first_id = self.0.query_state().first_id;
        let active = self.0.query_state().active.take();
        let mut active = active.unwrap_or_else(|| Active::starting_at(first_id));
        let offered = active.offer(self.0, id, options, query, now);
        self.0.query_state().active = Some(active);
        offered
    }

    /// Removes the oldest answer that [`ClusterSession::poll`] has received, and returns it with
    /// its query's id. Answers that arrive while 16 MiB of them are waiting here are dropped.
    ///
    /// A query fails with [`ClusterError::QueryRejected`], [`ClusterError::QueriesUnsupported`], or
    /// [`ClusterError::Unanswerable`] if it or its answer is too long, or its service does not
    /// exist.
    #[inline]
    pub fn take_answer(self) -> Option<(i64, Result<QueryAnswer<'s>, ClusterError>)> {
        self.0.query_state().active.as_mut()?.inbox.take()
    }
}

impl Active {
    fn starting_at(first_id: i64) -> Box<Self> {
        Box::new(Self {
            next_id: first_id,
            links: Vec::new(),
            inbox: Inbox::default(),
            probed_term: -1,
            unsupported_term: -1,
        })
    }

    fn offer(
        &mut self,
        session: &mut ClusterSession,
        repeated: Option<i64>,
        options: QueryOptions,
        query: &[u8],
        now: Now,
    ) -> Result<Option<i64>, ClusterError> {
        let (term, leader) = (session.leadership_term_id(), session.leader_member_id());
        if self.unsupported_term == term {
            let detail = format!(
                "the leader, member {leader}, runs Aeron's Java implementation or a release of \
                 Taranis without queries"
            );
            return Err(ClusterError::QueriesUnsupported { detail });
        }
        if self.probed_term != term && session.probe(now) {
            self.probed_term = term;
        }
        let member = options.member.filter(|member| *member != leader);
        let at = match self.links.iter().position(|link| link.member() == member) {
            Some(at) => at,
            None => {
                self.links.push(Link::to(member, session)?);
                self.links.len() - 1
            }
        };
        let level = match options.level {
            Level::Linearizable => Level::Linearizable,
            Level::AtLeast(position) => Level::AtLeast(position.max(self.inbox.log_position())),
        };
        let (id, options) = (repeated.unwrap_or(self.next_id), options.with_level(level));
        let is_taken = self.links[at].offer(session, id, options, query, now)?;
        self.next_id += i64::from(is_taken && repeated.is_none());
        Ok(is_taken.then_some(id))
    }
}
