//! The conductor's work for streams in each duty cycle: publisher limits, cleaning, gap detection
//! and receiver windows. Only the streams that have changed are visited.

use taranis_runtime::scheduler::Probe;

use super::core::ConductorTables;
use crate::driver::{
    Receiver, Sender,
    agenda::{Agenda, Next, Watches},
    notifications::Notifications,
};

/// The interval at which idle streams are polled for changes, one stream at a time. Polling can be
/// this slow, because a publisher's or sender's window lasts for many messages.
const SWEEP_NS: i64 = 512;

/// The schedule of which images, network publications and IPC publications the conductor visits.
/// One `Agenda` serves all three kinds, because their ids never collide.
#[derive(Debug)]
pub(crate) struct Visits(Agenda);

/// The bitmaps through which the driver's agents tell each other which streams have changed, one
/// for each agent that is told.
#[derive(Debug)]
pub(crate) struct AgentNotifications {
    pub(crate) conductor: Notifications,
    pub(crate) sender: Notifications,
    pub(crate) receiver: Notifications,
}

impl AgentNotifications {
    pub(crate) fn of(visits: &Visits, sender: &Sender, receiver: &Receiver) -> Self {
        Self {
            conductor: visits.0.notifications().clone(),
            sender: sender.notifications().clone(),
            receiver: receiver.notifications().clone(),
        }
    }
}

impl Visits {
    pub(crate) fn new() -> Self {
        Self(Agenda::new(Some(SWEEP_NS)))
    }

    /// Adds any new streams, and schedules a visit to every stream, because a command, an event or
    /// a timeout may have changed any of them.
    pub(super) fn on_tables_changed(&mut self, core: &ConductorTables) {
        let publications = core.network.keys().chain(core.ipc.keys());
        for id in core.images.keys().chain(publications) {
            self.0.add(id);
        }
        self.0.wake_all();
    }

    pub(super) fn has_work(&mut self, probe: Probe) -> bool {
        self.0.poll(probe)
    }

    /// Makes the visits that are due. Returns the work count, and the time at which the conductor
    /// must run again, if there is one.
    pub(super) fn run(&mut self, core: &mut ConductorTables, probe: Probe) -> (usize, Option<i64>) {
        let mut total = Visited::default();
        for _ in 0..self.0.begin_visits(probe) {
            self.0.visit_next(|id, watches| {
                let Some(visited) = visit(core, id, watches) else {
                    return Next::Gone;
                };
                total.work += visited.work;
                total.due_ns = total.due_ns.into_iter().chain(visited.due_ns).min();
                if visited.work > 0 || visited.due_ns.is_some() || visited.is_unwatched {
                    Next::Busy
                } else {
                    Next::Rest
                }
            });
        }
        let backlog_ns = self.0.has_backlog().then_some(probe.now.mono_ns);
        (total.work, backlog_ns.or(total.due_ns))
    }
}

/// The result of the conductor's work on one stream in one duty cycle.
#[derive(Debug, Default)]
pub(super) struct Visited {
    pub(super) work: usize,
    /// The time at which an image's gap must next be reported, if it has one.
    pub(super) due_ns: Option<i64>,
    /// Whether the stream can change without a notification or a write to a polled counter, so that
    /// it needs a visit in every duty cycle.
    pub(super) is_unwatched: bool,
}

fn visit(core: &mut ConductorTables, id: i64, watches: &mut Watches) -> Option<Visited> {
    if let Some(image) = core.images.get_mut(id) {
        Some(image.visit(watches, core.now, &mut core.rng, &mut core.loss_report))
    } else if let Some(publication) = core.network.get_mut(id) {
        Some(publication.visit(watches))
    } else {
        Some(core.ipc.get_mut(id)?.visit(watches))
    }
}
