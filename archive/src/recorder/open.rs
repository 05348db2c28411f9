//! Opens the segment files of a recording one after another, as blocking operations outside the
//! recorder's duty cycle.

use std::{io::ErrorKind, path::Path};

use taranis_runtime::io::{
    BlockingOps, Durability, File, FileAccess, FileOps, IoFailure, Outcome, Ticket,
};

use super::names::DirectorySync;
use crate::{
    io_failure::{TOO_MANY_FILES, failure_of},
    segment::{Geometry, SegmentName},
};

/// An open segment file.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenSegment {
    /// The stream position of the file's first byte.
    pub(super) base: i64,
    pub(super) file: File,
    pub(super) access: FileAccess,
    /// Whether the file was just created, and so contained only zeros.
    pub(super) is_new: bool,
}

impl OpenSegment {
    /// Returns the file offset of a stream position.
    pub(super) fn offset(&self, position: i64) -> u64 {
        (position - self.base).unsigned_abs()
    }
}

/// Opens the segment files of a recording in sequence.
#[derive(Debug)]
pub(super) struct SegmentOpener {
    recording_id: i64,
    geometry: Geometry,
    access: FileAccess,
    /// Whether the fallback to buffered I/O needs no warning, because no setting asks for direct I/O.
    is_direct_optional: bool,
    durability: Durability,
    state: State,
    names: DirectorySync,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// A file is being opened. `ticket` identifies the request, and is `None` until the queue of
    /// blocking operations has accepted it.
    Opening {
        base: i64,
        opening: Opening,
        access: FileAccess,
        ticket: Option<Ticket>,
    },
    Open(OpenSegment),
    Closed,
}

impl State {
    fn opening(base: i64, opening: Opening, access: FileAccess) -> Self {
        Self::Opening {
            base,
            opening,
            access,
            ticket: None,
        }
    }
}

/// Whether a segment file is created or reopened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Opening {
    /// The file is created, and must not exist yet.
    New,
    /// The recording stopped in this segment. The file may be missing if it would hold no data,
    /// because the recording is empty or stopped on a segment boundary.
    Existing { has_bytes: bool },
}

impl SegmentOpener {
    /// Creates an opener that starts with the segment `first` and opens all files with `access`.
    /// `durability` applies both to the recorded data and to the files' directory entries.
    pub(super) fn new(
        first: SegmentName,
        geometry: Geometry,
        access: FileAccess,
        durability: Durability,
        opening: Opening,
    ) -> Self {
        Self {
            recording_id: first.recording_id,
            geometry,
            access,
            is_direct_optional: false,
            durability,
            state: State::opening(first.base, opening, access),
            names: DirectorySync::default(),
        }
    }

    /// Opens files for direct I/O, with a fallback to buffered I/O if that is not supported.
    pub(super) fn prefer_direct(&mut self) {
        (self.access, self.is_direct_optional) = (FileAccess::Direct, true);
        if let State::Opening { access, .. } = &mut self.state {
            *access = self.access;
        }
    }

    /// Returns the access with which the next segment is opened.
    pub(super) fn access(&self) -> FileAccess {
        self.access
    }

    /// Opens the open segment again, for buffered writes. Later segments are not affected.
    pub(super) fn reopen_buffered(&mut self, files: &mut FileOps) {
        if let State::Open(open) = self.state {
            files.release(open.file);
            let opening = Opening::Existing { has_bytes: true };
            self.state = State::opening(open.base, opening, FileAccess::Buffered);
        }
    }

    /// Returns whether files are written through the page cache, by choice or as the fallback.
    #[inline]
    pub(super) fn is_buffered(&self) -> bool {
        self.access == FileAccess::Buffered
    }

    /// Returns the segment that is currently open.
    #[inline]
    pub(super) fn open(&self) -> Option<OpenSegment> {
        match self.state {
            State::Open(open) => Some(open),
            State::Opening { .. } | State::Closed => None,
        }
    }

    /// Returns the id of the operation that is opening a file, if one was submitted.
    pub(super) fn ticket(&self) -> Option<Ticket> {
        match self.state {
            State::Opening { ticket, .. } => ticket,
            State::Open(_) | State::Closed => None,
        }
    }

    /// Returns the tracker of directory syncs for newly created files.
    pub(super) fn names(&mut self) -> &mut DirectorySync {
        &mut self.names
    }

    /// Returns how many of the latest files could be missing after a power failure.
    pub(super) fn unsynced_names(&self) -> usize {
        self.names.unsynced()
    }

    /// Returns whether [`Self::work`] has something to submit.
    pub(super) fn has_work(&self) -> bool {
        match self.state {
            State::Opening { ticket, .. } => ticket.is_none(),
            State::Open(_) => self.names.has_work(),
            State::Closed => false,
        }
    }

    /// Submits the pending open operation, or a directory sync for new files. Returns the work
    /// count.
    pub(super) fn work(&mut self, directory: &Path, blocking_ops: &mut BlockingOps) -> usize {
        let name = |base| SegmentName {
            recording_id: self.recording_id,
            base,
        };
        match &mut self.state {
            State::Opening {
                base,
                opening,
                access,
                ticket: ticket @ None,
            } => {
                let name = name(*base);
                let blocking_op = match opening {
                    Opening::New => {
                        name.create_in(directory, &self.geometry, *access, self.durability)
                    }
                    Opening::Existing { .. } => name.open_in(directory, *access),
                };
                *ticket = blocking_ops.ask(blocking_op).ok();
                usize::from(ticket.is_some())
            }
            State::Open(open) => {
                let newest = name(open.base);
                self.names.work(|| newest.path_in(directory), blocking_ops)
            }
            State::Opening { .. } | State::Closed => 0,
        }
    }

    /// Moves on to create the next segment, because the open one is full. Returns the full file,
    /// which the caller must release.
    pub(super) fn roll(&mut self) -> Option<File> {
        let State::Open(open) = self.state else {
            return None;
        };
        let base = self.geometry.next_base(open.base);
        self.state = State::opening(base, Opening::New, self.access);
        Some(open.file)
    }

    /// Handles the completion of an open operation. Returns the segment, or `None` if the operation
    /// will be retried with buffered I/O, or by creating the missing file.
    pub(super) fn ended(
        &mut self,
        outcome: Outcome,
        files: &mut FileOps,
    ) -> Result<Option<OpenSegment>, IoFailure> {
        let State::Opening { base, opening, .. } = self.state else {
            return Ok(None);
        };
        let failure = match outcome {
            Outcome::File(token) => {
                let Ok(file) = files.adopt(token) else {
                    self.state = State::Closed;
                    return Err(TOO_MANY_FILES);
                };
                return Ok(self.take(file));
            }
            other => failure_of(&other),
        };
        if self.access == FileAccess::Direct && failure.kind() == ErrorKind::InvalidInput {
            if self.is_direct_optional {
                tracing::info!(
                    "the file system refuses direct I/O, so recording {} is written through the page \
                     cache",
                    self.recording_id
                );
            } else {
                tracing::warn!(
                    "the file system refuses direct I/O, so recording {} is written through the page \
                     cache; set archive.write_mode to buffered",
                    self.recording_id
                );
            }
            self.access = FileAccess::Buffered;
            self.state = State::opening(base, opening, self.access);
            return Ok(None);
        }
        let is_optional = opening == (Opening::Existing { has_bytes: false });
        if is_optional && failure.kind() == ErrorKind::NotFound {
            self.state = State::opening(base, Opening::New, self.access);
            return Ok(None);
        }
        self.state = State::Closed;
        Err(failure)
    }

    /// Closes the open file, if there is one.
    pub(super) fn close(&mut self, files: &mut FileOps) {
        if let State::Open(open) = self.state {
            files.release(open.file);
        }
        self.state = State::Closed;
    }

    /// Takes the file of the segment that is being opened.
    pub(super) fn take(&mut self, file: File) -> Option<OpenSegment> {
        let State::Opening {
            base,
            opening,
            access,
            ..
        } = self.state
        else {
            return None;
        };
        let open = OpenSegment {
            base,
            file,
            access,
            is_new: opening == Opening::New,
        };
        if open.is_new && self.durability == Durability::Taken {
            self.names.added();
        }
        self.state = State::Open(open);
        Some(open)
    }
}
