//! Pairs replies with requests by their order.
//!
//! A request enters the log in the leadership term in which it was sent, or never, and its reply
//! carries that term. So the order holds within each term, and a failover shifts no later pair.

use std::collections::VecDeque;

/// The requests that await a reply.
#[derive(Debug, Default)]
pub(super) struct Pairing {
    /// The terms in ascending order, from that of the latest reply on.
    terms: VecDeque<Term>,
}

#[derive(Debug)]
struct Term {
    id: i64,
    /// The number of the request that the next reply belongs to, and that after the last one.
    next: u64,
    end: u64,
}

/// The error for a reply while no request awaits one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Surplus;

impl Pairing {
    /// Adds a request. The numbers must be consecutive.
    pub(super) fn on_sent(&mut self, number: u64, term_id: i64) {
        match self.terms.back_mut().filter(|it| it.id == term_id) {
            Some(term) => term.end = number + 1,
            None => self.terms.push_back(Term {
                id: term_id,
                next: number,
                end: number + 1,
            }),
        }
    }

    /// Returns the number of the request for a reply. All earlier ones without a reply are lost, so
    /// a former leader's reply that arrives after its successor's has no number.
    pub(super) fn on_reply(&mut self, term_id: i64) -> Result<Option<u64>, Surplus> {
        let Some(at) = self.terms.iter().position(|it| it.id == term_id) else {
            let is_late = self.terms.front().is_some_and(|it| term_id < it.id);
            return if is_late { Ok(None) } else { Err(Surplus) };
        };
        self.terms.drain(..at);
        let term = self.terms.front_mut().filter(|it| it.next < it.end);
        let term = term.ok_or(Surplus)?;
        term.next += 1;
        Ok(Some(term.next - 1))
    }

    /// Returns how many requests of a term await a reply.
    pub(super) fn awaited(&self, term_id: i64) -> u64 {
        let term = self.terms.iter().find(|it| it.id == term_id);
        term.map_or(0, |it| it.end - it.next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent_in(terms: &[i64]) -> Pairing {
        let mut pairing = Pairing::default();
        for (number, term) in (0..).zip(terms) {
            pairing.on_sent(number, *term);
        }
        pairing
    }

    #[test]
    fn the_requests_that_a_failover_loses_shift_no_later_pair() {
        let mut pairing = sent_in(&[0, 0, 0, 0, 1, 3, 3, 3]);
        let numbers = [0, 0, 3, 0, 1, 3].map(|term| pairing.on_reply(term).unwrap());
        assert_eq!(numbers, [Some(0), Some(1), Some(5), None, None, Some(6)]);
        assert_eq!([0, 3].map(|term| pairing.awaited(term)), [0, 1]);
    }

    #[test]
    fn a_reply_without_a_request_is_an_error() {
        let mut pairing = sent_in(&[2]);
        let replies = [2, 2, 3].map(|term| pairing.on_reply(term));
        assert_eq!(replies, [Ok(Some(0)), Err(Surplus), Err(Surplus)]);
        assert_eq!(sent_in(&[]).on_reply(0), Err(Surplus));
    }
}
