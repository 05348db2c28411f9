//! The timers that services have scheduled (09 §8).
//!
//! Every member holds all timers. The leader appends a `TimerEvent` for each timer that is due.
//! Every member, including the leader, removes the timer when that event is in the log.
//!
//! Services read the log later than the consensus module, so a service's request may predate an
//! event that the module has already seen. Each request is therefore checked against the timer
//! events that the services have not read yet.

mod queue;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use taranis_runtime::idmap::IdMap;

use queue::Queue;

/// The timers of all services of a member, which share their correlation ids.
///
/// Scheduling, cancelling and firing are O(log n). Deadlines and timestamps are in the cluster's unit of time.
#[derive(Clone, Debug, Default)]
pub struct Timers {
    pending: Queue,
    /// The last event of a correlation id, while there may be services that have not read it.
    fired: IdMap<Fired>,
    /// Those events, as they are in the log.
    events: VecDeque<Event>,
}

#[derive(Clone, Copy, Debug)]
struct Fired {
    /// Behind the event.
    position: i64,
    timestamp: i64,
    /// Deadline of the timer that it was of, unless that was moved or cancelled since.
    deadline: Option<i64>,
    /// Events up to this one that came before the timer was scheduled here.
    early: u32,
}

#[derive(Clone, Copy, Debug)]
struct Event {
    position: i64,
    correlation_id: i64,
    /// What was known of that id before.
    before: Option<Fired>,
}

impl Timers {
    /// A service schedules a timer, or moves the one of that id. It was at that position of the log then, if that is known.
    pub fn schedule(&mut self, correlation_id: i64, deadline: i64, asked_at: Option<i64>) {
        if let Some(fired) = self.fired.get_mut(correlation_id) {
            if fired.take(deadline, asked_at) {
                fired.deadline = Some(deadline);
                self.pending.remove(correlation_id);
                return;
            }
            fired.deadline = None;
            fired.early = 0;
        }
        self.pending.set(correlation_id, deadline);
    }

    /// A service cancels a timer; whether there was one.
    pub fn cancel(&mut self, correlation_id: i64) -> bool {
        if let Some(fired) = self.fired.get_mut(correlation_id) {
            fired.deadline = None;
        }
        self.pending.remove(correlation_id).is_some()
    }

    /// A snapshot has a timer.
    pub fn load(&mut self, correlation_id: i64, deadline: i64) {
        self.pending.set(correlation_id, deadline);
    }

    /// Correlation id and deadline of all that are pending, as a snapshot holds them: in the order in which they fire, which is the same on all members.
    pub fn pending(&self) -> impl Iterator<Item = (i64, i64)> + use<> {
        let timers = self.pending.in_order();
        timers.map(|(deadline, correlation_id)| (correlation_id, deadline))
    }

    /// How many are pending.
    pub fn len(&self) -> usize {
        self.pending.len()
    }

    /// Whether none is.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The earliest deadline.
    pub fn next_deadline(&self) -> Option<i64> {
        self.pending.first().map(|(deadline, _)| deadline)
    }

    /// The first timer whose deadline has come. It stays until [`Self::on_event`].
    pub fn next_due(&self, timestamp: i64) -> Option<i64> {
        let (deadline, correlation_id) = self.pending.first()?;
        (deadline <= timestamp).then_some(correlation_id)
    }

    /// The log has the event of a timer, which this member has appended or read; `position` is behind it.
    pub fn on_event(&mut self, correlation_id: i64, timestamp: i64, position: i64) {
        let before = self.fired.get(correlation_id).copied();
        if before.is_some_and(|fired| fired.position >= position) {
            return;
        }
        let deadline = self.pending.deadline(correlation_id);
        // One that was moved while it fired is still to come.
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

    /// An election begins, from a position of the log: events above it may never have been, and their timers are pending again.
    pub fn take_back(&mut self, log_position: i64) {
        while self
            .events
            .back()
            .is_some_and(|event| event.position > log_position)
            && let Some(event) = self.events.pop_back()
        {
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

    /// All that services have asked for up to a position of the log has come here: nothing will be held against the events up to there.
    pub fn forget(&mut self, log_position: i64) {
        while self
            .events
            .front()
            .is_some_and(|event| event.position <= log_position)
            && let Some(event) = self.events.pop_front()
        {
            let last = self.fired.get(event.correlation_id);
            if last.is_some_and(|fired| fired.position == event.position) {
                self.fired.remove(event.correlation_id);
            }
        }
    }

    /// Events that are kept for services that may not have read them.
    pub fn unread_events(&self) -> usize {
        self.events.len()
    }
}

impl Fired {
    /// Whether a timer has fired before it was scheduled here. Of Aeron's services it is not known where they were when they scheduled it: then each event that
    /// came too early stands for one.
    fn take(&mut self, deadline: i64, asked_at: Option<i64>) -> bool {
        if deadline > self.timestamp {
            return false;
        }
        match asked_at {
            Some(asked_at) => asked_at < self.position,
            None => match self.early.checked_sub(1) {
                Some(left) => {
                    self.early = left;
                    true
                }
                None => false,
            },
        }
    }
}
