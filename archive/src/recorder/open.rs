//! Opens the segment files of a recording one after another, as blocking operations outside the
//! recorder's duty cycle.

use std::{io::ErrorKind, path::Path};

use taranis_runtime::io::{
    BlockingOps, Durability, File, FileAccess, FileOps, FileToken, IoFailure, Outcome, Ticket,
};

use super::names::Names;
use crate::{
    io_failure::{TOO_MANY_FILES, failure_of},
    segment::{Geometry, SegmentName},
};

/// The file of one segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenSegment {
    /// Position of its first byte.
    pub(super) base: i64,
    pub(super) file: File,
    pub(super) access: FileAccess,
    /// Nothing but zeros was in it when it was opened.
    pub(super) is_new: bool,
}

impl OpenSegment {
    /// Byte of the file at which a position lies.
    pub(super) fn offset(&self, position: i64) -> u64 {
        (position - self.base).unsigned_abs()
    }
}

/// Opens one segment after the other.
#[derive(Debug)]
pub(super) struct SegmentOpener {
    recording_id: i64,
    geometry: Geometry,
    access: FileAccess,
    /// The page cache will do where the file system knows no way past it.
    may_buffer: bool,
    durability: Durability,
    state: State,
    names: Names,
}

#[derive(Clone, Copy, Debug)]
enum State {
    /// A file is to be opened; without a ticket while the queue for chores is full.
    Opening {
        base: i64,
        opening: Opening,
        ticket: Option<Ticket>,
    },
    Open(OpenSegment),
    Closed,
}

/// Which file it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Opening {
    /// It must not be there.
    New,
    /// The recording stopped in it. One that has no byte of the recording yet need not be there: a recording that is empty, or
    /// stopped with its last file.
    Existing { has_bytes: bool },
}

impl SegmentOpener {
    /// Opens that segment first; all of them as `access` says. What is recorded in a file is as durable as `durability` says, and so is its
    /// name.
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
            may_buffer: false,
            durability,
            state: State::Opening {
                base: first.base,
                opening,
                ticket: None,
            },
            names: Names::default(),
        }
    }

    /// Files are opened for direct writes, unless that is refused.
    pub(super) fn prefer_direct(&mut self) {
        (self.access, self.may_buffer) = (FileAccess::Direct, true);
    }

    /// The open file.
    #[inline]
    pub(super) fn open(&self) -> Option<OpenSegment> {
        match self.state {
            State::Open(open) => Some(open),
            State::Opening { .. } | State::Closed => None,
        }
    }

    /// What is under way.
    pub(super) fn ticket(&self) -> Option<Ticket> {
        match self.state {
            State::Opening { ticket, .. } => ticket,
            State::Open(_) | State::Closed => None,
        }
    }

    /// The names of the files that were made.
    pub(super) fn names(&mut self) -> &mut Names {
        &mut self.names
    }

    /// How many of the last files may not be there after a power cut.
    pub(super) fn unsynced_names(&self) -> usize {
        self.names.unsynced()
    }

    /// Asks for the file that is to be opened, if that was not done, and has the names of new ones synced. Returns the work done.
    pub(super) fn work(&mut self, directory: &Path, chores: &mut BlockingOps) -> usize {
        let name = |base| SegmentName {
            recording_id: self.recording_id,
            base,
        };
        match &mut self.state {
            State::Opening {
                base,
                opening,
                ticket: ticket @ None,
            } => {
                let name = name(*base);
                let blocking_op = match opening {
                    Opening::New => {
                        name.create_in(directory, &self.geometry, self.access, self.durability)
                    }
                    Opening::Existing { .. } => name.open_in(directory, self.access),
                };
                *ticket = chores.ask(blocking_op).ok();
                usize::from(ticket.is_some())
            }
            State::Open(open) => {
                let newest = name(open.base);
                self.names.work(|| newest.path_in(directory), chores)
            }
            State::Opening { .. } | State::Closed => 0,
        }
    }

    /// The open segment is full: the next one is to be made. Gives the file, which is the caller's to release.
    pub(super) fn roll(&mut self) -> Option<File> {
        let State::Open(open) = self.state else {
            return None;
        };
        self.state = State::Opening {
            base: self.geometry.next_base(open.base),
            opening: Opening::New,
            ticket: None,
        };
        Some(open.file)
    }

    /// The chore ended: the file is open, or another has to be asked for, or there is none.
    pub(super) fn ended(
        &mut self,
        outcome: Outcome,
        files: &mut FileOps,
    ) -> Result<Option<OpenSegment>, IoFailure> {
        let State::Opening { base, opening, .. } = self.state else {
            return Ok(None);
        };
        let failure = match outcome {
            Outcome::File(token) => return self.adopt(base, opening, token, files).map(Some),
            other => failure_of(&other),
        };
        if self.may_buffer && failure.kind() == ErrorKind::InvalidInput {
            (self.access, self.may_buffer) = (FileAccess::Buffered, false);
            self.state = State::Opening {
                base,
                opening,
                ticket: None,
            };
            return Ok(None);
        }
        let is_optional = opening == (Opening::Existing { has_bytes: false });
        if is_optional && failure.kind() == ErrorKind::NotFound {
            self.state = State::Opening {
                base,
                opening: Opening::New,
                ticket: None,
            };
            return Ok(None);
        }
        self.state = State::Closed;
        Err(failure)
    }

    /// Closes what is open.
    pub(super) fn close(&mut self, files: &mut FileOps) {
        if let State::Open(open) = self.state {
            files.release(open.file);
        }
        self.state = State::Closed;
    }

    fn adopt(
        &mut self,
        base: i64,
        opening: Opening,
        token: FileToken,
        files: &mut FileOps,
    ) -> Result<OpenSegment, IoFailure> {
        let access = self.access;
        let Ok(file) = files.adopt(token) else {
            self.state = State::Closed;
            return Err(TOO_MANY_FILES);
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
        Ok(open)
    }
}
