//! The queue that decides which hostname lookups go to the resolver threads.
//!
//! A lookup cannot be interrupted, so a slow one occupies a whole thread. Two rules keep slow names
//! from delaying others. All requests for one name share one lookup. One thread is reserved for
//! known names, which are those whose last lookup succeeded.

use std::collections::VecDeque;

use super::{BLOCKING_OPS_PER_AGENT, BlockingOp};
use crate::io::{completions::Outcome, socket::IoFailure, ticket::Ticket};

/// The maximum number of unanswered requests. It leaves an agent room for other operations.
const REQUESTS_MAX: usize = BLOCKING_OPS_PER_AGENT / 2;
/// The maximum number of known names.
const KNOWN_MAX: usize = 256;
/// The smallest number of threads of which one is reserved. With fewer, a single slow name would
/// delay every name that is not known yet.
const RESERVING_THREADS: usize = 3;

/// The lookups that the agents of one thread have requested.
#[derive(Debug, Default)]
pub(crate) struct LookupQueue {
    /// The lookups that wait or run, oldest first.
    lookups: Vec<Lookup>,
    /// The known names, least recently resolved first.
    known: VecDeque<String>,
    answers: VecDeque<(Ticket, Outcome)>,
}

#[derive(Debug)]
struct Lookup {
    /// The id under which a resolver performs the lookup.
    id: Ticket,
    host: String,
    requests: VecDeque<Ticket>,
    is_known: bool,
    is_running: bool,
}

impl LookupQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.lookups.is_empty() && self.answers.is_empty()
    }

    /// Queues a request. If there are too many, the oldest one fails, preferably one for a name
    /// that is not known.
    pub(crate) fn push(&mut self, ticket: Ticket, host: String) {
        match self.lookups.iter_mut().find(|it| it.host == host) {
            Some(lookup) => lookup.requests.push_back(ticket),
            None => self.lookups.push(Lookup {
                id: ticket,
                is_known: self.known.contains(&host),
                host,
                requests: VecDeque::from([ticket]),
                is_running: false,
            }),
        }
        let count: usize = self.lookups.iter().map(|it| it.requests.len()).sum();
        if count > REQUESTS_MAX {
            let awaited = self.lookups.iter_mut().filter(|it| !it.requests.is_empty());
            let oldest = awaited.min_by_key(|it| it.is_known);
            let dropped = oldest.and_then(|it| it.requests.pop_front());
            self.answers
                .extend(dropped.map(|it| (it, failure(libc::EAGAIN))));
            self.lookups
                .retain(|it| it.is_running || !it.requests.is_empty());
        }
    }

    /// Returns the next lookup to perform and its id, if one of the `threads` is free for it. Known
    /// names go first. Of the others the newest goes first, so that it does not wait for a whole
    /// backlog of slow ones.
    pub(crate) fn start(&mut self, threads: usize) -> Option<(Ticket, BlockingOp)> {
        let running = || self.lookups.iter().filter(|it| it.is_running);
        if running().count() >= threads {
            return None;
        }
        let unreserved = threads - usize::from(threads >= RESERVING_THREADS);
        let takes_any = running().filter(|it| !it.is_known).count() < unreserved;
        let mut all = self.lookups.iter();
        let known = all.position(|it| !it.is_running && it.is_known);
        let newest = || {
            self.lookups
                .iter()
                .rposition(|it| takes_any && !it.is_running)
        };
        let at = known.or_else(newest)?;
        let lookup = &mut self.lookups[at];
        lookup.is_running = true;
        let host = lookup.host.clone();
        Some((lookup.id, BlockingOp::Resolve { host }))
    }

    /// Answers all requests that share the lookup `id`.
    pub(crate) fn finish(&mut self, id: Ticket, outcome: &Outcome) {
        let Some(lookup) = self.lookups.extract_if(.., |it| it.id == id).next() else {
            return;
        };
        self.known.retain(|it| *it != lookup.host);
        if matches!(outcome, Outcome::Addresses(_)) {
            if self.known.len() == KNOWN_MAX {
                self.known.pop_front();
            }
            self.known.push_back(lookup.host);
        }
        let copy = || match outcome {
            Outcome::Addresses(addresses) => Outcome::Addresses(addresses.clone()),
            Outcome::Failed(cause) => Outcome::Failed(*cause),
            _ => failure(libc::EIO),
        };
        self.answers
            .extend(lookup.requests.into_iter().map(|it| (it, copy())));
    }

    /// Fails the requests whose lookups have not started.
    pub(super) fn cancel_waiting(&mut self) {
        let waiting = self.lookups.extract_if(.., |it| !it.is_running);
        let requests = waiting.flat_map(|it| it.requests);
        self.answers
            .extend(requests.map(|it| (it, failure(libc::ECANCELED))));
    }

    /// Takes the oldest answer to a request.
    pub(crate) fn next_answer(&mut self) -> Option<(Ticket, Outcome)> {
        self.answers.pop_front()
    }
}

fn failure(errno: i32) -> Outcome {
    Outcome::Failed(IoFailure { errno })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{
        AgentId,
        ticket::{Lane, Tickets},
    };

    struct Requester {
        queue: LookupQueue,
        tickets: Tickets,
    }

    impl Requester {
        fn new() -> Self {
            Self {
                queue: LookupQueue::default(),
                tickets: Tickets::of(AgentId::default(), Lane::BlockingOps),
            }
        }

        fn ask(&mut self, host: &str) -> Ticket {
            let ticket = self.tickets.issue();
            self.queue.push(ticket, host.to_owned());
            ticket
        }

        fn started(&mut self, threads: usize) -> Vec<Ticket> {
            std::iter::from_fn(|| Some(self.queue.start(threads)?.0)).collect()
        }

        fn answered(&mut self) -> Vec<Ticket> {
            std::iter::from_fn(|| Some(self.queue.next_answer()?.0)).collect()
        }
    }

    fn found() -> Outcome {
        Outcome::Addresses(vec![[10, 0, 0, 1].into()])
    }

    #[test]
    fn the_requests_for_one_name_occupy_one_thread() {
        let mut requester = Requester::new();
        let slow = ["slow"; 3].map(|host| requester.ask(host));
        assert_eq!(requester.started(2), slow[..1]);
        let other = requester.ask("other");
        assert_eq!(requester.started(2), [other]);
        requester.queue.finish(slow[0], &found());
        assert_eq!(requester.answered(), slow);
    }

    #[test]
    fn a_thread_is_reserved_for_a_name_until_its_lookup_fails() {
        let mut requester = Requester::new();
        let first = requester.ask("known");
        assert_eq!(requester.started(3), [first]);
        requester.queue.finish(first, &found());
        let [_, second, third] = ["a", "b", "c"].map(|host| requester.ask(host));
        assert_eq!(requester.started(3), [third, second]);
        let again = requester.ask("known");
        assert_eq!(requester.started(3), [again]);
        requester.queue.finish(again, &failure(libc::EIO));
        requester.ask("known");
        assert_eq!(requester.started(3), []);
    }

    #[test]
    fn no_request_is_lost_if_there_are_too_many_or_the_resolvers_stop() {
        let mut requester = Requester::new();
        let running = requester.ask("running");
        assert_eq!(requester.started(1), [running]);
        let tickets = (0..REQUESTS_MAX).map(|number| requester.ask(&format!("slow{number}")));
        let tickets: Vec<_> = tickets.collect();
        assert_eq!(requester.answered(), [running]);
        assert_eq!(requester.started(1), []);
        requester.queue.cancel_waiting();
        requester.queue.finish(running, &found());
        assert_eq!(requester.answered(), tickets);
        assert!(requester.queue.is_empty());
    }
}
