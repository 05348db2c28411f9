//! The requests of a gateway that have no outcome yet, and the order in which they end.

use std::collections::{BTreeMap, VecDeque};

use crate::cluster::ClusterError;

/// The log position of a request, if that is known, and its outcome.
pub(super) type Ending<T> = (Option<i64>, Result<T, ClusterError>);

/// Requests of the type `R`, whose responses have the type `T`. A handler gets each with the cluster's number for it.
pub(super) struct Flight<R, T> {
    pub(super) requests: VecDeque<R>,
    /// The cluster's number for the first, once it has said how many it has.
    pub(super) first: Option<u64>,
    /// The outcomes that have overtaken the first request's, which another service may yet give.
    early: BTreeMap<u64, Ending<T>>,
    /// The last request whose response is reported as lost.
    pub(super) lost: u64,
}

impl<R, T> Flight<R, T> {
    pub(super) const fn new() -> Self {
        Self {
            requests: VecDeque::new(),
            first: None,
            early: BTreeMap::new(),
            lost: 0,
        }
    }

    /// Takes a reply to the request with this number. Any but the first such reply is no outcome.
    #[inline]
    pub(super) fn on_reply(
        &mut self,
        number: u64,
        outcome: impl FnOnce() -> Ending<T>,
        handler: &mut impl FnMut(R, u64, Ending<T>),
    ) {
        if self.first == Some(number) && self.early.is_empty() {
            self.end_first(outcome, handler);
        } else if self
            .first
            .is_some_and(|it| (it..it + self.requests.len() as u64).contains(&number))
        {
            self.early.entry(number).or_insert_with(outcome);
        }
    }

    /// Returns whether [`Self::settle`] may end a request.
    #[inline]
    pub(super) fn is_unsettled(&self) -> bool {
        !self.early.is_empty() || self.first.is_some_and(|it| it <= self.lost)
    }

    /// Ends the first requests while each has its outcome, or has lost it and all services have `passed` it.
    #[cold]
    pub(super) fn settle(&mut self, passed: u64, handler: &mut impl FnMut(R, u64, Ending<T>)) {
        while let Some(first) = self.first.filter(|_| !self.requests.is_empty()) {
            let lost = (first <= passed && self.is_unsettled())
                .then_some((None, Err(ClusterError::AppliedUnanswered)));
            let Some(outcome) = self.early.remove(&first).or(lost) else {
                return;
            };
            self.end_first(|| outcome, handler);
        }
    }

    /// Ends all requests with an error.
    pub(super) fn abandon(
        &mut self,
        error: impl Fn() -> ClusterError,
        handler: &mut impl FnMut(R, u64, Ending<T>),
    ) {
        while let Some(first) = self.first.filter(|_| !self.requests.is_empty()) {
            let outcome = self.early.remove(&first);
            self.end_first(|| outcome.unwrap_or_else(|| (None, Err(error()))), handler);
        }
        self.lost = 0;
    }

    #[inline]
    fn end_first(
        &mut self,
        outcome: impl FnOnce() -> Ending<T>,
        handler: &mut impl FnMut(R, u64, Ending<T>),
    ) {
        if let Some((request, first)) = self.requests.pop_front().zip(self.first.as_mut()) {
            *first += 1;
            handler(request, *first - 1, outcome());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_waits_for_its_outcome_until_all_services_have_passed_it() {
        let mut flight = Flight::new();
        (flight.first, flight.requests) = (Some(1), (1..=5).collect());
        let mut ended = Vec::new();
        let mut handler = |request, number, (_, outcome): Ending<char>| {
            assert_eq!(request, number);
            ended.push((request, outcome.ok()));
        };
        for (replies, passed) in [
            (&[(2, 'b'), (4, 'd')][..], 0),
            (&[(1, 'a'), (2, 'x')], 2),
            (&[(9, 'x')], 5),
        ] {
            for &(number, reply) in replies {
                flight.on_reply(number, || (None, Ok(reply)), &mut handler);
            }
            flight.settle(passed, &mut handler);
        }
        assert_eq!(
            ended,
            [(1, Some('a')), (2, Some('b')), (3, None), (4, Some('d'))]
        );
    }
}
