//! Creates a recording's next segment file ahead, so that a roll-over waits for no other thread.
//!
//! The file is called `7-1048576.next` until the recording reaches it, because Aeron and earlier
//! releases take the last `.rec` file for the end of a recording. The recorder writes to it at once,
//! while a blocking operation renames it. Blocking operations run in order, so one that opens the
//! segment later finds it under its final name. After a crash, [`recover`] completes the rename.
//!
//! A large file is allocated in steps while the open segment fills, because allocating it at once
//! takes a large share of a core for a while, on tmpfs most of all.

use std::{
    io, mem,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    cycle::Cycle,
    io::{
        BlockingOp, BlockingOps, Completion, Disk, Durability, File, FileAccess, FileOps, Opening,
        Outcome, Ticket,
    },
};

use super::Writer;
use crate::{
    catalog::{Catalog, remnants::end_of_data},
    io_failure::failure_of,
    segment::SegmentName,
};

/// The unit in which a large file is allocated.
const STEP: u64 = 1 << 20;
/// The length up to which a file is allocated at once.
const WHOLE_MAX: u64 = 4 * STEP;

/// The segment that follows the open one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Upcoming {
    pub(super) segment: SegmentName,
    pub(super) length: u64,
    /// The number of bytes in the open segment.
    pub(super) filled: u64,
    pub(super) access: FileAccess,
    pub(super) durability: Durability,
}

impl Upcoming {
    /// Returns how much of the file should be allocated by now. A small file is due at half of the open
    /// segment. A large one grows from one eighth to five eighths. The previous segment's sync begins at six
    /// eighths, and a later allocation would wait for it on the same helper thread.
    #[inline]
    fn due(&self) -> u64 {
        if self.length <= WHOLE_MAX {
            return u64::from(self.filled >= self.length / 2) * self.length;
        }
        let due = self.filled.saturating_sub(self.length / 8) * 2;
        due.next_multiple_of(STEP).min(self.length)
    }
}

/// Returns the path that a segment file has until its recording reaches it.
pub(crate) fn path_of(directory: &Path, segment: SegmentName) -> PathBuf {
    segment.path_in(directory).with_extension("next")
}

/// Gives each file that a crash has left its final name if it holds recorded data, and deletes it if
/// it is empty. Any other file stays, because other software has changed its recording since.
pub(crate) fn recover(disk: &mut dyn Disk, directory: &Path, catalog: &Catalog) -> io::Result<()> {
    let entries = disk.list(directory)?;
    for entry in &entries {
        let Some(stem) = entry.name.strip_suffix(".next") else {
            continue;
        };
        let name = format!("{stem}.rec");
        let Ok(Some(segment)) = SegmentName::parse(&name) else {
            continue;
        };
        let (path, id) = (path_of(directory, segment), segment.recording_id);
        // An unreadable sector may hold data, which can then be repaired.
        if matches!(end_of_data(disk, &path, 0..entry.len), Ok(None)) {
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
    /// The file has this length, which may be less than a segment's.
    Growing(File, u64),
    /// The file is being extended to this length.
    Allocating(Ticket, File, u64),
    Ready(File),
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

    /// Returns the file and the base position of its segment, if the file waits for the recording.
    #[inline]
    pub(super) fn ready(&self) -> Option<(File, i64)> {
        match self.state {
            State::Ready(file) => Some((file, self.segment?.base)),
            _ => None,
        }
    }

    /// Returns whether no file exists under its first name, and none is about to.
    pub(super) const fn is_settled(&self) -> bool {
        matches!(self.state, State::Absent)
    }

    /// Creates the file while the open segment fills, and gives it to `writer` once that is full.
    /// Returns the work count.
    #[inline]
    pub(super) fn work(
        &mut self,
        writer: &mut Writer,
        is_stopping: bool,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let upcoming = writer.upcoming().filter(|_| !is_stopping);
        let is_current = upcoming.map(|it| it.segment) == self.segment;
        match (&self.state, upcoming) {
            (State::Absent, Some(next)) if !is_current && next.due() > 0 => {
                self.create(next, cycle)
            }
            (&State::Growing(file, length), Some(next)) if is_current => {
                self.grow(file, length, next, FileOps::of(cycle))
            }
            (State::Ready(_), Some(_)) if is_current && !writer.may_roll() => 0,
            (State::Ready(_), Some(next)) if is_current => {
                self.hand_over(next.segment, writer, cycle)
            }
            (State::Growing(..) | State::Ready(_) | State::Unused, _) => self.remove(cycle),
            _ => 0,
        }
    }

    /// A synced write needs a file whose name is on disk, but either name will do.
    #[cold]
    fn create(&mut self, next: Upcoming, cycle: &mut Cycle<'_>) -> usize {
        let len = if next.length <= WHOLE_MAX {
            next.length
        } else {
            STEP
        };
        let create = BlockingOp::OpenFile {
            path: path_of(&self.directory, next.segment),
            access: next.access,
            opening: match next.durability {
                Durability::Taken => Opening::NewUnsynced { len },
                Durability::OnDisk => Opening::New { len },
            },
        };
        self.segment = Some(next.segment);
        self.state = BlockingOps::of(cycle)
            .ask(create)
            .map_or(State::Absent, State::Creating);
        1
    }

    #[inline]
    fn grow(&mut self, file: File, length: u64, next: Upcoming, files: &mut FileOps) -> usize {
        let due = next.due();
        if due > length
            && let Ok(ticket) = files.allocate(file, length..due)
        {
            self.state = State::Allocating(ticket, file, due);
            return 1;
        }
        0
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
        let Ok(ticket) = BlockingOps::of(cycle).ask(BlockingOp::Rename { from, to }) else {
            return 0;
        };
        if let State::Ready(file) = mem::replace(&mut self.state, State::Renaming(ticket)) {
            writer.roll_to(file, FileOps::of(cycle));
        }
        1
    }

    #[cold]
    fn remove(&mut self, cycle: &mut Cycle<'_>) -> usize {
        let Some(segment) = self.segment else {
            return 0;
        };
        if let State::Growing(file, _) | State::Ready(file) = self.state {
            FileOps::of(cycle).release(file);
        }
        let path = path_of(&self.directory, segment);
        let removal = BlockingOps::of(cycle).ask(BlockingOp::Unlink { path });
        self.state = removal.map_or(State::Unused, State::Removing);
        usize::from(removal.is_ok())
    }

    /// Takes the completion of this file's operation, and returns any other.
    #[inline]
    pub(super) fn ended(
        &mut self,
        completion: Completion,
        writer: &mut Writer,
        files: &mut FileOps,
    ) -> Option<Completion> {
        let (State::Creating(ticket)
        | State::Allocating(ticket, ..)
        | State::Renaming(ticket)
        | State::Removing(ticket)) = self.state
        else {
            return Some(completion);
        };
        if ticket != completion.ticket {
            return Some(completion);
        }
        let whole = writer.upcoming().map(|it| it.length);
        let with_length = |file, length| match whole == Some(length) {
            true => State::Ready(file),
            false => State::Growing(file, length),
        };
        // If the creation fails, the writer tries again when it needs the file, and reports the cause.
        match (
            mem::replace(&mut self.state, State::Absent),
            completion.outcome,
        ) {
            (State::Creating(_), Outcome::File(token)) => {
                let length = token.len();
                let adopted = files.adopt(token);
                self.state = adopted.map_or(State::Unused, |file| with_length(file, length));
            }
            (State::Allocating(_, file, length), Outcome::Done) => {
                self.state = with_length(file, length);
            }
            (State::Allocating(_, file, _), _) => {
                files.release(file);
                self.state = State::Unused;
            }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_file_grows_in_small_steps_and_is_whole_before_the_previous_segment_is_synced() {
        let due_at = |length, filled| {
            let (recording_id, base) = (0, 0);
            let upcoming = Upcoming {
                segment: SegmentName { recording_id, base },
                length,
                filled,
                access: FileAccess::Buffered,
                durability: Durability::Taken,
            };
            upcoming.due()
        };
        for length in [8 << 20, 128 << 20, 1 << 30] {
            let filled = (0..=length / 8 * 5).step_by(256 << 10);
            let due: Vec<_> = filled.map(|it| due_at(length, it)).collect();
            assert!(due.windows(2).all(|it| it[1] - it[0] <= STEP));
            assert_eq!((due[0], due.last()), (0, Some(&length)));
        }
        assert_eq!([32_767, 32_768].map(|it| due_at(65_536, it)), [0, 65_536]);
    }
}
