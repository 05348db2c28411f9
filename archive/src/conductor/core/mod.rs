//! The components of a running archive conductor, and the duty cycle that dispatches to them.
//!
//! There are two kinds of duty cycle. While only recordings and idle control sessions exist, a duty
//! cycle runs the recorder and the timers that are due. While a request, a replay or a replication
//! is in progress, it runs all components.

mod edits;
mod requests;

use taranis_runtime::{
    clock::Now,
    composite,
    cycle::{Cycle, Queues},
    io::{FileOps, completions},
    readiness::{Readiness, Schedule},
    scheduler::{Depth, Probe},
};
use taranis_transport::client::{Aeron, Subscription};

use super::{
    control_streams::ControlStreams,
    counters::{Counters, Totals},
    health::Health,
    inspector::{Files, Inspector},
    list::Listings,
    recorders::{Recorders, events::Events},
    recordings::Recordings,
    replays::{Replays, tokens::Tokens},
    replications::Replications,
    segments::Segments,
    services::Services,
    sessions::Sessions,
    setup::ArchiveSetup,
    store::CatalogStore,
};
use crate::{
    catalog::{CatalogFile, file::CatalogWriteFailed},
    io_failure::may_be_lost_write,
    worker::SessionsLost,
};

/// An error that stops the archive.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FatalError {
    #[error(transparent)]
    Catalog(#[from] CatalogWriteFailed),
    #[error(transparent)]
    Worker(#[from] SessionsLost),
    /// A member's next snapshot would rely on output that the failure may have lost.
    #[error(
        "a sync of the output stream in recording {0} has failed. Check the disk and start the \
         member, which then publishes that output again"
    )]
    LostOutput(i64),
}

composite! {
    /// The owner of the conductor's components. It dispatches duty cycles here, requests in
    /// `requests.rs`, and queued catalog edits in `edits.rs`.
    pub(crate) struct ConductorState {
        data {
            /// What the components reported after the last duty cycle. While it is busy, the next
            /// one runs them all.
            schedule: Schedule,
            tokens: Tokens,
        }
        control: ControlStreams,
        recordings: Recordings,
        replays: Replays,
        replications: Replications,
        segments: Segments,
        listings: Listings,
        inspector: Option<Inspector>,
        counters: Counters,
        pub(super) services: Services,
    }
}

impl ConductorState {
    pub(super) fn new(
        mut setup: ArchiveSetup,
        aeron: Aeron,
        file: CatalogFile,
        control: Vec<Subscription>,
        events: Option<Events>,
        cycle: &mut Cycle<'_>,
    ) -> Self {
        let now = cycle.now;
        let archive_id = setup.settings.archive_id;
        let archive_id = archive_id.unwrap_or_else(|| aeron.next_correlation_id());
        let counters = Counters::add(
            &aeron,
            archive_id,
            &setup.settings,
            &mut setup.recorder,
            &mut setup.replayer,
        );
        let services = Services {
            context: setup.context,
            settings: setup.settings,
            archive_id,
            has_repairer: setup.integrity.as_ref().is_some_and(|it| it.link.is_open()),
            aeron,
            now,
            store: CatalogStore::new(setup.catalog, file),
            sessions: Sessions::new(setup.access_control, setup.owner),
            health: Health::new(setup.mark, archive_id, now),
        };
        let mut segments = Segments::new(&services.context.dir);
        for repair in setup.recovered.repairs {
            segments.seal_later(repair.recording_id, &services);
        }
        let recorders = Recorders::new(
            setup.recorder,
            setup.progress,
            events,
            setup.mapping,
            setup.zeroing,
        );
        Self {
            inspector: setup.integrity.map(|it| Inspector::new(it, &services)),
            services,
            control: ControlStreams::new(control),
            recordings: Recordings::new(recorders, setup.names, setup.send_hold),
            replays: Replays::new(setup.replayer),
            replications: Replications::default(),
            segments,
            listings: Listings::default(),
            tokens: Tokens::new(setup.token_key, cycle.rng.fork()),
            counters,
            schedule: Schedule {
                is_busy: true,
                ..Schedule::IDLE
            },
        }
    }

    /// Returns whether a duty cycle might find work before the deadline that it has requested.
    pub(super) fn has_work(&mut self, probe: Probe) -> bool {
        self.counters.measure_cycle(probe.now.mono_ns);
        self.recordings.recorders().has_data(probe.now.mono_ns) || self.has_control_work(probe)
    }

    #[inline]
    fn has_control_work(&mut self, probe: Probe) -> bool {
        self.schedule.is_busy || probe.depth != Depth::Brief && self.has_requests(probe)
    }

    /// This is a call of its own, so that a brief cycle does not pay for its stack frame.
    #[inline(never)]
    fn has_requests(&mut self, probe: Probe) -> bool {
        self.has_input(probe)
    }

    /// Takes the recorder's completions, and returns their number. Any others remain in the queue.
    pub(super) fn take_recorder_completions(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let link = self.recordings.recorders_mut().link_mut();
        let Queues { mail, files, .. } = Queues::of(cycle);
        completions::offer(mail, |completion| link.ended(completion, files))
    }

    /// Runs one duty cycle, and returns the work count.
    pub(super) fn turn(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, FatalError> {
        let (probe, now_ns) = (cycle.probe(), cycle.now.mono_ns);
        self.counters.measure_cycle(now_ns);
        let mut work = 0;
        if !cycle.mail.is_empty() || probe.depth == Depth::Audit || self.has_control_work(probe) {
            work += self.turn_all(cycle)?;
        } else {
            work += self.recordings.recorders_mut().turn_recorder(cycle);
            if probe.depth == Depth::Brief {
                return Ok(work);
            }
            if now_ns >= self.schedule.exact_ns {
                work += self.turn_timers(probe);
            }
        }
        if self.schedule.is_busy {
            // Operations in progress wait for streams and timeouts, which they poll.
            cycle.wake.tick(cycle.now);
        }
        cycle.wake.at(self.schedule.exact_ns);
        self.counters.request_wake(cycle.now, cycle.wake);
        Ok(work)
    }

    fn turn_all(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, FatalError> {
        let beats = self.take_time(cycle.now);
        let mut work = self.take_completions(cycle);
        work += self.take_requests();
        work += self.turn_components(cycle)?;
        self.recordings.recorders().link().check()?;
        self.replays.link().check()?;
        self.schedule = Schedule::of(self);
        // One component's work may enable another's, so the next duty cycle runs them all again.
        self.schedule.is_busy |= work > 0;
        Ok(work + beats)
    }

    /// Sends the heartbeat and the pings that are due.
    fn turn_timers(&mut self, probe: Probe) -> usize {
        let beats = self.take_time(probe.now);
        let sessions = &mut self.services.sessions;
        let count = sessions.len();
        let work = sessions.turn(
            probe,
            self.services.store.written(),
            self.services.aeron.counters(),
        );
        let has_closed = sessions.len() != count;
        self.schedule = Schedule::of(self);
        // Any other component's timer needs a full duty cycle.
        self.schedule.is_busy |= has_closed
            || probe.now.mono_ns
                >= Schedule::of(&self.segments)
                    .exact_ns
                    .min(Schedule::of(&self.inspector).exact_ns)
                    .min(self.recordings.recorders().retry_ns());
        work + beats
    }

    fn take_time(&mut self, now: Now) -> usize {
        self.services.now = now;
        self.services.health.turn(now)
    }

    fn turn_components(&mut self, cycle: &mut Cycle<'_>) -> Result<usize, FatalError> {
        let (services, segments) = (&mut self.services, &mut self.segments);
        let mut work = self.recordings.turn_subscriptions(services, segments);
        work += self.turn_edits();
        let (services, segments) = (&mut self.services, &mut self.segments);
        let (recordings, replays) = (&mut self.recordings, &mut self.replays);
        work += recordings.turn_recorders(services, cycle);
        work += self
            .replications
            .turn(services, recordings, segments, cycle);
        work += recordings.end_finished(services, segments);
        for (id, position) in replays
            .take_damage(cycle.now.mono_ns)
            .chain(segments.take_damage())
        {
            self.inspector
                .iter_mut()
                .for_each(|it| it.suspect(id, position));
        }
        work += replays.turn(services, recordings.recorders(), cycle);
        work += self.listings.turn(&services.store, &mut services.sessions);
        let inspected = self.inspector.as_ref().and_then(Inspector::recording_id);
        work += segments.turn(services, replays, inspected, cycle);
        work += segments.store_synced(recordings.recorders_mut(), services);
        while let Some(prepared) = segments.take_prepared_extension() {
            recordings.continue_extension(prepared, services, segments);
        }
        if let Some(inspector) = &mut self.inspector {
            let files = Files {
                context: &services.context,
                catalog: services.store.catalog(),
                recorders: recordings.recorders(),
                segments,
            };
            work += inspector.turn(&files, &mut services.health, cycle);
        }
        if let Some(id) = services.store.lost_output()
            && services.has_repairer
        {
            return Err(FatalError::LostOutput(id));
        }
        work += services.sessions.release_held(&services.store);
        // Update the counters first, so that they are already up to date when a client receives a
        // response.
        let recordings_max = services.settings.max_concurrent_recordings;
        self.counters.show(Totals {
            recordings_max,
            is_refusing: recordings.is_refusing(recordings_max),
            errors: services.health.errors(),
            sessions: services.sessions.len(),
            recordings: recordings.recorders().len(),
            replays: replays.len(),
        });
        // Send responses after the recorders have run, so that any position in a response has
        // already been saved for crash recovery.
        let counters = services.aeron.counters();
        work += services
            .sessions
            .turn(cycle.probe(), services.store.written(), counters);
        let queues = Queues::of(cycle);
        work += services.store.turn(queues.files, queues.blocking_ops)?;
        Ok(work + recordings.recorders_mut().free_slots(&services.store))
    }

    fn take_completions(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let store = &mut self.services.store;
        let Queues {
            mail,
            files,
            blocking_ops,
            ..
        } = Queues::of(cycle);
        let mut count = 0;
        let recorders = self.recordings.recorders_mut();
        let mut has_late_failure = recorders.link_mut().take_late_failure();
        for completion in completions::drain(mail) {
            count += 1;
            let left = store
                .ended(completion, files, blocking_ops)
                .and_then(|left| self.replays.ended(left, files))
                .and_then(|left| self.segments.ended(left, files))
                .and_then(|left| self.replications.ended(left))
                .and_then(|left| recorders.ended(left, files))
                .and_then(|left| {
                    self.inspector
                        .iter_mut()
                        .try_fold(left, |left, it| it.ended(left))
                });
            has_late_failure |= left.is_some_and(|it| may_be_lost_write(&it.outcome));
        }
        if has_late_failure {
            self.segments.forbid_pending_seals(store);
        }
        count + usize::from(has_late_failure)
    }

    /// Runs one duty cycle of the shutdown, which stops recordings, finishes deletions and flushes
    /// the catalog. Returns whether the shutdown is complete.
    pub(super) fn close_turn(&mut self, cycle: &mut Cycle<'_>) -> Result<bool, FatalError> {
        self.take_time(cycle.now);
        self.take_completions(cycle);
        self.services.store.drop_edits();
        let sessions = &mut self.services.sessions;
        self.replications.end_all(sessions, &mut self.recordings);
        self.recordings.close(cycle.now.mono_ns);
        self.replays.abort_all();
        self.segments.close();
        self.turn_components(cycle)?;
        let now_ns = cycle.now.mono_ns;
        let recorders = self.recordings.recorders_mut();
        recorders.abandon_endings(FileOps::of(cycle));
        recorders.link_mut().check_closing(now_ns)?;
        self.replays.link_mut().check_closing(now_ns)?;
        Ok(recorders.len() == 0
            && self.replays.len() == 0
            && self.segments.is_finished()
            && !self.services.store.is_writing())
    }

    /// Detaches from the recorder and the replayer, and marks the archive as terminated.
    pub(super) fn close(&mut self) {
        self.recordings.recorders_mut().link_mut().disconnect();
        self.replays.link_mut().disconnect();
        self.services.health.signal_terminated();
    }
}
