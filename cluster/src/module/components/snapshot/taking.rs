//! The steps of taking a snapshot, from the snapshot action in the log to the recording log entries
//! that make the snapshot valid.

use std::task::Poll;

use taranis_runtime::retry_backoff::RetryBackoff;

use super::snapshots::SnapshotsNeeds;
use crate::{
    archive_ops::{
        link::{END_BACKOFF, Request},
        snapshot::{MODULE_STREAM, SnapshotRecording},
    },
    consensus::codecs::service::ServiceAck,
    module::{
        error::ModuleError,
        snapshot_content::{Content, Pieces},
    },
    storage::recording_log::{At, Part, SnapshotSet, layout::NO_SERVICE},
};

/// The maximum number of records written in one duty cycle.
const PIECES_MAX: usize = 1_000;
/// How long the log is paused for services to reach the snapshot's position.
const LATE_NS: i64 = 500_000_000;
/// How long a replay is paused for services that approach the snapshot's position, or write their state
/// there. After that, the snapshot is abandoned.
const REPLAY_NS: i64 = 10_000_000_000;

/// A snapshot that is being taken.
#[derive(Debug)]
pub(crate) struct PendingSnapshot {
    at: At,
    began_ns: i64,
    /// The slowest service's position, if it reads the log, and when that has last changed.
    approach: (Option<i64>, i64),
    step: Step,
    /// Whether all services have reached the snapshot, and one of them writes it in the background.
    is_background: bool,
    /// Whether the member has been in an election since the snapshot began.
    has_met_election: bool,
}

#[derive(Debug)]
enum Step {
    /// Services are catching up to the snapshot's position, and the log is paused there.
    Reach,
    /// A service is late, so the module's state has been captured and the log continues.
    Late(Content),
    /// Services are writing their state.
    Services(Pieces),
    /// The consensus module is writing its state.
    Own(Box<SnapshotRecording>, Pieces, SnapshotSet),
    /// The stop position of each recording is being fetched from the archive.
    Ends(SnapshotSet, usize, Request, RetryBackoff),
    Entries,
}

/// The progress of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotProgress {
    /// The snapshot is in progress. `holds` says whether the module's state must stay unchanged.
    InProgress { holds: bool },
    /// The snapshot is complete and valid.
    Done { took_ns: i64 },
}

impl PendingSnapshot {
    pub(crate) const fn new(at: At, is_in_election: bool, now_ns: i64) -> Self {
        Self {
            at,
            began_ns: now_ns,
            approach: (None, now_ns),
            step: Step::Reach,
            is_background: false,
            has_met_election: is_in_election,
        }
    }

    pub(crate) const fn log_position(&self) -> i64 {
        self.at.log_position
    }

    /// Whether services still have to ack the snapshot.
    pub(super) const fn awaits_acks(&self) -> bool {
        matches!(self.step, Step::Reach | Step::Late(_) | Step::Services(_))
    }

    /// Whether the log has continued before all services reached the snapshot's position.
    pub(in crate::module) const fn is_late(&self) -> bool {
        matches!(self.step, Step::Late(_))
    }

    pub(super) const fn is_background(&self) -> bool {
        self.is_background
    }

    /// Notes an election, and returns whether the snapshot can go on.
    pub(super) const fn survives_election(&mut self) -> bool {
        self.has_met_election = true;
        self.is_background || !self.awaits_acks()
    }

    /// Whether the services may have joined another log while they write the snapshot. It then gives way
    /// to a later one, because the leader does not know that it is in progress.
    pub(super) const fn is_carried_over(&self) -> bool {
        self.is_background && self.has_met_election && self.awaits_acks()
    }

    /// Returns the error to report when the snapshot is abandoned.
    pub(in crate::module) fn given_up(&self, needs: &SnapshotsNeeds<'_>) -> ModuleError {
        let log_position = self.at.log_position;
        ModuleError::SnapshotGivenUp {
            services: needs.services.missing_from_snapshot(log_position),
            log_position,
            waited_ms: self.waited_ns(needs) / 1_000_000,
        }
    }

    /// Does one duty cycle's work. During a replay the log does not continue without a late
    /// service, because a later log entry could end this snapshot.
    ///
    /// # Errors
    /// The snapshot has failed. The node must stop too if [`ModuleError::ends_node`] is true for
    /// the error, as it is for an ack out of sequence.
    pub(crate) fn poll(
        &mut self,
        needs: &mut SnapshotsNeeds<'_>,
        is_replay: bool,
    ) -> Result<SnapshotProgress, ModuleError> {
        if needs.comparison.is_unfit() {
            let log_position = self.at.log_position;
            return Err(ModuleError::SnapshotWithheld { log_position });
        }
        if self.awaits_acks() && self.is_over(needs, is_replay) {
            return Err(self.given_up(needs));
        }
        if matches!(self.step, Step::Reach | Step::Late(_)) {
            if !needs.services.have_reached(self.at.log_position) {
                let holds = !self.is_late() && (is_replay || !self.leave_late(needs));
                return Ok(SnapshotProgress::InProgress { holds });
            }
            if needs.services.acks().is_in_background(self.at.log_position) {
                self.is_background = needs.services.keep_snapshot(self.at.log_position)?;
                if !self.is_background {
                    let holds = !self.is_late();
                    return Ok(SnapshotProgress::InProgress { holds });
                }
            }
            self.step = Step::Services(self.encode(needs));
        }
        if let Step::Services(pieces) = &mut self.step {
            let Some(acks) = needs.services.take_snapshot_acks(self.at.log_position)? else {
                return Ok(SnapshotProgress::InProgress { holds: false });
            };
            let set = set_of(self.at, &acks)?;
            let (aeron, archive, now) = (needs.aeron, needs.local_login, *needs.now);
            let stream_id = needs.context.snapshot_stream_id.unwrap_or(MODULE_STREAM);
            let owner = Some(needs.context.snapshot_owner());
            let recording = SnapshotRecording::begin(
                aeron,
                archive,
                &needs.context.snapshot_channel,
                stream_id,
                owner,
                now,
            )?;
            self.step = Step::Own(Box::new(recording), std::mem::take(pieces), set);
        }
        if let Step::Own(recording, pieces, set) = &mut self.step {
            let Some(recording_id) = write(recording, pieces, needs)? else {
                return Ok(SnapshotProgress::InProgress { holds: false });
            };
            set.parts.push(Part {
                service_id: NO_SERVICE,
                recording_id,
                end: None,
            });
            // Leaving this step drops the publication, which stops the recording.
            let set = set.clone();
            self.step = Step::Ends(set, 0, Request::default(), END_BACKOFF);
        }
        if let Step::Ends(set, index, request, backoff) = &mut self.step {
            if !look_up_ends(set, index, request, backoff, needs)?
                || !needs.store.publish(needs.recording_log, set)
            {
                return Ok(SnapshotProgress::InProgress { holds: false });
            }
            self.step = Step::Entries;
        }
        if needs.recording_log.has_written_snapshots() {
            let took_ns = self.waited_ns(needs);
            return Ok(SnapshotProgress::Done { took_ns });
        }
        Ok(SnapshotProgress::InProgress { holds: false })
    }

    pub(super) const fn waited_ns(&self, needs: &SnapshotsNeeds<'_>) -> i64 {
        needs.now.mono_ns.saturating_sub(self.began_ns)
    }

    /// Whether the wait for services has timed out.
    fn is_over(&mut self, needs: &SnapshotsNeeds<'_>, is_replay: bool) -> bool {
        let waited_ns = self.waited_ns(needs);
        let is_standing = is_replay && matches!(self.step, Step::Reach);
        waited_ns > needs.context.snapshot_timeout.0
            || is_standing && (waited_ns > REPLAY_NS || self.has_stuck_service(needs))
    }

    /// Whether a service that can catch up by itself stands still before the snapshot's position. It may be
    /// waiting for the next log, because this replay has ended before it could join.
    fn has_stuck_service(&mut self, needs: &SnapshotsNeeds<'_>) -> bool {
        let (log_position, now_ns) = (self.at.log_position, needs.now.mono_ns);
        let position = needs.services.least_position(log_position);
        if position != self.approach.0 {
            self.approach = (position, now_ns);
        }
        needs.services.read_from_archive()
            && position != Some(log_position)
            && now_ns.saturating_sub(self.approach.1) > LATE_NS
    }

    /// Captures the module's state so that the log can continue without a late service. Returns
    /// whether it did.
    fn leave_late(&mut self, needs: &mut SnapshotsNeeds<'_>) -> bool {
        let log_position = self.at.log_position;
        // Wait until the snapshot's position has been applied, because on a leader it may not be
        // committed yet.
        if self.waited_ns(needs) < LATE_NS
            || needs.log.applied() < log_position
            || !needs.services.keep(log_position, needs.requests)
        {
            return false;
        }
        let content = Content::of(self.at, needs.log.convention(), needs.sessions);
        self.step = Step::Late(content);
        true
    }

    fn encode(&mut self, needs: &mut SnapshotsNeeds<'_>) -> Pieces {
        if let Step::Late(content) = std::mem::replace(&mut self.step, Step::Reach)
            && let Some(mut kept) = needs.services.take_kept()
        {
            return content.encode(&mut kept, needs.faults);
        }
        let content = Content::of(self.at, needs.log.convention(), needs.sessions);
        content.encode(needs.requests, needs.faults)
    }
}

/// Builds the snapshot's parts from the services' acks. Fails if a service reports no recording.
fn set_of(at: At, acks: &[ServiceAck]) -> Result<SnapshotSet, ModuleError> {
    let failed = acks.iter().find(|ack| ack.relevant_id < 0);
    if let Some(ack) = failed {
        return Err(ModuleError::SnapshotFailed {
            service_id: ack.service_id,
            log_position: at.log_position,
        });
    }
    let parts = acks.iter().map(|ack| Part {
        service_id: ack.service_id,
        recording_id: ack.relevant_id,
        end: None,
    });
    Ok(SnapshotSet {
        at,
        parts: parts.collect(),
    })
}

/// Writes more records, and returns the recording id once all of them are recorded.
fn write(
    recording: &mut SnapshotRecording,
    Pieces(pieces): &mut Pieces,
    needs: &SnapshotsNeeds<'_>,
) -> Result<Option<i64>, ModuleError> {
    if !recording.poll(needs.aeron, *needs.now)? {
        return Ok(None);
    }
    for _ in 0..PIECES_MAX {
        let Some(piece) = pieces.peek() else {
            break;
        };
        if !recording.offer(piece)? {
            return Ok(None);
        }
        pieces.next();
    }
    if pieces.peek().is_some() {
        return Ok(None);
    }
    Ok(recording.recorded(*needs.now)?)
}

/// Fetches the recordings' stop positions, and returns whether all are known.
fn look_up_ends(
    set: &mut SnapshotSet,
    index: &mut usize,
    request: &mut Request,
    backoff: &mut RetryBackoff,
    needs: &mut SnapshotsNeeds<'_>,
) -> Result<bool, ModuleError> {
    while let Some(part) = set.parts.get_mut(*index) {
        if !backoff.is_due(needs.now.mono_ns) {
            return Ok(false);
        }
        let recording_id = part.recording_id;
        match needs.archive.describe(request, recording_id)? {
            Poll::Pending => return Ok(false),
            Poll::Ready(None) => return Err(ModuleError::UnknownRecording { recording_id }),
            Poll::Ready(Some(recording)) if recording.stop_position < 0 => {
                backoff.failed(needs.now.mono_ns)
            }
            Poll::Ready(Some(recording)) => {
                part.end = Some(recording.stop_position);
                *index += 1;
                *backoff = END_BACKOFF;
            }
        }
        *request = Request::default();
    }
    Ok(true)
}
