//! Creates a recording's next segment file ahead, so that a roll-over waits for no other thread.
//!
//! The file is called `7-1048576.next` until the recording reaches it, because Aeron and earlier
//! releases take the last `.rec` file for the end of a recording. The recorder writes to it at once,
//! while a blocking operation renames it. Blocking operations run in order, so one that opens the
//! segment later finds it under its final name. After a crash, [`recover`] completes the rename.

use std::{
    io, mem,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, Completion, Disk, FileAccess, FileOps, FileToken, Opening, Outcome, Ticket},
};

use super::Writer;
use crate::{catalog::Catalog, frame::HEADER, io_failure::failure_of, segment::SegmentName};

/// Returns the path that a segment file has until its recording reaches it.
pub(crate) fn path_of(directory: &Path, segment: SegmentName) -> PathBuf {
    segment.path_in(directory).with_extension("next")
}

/// Gives each file that a crash has left its final name if it holds recorded data, and deletes it if
/// it is empty. Any other file stays, because other software has changed its recording since.
pub(crate) fn recover(disk: &mut dyn Disk, directory: &Path, catalog: &Catalog) -> io::Result<()> {
    let entries = disk.list(directory)?;
    for stem in entries
        .iter()
        .filter_map(|it| it.name.strip_suffix(".next"))
    {
        let name = format!("{stem}.rec");
        let Ok(Some(segment)) = SegmentName::parse(&name) else {
            continue;
        };
        let (path, id, mut header) = (
            path_of(directory, segment),
            segment.recording_id,
            [0; HEADER],
        );
        // An unreadable first sector may hold data, which can then be repaired.
        if disk.read_at(&path, 0, &mut header).is_ok() && header == [0; HEADER] {
            disk.remove(&path)?;
        } else if catalog.has_sums(id)
            && (catalog.get(id))
                .is_some_and(|it| it.stop.is_none_or(|stop| segment.base < stop.position))
            && entries.iter().all(|it| it.name != name)
        {
            disk.rename(&path, &directory.join(name))?;
        }
    }
    Ok(())
}

/// The file that follows a recording's open segment.
#[derive(Debug)]
pub(super) struct NextSegment {
    directory: PathBuf,
    /// The segment whose file was requested last.
    segment: Option<SegmentName>,
    state: State,
}

#[derive(Debug)]
enum State {
    Absent,
    Creating(Ticket),
    Ready(FileToken),
    Renaming(Ticket),
    /// The file is not needed, and its removal has yet to be submitted.
    Unused,
    Removing(Ticket),
}

impl NextSegment {
    pub(super) const fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            segment: None,
            state: State::Absent,
        }
    }

    /// Returns the base position of the segment, if its file waits for the recording.
    #[inline]
    pub(super) fn ready_base(&self) -> Option<i64> {
        let is_ready = matches!(self.state, State::Ready(_));
        self.segment.filter(|_| is_ready).map(|it| it.base)
    }

    /// Returns whether no file exists under its first name, and none is about to.
    pub(super) const fn is_settled(&self) -> bool {
        matches!(self.state, State::Absent)
    }

    /// Creates the file near the end of the open segment, and gives it to `writer` once that is full.
    /// Returns the work count.
    #[inline]
    pub(super) fn work(
        &mut self,
        writer: &mut Writer,
        is_stopping: bool,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let wanted = writer.upcoming_segment().filter(|_| !is_stopping);
        match (&self.state, self.segment) {
            (State::Absent, last) => match wanted {
                Some(segment) if wanted != last => self.create(segment, writer, cycle),
                _ => 0,
            },
            (State::Ready(_), last) if wanted == last && !writer.may_roll() => 0,
            (State::Ready(_), Some(segment)) if wanted == Some(segment) => {
                self.hand_over(segment, writer, cycle)
            }
            (State::Ready(_) | State::Unused, Some(segment)) => self.remove(segment, cycle),
            _ => 0,
        }
    }

    #[cold]
    fn create(&mut self, segment: SegmentName, writer: &Writer, cycle: &mut Cycle<'_>) -> usize {
        let create = BlockingOp::OpenFile {
            path: path_of(&self.directory, segment),
            access: FileAccess::Buffered,
            opening: Opening::NewUnsynced {
                len: writer.segment_length(),
            },
        };
        self.segment = Some(segment);
        self.state = cycle
            .chores
            .ask(create)
            .map_or(State::Absent, State::Creating);
        1
    }

    #[cold]
    fn hand_over(
        &mut self,
        segment: SegmentName,
        writer: &mut Writer,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let (from, to) = (
            path_of(&self.directory, segment),
            segment.path_in(&self.directory),
        );
        let Ok(ticket) = cycle.chores.ask(BlockingOp::Rename { from, to }) else {
            return 0;
        };
        if let State::Ready(file) = mem::replace(&mut self.state, State::Renaming(ticket)) {
            writer.roll_to(file, cycle.files);
        }
        1
    }

    #[cold]
    fn remove(&mut self, segment: SegmentName, cycle: &mut Cycle<'_>) -> usize {
        if let State::Ready(file) = mem::replace(&mut self.state, State::Unused) {
            close(file, cycle.files);
        }
        let path = path_of(&self.directory, segment);
        let removal = cycle.chores.ask(BlockingOp::Unlink { path });
        self.state = removal.map_or(State::Unused, State::Removing);
        usize::from(removal.is_ok())
    }

    /// Takes the completion of this file's operation, and returns any other.
    #[inline]
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        writer: &mut Writer,
    ) -> Option<Completion> {
        let (State::Creating(ticket) | State::Renaming(ticket) | State::Removing(ticket)) =
            self.state
        else {
            return Some(completion);
        };
        if ticket != completion.ticket {
            return Some(completion);
        }
        // If the creation fails, the writer tries again when it needs the file, and reports the cause.
        match (
            mem::replace(&mut self.state, State::Absent),
            completion.outcome,
        ) {
            (State::Creating(_), Outcome::File(file)) => self.state = State::Ready(file),
            (State::Renaming(_), outcome @ Outcome::Failed(_)) => {
                writer.fail(
                    "naming a segment",
                    writer.next_position(),
                    failure_of(&outcome),
                );
            }
            _ => {}
        }
        None
    }
}

/// Closes a file through the backend, which does not wait for it.
fn close(file: FileToken, files: &mut FileOps) {
    if let Ok(file) = files.adopt(file) {
        files.release(file);
    }
}
