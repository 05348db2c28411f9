//! Taking a snapshot. The container writes its own section, then the service's state, and then
//! acknowledges the snapshot with its recording id.

use std::iter;

use taranis_runtime::invoker::SlowKind;
use taranis_runtime::{cycle::Cycle, io::BlockingOps, sbe::Message as _};

use super::{Pieces, Snapshot, SnapshotWriter, pace::Pace};
use crate::service::stopwatch::timed;
use crate::{
    archive_ops::{
        login::ArchiveLogin,
        snapshot::{Owner, SERVICE_STREAM, SERVICE_TYPE, SnapshotRecording},
    },
    consensus::codecs::{SnapshotMark, snapshot::SnapshotMarker},
    service::{
        clustered_service::{ClusteredService, ServiceError},
        error::ContainerError,
        panics::CaughtDrop,
        safeguards::Safeguards,
        state::{CallbackFailure, ServiceState},
        typed::Unfinished,
    },
    storage::recording_log::At,
};

/// The maximum number of pieces written in one duty cycle.
const PIECES_MAX: usize = 64;
/// The error text for a snapshot that is skipped during log replay because of an earlier panic or crash.
const PANICKED: &str =
    "the service panicked or its process died in this snapshot or a later one, before its restart";
const UNSYNCED: &str = "the output stream before it could not be written to disk";
const OVERTAKEN: &str = "the service was asked to join a new log before the snapshot was complete";

/// Takes the service's snapshots, one at a time.
pub(crate) struct Snapshots {
    archive: ArchiveLogin,
    /// The snapshot request read from the log, until that snapshot is started.
    request: Option<At>,
    taking: Option<Box<ActiveSnapshot>>,
    /// The duration of the last snapshot, until it is written to the counters.
    took_ns: Option<i64>,
    /// The consensus module has no use for a snapshot before this position.
    superseded_before: i64,
    /// The position of the snapshot that the module awaits even after it has announced another log.
    kept: Option<i64>,
}

struct ActiveSnapshot {
    at: At,
    recording: SnapshotRecording,
    /// The messages (pieces) still to write: the container's section with the open sessions, then
    /// the service's state.
    pieces: iter::Peekable<Pieces>,
    /// The work of the helper thread, for which the first of the service's pieces would wait.
    preparation: Unfinished,
    /// Whether `write_snapshot` has yet to be called to write the service's state.
    is_at_once: bool,
    began_ns: i64,
    pace: Pace,
}

/// The result of one step of taking a snapshot.
enum Step {
    /// The snapshot is in progress, and this many pieces were written in the step.
    InProgress(usize),
    Recorded(i64),
}

impl Snapshots {
    pub(in crate::service) const fn new(archive: ArchiveLogin) -> Self {
        Self {
            archive,
            request: None,
            taking: None,
            took_ns: None,
            superseded_before: 0,
            kept: None,
        }
    }

    pub(in crate::service) const fn request(&mut self, at: At) {
        self.request = Some(at);
    }

    pub(in crate::service) fn leave_out_before(&mut self, log_position: i64) {
        self.superseded_before = self.superseded_before.max(log_position);
    }

    pub(in crate::service) const fn keep(&mut self, log_position: i64) {
        self.kept = Some(log_position);
    }

    pub(in crate::service) const fn take_duration_ns(&mut self) -> Option<i64> {
        self.took_ns.take()
    }

    /// Returns whether reading the log must pause, because a snapshot needs the current state or its
    /// share of the thread.
    pub(in crate::service) fn hold_log(&self) -> bool {
        self.request.is_some()
            || self
                .taking
                .as_ref()
                .is_some_and(|it| it.is_at_once || it.pace.holds_log())
    }

    pub(in crate::service) const fn is_taking(&self) -> bool {
        self.taking.is_some()
    }

    /// Starts or advances a snapshot, and returns the work count. On an error, the snapshot is
    /// acknowledged as failed and the log continues.
    pub(in crate::service) fn work(
        &mut self,
        state: &mut ServiceState,
        safeguards: &Safeguards,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
        is_overtaken: bool,
    ) -> Result<usize, CallbackFailure> {
        let Some(taking) = &mut self.taking else {
            let Some(at) = self.request.take() else {
                return Ok(0);
            };
            if at.log_position < self.superseded_before {
                state.module().ack(at.log_position, at.timestamp, -1);
                return Ok(1);
            }
            if state.panics().should_skip_snapshot(at.timestamp) {
                fail(state, at, PANICKED.into());
                return Ok(1);
            }
            let _guard = state.panics().guard_snapshot(at.timestamp);
            let begin = |state: &mut _| self.begin(at, state, safeguards, service, cycle);
            return timed(SlowKind::Snapshot, state, begin).map(|()| 1);
        };
        let at = taking.at;
        let _guard = state.panics().guard_snapshot(at.timestamp);
        let step = if at.log_position < self.superseded_before {
            Err(Stop::Superseded)
        } else if is_overtaken && self.kept != Some(at.log_position) {
            // The consensus module has abandoned the snapshot and requested a new log join.
            Err(OVERTAKEN.into())
        } else {
            timed(SlowKind::Snapshot, state, |state| {
                taking.step(state, service, cycle)
            })
        };
        match step {
            Ok(Step::InProgress(pieces)) => return Ok(pieces),
            Ok(Step::Recorded(recording_id)) => {
                let took_ns = cycle.now.mono_ns.saturating_sub(taking.began_ns);
                self.took_ns = Some(took_ns);
                state
                    .module()
                    .ack(at.log_position, at.timestamp, recording_id);
            }
            Err(Stop::Stopping) => return Err(CallbackFailure::Stopped),
            Err(Stop::Superseded) => state.module().ack(at.log_position, at.timestamp, -1),
            Err(Stop::Snapshot(source)) => fail(state, at, source),
        }
        // The iterator may own an old copy of the whole state.
        let pieces = self.taking.take().map(|it| it.pieces);
        BlockingOps::of(cycle).free_in_background(Box::new(pieces));
        Ok(1)
    }

    /// Invokes `on_take_snapshot` and starts the recording. The service's state corresponds to `at`
    /// throughout this call.
    fn begin(
        &mut self,
        at: At,
        state: &mut ServiceState,
        safeguards: &Safeguards,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<(), CallbackFailure> {
        let mut given = Snapshot::NotSupported;
        let called = state.call_for_snapshot(cycle, "on_take_snapshot", |cluster| {
            given = service.on_take_snapshot(cluster)?;
            Ok(())
        });
        match called {
            Ok(()) => {}
            Err(CallbackFailure::Failed(error)) => {
                fail(state, at, error.into());
                return Ok(());
            }
            Err(CallbackFailure::Stopped) => return Err(CallbackFailure::Stopped),
        }
        let (pieces, is_at_once): (Pieces, _) = match given.into_pieces() {
            Ok(pieces) => (Box::new(CaughtDrop(Some(pieces))), false),
            Err(Snapshot::AtOnce) => (Box::new(iter::empty()), true),
            Err(_) => {
                state.module().ack(at.log_position, at.timestamp, -1);
                let log_position = at.log_position;
                state.report(ContainerError::SnapshotRefused { log_position });
                return Ok(());
            }
        };
        let (aeron, context, now) = (state.aeron(), state.context(), cycle.now);
        let owner = state.standing().member_id.map(|member_id| Owner {
            cluster_id: state.context().cluster_id,
            member_id,
        });
        let recording = match SnapshotRecording::begin(
            aeron,
            &self.archive,
            &context.snapshot_channel,
            context.snapshot_stream_id.unwrap_or(SERVICE_STREAM),
            owner,
            now,
        ) {
            Ok(recording) => recording,
            Err(error) => {
                fail(state, at, error.into());
                return Ok(());
            }
        };
        let rate = context.snapshot_rate.0;
        let pieces: Pieces = Box::new(
            section(state, safeguards, service, at)
                .map(Ok)
                .chain(pieces),
        );
        self.taking = Some(Box::new(ActiveSnapshot {
            at,
            recording,
            pieces: pieces.peekable(),
            preparation: std::mem::take(&mut state.helper().preparation),
            is_at_once,
            began_ns: now.mono_ns,
            pace: Pace::new(rate, state.standing().log_position, now.mono_ns),
        }));
        if !is_at_once {
            let marker = SnapshotMarker {
                type_id: SERVICE_TYPE,
                log_position: at.log_position,
                leadership_term_id: at.leadership_term_id,
                index: state.context().service_id,
                mark: SnapshotMark::Begin,
                time_unit: state.convention().time_unit,
                app_version: state.context().app_version,
            };
            state.module().send_snapshot_begun(&marker);
        }
        Ok(())
    }
}

/// The reason why a snapshot ends early.
enum Stop {
    Snapshot(ServiceError),
    Superseded,
    Stopping,
}

impl<E: Into<ServiceError>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Snapshot(error.into())
    }
}

impl ActiveSnapshot {
    fn step(
        &mut self,
        state: &mut ServiceState,
        service: &mut dyn ClusteredService,
        cycle: &mut Cycle<'_>,
    ) -> Result<Step, Stop> {
        self.pace.on_cycle(cycle.now.mono_ns);
        if !self.recording.poll(state.aeron(), cycle.now)? || self.preparation.is_pending() {
            return Ok(Step::InProgress(0));
        }
        let mut written = 0_usize;
        while let Some(Ok(piece)) = self.pieces.peek() {
            let is_due = self
                .pace
                .is_due(state.standing().log_position, cycle.now.mono_ns);
            if is_due && written == PIECES_MAX {
                self.pace.on_more();
            }
            if !is_due || written == PIECES_MAX || !self.recording.offer(piece)? {
                return Ok(Step::InProgress(written));
            }
            self.pace.on_written(piece.len(), cycle.now.mono_ns);
            self.pieces.next();
            written = written.saturating_add(1);
        }
        // The end stays peeked, so the iterator is not called after it.
        if self.pieces.peek().is_some() {
            self.pieces.next().transpose()?;
        }
        if self.is_at_once {
            let recording = &mut self.recording;
            let called = state.call_for_snapshot(cycle, "write_snapshot", |cluster| {
                service.write_snapshot(cluster, &mut SnapshotWriter { recording })
            });
            match called {
                Ok(()) => self.is_at_once = false,
                Err(CallbackFailure::Failed(error)) => return Err(error.into()),
                Err(CallbackFailure::Stopped) => return Err(Stop::Stopping),
            }
        }
        if !state.output().is_synced().ok_or(UNSYNCED)? {
            return Ok(Step::InProgress(written));
        }
        let recorded = self.recording.recorded(cycle.now)?;
        Ok(recorded.map_or(Step::InProgress(written), Step::Recorded))
    }
}

/// Acknowledges a snapshot as failed. The consensus module then skips its own snapshot and
/// continues (09 §10.2).
fn fail(state: &mut ServiceState, at: At, source: ServiceError) {
    state.module().ack(at.log_position, at.timestamp, -1);
    let log_position = at.log_position;
    state.report(ContainerError::SnapshotFailed {
        log_position,
        source,
    });
}

/// Encodes the container's section of a snapshot, which holds the open sessions, the kept answers, the
/// end of the output stream and the record of types.
fn section(
    state: &mut ServiceState,
    safeguards: &Safeguards,
    service: &dyn ClusteredService,
    at: At,
) -> impl Iterator<Item = Vec<u8>> + Send + use<> {
    let convention = state.convention();
    let mark = |mark| at.mark(SERVICE_TYPE, mark, convention);
    let mut pieces = vec![mark(SnapshotMark::Begin)];
    pieces.extend(state.sessions().snapshot().map(|session| session.to_vec()));
    let kept = state.kept_answers().snapshot();
    pieces.extend(kept.map(|answers| answers.to_vec()));
    let outcomes = state.kept_outcomes().snapshot();
    let mut rest = Vec::from_iter(state.output().on_snapshot());
    rest.extend(safeguards.types_for_snapshot(state, service));
    rest.push(mark(SnapshotMark::End));
    pieces.into_iter().chain(outcomes).chain(rest)
}
