//! A priority queue of timers, ordered by deadline and indexed by correlation id.

use std::{cmp::Reverse, collections::BinaryHeap};

use taranis_runtime::idmap::IdMap;

/// The pending timers, ordered by deadline and then by correlation id, so that the order does not
/// depend on the history of operations.
///
/// This is an indexed binary heap. Setting and removing a timer are O(log n), and allocate only
/// when the number of timers exceeds its previous maximum.
#[derive(Clone, Debug, Default)]
pub(super) struct Queue {
    heap: Vec<Entry>,
    /// The heap index of each timer, by ticket. A ticket is a slot number that a timer keeps while
    /// it moves within the heap.
    places: Vec<usize>,
    /// The tickets that are free for reuse.
    vacant: Vec<usize>,
    /// The ticket of each timer, by correlation id.
    tickets: IdMap<usize>,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    deadline: i64,
    correlation_id: i64,
    ticket: usize,
}

impl Entry {
    fn is_before(&self, other: &Self) -> bool {
        (self.deadline, self.correlation_id) < (other.deadline, other.correlation_id)
    }
}

#[expect(
    clippy::indexing_slicing,
    reason = "every entry's ticket indexes `places`, and every stored place is within the heap"
)]
impl Queue {
    pub(super) fn len(&self) -> usize {
        self.heap.len()
    }

    pub(super) fn deadline(&self, correlation_id: i64) -> Option<i64> {
        let ticket = *self.tickets.get(correlation_id)?;
        Some(self.heap[self.places[ticket]].deadline)
    }

    /// Returns the deadline and correlation id of the earliest timer.
    pub(super) fn first(&self) -> Option<(i64, i64)> {
        let first = self.heap.first()?;
        Some((first.deadline, first.correlation_id))
    }

    /// Adds a timer, or changes its deadline.
    pub(super) fn set(&mut self, correlation_id: i64, deadline: i64) {
        if let Some(ticket) = self.tickets.get(correlation_id) {
            let place = self.places[*ticket];
            self.heap[place].deadline = deadline;
            self.settle(place);
            return;
        }
        let place = self.heap.len();
        let ticket = self.vacant.pop().unwrap_or_else(|| {
            self.places.push(place);
            self.places.len() - 1
        });
        self.tickets.insert(correlation_id, ticket);
        self.heap.push(Entry {
            deadline,
            correlation_id,
            ticket,
        });
        self.settle(place);
    }

    /// Removes a timer and returns its deadline.
    pub(super) fn remove(&mut self, correlation_id: i64) -> Option<i64> {
        let ticket = self.tickets.remove(correlation_id)?;
        let place = self.places[ticket];
        self.vacant.push(ticket);
        let removed = self.heap.swap_remove(place);
        if place < self.heap.len() {
            self.settle(place);
        }
        Some(removed.deadline)
    }

    /// Returns the current timers in order. They are sorted lazily, because sorting a million at
    /// once would stall the log.
    pub(super) fn in_order(&self) -> impl Iterator<Item = (i64, i64)> + use<> {
        let timers = self.heap.iter();
        let mut timers: BinaryHeap<_> = timers
            .map(|entry| Reverse((entry.deadline, entry.correlation_id)))
            .collect();
        std::iter::from_fn(move || Some(timers.pop()?.0))
    }

    /// Sifts the entry at index `place` up or down to restore the heap order.
    fn settle(&mut self, mut place: usize) {
        let entry = self.heap[place];
        while place > 0 {
            let parent = (place - 1) / 2;
            if !entry.is_before(&self.heap[parent]) {
                break;
            }
            self.put(place, self.heap[parent]);
            place = parent;
        }
        loop {
            let left = 2 * place + 1;
            let Some(mut child) = self.heap.get(left) else {
                break;
            };
            let mut at = left;
            if let Some(right) = self.heap.get(left + 1)
                && right.is_before(child)
            {
                (child, at) = (right, left + 1);
            }
            if !child.is_before(&entry) {
                break;
            }
            self.put(place, *child);
            place = at;
        }
        self.put(place, entry);
    }

    fn put(&mut self, place: usize, entry: Entry) {
        self.heap[place] = entry;
        self.places[entry.ticket] = place;
    }
}
