//! The conductor's work for streams in each duty cycle: publisher limits, cleaning, gap detection
//! and receiver windows. Only the streams that have changed are visited.

use taranis_runtime::scheduler::{Depth, Probe};

use crate::driver::{
    Receiver, Sender,
    agenda::{Agenda, Next, Watches},
    notifications::{Notifications, Notifier},
};

/// The interval at which idle streams are polled for changes, one stream at a time. Polling can be
/// this slow, because a publisher's or sender's window lasts for many messages.
const SWEEP_NS: i64 = 4_096;
/// The interval at which brief cycles poll the positions that clients write. They see the
/// notifications of the sender and the receiver at once.
const WATCH_INTERVAL_NS: i64 = 50_000;

/// The schedule of which images, network publications and IPC publications the conductor visits.
/// One `Agenda` serves all three kinds, because their ids never collide.
#[derive(Debug)]
pub(crate) struct Visits {
    agenda: Agenda,
    sender: Notifications,
    receiver: Notifications,
    next_watch_ns: i64,
}

impl Visits {
    pub(crate) fn new(sender: &Sender, receiver: &Receiver) -> Self {
        Self {
            agenda: Agenda::new(Some(SWEEP_NS)),
            sender: sender.notifications().clone(),
            receiver: receiver.notifications().clone(),
            next_watch_ns: i64::MIN,
        }
    }

    /// Returns the notifiers about a publication: the sender's, and the conductor's.
    pub(super) fn publication_notifiers(&self, id: i64) -> (Notifier, Notifier) {
        (
            self.sender.notifier(id),
            self.agenda.notifications().notifier(id),
        )
    }

    /// Returns the notifiers about an image: the receiver's, and the conductor's.
    pub(super) fn image_notifiers(&self, id: i64) -> (Notifier, Notifier) {
        (
            self.receiver.notifier(id),
            self.agenda.notifications().notifier(id),
        )
    }

    pub(crate) fn add(&mut self, id: i64) {
        self.agenda.add(id);
    }

    pub(crate) fn remove(&mut self, id: i64) {
        self.agenda.remove(id);
    }

    /// Schedules a visit to a stream. The conductor must call this whenever it changes a stream's
    /// subscribers, window or state, because no periodic visit makes up for it.
    pub(crate) fn wake(&mut self, id: i64) {
        self.agenda.wake(id);
    }

    pub(crate) fn has_work(&mut self, probe: Probe) -> bool {
        let now_ns = probe.now.mono_ns;
        if probe.depth == Depth::Brief && now_ns < self.next_watch_ns {
            return self.agenda.poll_unwatched(now_ns);
        }
        self.next_watch_ns = now_ns + WATCH_INTERVAL_NS;
        self.agenda.poll(probe)
    }

    /// Returns the time by which the conductor must run again for the visits.
    pub(crate) fn deadline_ns(&self) -> i64 {
        if self.agenda.has_backlog() {
            return i64::MIN;
        }
        self.agenda.next_deadline_ns().unwrap_or(i64::MAX)
    }

    /// Makes the visits that are due, and returns the work count. `visit` returns `None` for an
    /// unknown stream.
    pub(crate) fn run(
        &mut self,
        probe: Probe,
        mut visit: impl FnMut(i64, &mut Watches) -> Option<Visited>,
    ) -> usize {
        let mut work = 0;
        for _ in 0..self.agenda.begin_visits(probe) {
            self.agenda.visit_next(|id, watches| {
                let Some(visited) = visit(id, watches) else {
                    return Next::Gone;
                };
                work += visited.work;
                if visited.work > 0 || visited.is_unwatched {
                    Next::Busy
                } else {
                    visited.due_ns.map_or(Next::Rest, Next::RestUntil)
                }
            });
        }
        work
    }
}

/// The result of the conductor's work on one stream in one duty cycle.
#[derive(Debug, Default)]
pub(crate) struct Visited {
    pub(crate) work: usize,
    /// The position up to which the log is written, or 0 if the stream has ended.
    pub(crate) position: i64,
    /// The time at which an image must next report its gap or grow its window.
    pub(crate) due_ns: Option<i64>,
    /// Whether the stream can change without a notification or a write to a polled counter, so that
    /// it needs a visit in every duty cycle.
    pub(super) is_unwatched: bool,
}
