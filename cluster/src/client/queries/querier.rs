//! One query at a time, repeated until it is answered.

use taranis_runtime::{clock::Now, config::Nanos};

use super::options::{QueryAnswer, QueryOptions};
use crate::client::{ClusterContext, ClusterError, ClusterSession};

/// The wait before the first repetition. Each later wait is twice as long.
const FIRST_PATIENCE_NS: i64 = 100_000_000;
const LONGEST_PATIENCE_NS: i64 = 1_000_000_000;

/// The pending query of a client.
///
/// It repeats the query at growing intervals, after a leader change and on a new session. Within a
/// session, a repetition has the id of the original, so a member does not run it again. It does
/// not poll the session. While a query is pending, it discards the answers to the session's other queries.
#[derive(Debug)]
pub(in crate::client) struct Querier {
    timeout: Nanos,
    options: QueryOptions,
    query: Vec<u8>,
    /// The deadline of the pending query, or `None` if there is none.
    deadline_ns: Option<i64>,
    /// The session id and the term in which the query was last sent.
    sent_in: Option<(i64, i64)>,
    /// The query's id in that session. It was first sent after `begin`, so any answer will do.
    id: Option<i64>,
    repeat_ns: i64,
    patience_ns: i64,
    answer: Vec<u8>,
    log_position: i64,
}

impl Querier {
    /// Creates a querier whose queries fail after the context's `request_timeout`.
    pub(in crate::client) fn new(context: &ClusterContext) -> Self {
        Self {
            timeout: context.request_timeout,
            options: QueryOptions::default(),
            query: Vec::new(),
            deadline_ns: None,
            sent_in: None,
            id: None,
            repeat_ns: 0,
            patience_ns: 0,
            answer: Vec::new(),
            log_position: 0,
        }
    }

    /// Starts a query, which the next poll sends. A query that is still pending is abandoned.
    pub(in crate::client) fn begin(&mut self, options: QueryOptions, query: &[u8], now: Now) {
        query.clone_into(&mut self.query);
        self.id = None;
        (self.options, self.sent_in, self.patience_ns) = (options, None, FIRST_PATIENCE_NS);
        self.deadline_ns = Some(now.mono_ns.saturating_add(self.timeout.0));
    }

    /// Returns whether the answer has arrived. An answer or an error ends the query.
    pub(in crate::client) fn advance(
        &mut self,
        session: Option<&mut ClusterSession>,
        now: Now,
    ) -> Result<bool, ClusterError> {
        let Some(deadline_ns) = self.deadline_ns.take() else {
            return Ok(false);
        };
        if let Some(session) = session {
            if self.receive(session)? {
                return Ok(true);
            }
            self.send(session, now)?;
        }
        if now.mono_ns > deadline_ns {
            let timeout = self.timeout;
            return Err(ClusterError::QueryUnanswered { timeout });
        }
        self.deadline_ns = Some(deadline_ns);
        Ok(false)
    }

    /// Returns the time of the next repetition or the timeout, or `None` if the query is unsent.
    pub(in crate::client) fn idle_until_ns(&self, session: &ClusterSession) -> Option<i64> {
        let Some(deadline_ns) = self.deadline_ns else {
            return Some(i64::MAX);
        };
        let current = (session.cluster_session_id(), session.leadership_term_id());
        (self.sent_in == Some(current)).then_some(deadline_ns.min(self.repeat_ns))
    }

    pub(in crate::client) fn answer(&self) -> QueryAnswer<'_> {
        QueryAnswer {
            bytes: &self.answer,
            log_position: self.log_position,
        }
    }

    fn receive(&mut self, session: &mut ClusterSession) -> Result<bool, ClusterError> {
        if self.sent_in.map(|it| it.0) != Some(session.cluster_session_id()) {
            self.id = None;
        }
        while let Some((id, answer)) = session.queries().take_answer() {
            if self.id == Some(id) {
                let answer = answer?;
                answer.bytes.clone_into(&mut self.answer);
                self.log_position = answer.log_position;
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn send(&mut self, session: &mut ClusterSession, now: Now) -> Result<(), ClusterError> {
        let current = Some((session.cluster_session_id(), session.leadership_term_id()));
        if self.sent_in == current && now.mono_ns < self.repeat_ns {
            return Ok(());
        }
        match (session.queries()).offer_as(self.id, self.options, &self.query, now) {
            Ok(Some(id)) => {
                self.id = Some(id);
                self.sent_in = current;
                self.repeat_ns = now.mono_ns.saturating_add(self.patience_ns);
                self.patience_ns = LONGEST_PATIENCE_NS.min(2 * self.patience_ns);
                Ok(())
            }
            // Either the client opens another session, or its next poll reports this one as closed.
            Ok(None) | Err(ClusterError::Closed { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
