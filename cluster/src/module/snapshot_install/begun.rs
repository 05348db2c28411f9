//! Tracks a partly copied snapshot, so that a snapshot install can resume after a failed attempt or
//! a restart of the process.

use std::mem;

use taranis_archive::error::ErrorCode;

use super::note::{Note, NoteFile, Replica, Source};
use crate::module::{
    archive_link::{ArchiveLink, Request},
    error::ModuleError,
    purging::is,
};

/// Attempts in a row that archives may refuse before it is begun anew: the leader may have purged where the copy of its log ends.
const REFUSALS_MAX: u32 = 3;

/// The beginning of a copy.
#[derive(Debug, Default)]
pub(super) struct Begun {
    note: Note,
    /// So many of its recordings this process has seen in its archive.
    seen: usize,
    request: Request,
    refusals: u32,
}

impl Begun {
    /// As the process before has left it.
    pub(super) fn found_in(file: &mut NoteFile) -> Self {
        Self {
            note: mem::take(&mut file.found),
            ..Self::default()
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.note.replicas.is_empty()
    }

    /// Until then no recording may be added to, or deleted.
    pub(super) const fn is_checked(&self) -> bool {
        self.seen == self.note.replicas.len()
    }

    /// What it is of, if it can go on.
    pub(super) fn source(&self) -> Option<Source> {
        (self.note.source).filter(|_| self.refusals < REFUSALS_MAX)
    }

    /// The recording here for one of the source's.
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

    /// That a leader can't be reached says nothing against what is here.
    pub(super) fn on_failure(&mut self, error: &ModuleError) {
        let is_break = matches!(error, ModuleError::NotCopied { .. })
            || is(error, ErrorCode::ReplicationConnectionFailure);
        self.refusals += u32::from(!is_break);
    }

    /// Looks the next recording up: a new one is written down, one that was written down has to be the same still.
    pub(super) fn check(&mut self, archive: &mut ArchiveLink, file: &mut NoteFile) {
        let Some(replica) = self.note.replicas.get_mut(self.seen) else {
            return;
        };
        let birth = match archive.describe(&mut self.request, replica.own) {
            Ok(None) => return,
            Ok(Some(Some(own))) => Some([own.start_timestamp, own.shape.initial_term_id.into()]),
            Ok(Some(None)) | Err(_) => None,
        };
        self.request = Request::Unsent;
        self.seen += 1;
        if replica.birth.is_none() {
            replica.birth = birth;
            file.write(&self.note);
        } else if replica.birth != birth {
            // It is another archive, and these are somebody else's.
            self.forget(file);
        }
    }

    /// Gives its recordings.
    pub(super) fn forget(&mut self, file: &mut NoteFile) -> Vec<i64> {
        if !self.is_empty() {
            file.write(&Note::default());
        }
        let replicas = mem::take(self).note.replicas;
        replicas.iter().map(|one| one.own).collect()
    }
}
