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
    collections::VecDeque,
    ops::Range,
    path::{Path, PathBuf},
};

use taranis_runtime::io::{
    BlockingOp, BlockingOps, Completion, Durability, Entry, Outcome, Ticket,
};
use taranis_transport::client::Image;

use super::{
    core::Core,
    edits::Edit,
    requests::{Asked, Refusal},
};
use crate::{
    catalog::{Mark, Recording},
    client::Signal,
    codecs::RecordingSignal,
    io_failure::failure_of,
    segment::SegmentName,
};

/// What of a recording goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Doomed {
    /// From that byte of that segment on, everything becomes zero.
    tail: Option<(SegmentName, u64)>,
    /// Segments whose bases lie in here are deleted.
    bases: Range<i64>,
}

/// Who waits for a removal. Whoever asked for it is told as soon as the files are counted, as there may be thousands.
#[derive(Debug)]
pub(super) enum Then {
    /// Whoever cut the recording, and may go on with it as soon as it is told.
    Cut(Asked),
    /// Whoever purged it, or segments of it.
    Purged(Asked),
    /// The image that the recording goes on with. It waits for all that was to be removed there before.
    Extend {
        subscription_id: i64,
        image: Box<Image>,
    },
}

/// A removal under way.
#[derive(Debug)]
pub(super) struct Removal {
    recording_id: i64,
    doomed: Doomed,
    /// From here on the catalog's file no longer names it.
    known: Mark,
    then: Then,
    directory: PathBuf,
    /// Those that are still to be deleted.
    files: VecDeque<PathBuf>,
    count: i64,
    state: State,
    failed: Option<String>,
}

#[derive(Debug)]
enum State {
    /// For the catalog's file.
    Waiting,
    Zeroing(Option<Ticket>),
    Listing(Option<Ticket>),
    /// It is known how many files go.
    Counted,
    /// The first of the files.
    Deleting(Option<Ticket>),
    /// The last of the files gets a name that is no segment's.
    Renaming(Ticket),
}

/// What a turn of a removal came to.
enum Removing {
    Worked(usize),
    Counted,
    Over,
}

impl Doomed {
    /// All files of the recording.
    pub(super) const EVERYTHING: Self = Self::segments(i64::MIN..i64::MAX);

    /// The segments with these bases.
    pub(super) const fn segments(bases: Range<i64>) -> Self {
        Self { tail: None, bases }
    }

    /// Everything from a position on.
    pub(super) fn behind(recording: &Recording, position: i64) -> Self {
        let base = recording.segment_base(position);
        if position == base || position == recording.start_position {
            return Self::segments(base..i64::MAX);
        }
        let name = SegmentName {
            recording_id: recording.id,
            base,
        };
        Self {
            tail: Some((name, (position - base).cast_unsigned())),
            bases: recording.geometry.next_base(base)..i64::MAX,
        }
    }

    /// Names an older archive was about to delete count as those they had.
    fn has(&self, recording_id: i64, entry: &Entry) -> bool {
        let name = SegmentName::parse(&entry.name).ok().flatten();
        name.or_else(|| SegmentName::parse_deleted(&entry.name))
            .is_some_and(|name| {
                name.recording_id == recording_id && self.bases.contains(&name.base)
            })
    }
}

impl Removal {
    pub(super) fn recording_id(&self) -> i64 {
        self.recording_id
    }

    /// Takes a completion, if it is this removal's. Gives it back otherwise.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        let ours = Some(completion.ticket);
        match (&self.state, completion.outcome) {
            (State::Zeroing(ticket), Outcome::Done) if *ticket == ours => {
                self.state = State::Listing(None);
            }
            (State::Listing(ticket), Outcome::Entries(entries)) if *ticket == ours => {
                let doomed = entries
                    .iter()
                    .filter(|entry| self.doomed.has(self.recording_id, entry));
                let mut files: Vec<_> = doomed
                    .map(|entry| self.directory.join(&entry.name))
                    .collect();
                files.sort_by_key(|path| is_segment(path));
                self.files = files.into();
                self.count = self.files.len() as i64;
                self.state = State::Counted;
            }
            (State::Zeroing(ticket) | State::Listing(ticket), other) if *ticket == ours => {
                self.fail(format!(
                    "recording {}: removing bytes failed: {}",
                    self.recording_id,
                    failure_of(&other)
                ));
            }
            (State::Renaming(ticket), Outcome::Done) if Some(*ticket) == ours => {
                if let Some(last) = self.files.front_mut() {
                    *last = deleted_name(last);
                }
                self.state = State::Deleting(None);
            }
            (State::Renaming(ticket), outcome) if Some(*ticket) == ours => {
                self.could_not_delete(&outcome);
            }
            (State::Deleting(ticket), outcome) if *ticket == ours => {
                if matches!(outcome, Outcome::Done) {
                    self.files.pop_front();
                    self.state = State::Deleting(None);
                } else {
                    self.could_not_delete(&outcome);
                }
            }
            (_, outcome) => {
                return Some(Completion {
                    outcome,
                    ..completion
                });
            }
        }
        None
    }

    fn could_not_delete(&mut self, outcome: &Outcome) {
        let path = self.files.pop_front().unwrap_or_default();
        let failure = failure_of(outcome);
        self.fail(format!(
            "unable to delete segment file: {}: {failure}",
            path.display()
        ));
    }

    /// The first failure is told; files behind it go all the same.
    fn fail(&mut self, words: String) {
        if self.failed.is_none() {
            tracing::warn!("{words}");
            self.failed = Some(words);
        }
        self.state = State::Deleting(None);
    }

    /// Whether whoever asked for it waits for the answer.
    fn is_unanswered(&self) -> bool {
        !matches!(self.state, State::Deleting(_) | State::Renaming(_))
    }

    /// `may_begin`: whether nothing is in its way.
    fn turn(&mut self, may_begin: bool, chores: &mut BlockingOps) -> Removing {
        match &mut self.state {
            State::Waiting if may_begin => self.state = State::Zeroing(None),
            State::Zeroing(ticket @ None) => match self.doomed.tail {
                Some((name, at)) => {
                    let path = name.path_in(&self.directory);
                    let durability = Durability::OnDisk;
                    let blocking_op = BlockingOp::ZeroFrom {
                        path,
                        at,
                        durability,
                    };
                    *ticket = chores.ask(blocking_op).ok();
                }
                None => self.state = State::Listing(None),
            },
            State::Listing(ticket @ None) => {
                let path = self.directory.clone();
                *ticket = chores.ask(BlockingOp::ReadDirectory { path }).ok();
            }
            State::Counted => {
                self.state = State::Deleting(None);
                return Removing::Counted;
            }
            State::Deleting(None) if self.files.is_empty() => return Removing::Over,
            State::Waiting
            | State::Zeroing(_)
            | State::Listing(_)
            | State::Deleting(_)
            | State::Renaming(_) => return Removing::Worked(0),
        }
        Removing::Worked(1)
    }

    fn delete_next(&mut self, chores: &mut BlockingOps) {
        let Some(path) = self.files.front().cloned() else {
            return;
        };
        if self.files.len() > 1 || !is_segment(&path) {
            self.state = State::Deleting(chores.ask(BlockingOp::Unlink { path }).ok());
            return;
        }
        let to = deleted_name(&path);
        if let Ok(ticket) = chores.ask(BlockingOp::Rename { from: path, to }) {
            self.state = State::Renaming(ticket);
        }
    }
}

/// The name of a segment file that is about to go: as older archives have it, which nobody takes for a segment.
fn deleted_name(path: &Path) -> PathBuf {
    if is_segment(path) {
        path.with_extension("rec.del")
    } else {
        path.to_owned()
    }
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "rec")
}

impl Core {
    /// Removes what the catalog, as it is now, does not name any more.
    pub(super) fn remove(&mut self, recording_id: i64, doomed: Doomed, then: Then) {
        self.removals.push(Removal {
            recording_id,
            doomed,
            known: self.file.mark(),
            then,
            directory: self.context.dir.clone(),
            files: VecDeque::new(),
            count: 0,
            state: State::Waiting,
            failed: None,
        });
    }

    /// Whether a recording is being cut, and nobody was told where yet: nothing may be built on its end.
    pub(super) fn is_being_cut(&self, id: i64) -> bool {
        self.truncations.iter().any(|one| one.recording_id() == id)
            || self.migrations.iter().any(|one| one.moves_stop_of(id))
            || self.is_removing(id, |one| {
                matches!(one.then, Then::Cut(_)) && one.is_unanswered()
            })
    }

    /// Whether an image waits to go on with a recording, and nobody has stopped that.
    pub(super) fn is_being_extended(&self, id: i64) -> bool {
        self.is_removing(id, |one| match one.then {
            Then::Extend {
                subscription_id, ..
            } => {
                let subscription = self.subscriptions.get(subscription_id);
                subscription.is_some_and(|one| !one.is_stopped())
            }
            Then::Cut(_) | Then::Purged(_) => false,
        })
    }

    pub(super) fn is_migrating(&self, id: i64) -> bool {
        self.migrations.iter().any(|one| one.involves(id))
    }

    /// Whether any file of a recording may be about to go.
    pub(super) fn is_losing_files(&self, id: i64) -> bool {
        self.is_removing(id, |_| true)
    }

    fn is_removing(&self, id: i64, is_it: impl Fn(&Removal) -> bool) -> bool {
        let mut removals = self.removals.iter();
        removals.any(|one| one.recording_id == id && is_it(one))
    }

    /// One change to a recording's files at a time.
    pub(super) fn must_be_at_rest(&self, id: i64) -> Result<(), Refusal> {
        let is_purged = self.is_removing(id, |one| matches!(one.then, Then::Purged(_)));
        let what = if self.is_migrating(id) {
            "migrate"
        } else if is_purged || self.is_being_cut(id) {
            "delete"
        } else if self.attachments.iter().any(|one| one.recording_id() == id) {
            "attach"
        } else {
            return Ok(());
        };
        let words = format!("another {what} operation in progress for recording id: {id}");
        Err(Refusal::generic(words))
    }

    pub(super) fn turn_removals(&mut self, chores: &mut BlockingOps) -> usize {
        let mut work = 0;
        let mut at = 0;
        while at < self.removals.len() {
            let is_behind_another = self.is_behind_another(at);
            let removal = &mut self.removals[at];
            let may_begin = self.file.is_written(removal.known)
                && !is_behind_another
                && !self.sealer.is_trimming(removal.recording_id);
            match removal.turn(may_begin, chores) {
                Removing::Worked(done) => work += done,
                Removing::Counted => {
                    if let Then::Cut(asked) | Then::Purged(asked) = removal.then {
                        let count = removal.count;
                        self.ok(asked, count);
                    }
                    work += 1;
                }
                Removing::Over => {
                    let removal = self.removals.remove(at);
                    self.end_removal(removal);
                    work += 1;
                    continue;
                }
            }
            at += 1;
        }
        self.delete_next(chores);
        work
    }

    /// Files go one by one, whatever they were removed for: the next segment of a recorder waits behind them. Where the fewest
    /// are left they go first, so that an extension does not wait for another recording's.
    fn delete_next(&mut self, chores: &mut BlockingOps) {
        let mut removals = self.removals.iter();
        if removals.any(|one| matches!(one.state, State::Deleting(Some(_)) | State::Renaming(_))) {
            return;
        }
        let removals = self.removals.iter_mut();
        let deleting =
            removals.filter(|one| matches!(one.state, State::Deleting(_)) && !one.files.is_empty());
        if let Some(next) = deleting.min_by_key(|one| one.files.len()) {
            next.delete_next(chores);
        }
    }

    /// An extension's files are not to be taken for what was cut before. What goes below its start is not in its way.
    fn is_behind_another(&self, at: usize) -> bool {
        let (before, this) = (&self.removals[..at], &self.removals[at]);
        matches!(this.then, Then::Extend { .. })
            && before.iter().any(|one| {
                one.recording_id == this.recording_id
                    && one.doomed.bases.end > this.doomed.bases.start
            })
    }

    fn end_removal(&mut self, removal: Removal) {
        if let Some(words) = &removal.failed {
            self.count_error(words);
        }
        let id = removal.recording_id;
        match self.catalog.get(id) {
            None if removal.failed.is_some() => {
                self.undeleted.insert(id);
            }
            None => self.edits.push_back(Edit::Compact),
            // Zeroing the tail has allocated its blocks again, or the sealer has stood back.
            Some(_) => self.seal_later(id),
        }
        let failed = removal.failed.map(Refusal::generic);
        let asked = match removal.then {
            Then::Extend {
                subscription_id,
                image,
            } => {
                match failed {
                    None => self.extend_with(subscription_id, *image),
                    Some(refusal) => self.refuse_image(subscription_id, *image, &refusal),
                }
                return;
            }
            Then::Cut(asked) | Then::Purged(asked) => asked,
        };
        if let Some(refusal) = failed {
            self.refuse(asked, &refusal);
        }
        self.tell_deleted(asked, removal.recording_id);
    }

    pub(super) fn tell_deleted(&mut self, asked: Asked, recording_id: i64) {
        let signal = Signal {
            correlation_id: asked.correlation_id,
            recording_id,
            subscription_id: -1,
            position: -1,
            signal: RecordingSignal::Delete,
        };
        self.tell(asked.session_id, signal);
    }
}
