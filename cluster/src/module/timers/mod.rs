//! The timers that services have scheduled (09 §8).
//!
//! Every member holds all timers. The leader appends a `TimerEvent` for each timer that is due.
//! Every member, including the leader, removes the timer when that event is in the log.
//!
//! Services read the log later than the consensus module, so a service's request may predate an
//! event that the module has already seen. Each request is therefore checked against the timer
//! events that the services have not read yet.

pub(super) mod cluster_clock;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use taranis_runtime::idmap::IdMap;

use queue::Queue;

/// The timers of all services of a member. The services share one space of correlation ids.
///
/// Scheduling, cancelling and firing are O(log n). Deadlines and timestamps are in the cluster's
/// time unit.
#[derive(Clone, Debug, Default)]
pub struct Timers {
    pending: Queue,
    /// The latest timer event for each correlation id, kept while a service may not have read it.
    fired: IdMap<Fired>,
    /// The timer events that a service may not have read, in log order.
    events: VecDeque<Event>,
}

#[derive(Clone, Copy, Debug)]
struct Fired {
    /// The log position after the event.
    position: i64,
    timestamp: i64,
    /// The deadline of the timer that fired, unless it has since been rescheduled or cancelled.
    deadline: Option<i64>,
    /// The number of events for this id that arrived before the timer was scheduled on this member.
    early: u32,
}

#[derive(Clone, Copy, Debug)]
struct Event {
    position: i64,
    correlation_id: i64,
    /// The previous entry in `fired` for this id, which a rollback restores.
    before: Option<Fired>,
}

impl Timers {
    /// Schedules a timer, or reschedules the timer with this id. `requested_at` is the service's
    /// log position when it made the request, if known.
    pub fn schedule(&mut self, correlation_id: i64, deadline: i64, requested_at: Option<i64>) {
        if let Some(fired) = self.fired.get_mut(correlation_id) {
            if fired.take(deadline, requested_at) {
                fired.deadline = Some(deadline);
                self.pending.remove(correlation_id);
                return;
            }
            fired.deadline = None;
            fired.early = 0;
        }
        self.pending.set(correlation_id, deadline);
    }

    /// Cancels a timer, and returns whether it was pending.
    pub fn cancel(&mut self, correlation_id: i64) -> bool {
        if let Some(fired) = self.fired.get_mut(correlation_id) {
            fired.deadline = None;
        }
        self.pending.remove(correlation_id).is_some()
    }

    /// Loads a timer from a snapshot.
    pub fn load(&mut self, correlation_id: i64, deadline: i64) {
        self.pending.set(correlation_id, deadline);
    }

    /// Returns the correlation id and deadline of each pending timer, for a snapshot. They are in
    /// firing order, which is the same on all members.
    pub fn pending(&self) -> impl Iterator<Item = (i64, i64)> + use<> {
        let timers = self.pending.in_order();
        timers.map(|(deadline, correlation_id)| (correlation_id, deadline))
    }

    /// Returns the number of pending timers.
    pub fn len(&self) -> usize {
        self.pending.len()
    }

    /// Returns whether no timer is pending.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the earliest deadline.
    pub(crate) fn next_deadline(&self) -> Option<i64> {
        self.pending.first().map(|(deadline, _)| deadline)
    }

    /// Returns the correlation id of the first timer that is due at `timestamp`. The timer stays
    /// pending until [`Self::on_event`].
    pub fn next_due(&self, timestamp: i64) -> Option<i64> {
        let (deadline, correlation_id) = self.pending.first()?;
        (deadline <= timestamp).then_some(correlation_id)
    }

    /// Applies a timer event that this member has appended to the log or read from it. `position`
    /// is the log position after the event.
    pub fn on_event(&mut self, correlation_id: i64, timestamp: i64, position: i64) {
        let before = self.fired.get(correlation_id).copied();
        if before.is_some_and(|fired| fired.position >= position) {
            return;
        }
        let deadline = self.pending.deadline(correlation_id);
        // A timer that was rescheduled to a later deadline while it fired stays pending.
        let is_due = deadline.is_some_and(|deadline| deadline <= timestamp);
        if is_due {
            self.pending.remove(correlation_id);
        }
        let early = match deadline {
            Some(_) => 0,
            None => before.map_or(0, |fired| fired.early).saturating_add(1),
        };
        let fired = Fired {
            position,
            timestamp,
            deadline: deadline.filter(|_| is_due),
            early,
        };
        self.fired.insert(correlation_id, fired);
        self.events.push_back(Event {
            position,
            correlation_id,
            before,
        });
    }

    /// Rolls back to `log_position` when an election begins. Later events may be lost, so their
    /// timers become pending again.
    pub fn take_back(&mut self, log_position: i64) {
        while let Some(&event) = self.events.back()
            && event.position > log_position
        {
            self.events.pop_back();
            let id = event.correlation_id;
            let lost = match event.before {
                Some(before) => self.fired.insert(id, before),
                None => self.fired.remove(id),
            };
            if let Some(deadline) = lost.and_then(|fired| fired.deadline) {
                self.pending.set(id, deadline);
            }
        }
    }

    /// Drops the events up to `log_position`. Call it once all requests that services made up to
    /// that position have been received, so that none can match those events any more.
    pub fn forget(&mut self, log_position: i64) {
        while let Some(&event) = self.events.front()
            && event.position <= log_position
        {
            self.events.pop_front();
            let last = self.fired.get(event.correlation_id);
            if last.is_some_and(|fired| fired.position == event.position) {
                self.fired.remove(event.correlation_id);
            }
        }
    }

    /// Returns the number of events kept because a service may not have read them.
    pub(crate) fn unread_events(&self) -> usize {
        self.events.len()
    }
}

impl Fired {
    /// Returns whether this event has already fired the timer that a service now schedules. That is
    /// so if the timer was due by then and the request was made before the event.
    ///
    /// Aeron's services do not report their log position (`requested_at` is `None`). For them, each
    /// event that arrived before its timer was scheduled is matched with one request.
    fn take(&mut self, deadline: i64, requested_at: Option<i64>) -> bool {
        if deadline > self.timestamp {
            return false;
        }
        match requested_at {
            Some(requested_at) => requested_at < self.position,
            None if self.early == 0 => false,
            None => {
                self.early -= 1;
                true
            }
        }
    }
}
