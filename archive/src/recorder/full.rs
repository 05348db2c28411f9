//! The completely written segment files of a recording that are not yet synced.

use std::collections::VecDeque;

use taranis_runtime::io::{File, FileOps, Ticket};

/// The full segments that wait for their sync, oldest first.
#[derive(Debug)]
pub(crate) struct FullSegments(VecDeque<FullSegment>);

#[derive(Clone, Copy, Debug)]
struct FullSegment {
    file: File,
    /// The position after the segment's last byte.
    end: i64,
    /// The submitted sync, or `None` if it is not yet due or the queue was full.
    sync: Option<Ticket>,
}

impl FullSegments {
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        Self(VecDeque::with_capacity(capacity))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds a segment that ends at the position `end`.
    pub(crate) fn add(&mut self, file: File, end: i64) {
        let sync = None;
        self.0.push_back(FullSegment { file, end, sync });
    }

    /// Returns the file and the end of the newest segment, unless its sync has been submitted.
    #[inline]
    pub(super) fn newest_unsynced(&self) -> Option<(File, i64)> {
        let newest = self.0.back().filter(|it| it.sync.is_none())?;
        Some((newest.file, newest.end))
    }

    /// Returns whether a segment other than the newest `deferred` has no sync submitted.
    pub(crate) fn needs_sync(&self, deferred: usize) -> bool {
        let mut due = self.0.iter().rev().skip(deferred);
        due.any(|full| full.sync.is_none())
    }

    /// Submits the syncs of all segments but the newest `deferred`, and returns the work count.
    pub(crate) fn sync(&mut self, deferred: usize, files: &mut FileOps) -> usize {
        let due = self.len().saturating_sub(deferred);
        let mut work = 0;
        for full in self.0.iter_mut().take(due).filter(|it| it.sync.is_none()) {
            full.sync = files.sync(full.file).ok();
            work += usize::from(full.sync.is_some());
        }
        work
    }

    #[inline]
    pub(crate) fn index_of(&self, ticket: Ticket) -> Option<usize> {
        self.0.iter().position(|full| full.sync == Some(ticket))
    }

    /// Removes the segment whose sync has this ticket, and returns its file, which is still open, and its end.
    pub(crate) fn take_synced(&mut self, ticket: Ticket) -> Option<(File, i64)> {
        let full = self.0.remove(self.index_of(ticket)?)?;
        Some((full.file, full.end))
    }

    /// Syncs and closes all segments, because a later extension does not know that they are
    /// unsynced. If the queue of file operations is full, a sync is skipped, and the kernel writes
    /// the file back in its own time.
    pub(crate) fn close(&mut self, files: &mut FileOps) {
        self.sync(0, files);
        for full in self.0.drain(..) {
            files.release(full.file);
        }
    }
}
