//! Deletes segment files and zeroes truncated data after a recording is truncated or purged
//! (07 §5.1).
//!
//! A removal begins only after the catalog file has stopped referring to the data. A crash at any
//! point can therefore leave surplus data, but never a recording with missing data. The surplus is
//! removed when the recording is truncated there again, or before it is extended.
//!
//! After a power failure, an unlinked file may reappear and zeroed bytes may have their old
//! contents. Both would be mistaken for data of a later extension. A removal therefore completes
//! only when it is durable, at every sync level: the zeros are synced, and the last file is renamed
//! before it is deleted, because the rename operation also syncs the directory.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::Range,
    path::{Path, PathBuf},
    task::Poll,
};

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, BlockingOps, Completion, Durability, Entry, Outcome, Ticket},
};
use taranis_transport::client::Image;

use super::sealing::Sealer;
use crate::{
    catalog::{Catalog, Mark, Recording},
    client::Signal,
    codecs::RecordingSignal,
    conductor::{services::Services, sessions::Sessions, store::Edit},
    control::ClientRequest,
    error::Refusal,
    io_failure::failure_of,
    segment::SegmentName,
    sums::{self, Trim},
};

/// The part of a recording's data that a removal deletes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemovalScope {
    /// A segment, and the offset from which it is zeroed.
    tail: Option<(SegmentName, u64)>,
    /// The segment files that begin in this range of stream positions are deleted.
    bases: Range<i64>,
}

/// The operation that waits for a removal. A request is answered as soon as the files have been
/// counted, because deleting thousands of them takes long.
#[derive(Debug)]
pub(crate) enum RemovalWaiter {
    /// A truncation. The client may extend the recording as soon as it has the response.
    Cut(ClientRequest),
    /// A purge of the recording or of some of its segments.
    Purged(ClientRequest),
    /// An extension with this image. It waits for all earlier removals that overlap its range.
    Extend {
        subscription_id: i64,
        image: Box<Image>,
    },
}

/// An extension whose stale data has been removed, unless it has a `failure`.
#[derive(Debug)]
pub(crate) struct PreparedExtension {
    pub(crate) recording_id: i64,
    pub(crate) subscription_id: i64,
    pub(crate) image: Image,
    pub(crate) failure: Option<Refusal>,
    pub(crate) last_sum: Option<sums::Entry>,
}

/// The removals that are queued or in progress, oldest first.
#[derive(Debug)]
pub(crate) struct Removals {
    directory: PathBuf,
    removals: Vec<Removal>,
    /// The ids of purged recordings that have a file which could not be deleted.
    undeleted: BTreeSet<i64>,
    prepared: VecDeque<PreparedExtension>,
    /// The recording ids and positions of the damage that removals have met.
    damage: Vec<(i64, i64)>,
}

/// A removal of recorded data that is in progress.
#[derive(Debug)]
struct Removal {
    recording_id: i64,
    doomed: RemovalScope,
    /// The catalog write after which the file no longer refers to the data.
    known: Mark,
    then: RemovalWaiter,
    directory: PathBuf,
    /// The files that remain to be deleted.
    files: VecDeque<PathBuf>,
    state: State,
    /// The submitted operation of the current state.
    ticket: Option<Ticket>,
    failed: Option<String>,
    /// The change of the checksum file that must precede the zeroing, and its result.
    trim: Option<Box<Trim>>,
    last_sum: Option<sums::Entry>,
}

#[derive(Debug)]
enum State {
    /// Waiting for the catalog file to be written, and for conflicting operations to finish.
    Waiting,
    Zeroing,
    Listing,
    /// The number of files to delete is known.
    Counted,
    /// Deleting the first file in `files`.
    Deleting,
    /// Renaming the last file, so that its name is no longer that of a segment.
    Renaming,
}

/// The result of one duty cycle of a removal.
enum RemovalStatus {
    Worked(usize),
    Counted,
    Over,
}

impl RemovalScope {
    /// All files of the recording.
    pub(super) const EVERYTHING: Self = Self::segments(i64::MIN..i64::MAX);

    /// Selects the segments whose base positions are in `bases`.
    pub(crate) const fn segments(bases: Range<i64>) -> Self {
        Self { tail: None, bases }
    }

    /// Selects all data from `position` on.
    pub(super) fn behind(recording: &Recording, position: i64) -> Self {
        let name = recording.segment_of(position);
        let base = name.base;
        if position == base || position == recording.start_position {
            return Self::segments(base..i64::MAX);
        }
        Self {
            tail: Some((name, (position - base).cast_unsigned())),
            bases: recording.geometry.next_base(base)..i64::MAX,
        }
    }

    /// Returns whether a file is to be deleted. A file that was already renamed for deletion counts
    /// under its original name.
    fn has(&self, recording_id: i64, entry: &Entry) -> bool {
        let name = SegmentName::parse_any(&entry.name).or_else(|| sums::segment_of(&entry.name));
        name.is_some_and(|name| {
            name.recording_id == recording_id && self.bases.contains(&name.base)
        })
    }
}

impl Removal {
    /// Handles the result of an I/O operation if this removal submitted it, and otherwise returns
    /// it to the caller.
    fn ended(&mut self, completion: Completion) -> Option<Completion> {
        if let Some(trim) = &mut self.trim {
            return trim.ended(completion);
        }
        if self.ticket != Some(completion.ticket) {
            return Some(completion);
        }
        self.ticket = None;
        match (&self.state, completion.outcome) {
            (State::Zeroing, Outcome::Done) => self.state = State::Listing,
            // A lost segment has nothing to erase, and can be repaired only after the truncation.
            (State::Zeroing, Outcome::Failed(failure))
                if failure.kind() == std::io::ErrorKind::NotFound
                    && matches!(self.then, RemovalWaiter::Cut(_)) =>
            {
                self.state = State::Listing;
            }
            (State::Listing, Outcome::Entries(entries)) => {
                let doomed = entries
                    .iter()
                    .filter(|entry| self.doomed.has(self.recording_id, entry));
                let mut files: Vec<_> = doomed
                    .map(|entry| self.directory.join(&entry.name))
                    .collect();
                files.sort_by_key(|path| is_segment(path));
                self.files = files.into();
                self.state = State::Counted;
            }
            (State::Zeroing | State::Listing, other) => {
                self.fail(format!(
                    "recording {}: removing bytes failed: {}",
                    self.recording_id,
                    failure_of(&other)
                ));
            }
            (State::Renaming, Outcome::Done) => {
                if let Some(last) = self.files.front_mut() {
                    *last = deleted_name(last);
                }
                self.state = State::Deleting;
            }
            (State::Deleting, Outcome::Done) => {
                self.files.pop_front();
            }
            (_, other) => {
                let path = self.files.pop_front().unwrap_or_default();
                let failure = failure_of(&other);
                self.fail(format!(
                    "unable to delete segment file: {}: {failure}",
                    path.display()
                ));
            }
        }
        None
    }

    /// Records a failure and continues with the remaining files. Only the first failure is
    /// reported.
    fn fail(&mut self, words: String) {
        if self.failed.is_none() {
            tracing::warn!("{words}");
            self.failed = Some(words);
        }
        self.state = State::Deleting;
    }

    /// Returns whether the client is still waiting for the response.
    fn is_unanswered(&self) -> bool {
        !matches!(self.state, State::Deleting | State::Renaming)
    }

    /// Advances the change of the checksum file. Returns the position of any damage that it has met.
    fn turn_trim(&mut self, cycle: &mut Cycle<'_>) -> Option<i64> {
        let Poll::Ready(result) = self.trim.as_mut()?.poll(cycle) else {
            return None;
        };
        match result {
            Ok(entry) => self.last_sum = Some(entry),
            Err(failure) => self.fail(format!(
                "recording {}: removing checksums failed: {failure}",
                self.recording_id
            )),
        }
        self.trim.take()?.damage()
    }

    /// Plans the change of the checksum file, if the recording has one or is about to get one.
    fn plan_trim(&self, catalog: &Catalog) -> Option<Box<Trim>> {
        let ((segment, at), id) = (self.doomed.tail?, self.recording_id);
        let creates = matches!(self.then, RemovalWaiter::Extend { .. }) && catalog.records_sums();
        let recording = catalog
            .get(id)
            .filter(|_| creates || catalog.has_sums(id))?;
        let position = segment.base.saturating_add_unsigned(at);
        let mut trim = Trim::new(&self.directory, recording, position, creates);
        trim.need_sums(catalog.needs_sums(id));
        Some(Box::new(trim))
    }

    /// Advances the removal. `may_begin` is whether it no longer has to wait for other operations.
    fn turn(
        &mut self,
        may_begin: bool,
        catalog: &Catalog,
        blocking_ops: &mut BlockingOps,
    ) -> RemovalStatus {
        match self.state {
            _ if self.ticket.is_some() || self.trim.is_some() => return RemovalStatus::Worked(0),
            State::Waiting if may_begin => {
                (self.state, self.trim) = (State::Zeroing, self.plan_trim(catalog))
            }
            State::Zeroing => match self.doomed.tail {
                Some((name, at)) => {
                    let path = name.path_in(&self.directory);
                    let durability = Durability::OnDisk;
                    let blocking_op = BlockingOp::ZeroFrom {
                        path,
                        at,
                        durability,
                    };
                    self.ticket = blocking_ops.ask(blocking_op).ok();
                }
                None => self.state = State::Listing,
            },
            State::Listing => {
                let path = self.directory.clone();
                self.ticket = blocking_ops.ask(BlockingOp::ReadDirectory { path }).ok();
            }
            State::Counted => {
                self.state = State::Deleting;
                return RemovalStatus::Counted;
            }
            State::Deleting if self.files.is_empty() => return RemovalStatus::Over,
            State::Waiting | State::Deleting | State::Renaming => return RemovalStatus::Worked(0),
        }
        RemovalStatus::Worked(1)
    }

    fn delete_next(&mut self, blocking_ops: &mut BlockingOps) {
        let Some(path) = self.files.front().cloned() else {
            return;
        };
        if self.files.len() > 1 || !is_segment(&path) {
            self.ticket = blocking_ops.ask(BlockingOp::Unlink { path }).ok();
            return;
        }
        let to = deleted_name(&path);
        if let Ok(ticket) = blocking_ops.ask(BlockingOp::Rename { from: path, to }) {
            (self.state, self.ticket) = (State::Renaming, Some(ticket));
        }
    }
}

/// Returns the name that a segment file gets before it is deleted. It ends in `.rec.del`, as in
/// older archives, so the file is never mistaken for a segment.
fn deleted_name(path: &Path) -> PathBuf {
    path.with_extension("rec.del")
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "rec")
}

impl Removals {
    pub(crate) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            removals: Vec::new(),
            undeleted: BTreeSet::new(),
            prepared: VecDeque::new(),
            damage: Vec::new(),
        }
    }

    /// Queues the removal of data that the catalog file no longer refers to once it has reached
    /// `known`.
    pub(crate) fn add(
        &mut self,
        recording_id: i64,
        doomed: RemovalScope,
        known: Mark,
        then: RemovalWaiter,
    ) {
        self.removals.push(Removal {
            recording_id,
            doomed,
            known,
            then,
            directory: self.directory.clone(),
            files: VecDeque::new(),
            state: State::Waiting,
            ticket: None,
            failed: None,
            trim: None,
            last_sum: None,
        });
    }

    fn of(&self, id: i64) -> impl Iterator<Item = &Removal> {
        let removals = self.removals.iter();
        removals.filter(move |one| one.recording_id == id)
    }

    /// Returns whether a removal of the recording's files is queued or in progress.
    pub(super) fn involve(&self, id: i64) -> bool {
        self.of(id).next().is_some()
    }

    /// Returns whether a truncation of the recording has not been answered yet.
    pub(super) fn are_cutting(&self, id: i64) -> bool {
        self.of(id)
            .any(|one| matches!(one.then, RemovalWaiter::Cut(_)) && one.is_unanswered())
    }

    pub(super) fn are_purging(&self, id: i64) -> bool {
        self.of(id)
            .any(|one| matches!(one.then, RemovalWaiter::Purged(_)))
    }

    /// Returns the ids of the subscriptions whose images wait to extend the recording.
    pub(super) fn extending_subscriptions(&self, id: i64) -> impl Iterator<Item = i64> {
        self.of(id).filter_map(|one| match one.then {
            RemovalWaiter::Extend {
                subscription_id, ..
            } => Some(subscription_id),
            RemovalWaiter::Cut(_) | RemovalWaiter::Purged(_) => None,
        })
    }

    /// Returns whether a purged recording may still have files.
    pub(super) fn leave_files_of(&self, id: i64) -> bool {
        self.involve(id) || self.undeleted.contains(&id)
    }

    pub(super) fn take_damage(&mut self) -> Option<(i64, i64)> {
        self.damage.pop()
    }

    pub(super) fn are_busy(&self) -> bool {
        !self.removals.is_empty()
    }

    pub(crate) fn take_prepared_extension(&mut self) -> Option<PreparedExtension> {
        self.prepared.pop_front()
    }

    /// Handles the result of an I/O operation if a removal submitted it, and otherwise returns it
    /// to the caller.
    pub(crate) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        let mut removals = self.removals.iter_mut();
        removals.try_fold(completion, |left, removal| removal.ended(left))
    }

    pub(crate) fn turn(
        &mut self,
        services: &mut Services,
        sealer: &mut Sealer,
        inspected: Option<i64>,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let mut work = 0;
        let mut at = 0;
        while at < self.removals.len() {
            let is_behind_another = self.is_behind_another(at);
            let removal = &mut self.removals[at];
            let may_begin = services.store.is_written(removal.known)
                && !is_behind_another
                && inspected != Some(removal.recording_id)
                && !sealer.is_trimming(removal.recording_id);
            let damage = removal.turn_trim(cycle);
            self.damage
                .extend(damage.map(|at| (removal.recording_id, at)));
            match removal.turn(may_begin, services.store.catalog(), BlockingOps::of(cycle)) {
                RemovalStatus::Worked(done) => work += done,
                RemovalStatus::Counted => {
                    if let RemovalWaiter::Cut(client_request)
                    | RemovalWaiter::Purged(client_request) = removal.then
                    {
                        let files = removal.files.iter();
                        let count = files
                            .filter(|it| it.extension().is_none_or(|it| it != "sum"))
                            .count() as i64;
                        services.sessions.ok(client_request, count);
                    }
                    work += 1;
                }
                RemovalStatus::Over => {
                    let removal = self.removals.remove(at);
                    self.end(removal, services, sealer);
                    work += 1;
                    continue;
                }
            }
            at += 1;
        }
        self.delete_next(BlockingOps::of(cycle));
        work
    }

    /// Deletes one file at a time across all removals, because the creation of a recorder's next
    /// segment file waits in the same queue as the deletions. The removal with the fewest files
    /// left goes first, so that an extension does not wait for another recording's files.
    fn delete_next(&mut self, blocking_ops: &mut BlockingOps) {
        let mut submitted = self.removals.iter().filter(|one| one.ticket.is_some());
        if submitted.any(|one| matches!(one.state, State::Deleting | State::Renaming)) {
            return;
        }
        let removals = self.removals.iter_mut();
        let deleting =
            removals.filter(|one| matches!(one.state, State::Deleting) && !one.files.is_empty());
        if let Some(next) = deleting.min_by_key(|one| one.files.len()) {
            next.delete_next(blocking_ops);
        }
    }

    /// Returns whether an extension must wait for an earlier removal, which could otherwise delete
    /// the extension's new files. Removals below the extension's start do not conflict.
    fn is_behind_another(&self, at: usize) -> bool {
        let (before, this) = (&self.removals[..at], &self.removals[at]);
        matches!(this.then, RemovalWaiter::Extend { .. })
            && before.iter().any(|one| {
                one.recording_id == this.recording_id
                    && one.doomed.bases.end > this.doomed.bases.start
            })
    }

    fn end(&mut self, removal: Removal, services: &mut Services, sealer: &mut Sealer) {
        if let Some(words) = &removal.failed {
            services.health.count_error(words);
        }
        let id = removal.recording_id;
        match services.store.catalog().get(id) {
            None if removal.failed.is_some() => {
                self.undeleted.insert(id);
            }
            None => services.store.queue_edit(Edit::Compact),
            // Queue the recording again to be synced and have its unused blocks freed. Zeroing its
            // tail has reallocated blocks, or that work was skipped while the removal ran.
            Some(_) => sealer.add(id, services),
        }
        let failure = removal.failed.map(Refusal::generic);
        match removal.then {
            RemovalWaiter::Extend {
                subscription_id,
                image,
            } => self.prepared.push_back(PreparedExtension {
                recording_id: id,
                subscription_id,
                image: *image,
                failure,
                last_sum: removal.last_sum,
            }),
            RemovalWaiter::Cut(client_request) | RemovalWaiter::Purged(client_request) => {
                if let Some(refusal) = failure {
                    services.sessions.refuse(client_request, &refusal);
                }
                signal_deleted(&mut services.sessions, client_request, id);
            }
        }
    }
}

pub(super) fn signal_deleted(
    sessions: &mut Sessions,
    client_request: ClientRequest,
    recording_id: i64,
) {
    let signal = Signal {
        correlation_id: client_request.correlation_id,
        recording_id,
        subscription_id: -1,
        position: -1,
        signal: RecordingSignal::Delete,
    };
    sessions.signal(client_request.session_id, signal);
}
