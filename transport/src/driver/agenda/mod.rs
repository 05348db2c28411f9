//! The agenda of a driver agent, which selects the streams that a duty cycle visits, so that idle
//! streams cost almost nothing.
//!
//! After a visit, a stream either stays busy or rests until one of these wakes it:
//!
//! | Source | Used for | Checked |
//! |---|---|---|
//! | [`Agenda::wake`] | The agent's own datagrams, completions and commands | At once |
//! | [`Notifications`] | State that another agent of the driver writes | In each cycle, with one load |
//! | A deadline | Heartbeats and status messages | In each cycle, with one comparison |
//! | [`Watches`] | Words that clients write: log tails and subscriber positions | See below |
//!
//! Streams whose words changed recently are polled in each cycle. After that, a Taranis publisher is
//! asked to send a notification instead. The remaining streams are swept at a fixed rate per stream,
//! and all of them before the thread parks.
//!
//! The conductor's streams declare their window. A position that moves by a small part of it, as
//! with a single short message, causes a visit only within a millisecond or before the thread parks.

#[cfg(test)]
mod tests;
mod watches;

use std::{
    cmp::Reverse,
    collections::{BTreeSet, BinaryHeap, VecDeque},
};

use taranis_runtime::{
    idmap::IdMap,
    scheduler::{Depth, Probe},
};

pub(crate) use self::watches::{Watches, crosses_stride};
use super::notifications::{Notifications, bit_of};

/// The usual number of housekeeping visits per duty cycle. Those are the visits that an expired deadline
/// causes. The limit keeps them from delaying streams that have data.
const BACKLOG_SLICE: usize = 4;
/// A longer backlog gets one visit per duty cycle for this many of its streams, so that it does not
/// fall behind.
const BACKLOG_PER_VISIT: usize = 256;
/// The number of streams that may be polled in each cycle, however long they have been idle.
const ALWAYS_POLLED: usize = 2;
/// The idle time after which a stream is no longer polled in each cycle, but only by the slower
/// sweep. This applies only beyond `ALWAYS_POLLED` streams.
const RECENT_NS: i64 = 100_000_000;
/// The longest time for which a busy thread ignores a change that is not urgent.
const DEFERRAL_NS: i64 = 1_000_000;
/// How long a stream is still polled after a notification was requested. A write that missed the
/// request is visible long before then.
const NOTICE_GRACE_NS: i64 = 1_000_000;
/// The number of streams that a quick check may always sweep. It is small, so that the sweep after a
/// long system call does not delay a message.
const SWEEP_SLICE: usize = 16;
/// After a long time between two checks, a quick check may sweep one stream for each such interval.
/// Polling a stream takes a small part of it, so that catching up never makes the next check late.
const CATCH_UP_NS: i64 = 512;

/// How the agenda finds out that a stream's watched words have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Polling {
    /// The sweep polls them.
    Swept,
    /// Each cycle polls them. They last changed at this time.
    Recent(i64),
    /// Each cycle polls them until this time, because a notification has just been requested.
    Requested(i64),
    /// Their writer sends a notification.
    Notified,
}

/// When a stream needs its next visit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The stream needs a visit in the next duty cycle.
    Busy,
    /// The stream needs a visit when something wakes it, and otherwise in the next duty cycle that
    /// is not brief.
    Soon,
    /// The stream must be visited first in the next duty cycle. The caller must end this cycle's
    /// visits.
    First,
    /// The stream needs no visit until something wakes it.
    Rest,
    /// The stream needs a visit when something wakes it, or at this time at the latest.
    RestUntil(i64),
    /// The stream no longer exists.
    Gone,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each flag mirrors one queue")]
struct Entry {
    id: i64,
    watches: Watches,
    /// The earliest time for which this stream has requested a visit, or `i64::MAX` if there is
    /// none. Its items in the deadline heap with any other time are stale.
    deadline_ns: i64,
    polling: Polling,
    is_busy: bool,
    is_soon: bool,
    is_in_backlog: bool,
}

/// Selects the streams that need a visit.
#[derive(Debug, Default)]
pub(crate) struct Agenda {
    entries: Vec<Entry>,
    /// Each stream's index in `entries`.
    indexes: IdMap<usize>,
    /// The streams to visit in the next duty cycle.
    busy: VecDeque<i64>,
    /// The streams to visit in the next duty cycle that is not brief.
    soon: Vec<i64>,
    /// The streams that wait for a housekeeping visit, because of an expired deadline.
    backlog: VecDeque<i64>,
    deadlines: BinaryHeap<Reverse<(i64, i64)>>,
    notifications: Notifications,
    /// Each stream's notification bit and id.
    by_bit: BTreeSet<(usize, i64)>,
    /// The indexes of the streams that are polled in each cycle.
    recent: Vec<usize>,
    /// The time between polls of two idle streams in the sweep, or `None` to disable the sweep
    /// because the streams watch no words.
    sweep_ns_per_stream: Option<i64>,
    swept_ns: i64,
    sweep_index: usize,
    /// The time until which quick checks look only for urgent changes.
    deferred_until_ns: i64,
    /// The number of streams that are `Polling::Notified`.
    notified: usize,
    /// The time of the last poll.
    now_ns: i64,
    /// The depth of the last poll, if it found work for a duty cycle that has not begun yet.
    polled: Option<Depth>,
}

impl Agenda {
    /// Creates an agenda whose sweep polls one idle stream every `sweep_ns_per_stream`.
    pub(crate) fn new(sweep_ns_per_stream: Option<i64>) -> Self {
        Self {
            sweep_ns_per_stream,
            deferred_until_ns: i64::MIN,
            ..Self::default()
        }
    }

    pub(crate) fn notifications(&self) -> &Notifications {
        &self.notifications
    }

    pub(crate) fn set_notifications(&mut self, notifications: Notifications) {
        self.notifications = notifications;
    }

    /// Adds a stream, which is visited in the next duty cycle. A known stream is left as it is.
    pub(crate) fn add(&mut self, id: i64) {
        if self.indexes.contains_key(id) {
            return;
        }
        self.indexes.insert(id, self.entries.len());
        self.by_bit.insert((bit_of(id), id));
        self.entries.push(Entry {
            id,
            watches: Watches::default(),
            deadline_ns: i64::MAX,
            polling: Polling::Swept,
            is_busy: false,
            is_soon: false,
            is_in_backlog: false,
        });
        // Reserving here keeps the data path from allocating.
        let count = self.entries.len();
        self.busy.reserve(count);
        self.soon.reserve(count);
        self.backlog.reserve(count);
        self.recent.reserve(count);
        self.deadlines.reserve(2 * count);
        self.wake(id);
    }

    /// Removes a stream, and releases the memory that it watches.
    pub(crate) fn remove(&mut self, id: i64) {
        let Some(index) = self.indexes.remove(id) else {
            return;
        };
        self.by_bit.remove(&(bit_of(id), id));
        let removed = self.entries.swap_remove(index);
        self.notified -= usize::from(removed.polling == Polling::Notified);
        self.recent.retain(|recent| *recent != index);
        if let Some(moved) = self.entries.get(index) {
            self.indexes.insert(moved.id, index);
            let last = self.entries.len();
            if let Some(recent) = self.recent.iter_mut().find(|recent| **recent == last) {
                *recent = index;
            }
        }
    }

    /// Schedules a visit to a stream in the next duty cycle.
    pub(crate) fn wake(&mut self, id: i64) {
        if let Some(index) = self.indexes.get(id) {
            self.entries[*index].make_busy(&mut self.busy);
        }
    }

    /// Schedules a visit to a stream in the next duty cycle that is not brief.
    pub(crate) fn wake_soon(&mut self, id: i64) {
        if let Some(index) = self.indexes.get(id) {
            self.entries[*index].make_soon(&mut self.soon);
        }
    }

    /// Like [`Self::poll`], without the watched words.
    #[inline]
    pub(crate) fn poll_unwatched(&mut self, now_ns: i64) -> bool {
        self.poll_notifications();
        self.poll_deadlines(now_ns);
        !self.busy.is_empty() || self.has_backlog()
    }

    /// Checks notifications, deadlines and watched words, and returns whether any stream needs a
    /// visit.
    pub(crate) fn poll(&mut self, probe: Probe) -> bool {
        self.now_ns = probe.now.mono_ns;
        self.poll_notifications();
        self.poll_deadlines(probe.now.mono_ns);
        self.poll_recent(probe);
        while probe.depth != Depth::Brief
            && let Some(id) = self.soon.pop()
        {
            if let Some(index) = self.indexes.get(id) {
                self.entries[*index].is_soon = false;
                self.entries[*index].make_busy(&mut self.busy);
            }
        }
        if let Some(ns_per_stream) = self.sweep_ns_per_stream
            && self.recent.len() + self.notified < self.entries.len()
        {
            self.sweep(probe, ns_per_stream);
        }
        let has_work = !self.busy.is_empty() || self.has_backlog();
        self.polled = has_work.then_some(probe.depth);
        has_work
    }

    /// Returns a time that is no later than the earliest deadline of a resting stream.
    #[inline]
    pub(crate) fn next_deadline_ns(&self) -> Option<i64> {
        self.deadlines.peek().map(|Reverse((due_ns, _))| *due_ns)
    }

    /// Returns whether any stream needs a visit in the next duty cycle.
    pub(crate) fn is_busy(&self) -> bool {
        !self.busy.is_empty()
    }

    /// Returns whether any stream still waits for a housekeeping visit. The thread must not park
    /// until those visits are done.
    #[inline]
    pub(crate) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Collects the streams that need a visit, and returns how many times this duty cycle should
    /// call `visit_next`.
    pub(crate) fn begin_visits(&mut self, probe: Probe) -> usize {
        if self.polled.is_none_or(|depth| depth < probe.depth) {
            self.poll(probe);
        }
        self.polled = None;
        let slice = BACKLOG_SLICE.max(self.backlog.len() / BACKLOG_PER_VISIT);
        for _ in 0..slice.min(self.backlog.len()) {
            let index = self.backlog.pop_front().and_then(|id| self.indexes.get(id));
            if let Some(entry) = index.map(|index| &mut self.entries[*index]) {
                entry.is_in_backlog = false;
                entry.make_busy(&mut self.busy);
            }
        }
        if probe.depth == Depth::Audit {
            for entry in &mut self.entries {
                entry.make_busy(&mut self.busy);
            }
        }
        self.busy.len()
    }

    /// Visits the stream that has waited longest. A stream that stays busy goes to the end of the
    /// queue, so none starves when a duty cycle stops early.
    pub(crate) fn visit_next(&mut self, visit: impl FnOnce(i64, &mut Watches) -> Next) {
        let index = self.busy.pop_front().and_then(|id| self.indexes.get(id));
        let Some(&index) = index else {
            return;
        };
        let entry = &mut self.entries[index];
        let id = entry.id;
        entry.is_busy = false;
        let next = visit(id, &mut entry.watches);
        let was_notified = entry.polling == Polling::Notified;
        if entry.watches.end_visit() || was_notified && !entry.watches.awaits_notice() {
            if was_notified || entry.polling == Polling::Swept {
                self.recent.push(index);
            }
            self.notified -= usize::from(was_notified);
            entry.polling = Polling::Recent(self.now_ns);
        }
        match next {
            Next::Busy => entry.make_busy(&mut self.busy),
            Next::Soon => entry.make_soon(&mut self.soon),
            Next::First => {
                entry.is_busy = true;
                self.busy.push_front(id);
            }
            // Only an earlier deadline is pushed onto the heap. If the new one is later, the old
            // one causes an early visit, which does no harm.
            Next::RestUntil(due_ns) if due_ns < entry.deadline_ns => {
                entry.deadline_ns = due_ns;
                self.deadlines.push(Reverse((due_ns, id)));
            }
            Next::RestUntil(_) | Next::Rest => {}
            Next::Gone => self.remove(id),
        }
    }

    #[inline]
    fn poll_notifications(&mut self) {
        if self.notifications.has_any() {
            self.take_notifications();
        }
    }

    #[inline(never)]
    fn take_notifications(&mut self) {
        self.notifications.take(|bit| {
            for (_, id) in self.by_bit.range((bit, i64::MIN)..=(bit, i64::MAX)) {
                if let Some(index) = self.indexes.get(*id) {
                    self.entries[*index].make_busy(&mut self.busy);
                }
            }
        });
    }

    #[inline]
    fn poll_deadlines(&mut self, now_ns: i64) {
        if self
            .next_deadline_ns()
            .is_some_and(|due_ns| due_ns <= now_ns)
        {
            self.expire_deadlines(now_ns);
        }
    }

    #[cold]
    fn expire_deadlines(&mut self, now_ns: i64) {
        while let Some(&Reverse((due_ns, id))) = self.deadlines.peek()
            && due_ns <= now_ns
        {
            self.deadlines.pop();
            let entry = self.indexes.get(id).map(|index| &mut self.entries[*index]);
            if let Some(entry) = entry.filter(|entry| entry.deadline_ns == due_ns) {
                entry.deadline_ns = i64::MAX;
                entry.postpone(&mut self.backlog);
            }
        }
    }

    fn poll_recent(&mut self, probe: Probe) {
        let now_ns = probe.now.mono_ns;
        let defers = probe.depth <= Depth::Quick && now_ns < self.deferred_until_ns;
        if !defers {
            self.deferred_until_ns = now_ns + DEFERRAL_NS;
        }
        let mut at = 0;
        while let Some(index) = self.recent.get(at) {
            let entry = &mut self.entries[*index];
            let needs_visit = match defers {
                true => entry.watches.are_urgent(),
                false => entry.watches.have_changed(),
            };
            if needs_visit {
                entry.polling = Polling::Recent(now_ns);
                entry.make_busy(&mut self.busy);
            } else if self.recent.len() > ALWAYS_POLLED {
                entry.polling = entry.polling_when_idle(now_ns);
                if matches!(entry.polling, Polling::Swept | Polling::Notified) {
                    self.notified += usize::from(entry.polling == Polling::Notified);
                    self.recent.swap_remove(at);
                    continue;
                }
            }
            at += 1;
        }
    }

    fn sweep(&mut self, probe: Probe, ns_per_stream: i64) {
        let (now_ns, count) = (probe.now.mono_ns, self.entries.len());
        let elapsed_ns = (now_ns - self.swept_ns).max(0);
        let due = match probe.depth {
            Depth::Brief | Depth::Quick if elapsed_ns < ns_per_stream => return,
            Depth::Brief | Depth::Quick => {
                let limit = SWEEP_SLICE.max((elapsed_ns / CATCH_UP_NS) as usize);
                limit.min((elapsed_ns / ns_per_stream) as usize)
            }
            _ => count,
        };
        self.swept_ns = now_ns;
        for _ in 0..count.min(due) {
            self.sweep_index += 1;
            if self.sweep_index >= count {
                self.sweep_index = 0;
            }
            let entry = &mut self.entries[self.sweep_index];
            if entry.polling != Polling::Swept {
                continue;
            }
            let has_changed = entry.watches.have_changed();
            if has_changed {
                entry.make_busy(&mut self.busy);
            }
            if has_changed || self.recent.len() < ALWAYS_POLLED {
                entry.polling = Polling::Recent(now_ns);
            } else if entry.watches.request_notice() {
                entry.polling = Polling::Requested(now_ns + NOTICE_GRACE_NS);
            } else {
                continue;
            }
            self.recent.push(self.sweep_index);
        }
    }
}

impl Entry {
    /// Returns how a stream that is polled in each cycle, and has not changed, is polled from now on.
    fn polling_when_idle(&self, now_ns: i64) -> Polling {
        match self.polling {
            Polling::Recent(changed_ns) if now_ns - changed_ns > RECENT_NS => {
                match self.watches.request_notice() {
                    true => Polling::Requested(now_ns + NOTICE_GRACE_NS),
                    false => Polling::Swept,
                }
            }
            Polling::Requested(until_ns) if now_ns >= until_ns => {
                match self.watches.awaits_notice() {
                    true => Polling::Notified,
                    false => Polling::Recent(now_ns),
                }
            }
            polling => polling,
        }
    }

    fn make_busy(&mut self, busy: &mut VecDeque<i64>) {
        if !self.is_busy {
            self.is_busy = true;
            busy.push_back(self.id);
        }
    }

    fn make_soon(&mut self, soon: &mut Vec<i64>) {
        if !std::mem::replace(&mut self.is_soon, true) {
            soon.push(self.id);
        }
    }

    fn postpone(&mut self, backlog: &mut VecDeque<i64>) {
        if !self.is_in_backlog {
            self.is_in_backlog = true;
            backlog.push_back(self.id);
        }
    }
}
