//! A client's queries, each repeated until it is answered.

use std::collections::VecDeque;

use taranis_runtime::{clock::Now, config::Nanos};

use super::{
    lane::{Lane, Open},
    options::{QueryAnswer, QueryOptions},
};
use crate::client::{ClusterContext, ClusterError, ClusterSession, machine::Unshared};

/// A buffer that has held more than this is not kept for another query.
const SPARE_LENGTH_MAX: usize = 64 << 10;

/// The open queries of a client, and their outcomes until the application takes them.
///
/// It repeats a query that seems lost, after a leader change and on a new session. It does not poll the session.
/// While a query is open, it discards the answers to the session's other queries.
#[derive(Debug)]
pub(in crate::client) struct Querier {
    timeout: Nanos,
    /// Each lane with its member and its service.
    lanes: Vec<((Option<i32>, i32), Lane)>,
    last_number: u64,
    /// The session id and the term in which queries were last sent.
    sent_in: Option<(i64, i64)>,
    outcomes: Outcomes,
    /// The answer to the last single query, and its log position.
    answer: (Vec<u8>, i64),
}

#[derive(Debug, Default)]
struct Outcomes {
    /// The number of queries in the lanes.
    open: usize,
    /// The number of the query that [`Querier::begin`] has started, until its outcome is taken.
    single: Option<u64>,
    of_single: Unshared<Option<Ended>>,
    of_others: Unshared<VecDeque<Ended>>,
    spare: Vec<Vec<u8>>,
}

#[derive(Debug)]
struct Ended {
    number: u64,
    bytes: Vec<u8>,
    log_position: Result<i64, ClusterError>,
}

impl Querier {
    /// Creates a querier whose queries fail after the context's `request_timeout`.
    pub(in crate::client) fn new(context: &ClusterContext) -> Self {
        Self {
            timeout: context.request_timeout,
            lanes: Vec::new(),
            last_number: 0,
            sent_in: None,
            outcomes: Outcomes::default(),
            answer: (Vec::new(), 0),
        }
    }

    /// Adds a query, which [`Self::send`] sends, and returns its number.
    #[inline]
    pub(in crate::client) fn add(&mut self, options: QueryOptions, query: &[u8], now: Now) -> u64 {
        let place = (options.member, options.service_id);
        let known = self.lanes.iter().position(|it| it.0 == place);
        let at = known.unwrap_or_else(|| {
            self.lanes.push((place, Lane::default()));
            self.lanes.len() - 1
        });
        let mut bytes = self.outcomes.spare.pop().unwrap_or_default();
        query.clone_into(&mut bytes);
        self.last_number += 1;
        self.outcomes.open += 1;
        self.lanes[at].1.push(Open {
            number: self.last_number,
            options,
            deadline_ns: now.mono_ns.saturating_add(self.timeout.0),
            bytes,
        });
        self.last_number
    }

    /// Gives up a query, whose outcome is then never passed on.
    pub(in crate::client) fn abandon(&mut self, number: u64) {
        let mut lanes = self.lanes.iter_mut();
        if let Some(query) = lanes.find_map(|it| it.1.take_numbered(number)) {
            self.outcomes.open -= 1;
            self.outcomes.spare.push(query.bytes);
        } else {
            (self.outcomes.of_others.get()).retain(|it| it.number != number);
        }
    }

    /// Starts the single query, and abandons the last one.
    pub(in crate::client) fn begin(&mut self, options: QueryOptions, query: &[u8], now: Now) {
        if let Some(number) = self.outcomes.single {
            self.abandon(number);
            *self.outcomes.of_single.get() = None;
        }
        self.outcomes.single = Some(self.add(options, query, now));
    }

    /// Receives answers, sends what is due, and ends the queries whose time is over.
    #[inline]
    pub(in crate::client) fn advance(&mut self, session: Option<&mut ClusterSession>, now: Now) {
        if self.outcomes.open == 0 {
            return;
        }
        if let Some(session) = session {
            self.follow(session, now);
            while let Some((id, answer)) = session.queries().take_answer() {
                let mut lanes = self.lanes.iter_mut();
                if let Some(query) = lanes.find_map(|it| it.1.take_answered(id)) {
                    self.outcomes.end(query, answer);
                }
            }
            self.send(session, now);
        }
        for (_, lane) in &mut self.lanes {
            while let Some(query) = lane.take_expired(now.mono_ns) {
                let timeout = self.timeout;
                (self.outcomes).end(query, Err(ClusterError::QueryUnanswered { timeout }));
            }
        }
    }

    #[inline]
    pub(in crate::client) fn send(&mut self, session: &mut ClusterSession, now: Now) {
        self.follow(session, now);
        for (_, lane) in &mut self.lanes {
            while let Some((query, error)) = lane.send(session, now) {
                self.outcomes.end(query, Err(error));
            }
        }
    }

    /// Returns whether the single query has its [answer](Self::answer), once.
    pub(in crate::client) fn take_single(&mut self) -> Result<bool, ClusterError> {
        let Some(mut ended) = self.outcomes.of_single.get().take() else {
            return Ok(false);
        };
        std::mem::swap(&mut self.answer.0, &mut ended.bytes);
        self.outcomes.single = None;
        self.outcomes.spare.push(ended.bytes);
        self.answer.1 = ended.log_position?;
        Ok(true)
    }

    pub(in crate::client) fn answer(&self) -> QueryAnswer<'_> {
        QueryAnswer {
            bytes: &self.answer.0,
            log_position: self.answer.1,
        }
    }

    /// Passes the outcomes of all other queries to `handler`, and returns their number.
    #[inline]
    pub(in crate::client) fn take_others(
        &mut self,
        mut handler: impl FnMut(u64, Result<QueryAnswer<'_>, ClusterError>),
    ) -> usize {
        let others = self.outcomes.of_others.get();
        let count = others.len();
        while let Some(ended) = others.pop_front() {
            let bytes = &ended.bytes;
            let answer = |log_position| QueryAnswer {
                bytes,
                log_position,
            };
            handler(ended.number, ended.log_position.map(answer));
            if bytes.capacity() <= SPARE_LENGTH_MAX {
                self.outcomes.spare.push(ended.bytes);
            }
        }
        count
    }

    /// Returns the time of the next repetition or timeout, or `None` if a query is unsent or an outcome waits.
    pub(in crate::client) fn idle_until_ns(&mut self, session: &ClusterSession) -> Option<i64> {
        let Outcomes {
            open,
            of_single,
            of_others,
            ..
        } = &mut self.outcomes;
        let has_outcomes = of_single.get().is_some() || !of_others.get().is_empty();
        if has_outcomes || *open > 0 && self.sent_in != Some(place_of(session)) {
            return None;
        }
        let mut lanes = self.lanes.iter();
        lanes.try_fold(i64::MAX, |least, it| Some(least.min(it.1.idle_until_ns()?)))
    }

    /// Notes a new session or a new leader.
    #[inline]
    fn follow(&mut self, session: &ClusterSession, now: Now) {
        let current = place_of(session);
        let Some(before) = self.sent_in.replace(current).filter(|it| *it != current) else {
            return;
        };
        for (_, lane) in &mut self.lanes {
            match before.0 == current.0 {
                true => lane.on_new_leader(now.mono_ns),
                false => lane.on_new_session(),
            }
        }
    }
}

impl Outcomes {
    /// Keeps a query's outcome, in that query's buffer.
    #[inline]
    fn end(&mut self, query: Open, outcome: Result<QueryAnswer<'_>, ClusterError>) {
        let (number, mut bytes) = (query.number, query.bytes);
        let log_position = outcome.map(|answer| {
            answer.bytes.clone_into(&mut bytes);
            answer.log_position
        });
        let ended = Ended {
            number,
            bytes,
            log_position,
        };
        self.open -= 1;
        match self.single == Some(number) {
            true => *self.of_single.get() = Some(ended),
            false => self.of_others.get().push_back(ended),
        }
    }
}

#[inline]
fn place_of(session: &ClusterSession) -> (i64, i64) {
    (session.cluster_session_id(), session.leadership_term_id())
}
