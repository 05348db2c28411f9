//! A gateway's queries.
//!
//! A query waits here until the types have been compared with those of its member and service, on the current
//! session. The client then sends and repeats it. A new session makes all of them wait again.

use std::collections::VecDeque;

use taranis_cluster::client::typed::{request_timeout, session_count};

use super::{
    agreement::{Agreement, QueryAgreements},
    codec::encode_into,
    service::Service,
    types::{Root, Types},
};
use crate::{
    Now,
    cluster::{ClusterClient, ClusterError, QueryAnswer, QueryOptions},
};

/// An answer, and the log position whose state it reflects.
pub(super) type Answered<A> = Result<(A, i64), ClusterError>;

/// The application's queries, from their beginning until their outcomes are taken.
pub(super) struct Queries<S: Service> {
    places: QueryAgreements<Place<S::Query>>,
    /// The number of the session on which the client has been given queries.
    session: u64,
    /// The number of the window's queries whose outcomes have not been taken.
    in_flight: usize,
    buffers: Buffers,
    outcomes: Outcomes<S>,
}

#[derive(Default)]
struct Buffers {
    /// The bytes of the single query, and of the last other one.
    single: Vec<u8>,
    other: Vec<u8>,
}

struct Outcomes<S: Service> {
    /// The number of queries that have none yet.
    open: usize,
    of_single: Option<Answered<S::Answer>>,
    of_window: VecDeque<(S::Query, Answered<S::Answer>)>,
}

/// The open queries to one service of one member, oldest first.
struct Place<Q> {
    /// The client's number for the question about the types.
    question: Option<u64>,
    /// Each query with the client's number for it.
    sent: VecDeque<(u64, Open<Q>)>,
    waiting: VecDeque<Open<Q>>,
}

struct Open<Q> {
    /// It is `None` for the single query, which the application keeps.
    query: Option<Q>,
    options: QueryOptions,
    deadline_ns: i64,
}

impl<S: Service> Queries<S> {
    pub(super) fn new() -> Self {
        Self {
            places: QueryAgreements::default(),
            session: 0,
            in_flight: 0,
            buffers: Buffers::default(),
            outcomes: Outcomes {
                open: 0,
                of_single: None,
                of_window: VecDeque::new(),
            },
        }
    }

    #[inline]
    pub(super) const fn in_flight(&self) -> usize {
        self.in_flight
    }

    /// Abandons the single query, and keeps the bytes of the next, which must then be [added](Self::add).
    pub(super) fn replace_single(&mut self, client: &mut ClusterClient, query: &S::Query) {
        for (_, place) in self.places.iter_mut() {
            if let Some(at) = place.sent.iter().position(|it| it.1.query.is_none()) {
                client.abandon_query(place.sent[at].0);
                place.sent.remove(at);
                self.outcomes.open -= 1;
            } else if let Some(at) = place.waiting.iter().position(|it| it.query.is_none()) {
                place.waiting.remove(at);
                self.outcomes.open -= 1;
            }
        }
        self.outcomes.of_single = None;
        encode_into(query, &mut self.buffers.single);
    }

    /// Starts a query of the window, or with `None` the single one.
    #[inline]
    pub(super) fn add(
        &mut self,
        client: &mut ClusterClient,
        options: QueryOptions,
        query: Option<S::Query>,
        now: Now,
    ) {
        self.follow(client);
        self.in_flight += usize::from(query.is_some());
        self.outcomes.open += 1;
        let (agreement, place) = self.places.of(options);
        place.waiting.push_back(Open {
            query,
            options,
            deadline_ns: now.mono_ns.saturating_add(request_timeout(client).0),
        });
        place.send(client, agreement, &mut self.buffers, now);
    }

    /// Advances the queries. Call it directly after each poll of the client, which may have opened a session.
    #[inline]
    pub(super) fn advance(&mut self, client: &mut ClusterClient, types: &Types, now: Now) {
        if self.outcomes.open == 0 {
            return;
        }
        self.follow(client);
        client.poll_answers(now, |number, answer| {
            self.on_answer(number, answer, types);
        });
        let timeout = request_timeout(client);
        for (agreement, place) in self.places.iter_mut() {
            while let Some(open) = place.take_expired(client, now) {
                (self.outcomes).end(open, Err(ClusterError::QueryUnanswered { timeout }));
            }
            place.send(client, agreement, &mut self.buffers, now);
        }
    }

    /// Returns the outcome of the single query, once.
    pub(super) const fn take_single(&mut self) -> Option<Answered<S::Answer>> {
        self.outcomes.of_single.take()
    }

    #[inline]
    pub(super) fn take_next(&mut self) -> Option<(S::Query, Answered<S::Answer>)> {
        let ended = self.outcomes.of_window.pop_front();
        ended.inspect(|_| self.in_flight -= 1)
    }

    /// Takes back what the client was given on an earlier session, because this one may be with another cluster.
    #[inline]
    fn follow(&mut self, client: &mut ClusterClient) {
        if std::mem::replace(&mut self.session, session_count(client)) == self.session {
            return;
        }
        for (_, place) in self.places.iter_mut() {
            place.abandon_question(client);
            while let Some((number, open)) = place.sent.pop_back() {
                client.abandon_query(number);
                place.waiting.push_front(open);
            }
        }
    }

    #[inline]
    fn on_answer(
        &mut self,
        number: u64,
        answer: Result<QueryAnswer<'_>, ClusterError>,
        types: &Types,
    ) {
        for (agreement, place) in self.places.iter_mut() {
            if let Some(open) = place.take_sent(number) {
                let decoded = answer.and_then(|it| {
                    Ok((
                        types.decode_output(Root::Answer, it.bytes)?,
                        it.log_position,
                    ))
                });
                return self.outcomes.end(open, decoded);
            }
            if place.question.take_if(|it| *it == number).is_some() {
                // The next query has the types compared again.
                if let Err(error) = agreement.on_outcome(answer.map(|it| it.bytes.to_vec()), types)
                    && let Some(open) = place.waiting.pop_front()
                {
                    self.outcomes.end(open, Err(error));
                }
                return;
            }
        }
    }
}

impl<S: Service> Outcomes<S> {
    #[inline]
    fn end(&mut self, open: Open<S::Query>, outcome: Answered<S::Answer>) {
        self.open -= 1;
        match open.query {
            Some(query) => self.of_window.push_back((query, outcome)),
            None => self.of_single = Some(outcome),
        }
    }
}

impl<Q> Default for Place<Q> {
    fn default() -> Self {
        Self {
            question: None,
            sent: VecDeque::new(),
            waiting: VecDeque::new(),
        }
    }
}

impl<Q: super::Data> Place<Q> {
    /// Gives the client the waiting queries, or else the question about the types.
    #[inline]
    fn send(
        &mut self,
        client: &mut ClusterClient,
        agreement: &mut Agreement,
        buffers: &mut Buffers,
        now: Now,
    ) {
        let Some(first) = self.waiting.front() else {
            return self.abandon_question(client);
        };
        if !agreement.holds_for(client) {
            let (target, question) = agreement.question();
            let options = target.with_level(first.options.level);
            (self.question).get_or_insert_with(|| client.offer_query(options, question, now));
            return;
        }
        while let Some(open) = self.waiting.pop_front() {
            let bytes = match &open.query {
                Some(query) => encode_into(query, &mut buffers.other),
                None => &buffers.single,
            };
            let number = client.offer_query(open.options, bytes, now);
            self.sent.push_back((number, open));
        }
    }

    #[inline]
    fn take_sent(&mut self, number: u64) -> Option<Open<Q>> {
        let at = match self.sent.front()?.0 == number {
            true => 0,
            false => self.sent.binary_search_by_key(&number, |it| it.0).ok()?,
        };
        self.sent.remove(at).map(|it| it.1)
    }

    fn take_expired(&mut self, client: &mut ClusterClient, now: Now) -> Option<Open<Q>> {
        let is_expired = |open: &Open<Q>| now.mono_ns > open.deadline_ns;
        if let Some((number, _)) = self.sent.front().filter(|it| is_expired(&it.1)) {
            client.abandon_query(*number);
            return self.sent.pop_front().map(|it| it.1);
        }
        self.waiting.front().filter(|it| is_expired(it))?;
        self.waiting.pop_front()
    }

    fn abandon_question(&mut self, client: &mut ClusterClient) {
        if let Some(number) = self.question.take() {
            client.abandon_query(number);
        }
    }
}
