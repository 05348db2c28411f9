//! Tracks a partly copied snapshot, so that a snapshot install can resume after a failed attempt or
//! a restart of the process.

use std::{mem, task::Poll};

use taranis_archive::{client::ArchiveError, error::ErrorCode};

use super::note::{Note, NoteFile, Replica, Source};
use crate::{
    archive_ops::link::{ArchiveLink, Request},
    module::error::ModuleError,
};

/// The number of consecutive rejections by an archive after which the copy starts over. The leader
/// may have purged the position at which the copy of its log ends.
const REFUSALS_MAX: u32 = 3;

/// A partly copied snapshot.
#[derive(Debug, Default)]
pub(crate) struct PartialCopy {
    note: Note,
    /// The number of its recordings that this process has looked up in the local archive.
    seen: usize,
    request: Request,
    refusals: u32,
}

impl PartialCopy {
    /// Takes the partial copy that the previous process left.
    pub(super) fn found_in(file: &mut NoteFile) -> Self {
        Self {
            note: mem::take(&mut file.found),
            ..Self::default()
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.note.replicas.is_empty()
    }

    /// Whether all recordings have been looked up. Until then, none may be extended or deleted.
    pub(super) const fn is_checked(&self) -> bool {
        self.seen == self.note.replicas.len()
    }

    /// Returns the source snapshot, if the copy can be resumed.
    pub(super) fn source(&self) -> Option<Source> {
        self.note.source.filter(|_| self.refusals < REFUSALS_MAX)
    }

    /// Returns the id of the local copy of a source recording.
    pub(super) fn own(&self, theirs: i64) -> Option<i64> {
        let mut replicas = self.note.replicas.iter();
        replicas.find(|one| one.theirs == theirs).map(|one| one.own)
    }

    pub(super) fn add(&mut self, source: Source, theirs: i64, own: i64) {
        if self.own(theirs).is_none() {
            self.note.source = Some(source);
            let birth = None;
            self.note.replicas.push(Replica { theirs, own, birth });
        }
    }

    pub(super) fn on_growth(&mut self) {
        self.refusals = 0;
    }

    /// Counts a rejection. A connection failure does not count, because it says nothing about the
    /// local copy.
    pub(super) fn on_failure(&mut self, error: &ModuleError) {
        let is_break = match error {
            ModuleError::NotCopied { .. } => true,
            ModuleError::Archive(ArchiveError::Refused { code, .. }) => {
                *code == ErrorCode::ReplicationConnectionFailure.relevant_id()
            }
            _ => false,
        };
        self.refusals += u32::from(!is_break);
    }

    /// Looks up the next copied recording in the archive. The first lookup stores its start
    /// timestamp and initial term id in `healing.dat`, the file that lists the copies. If a later
    /// lookup finds other values, the partial copy is forgotten.
    pub(super) fn check(&mut self, archive: &mut ArchiveLink, file: &mut NoteFile) {
        let Some(replica) = self.note.replicas.get_mut(self.seen) else {
            return;
        };
        let birth = match archive.describe(&mut self.request, replica.own) {
            Ok(Poll::Pending) => return,
            Ok(Poll::Ready(Some(own))) => {
                Some([own.start_timestamp, own.shape.initial_term_id.into()])
            }
            Ok(Poll::Ready(None)) | Err(_) => None,
        };
        self.request = Request::Unsent;
        self.seen += 1;
        if replica.birth.is_none() {
            replica.birth = birth;
            file.write(&self.note);
        } else if replica.birth != birth {
            // The archive was replaced, and these recording ids now belong to other data.
            self.forget(file);
        }
    }

    /// Forgets the partial copy, and returns its local recording ids.
    pub(super) fn forget(&mut self, file: &mut NoteFile) -> Vec<i64> {
        if !self.is_empty() {
            file.write(&Note::default());
        }
        let replicas = mem::take(self).note.replicas;
        replicas.iter().map(|one| one.own).collect()
    }
}
