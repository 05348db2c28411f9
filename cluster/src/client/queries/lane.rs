//! The open queries to one service of one member, and the choice of those to repeat.
//!
//! A member answers in order, so a query is lost once a later one has its answer. If no answer arrives, only the
//! newest query is repeated, as a probe. A slow service therefore does not get a whole window twice.

use std::collections::VecDeque;

use taranis_runtime::clock::Now;

use super::options::QueryOptions;
use crate::client::{ClusterError, ClusterSession};

/// The wait before the first repetition. Each later wait is twice as long.
const FIRST_RETRY_NS: i64 = 100_000_000;
const LONGEST_RETRY_NS: i64 = 1_000_000_000;

/// A query without an outcome.
#[derive(Debug)]
pub(super) struct Open {
    pub(super) number: u64,
    pub(super) options: QueryOptions,
    pub(super) deadline_ns: i64,
    pub(super) bytes: Vec<u8>,
}

/// Both queues are in the order of their numbers and deadlines.
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// The queries with their ids in the session. A repetition has the same id, and any answer will do.
    sent: VecDeque<(i64, Open)>,
    unsent: VecDeque<Open>,
    /// The ids that are due to be sent again.
    repeats: VecDeque<i64>,
    /// The time of the next search for lost queries.
    check_ns: i64,
    retry_interval_ns: i64,
    /// The last id that was sent before the last search, and the highest that has its answer.
    checked_id: i64,
    answered_id: Option<i64>,
    /// Whether an answer has arrived since the last search.
    has_progress: bool,
}

impl Lane {
    pub(super) fn push(&mut self, query: Open) {
        self.unsent.push_back(query);
    }

    /// Removes the query that an answer has come for.
    #[inline]
    pub(super) fn take_answered(&mut self, id: i64) -> Option<Open> {
        let (_, query) = self.sent.remove(self.index_of(id)?)?;
        let highest = self.answered_id.map_or(id, |it| it.max(id));
        (self.answered_id, self.has_progress) = (Some(highest), true);
        Some(query)
    }

    pub(super) fn take_numbered(&mut self, number: u64) -> Option<Open> {
        if let Ok(at) = self.sent.binary_search_by_key(&number, |it| it.1.number) {
            return self.sent.remove(at).map(|it| it.1);
        }
        let at = self.unsent.binary_search_by_key(&number, |it| it.number);
        self.unsent.remove(at.ok()?)
    }

    pub(super) fn take_expired(&mut self, now_ns: i64) -> Option<Open> {
        let oldest = self.oldest().filter(|it| now_ns > it.deadline_ns)?;
        self.take_numbered(oldest.number)
    }

    pub(super) fn on_new_session(&mut self) {
        self.repeats.clear();
        while let Some((_, query)) = self.sent.pop_back() {
            self.unsent.push_front(query);
        }
    }

    pub(super) fn on_new_leader(&mut self, now_ns: i64) {
        self.repeat_up_to(i64::MAX);
        self.wait_longer(now_ns);
    }

    /// Returns the time of the next search or timeout, or `None` if a query waits to be sent.
    pub(super) fn idle_until_ns(&self) -> Option<i64> {
        let Some(oldest) = self.oldest() else {
            return Some(i64::MAX);
        };
        let is_idle = self.unsent.is_empty() && self.repeats.is_empty();
        is_idle.then_some(oldest.deadline_ns.min(self.check_ns))
    }

    /// Sends what is due and what the session takes. Returns the first query that can never be sent.
    #[inline]
    pub(super) fn send(
        &mut self,
        session: &mut ClusterSession,
        now: Now,
    ) -> Option<(Open, ClusterError)> {
        self.check(now.mono_ns);
        let mut offer = |id, query: &Open| {
            match (session.queries()).offer_as(id, query.options, &query.bytes, now) {
                // Either the client opens another session, or its next poll reports this one as closed.
                Err(ClusterError::Closed { .. }) => None,
                offered => offered.transpose(),
            }
        };
        while let Some(&id) = self.repeats.front() {
            if let Some(at) = self.index_of(id)
                && let Err(error) = offer(Some(id), &self.sent[at].1)?
            {
                return self.sent.remove(at).map(|it| (it.1, error));
            }
            self.repeats.pop_front();
        }
        loop {
            let offered = offer(None, self.unsent.front()?)?;
            let query = self.unsent.pop_front()?;
            match offered {
                Ok(id) => self.on_sent(id, query, now.mono_ns),
                Err(error) => return Some((query, error)),
            }
        }
    }

    #[inline]
    fn on_sent(&mut self, id: i64, query: Open, now_ns: i64) {
        if self.sent.is_empty() {
            (self.checked_id, self.answered_id, self.has_progress) = (id, None, false);
            self.retry_interval_ns = FIRST_RETRY_NS;
            self.check_ns = now_ns.saturating_add(FIRST_RETRY_NS);
        }
        self.sent.push_back((id, query));
    }

    /// Chooses the queries to repeat, if it is time for that.
    #[inline]
    fn check(&mut self, now_ns: i64) {
        let Some(&(newest, _)) = self.sent.back().filter(|_| now_ns >= self.check_ns) else {
            return;
        };
        if self.repeats.is_empty() {
            let overtaken = self.answered_id.map(|it| it.min(self.checked_id));
            self.repeat_up_to(overtaken.unwrap_or(i64::MIN));
            if !self.has_progress && self.repeats.back() != Some(&newest) {
                self.repeats.push_back(newest);
            }
        }
        (self.checked_id, self.has_progress) = (newest, false);
        match self.repeats.is_empty() {
            true => self.check_ns = now_ns.saturating_add(self.retry_interval_ns),
            false => self.wait_longer(now_ns),
        }
    }

    fn repeat_up_to(&mut self, last_id: i64) {
        let ids = self.sent.iter().map(|it| it.0);
        self.repeats.clear();
        self.repeats.extend(ids.take_while(|id| *id <= last_id));
    }

    fn wait_longer(&mut self, now_ns: i64) {
        self.retry_interval_ns = LONGEST_RETRY_NS.min(2 * self.retry_interval_ns);
        self.check_ns = now_ns.saturating_add(self.retry_interval_ns);
    }

    fn oldest(&self) -> Option<&Open> {
        self.sent
            .front()
            .map(|it| &it.1)
            .or_else(|| self.unsent.front())
    }

    #[inline]
    fn index_of(&self, id: i64) -> Option<usize> {
        match self.sent.front()?.0 == id {
            true => Some(0),
            false => self.sent.binary_search_by_key(&id, |it| it.0).ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: i64 = 1_000_000;

    /// Returns a lane that has sent the ids 1 to 5 at time 0.
    fn window() -> Lane {
        let mut lane = Lane::default();
        for id in 1..=5 {
            let query = Open {
                number: id,
                options: QueryOptions::default(),
                deadline_ns: i64::MAX,
                bytes: Vec::new(),
            };
            lane.on_sent(id.cast_signed(), query, 0);
        }
        lane
    }

    fn repeated(lane: &mut Lane, now_ms: i64) -> Vec<i64> {
        lane.check(now_ms * MS);
        lane.repeats.drain(..).collect()
    }

    #[test]
    fn silence_repeats_only_the_newest_query_and_its_answer_all_that_it_overtakes() {
        let mut lane = window();
        let probes = (0..3_000).filter(|ms| match repeated(&mut lane, *ms)[..] {
            [] => false,
            ref ids => ids == [5] || panic!("{ids:?}"),
        });
        assert_eq!(Vec::from_iter(probes), [100, 300, 700, 1_500, 2_500]);
        assert!(lane.take_answered(2).is_some() && lane.take_answered(5).is_some());
        assert!(lane.take_answered(5).is_none());
        assert_eq!(repeated(&mut lane, 3_500), [1, 3, 4]);
    }

    #[test]
    fn nothing_is_repeated_while_answers_arrive_in_order() {
        let mut lane = window();
        for id in 1..=5 {
            lane.take_answered(id).unwrap();
            assert_eq!(repeated(&mut lane, id * 100), [0; 0]);
        }
    }

    #[test]
    fn a_new_leader_gets_all_queries_and_a_new_session_gets_them_without_their_ids() {
        let mut lane = window();
        lane.take_numbered(3).unwrap();
        lane.on_new_leader(0);
        assert_eq!(repeated(&mut lane, 1), [1, 2, 4, 5]);
        lane.on_new_session();
        assert!(lane.take_answered(1).is_none());
        assert!(lane.unsent.iter().map(|it| it.number).eq([1, 2, 4, 5]));
    }
}
