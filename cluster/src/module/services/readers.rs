//! Follows how far each service has read the log, through its subscriber position counter.

use taranis_runtime::mem::counters::{CountersReader, ReadableCounter};

use super::replays::subscribers;

/// The pause after a search in vain, unless a service joins a log. An election would otherwise search in
/// each duty cycle.
const INTERVAL_NS: i64 = 5_000_000;

/// The counter with which each service was last seen reading the log, by service id.
#[derive(Debug)]
pub(super) struct Readers {
    /// The stream ids of the live log and of its replays.
    streams: [i32; 2],
    counters: Vec<Option<ReadableCounter>>,
    next_search_ns: i64,
    /// The number of services that had yet to join at the last call of [`Self::find`].
    unjoined: usize,
}

impl Readers {
    pub(super) fn new(service_count: usize, streams: [i32; 2]) -> Self {
        let counters = (0..service_count).map(|_| None).collect();
        Self {
            streams,
            counters,
            next_search_ns: i64::MIN,
            unjoined: 0,
        }
    }

    /// Looks for the counters of the services that have left a log. Only that scans all counters.
    pub(super) fn find(
        &mut self,
        all: &CountersReader,
        clients: impl Iterator<Item = Option<i64>>,
        unjoined: usize,
        now_ns: i64,
    ) {
        if unjoined < std::mem::replace(&mut self.unjoined, unjoined) {
            self.next_search_ns = i64::MIN;
        }
        if now_ns < self.next_search_ns {
            return;
        }
        for (known, client_id) in self.counters.iter_mut().zip(clients) {
            if known.as_ref().is_some_and(ReadableCounter::is_alive) {
                continue;
            }
            let its = subscribers(all).filter(|((_, stream_id), counter)| {
                self.streams.contains(stream_id) && Some(counter.owner_id()) == client_id
            });
            let slowest = its.min_by_key(|(_, counter)| counter.value());
            let found = slowest.and_then(|(_, counter)| all.readable(counter.id()));
            if found.is_none() {
                self.next_search_ns = now_ns.saturating_add(INTERVAL_NS);
            }
            *known = found.or_else(|| known.take());
        }
    }

    /// Returns the lowest position, up to `committed`, of the services that have joined the current log. It is
    /// `None` if none has, or if one does not read that log now. A service that was never found does not count,
    /// because its driver may not name the owners of counters.
    pub(super) fn least_position(
        &self,
        committed: i64,
        has_joined: impl Fn(i32) -> bool,
    ) -> Option<i64> {
        let services = (0..).zip(&self.counters);
        let mut joined = services.filter(|(id, _)| has_joined(*id)).peekable();
        if joined.peek().is_none() && !self.counters.is_empty() {
            return None;
        }
        let mut found = joined.filter_map(|(_, counter)| counter.as_ref());
        found.try_fold(committed, |least, it| Some(least.min(it.get_if_alive()?)))
    }

    /// Returns each service's id, and its position if it reads a log.
    pub(super) fn positions(&self) -> impl Iterator<Item = (i32, Option<i64>)> {
        let position = |it: &Option<ReadableCounter>| it.as_ref()?.get_if_alive();
        (0..).zip(self.counters.iter().map(position))
    }
}
