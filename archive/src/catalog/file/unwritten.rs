//! The edits that the in-memory catalog has and its file lacks. A crash undoes them, so no client may
//! learn of them yet (07 §6.1).

use std::collections::VecDeque;

use super::{CatalogFile, Mark};
use crate::catalog::Recording;

/// The recordings whose entries are being written, in the order of those writes.
#[derive(Debug, Default)]
pub(crate) struct UnwrittenEdits(VecDeque<(i64, Mark)>);

/// A proof that the catalog file has a recording's entry. A `rec-pos` counter needs it, because a cluster
/// member stores the id that it finds in the counter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredRecording<'a>(&'a Recording);

impl UnwrittenEdits {
    /// Notes that the file has an edit of the recording `id` only at `mark`.
    pub(crate) fn add(&mut self, id: i64, mark: Mark) {
        self.0.push_back((id, mark));
    }

    /// Forgets the edits whose writes have completed.
    pub(crate) fn remove_written(&mut self, file: &CatalogFile) {
        while self.0.front().is_some_and(|(_, it)| file.is_written(*it)) {
            self.0.pop_front();
        }
    }

    /// Returns the mark of a recording's last unwritten edit.
    pub(crate) fn last_of(&self, id: i64) -> Option<Mark> {
        let mut edits = self.0.iter();
        edits.rfind(|(it, _)| *it == id).map(|(_, mark)| *mark)
    }

    /// Returns the mark of the last unwritten edit of any recording.
    pub(crate) fn last(&self) -> Option<Mark> {
        self.0.back().map(|(_, mark)| *mark)
    }

    /// Returns the proof that a recording is stored, unless it has an unwritten edit.
    pub(crate) fn stored<'a>(&self, recording: &'a Recording) -> Option<StoredRecording<'a>> {
        let is_stored = self.last_of(recording.id).is_none();
        is_stored.then_some(StoredRecording(recording))
    }
}

impl<'a> StoredRecording<'a> {
    pub(crate) const fn recording(self) -> &'a Recording {
        self.0
    }
}
