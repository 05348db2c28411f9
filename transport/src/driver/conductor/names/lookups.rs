//! The scheduling of hostname lookups. It decides which name is resolved next and when, and records
//! how long lookups take (spec 03 §8.1, §8.5).

use std::collections::VecDeque;

use taranis_runtime::io::{Outcome, Ticket};

use super::table::NameTable;
use crate::driver::{conductor::completions::Completions, stall::StallTracker};

/// The longest time that the conductor sleeps between duty cycles during a re-resolution.
pub(super) const MAX_SLEEP_NS: i64 = 10_000_000;
/// After a lookup has stalled the conductor, the next one is delayed by this multiple of the stall.
const FREE_SHARE: i64 = 100;
/// The stall from which that pause applies to all names, and not only to the one looked up.
const LONG_STALL_NS: i64 = 1_000_000_000;
/// The maximum number of re-resolutions in progress.
const IN_PROGRESS_MAX: usize = 32;

/// The queue of hostnames to re-resolve, and the state that all lookups share.
#[derive(Debug)]
pub(crate) struct LookUps {
    table: Option<NameTable>,
    hosts: VecDeque<String>,
    in_progress: Vec<PendingLookup>,
    /// The hostnames that were just looked up, and the times at which their pauses end.
    pauses: Vec<(String, i64)>,
    /// The time at which the pause of all hostnames ends.
    next_ns: i64,
    /// The ids (tickets) of abandoned lookups, whose results are no longer awaited.
    given_up: Vec<Ticket>,
    /// The tracker that publishes lookup times in the system counters.
    time: StallTracker,
}

/// A re-resolution in progress.
#[derive(Debug)]
struct PendingLookup {
    host: String,
    ticket: Ticket,
    requested_ns: i64,
    turn_ns: i64,
    /// The longest gap between conductor duty cycles during the lookup, minus the allowed sleep.
    stall_ns: i64,
}

impl PendingLookup {
    fn new(host: String, ticket: Ticket, now_ns: i64) -> Self {
        Self {
            host,
            ticket,
            requested_ns: now_ns,
            turn_ns: now_ns,
            stall_ns: 0,
        }
    }

    fn stall_by(&self, now_ns: i64) -> i64 {
        self.stall_ns.max(now_ns - self.turn_ns - MAX_SLEEP_NS)
    }

    /// Returns the earliest time for the next re-resolution of this name, after a pause at least as
    /// long as this lookup took.
    ///
    /// The pause leaves the resolver's thread to other names for half of the time. If lookups run
    /// on the conductor's thread, it also keeps them from monopolising that thread.
    fn next_after(&self, now_ns: i64) -> i64 {
        let took_ns = now_ns - self.requested_ns;
        now_ns + took_ns + FREE_SHARE * self.stall_by(now_ns).max(0)
    }
}

impl LookUps {
    pub(crate) fn new(table: Option<NameTable>, time: StallTracker) -> Self {
        Self {
            table,
            hosts: VecDeque::new(),
            in_progress: Vec::new(),
            pauses: Vec::new(),
            next_ns: i64::MIN,
            given_up: Vec::new(),
            time,
        }
    }

    /// Maps `host` through the name table, if any, to the host that the OS should resolve. An error
    /// gives the reason why the name cannot be resolved.
    pub(super) fn host_for<'a>(&'a self, host: &'a str) -> Result<&'a str, &'static str> {
        self.table.as_ref().map_or(Ok(host), |it| it.host_for(host))
    }

    /// Returns whether a lookup is in progress or waits to start.
    pub(crate) fn is_pending(&self) -> bool {
        self.is_in_progress() || !self.hosts.is_empty()
    }

    pub(super) fn is_in_progress(&self) -> bool {
        !self.in_progress.is_empty()
    }

    pub(crate) fn waits_for(&self, ticket: Ticket) -> bool {
        self.in_progress.iter().any(|one| one.ticket == ticket)
    }

    /// Queues `host` for re-resolution, unless it is already queued or in progress.
    pub(super) fn want(&mut self, host: String) {
        let is_under_way = self.in_progress.iter().any(|one| one.host == host);
        if !is_under_way && !self.hosts.contains(&host) {
            self.hosts.push_back(host);
        }
    }

    /// Returns the next hostname to re-resolve, if one is due. A lookup starts beside another only
    /// once that has shown that it does not stall the conductor.
    pub(crate) fn next(&mut self, now_ns: i64) -> Option<String> {
        let is_young = |one: &PendingLookup| now_ns - one.requested_ns < MAX_SLEEP_NS;
        if now_ns < self.next_ns
            || self.in_progress.len() >= IN_PROGRESS_MAX
            || self.in_progress.iter().any(is_young)
        {
            return None;
        }
        self.pauses.retain(|(_, until_ns)| now_ns < *until_ns);
        let is_due = |host: &String| self.pauses.iter().all(|(paused, _)| paused != host);
        let at = self.hosts.iter().position(is_due)?;
        self.hosts.remove(at)
    }

    pub(crate) fn begin(&mut self, host: String, ticket: Ticket, now_ns: i64) {
        self.in_progress
            .push(PendingLookup::new(host, ticket, now_ns));
    }

    /// Returns the hostname and the result of a re-resolution that has ended, if there is one.
    pub(crate) fn poll(
        &mut self,
        completions: &mut Completions,
        now_ns: i64,
    ) -> Option<(String, Outcome)> {
        for one in &mut self.in_progress {
            let stall_ns = one.stall_by(now_ns);
            if stall_ns > one.stall_ns.max(LONG_STALL_NS) {
                self.next_ns = now_ns + FREE_SHARE * stall_ns;
            }
            (one.stall_ns, one.turn_ns) = (stall_ns, now_ns);
        }
        let mut all = self.in_progress.iter().enumerate();
        let (at, outcome) = all.find_map(|(at, one)| Some((at, completions.take(one.ticket)?)))?;
        let ended = self.in_progress.remove(at);
        self.took(ended.requested_ns, now_ns);
        self.pauses
            .push((ended.host.clone(), ended.next_after(now_ns)));
        Some((ended.host, outcome))
    }

    /// Records the duration of a finished lookup.
    pub(super) fn took(&mut self, requested_ns: i64, now_ns: i64) {
        self.time.start(requested_ns);
        self.time.measure(now_ns);
    }

    /// Marks a lookup as abandoned, so that its result is ignored.
    pub(crate) fn give_up(&mut self, ticket: Ticket) {
        self.given_up.push(ticket);
    }

    /// Returns whether `ticket` belongs to an abandoned lookup, and forgets the ticket.
    pub(crate) fn was_given_up(&mut self, ticket: Ticket) -> bool {
        let at = self.given_up.iter().position(|one| *one == ticket);
        at.map(|at| self.given_up.swap_remove(at)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{io::BlockingOp, testing::held::HeldQueues};

    use super::*;

    const MS: i64 = 1_000_000;

    fn begun() -> PendingLookup {
        let mut held_io = HeldQueues::new();
        let host = "peer.test".to_owned();
        let ticket = held_io
            .blocking_ops
            .ask(BlockingOp::Resolve { host })
            .unwrap();
        PendingLookup::new("peer.test".to_owned(), ticket, 0)
    }

    #[test]
    fn after_a_slow_lookup_the_next_one_waits_as_long_as_it_took() {
        let mut in_progress = begun();
        for turn in 1..500 {
            let now_ns = turn * MAX_SLEEP_NS;
            in_progress.stall_ns = in_progress.stall_by(now_ns);
            in_progress.turn_ns = now_ns;
        }
        assert_eq!(in_progress.next_after(5_000 * MS), 10_000 * MS);
    }

    /// If the driver runs on a single thread, a lookup stalls the driver and all of its clients.
    /// After such a stall of 5 s, the next lookup must wait for minutes.
    #[test]
    fn a_lookup_that_stalls_the_driver_is_not_repeated_for_minutes() {
        let next_ns = begun().next_after(5_000 * MS);
        assert!(next_ns > 400 * 1_000 * MS, "{next_ns}");
    }
}
