//! The scheduling of hostname lookups. It decides which name is resolved next and when, and records
//! how long lookups take (spec 03 §8.1, §8.5).

use std::collections::VecDeque;

use taranis_runtime::io::Ticket;

use super::name_table::NameTable;
use crate::driver::stall::StallTracker;

/// Longest time between two turns of the conductor while a name is looked up again.
pub(super) const TURN_NS: i64 = 10_000_000;
/// How much longer than it was held up by a look-up the conductor has its thread for itself.
const FREE_SHARE: i64 = 100;

/// Names to be looked up again, and all that look-ups have in common.
#[derive(Debug)]
pub(crate) struct LookUps {
    table: Option<NameTable>,
    hosts: VecDeque<String>,
    pub(super) under_way: Option<UnderWay>,
    next_ns: i64,
    /// Those that nobody waits for any more.
    given_up: Vec<Ticket>,
    /// Shows how long they take.
    time: StallTracker,
}

/// A name that is being looked up again.
#[derive(Debug)]
pub(super) struct UnderWay {
    pub(super) host: String,
    pub(super) ticket: Ticket,
    asked_ns: i64,
    turn_ns: i64,
    /// Longest time that the conductor had no turn meanwhile, beyond what it may rest.
    stall_ns: i64,
}

impl UnderWay {
    pub(super) fn new(host: String, ticket: Ticket, now_ns: i64) -> Self {
        Self {
            host,
            ticket,
            asked_ns: now_ns,
            turn_ns: now_ns,
            stall_ns: 0,
        }
    }

    fn stall_by(&self, now_ns: i64) -> i64 {
        self.stall_ns.max(now_ns - self.turn_ns - TURN_NS)
    }

    /// When the next one may be made. A name server that is slow with one name must not keep those waiting who ask for another; and
    /// where names are looked up on the conductor's own thread, it must not have that thread for itself.
    fn next_after(&self, now_ns: i64) -> i64 {
        let took_ns = now_ns - self.asked_ns;
        now_ns + took_ns + FREE_SHARE * self.stall_by(now_ns).max(0)
    }
}

impl LookUps {
    pub(crate) fn new(table: Option<NameTable>, time: StallTracker) -> Self {
        Self {
            table,
            hosts: VecDeque::new(),
            under_way: None,
            next_ns: i64::MIN,
            given_up: Vec::new(),
            time,
        }
    }

    /// What the system is asked for in place of a name; an error says why that is in vain.
    pub(super) fn host_for<'a>(&'a self, host: &'a str) -> Result<&'a str, &'static str> {
        self.table.as_ref().map_or(Ok(host), |it| it.host_for(host))
    }

    /// Has a name looked up again, if it is not about to be.
    pub(super) fn want(&mut self, host: String) {
        let is_under_way = self.under_way.as_ref().is_some_and(|one| one.host == host);
        if !is_under_way && !self.hosts.contains(&host) {
            self.hosts.push_back(host);
        }
    }

    /// The name whose turn it is.
    pub(super) fn next(&mut self, now_ns: i64) -> Option<String> {
        if now_ns < self.next_ns {
            return None;
        }
        self.hosts.pop_front()
    }

    pub(super) fn go_on(&mut self, mut under_way: UnderWay, now_ns: i64) {
        under_way.stall_ns = under_way.stall_by(now_ns);
        under_way.turn_ns = now_ns;
        self.under_way = Some(under_way);
    }

    pub(super) fn end(&mut self, under_way: &UnderWay, now_ns: i64) {
        self.next_ns = under_way.next_after(now_ns);
        self.took(under_way.asked_ns, now_ns);
    }

    /// A look-up has ended.
    pub(super) fn took(&mut self, asked_ns: i64, now_ns: i64) {
        self.time.start(asked_ns);
        self.time.measure(now_ns);
    }

    /// Nobody waits for that outcome any more.
    pub(super) fn give_up(&mut self, ticket: Ticket) {
        self.given_up.push(ticket);
    }

    /// Whether this is the outcome of one that was given up.
    pub(super) fn was_given_up(&mut self, ticket: Ticket) -> bool {
        let at = self.given_up.iter().position(|one| *one == ticket);
        at.map(|at| self.given_up.swap_remove(at)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{io::BlockingOp, testing::held::HeldQueues};

    use super::*;

    const MS: i64 = 1_000_000;

    fn begun() -> UnderWay {
        let mut desk = HeldQueues::new();
        let host = "peer.test".to_owned();
        let ticket = desk.chores.ask(BlockingOp::Resolve { host }).unwrap();
        UnderWay::new("peer.test".to_owned(), ticket, 0)
    }

    #[test]
    fn a_slow_name_server_is_left_to_others_for_as_long_as_it_took() {
        let mut under_way = begun();
        for turn in 1..500 {
            let now_ns = turn * TURN_NS;
            under_way.stall_ns = under_way.stall_by(now_ns);
            under_way.turn_ns = now_ns;
        }
        assert_eq!(under_way.next_after(5_000 * MS), 10_000 * MS);
    }

    /// With one thread for everything the driver stands still meanwhile, and with it all who rely on it.
    #[test]
    fn a_look_up_that_holds_the_driver_up_is_rare() {
        let next_ns = begun().next_after(5_000 * MS);
        assert!(next_ns > 400 * 1_000 * MS, "{next_ns}");
    }
}
