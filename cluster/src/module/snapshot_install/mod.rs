//! Snapshot install (`SnapshotInstall`): a member that needs log data which its leader has
//! purged copies the leader's snapshot instead (09 §19.4 S).
//!
//! ```text
//!   1. member ── BackupQuery ──► leader
//!   2. member ◄── BackupResponse: the recordings of the newest snapshot and of the log ── leader
//!   3. local archive ◄── the snapshot's recordings, then the log up to it ── leader's archive
//!   4. a new recording.log lists the copies ──► old recordings are deleted ──► node restarts
//! ```
//!
//! An install that ends before `recording.log` is written leaves the member's state unchanged. The
//! data that was copied is kept, and the next attempt resumes after it if that attempt is for the
//! same snapshot from the same leader in the same term.

mod note;
mod offer;
mod partial_copy;

use std::mem;

use taranis_runtime::cycle::Cycle;

pub(super) use note::NoteFile;
use note::Source;
pub(super) use offer::SnapshotMessage;
use partial_copy::PartialCopy;

pub(crate) use offer::{BackupInfo, Offer};

use super::{copying::Copy, error::ModuleError, member::Member, replication::Origin};
use crate::{
    client::PROTOCOL_VERSION,
    codecs::backup::BackupQuery,
    election::{Input, Outcome, State, Ticket, To},
    recording_log::{Part, SnapshotSet, Stamp},
};

/// The interval between queries for the leader's snapshots.
const AGAIN_NS: i64 = 500_000_000;
/// The maximum wait for the archive to delete the replaced recordings.
const PURGING_NS: i64 = 5_000_000_000;

/// A member's snapshot install state, which outlives a single attempt.
#[derive(Debug)]
pub(super) struct SnapshotInstaller {
    /// The install in progress, if any.
    under_way: Option<SnapshotInstall>,
    begun: PartialCopy,
    /// The latest backup response from a leader.
    told: Option<BackupInfo>,
}

/// One attempt to replace this member's log with the leader's snapshot.
#[derive(Debug)]
struct SnapshotInstall {
    ticket: Ticket,
    leader: i32,
    leadership_term_id: i64,
    /// The commit position that this member knows. An older snapshot is rejected.
    committed: i64,
    step: Step,
}

#[derive(Debug)]
enum Step {
    /// Querying the leader. Holds the time and correlation id of the last query.
    Ask(i64, Option<i64>),
    /// Copying the snapshot's recordings, and then the log.
    Copy(Offer, Vec<Part>, Box<Copy>),
    /// Noting on disk the old recordings that the copies will replace. The `Option` is the
    /// recording id of the copied log.
    Note(Offer, Vec<Part>, Option<i64>),
    /// Writing the recording log that lists the copies. Holds the replaced recordings.
    Write(Vec<i64>),
    /// Deleting the replaced recordings, until this deadline.
    Purge(i64),
    /// The node must restart on its new files.
    Done,
    /// A placeholder while the real step is moved out.
    Taken,
}

impl SnapshotInstaller {
    pub(super) fn new(file: &mut NoteFile) -> Self {
        Self {
            under_way: None,
            begun: PartialCopy::found_in(file),
            told: None,
        }
    }

    /// Whether an install is in progress.
    pub(super) const fn is_busy(&self) -> bool {
        self.under_way.is_some()
    }
}

impl SnapshotInstall {
    fn leader_in_term(&self) -> (i64, i64) {
        (self.leader.into(), self.leadership_term_id)
    }

    fn source_of(&self, offer: &Offer) -> Source {
        Source {
            leader: self.leader_in_term(),
            log_position: offer.at.log_position,
            timestamp: offer.at.timestamp,
        }
    }

    /// Whether the recording log has been replaced, so that it differs from what the running
    /// election knows.
    const fn has_named(&self) -> bool {
        matches!(self.step, Step::Write(_) | Step::Purge(..) | Step::Done)
    }
}

impl Member {
    /// Starts replacing this member's log with the leader's newest snapshot, which must be at or
    /// after `committed`.
    pub(super) fn begin_snapshot_install(&mut self, ticket: Ticket, leader: i32, committed: i64) {
        self.snapshot_install.under_way = Some(SnapshotInstall {
            ticket,
            leader,
            leadership_term_id: self.common.leadership_term_id,
            committed,
            step: Step::Ask(0, None),
        });
    }

    /// Whether an install has finished and the node must restart.
    pub(super) fn needs_restart(&self) -> bool {
        let snapshot_install = self.snapshot_install.under_way.as_ref();
        snapshot_install.is_some_and(|snapshot_install| matches!(snapshot_install.step, Step::Done))
    }

    /// Whether an install has written files that the election does not know. The member then takes
    /// no part in the cluster until it restarts.
    pub(super) fn has_new_files(&self) -> bool {
        self.snapshot_install
            .under_way
            .as_ref()
            .is_some_and(SnapshotInstall::has_named)
    }

    /// Runs one duty cycle of a member whose files an install has replaced.
    pub(super) fn finish_snapshot_install(
        &mut self,
        cycle: &mut Cycle<'_>,
    ) -> Result<usize, ModuleError> {
        self.files.work(cycle)?;
        while self.files.next_done().is_some() {}
        let work = self.node.archive.poll(&mut self.node.faults)?;
        self.poll_snapshot_install(cycle);
        self.poll_garbage(true);
        self.has_ended = self.needs_restart();
        Ok(work)
    }

    /// Does one duty cycle's work on the snapshot install.
    pub(super) fn poll_snapshot_install(&mut self, cycle: &mut Cycle<'_>) {
        let begun = &mut self.snapshot_install.begun;
        begun.check(&mut self.node.archive, &mut self.files.snapshot_install);
        let Some(mut snapshot_install) = self.snapshot_install.under_way.take() else {
            if !begun.is_empty() && begun.is_checked() && matches!(self.state, State::Closed(_)) {
                // The member has joined its cluster without the partial copy.
                self.discard_partial_copy();
            }
            return;
        };
        let step = mem::replace(&mut snapshot_install.step, Step::Taken);
        match self.advance_install(&snapshot_install, step) {
            Ok(step) => {
                snapshot_install.step = step;
                self.snapshot_install.under_way = Some(snapshot_install);
            }
            Err(error) => {
                let ticket = snapshot_install.ticket;
                self.snapshot_install.begun.on_failure(&error);
                self.node.report(error);
                self.step(cycle, Input::Done(ticket, Outcome::Failed));
            }
        }
    }

    /// Abandons the install in progress, because an election begins.
    pub(super) fn give_up_snapshot_install(&mut self) {
        self.snapshot_install.under_way = None;
    }

    fn discard_partial_copy(&mut self) {
        let recordings = self
            .snapshot_install
            .begun
            .forget(&mut self.files.snapshot_install);
        self.delete_copies(recordings);
    }

    /// Schedules the recordings of abandoned copies for deletion. Their replications stop when
    /// their `Order` handles are dropped.
    pub(super) fn delete_copies(&mut self, recordings: Vec<i64>) {
        self.files.garbage.discard(recordings);
    }

    /// Deletes unused recordings. A recording that the archive refuses to delete is left in place.
    pub(super) fn delete_leftovers(&mut self) {
        self.poll_garbage(!self.control.is_taking());
    }

    fn poll_garbage(&mut self, may_delete: bool) {
        let (node, files) = (&mut self.node, &mut self.files);
        let log = (&files.log, may_delete);
        if let Err(error) = files.garbage.poll(&mut node.archive, log, node.now.mono_ns) {
            node.report(error);
        }
    }

    fn advance_install(
        &mut self,
        snapshot_install: &SnapshotInstall,
        step: Step,
    ) -> Result<Step, ModuleError> {
        let now_ns = self.node.now.mono_ns;
        Ok(match step {
            // Wait for the search for orphaned snapshot recordings. It could mistake a copy for an
            // orphan, and after the install it would miss the old orphans.
            step @ Step::Ask(..) if self.orphans.is_busy() => step,
            // Wait until the recordings that the previous process listed have been looked up in the
            // archive. Otherwise one of them could be mistaken for a new copy.
            step @ Step::Ask(..) if !self.files.garbage.is_checked() => step,
            step @ Step::Ask(..) if !self.snapshot_install.begun.is_checked() => step,
            Step::Ask(asked_ns, correlation_id) => {
                let begun = self.snapshot_install.begun.source();
                match self.take_offer(snapshot_install, correlation_id)? {
                    Some(offer)
                        if begun.is_none_or(|it| it == snapshot_install.source_of(&offer)) =>
                    {
                        self.begin_copy(snapshot_install, offer, Vec::new())?
                    }
                    // The leader has deleted the snapshot that was partly copied.
                    Some(_) => {
                        self.discard_partial_copy();
                        Step::Ask(0, None)
                    }
                    None if correlation_id.is_some() && now_ns < asked_ns + AGAIN_NS => {
                        Step::Ask(asked_ns, correlation_id)
                    }
                    None => Step::Ask(now_ns, Some(self.ask_for_snapshots(snapshot_install)?)),
                }
            }
            Step::Copy(offer, parts, copy) => {
                self.advance_copy(snapshot_install, offer, parts, copy)?
            }
            Step::Note(offer, parts, log) => self.name(offer, parts, log),
            Step::Write(before) if self.files.log.has_written_snapshots() => {
                self.snapshot_install
                    .begun
                    .forget(&mut self.files.snapshot_install);
                // The replays that were kept for services belong to the old log.
                self.node.replays = super::replays::Replays::default();
                self.files.garbage.discard(before);
                Step::Purge(now_ns.saturating_add(PURGING_NS))
            }
            Step::Purge(until_ns) if now_ns < until_ns && self.files.garbage.has_unwanted() => {
                Step::Purge(until_ns)
            }
            Step::Purge(_) => Step::Done,
            step @ (Step::Write(_) | Step::Done | Step::Taken) => step,
        })
    }

    /// Queries the leader for the partly copied snapshot, even if a newer one exists, or otherwise
    /// for the newest. Returns the correlation id.
    fn ask_for_snapshots(
        &mut self,
        snapshot_install: &SnapshotInstall,
    ) -> Result<i64, ModuleError> {
        let begun = self.snapshot_install.begun.source();
        let begun = begun.filter(|it| it.leader == snapshot_install.leader_in_term());
        if begun.is_none() {
            self.discard_partial_copy();
        }
        let correlation_id = self.node.aeron.next_correlation_id();
        let channel = format!("aeron:udp?endpoint={}", self.node.own.consensus);
        let query = BackupQuery {
            correlation_id,
            response_stream_id: self.node.context.consensus_stream_id,
            version: PROTOCOL_VERSION,
            log_position: Some(begun.map_or(i64::MAX, |begun| begun.log_position)),
            response_channel: &channel,
            encoded_credentials: &[],
        };
        self.peers
            .send_message(To::Member(snapshot_install.leader), &query)?;
        Ok(correlation_id)
    }

    /// Starts copying the next part of the snapshot or, after the last part, the log that leads up
    /// to it.
    fn begin_copy(
        &mut self,
        snapshot_install: &SnapshotInstall,
        offer: Offer,
        parts: Vec<Part>,
    ) -> Result<Step, ModuleError> {
        let wanted = offer.recording(parts.len());
        let leader = snapshot_install.leader;
        let origin = Origin::of(leader, &mut self.node)?;
        let origin = origin.ok_or(ModuleError::NotCopied {
            leader,
            recording_id: wanted.0,
            what: "has no source: there is no such member",
        })?;
        let mut copy = Copy::for_member(&self.node, origin, wanted);
        if let Some(recording_id) = self.snapshot_install.begun.own(wanted.0) {
            let member = self.node.own.id;
            tracing::info!(member, recording_id, "resuming an interrupted copy");
            copy.resume(self.node.archive.archive_id(), recording_id);
        }
        Ok(Step::Copy(offer, parts, Box::new(copy)))
    }

    fn advance_copy(
        &mut self,
        snapshot_install: &SnapshotInstall,
        offer: Offer,
        mut parts: Vec<Part>,
        mut copy: Box<Copy>,
    ) -> Result<Step, ModuleError> {
        let (node, begun) = (&mut self.node, &mut self.snapshot_install.begun);
        let archive = (&mut node.archive, &mut node.signals);
        let copied = copy.poll(archive, node.aeron.counters(), node.now.mono_ns);
        if let Some(own) = copy.recording_id() {
            let (theirs, _) = offer.recording(parts.len());
            begun.add(snapshot_install.source_of(&offer), theirs, own);
        }
        if copy.has_grown() {
            begun.on_growth();
        }
        let Some(recording) = copied? else {
            return Ok(Step::Copy(offer, parts, copy));
        };
        let Some(part) = offer.parts.get(parts.len()) else {
            return Ok(Step::Note(offer, parts, Some(recording.id)));
        };
        parts.push(Part {
            service_id: part.service_id,
            recording_id: recording.id,
            end: Some(recording.end),
        });
        if offer.is_seed() && parts.len() == offer.parts.len() {
            return Ok(Step::Note(offer, parts, None));
        }
        self.begin_copy(snapshot_install, offer, parts)
    }

    /// Makes the complete copy valid with a single write of the recording log.
    fn name(&mut self, offer: Offer, parts: Vec<Part>, log: Option<i64>) -> Step {
        let files = &mut self.files.log;
        let mut before = files.recordings_before(i64::MAX);
        before.extend(self.node.recording.id());
        let successor = log.or_else(|| parts.first().map(|part| part.recording_id));
        if !self.files.garbage.prepare_replacement(&before, successor) {
            return Step::Note(offer, parts, log);
        }
        let set = SnapshotSet {
            at: offer.at,
            parts,
        };
        let stamp = log.map(|recording_id| Stamp {
            recording_id,
            timestamp: offer.at.timestamp,
        });
        match stamp {
            Some(stamp) => files.take_over(&set, offer.term_base_log_position, stamp),
            None => files.take_seed(&set),
        }
        Step::Write(before)
    }
}
