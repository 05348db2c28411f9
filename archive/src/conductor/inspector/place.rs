//! The file that tells the next start where the scrub was and when it is due, so that restarts can keep
//! it neither from running nor from the newest data.
//!
//! ```text
//!    0 recording id            8 position        16 CRC-32 of both
//!   20 due time in epoch ms   28 its CRC-32      (a file in format 6 lacks this line)
//! ```
//!
//! The file only decides where a pass begins, and whether it begins earlier. Every pass covers everything.
//! So the file is never synced, and it is ignored if it cannot be read or written.

use std::path::Path;

use taranis_runtime::{
    cycle::Cycle,
    io::{Completion, Disk, Durability, FileOps, Opening},
    mem::Span,
    readiness::Due,
};

use crate::sums::{LazyFile, span_of};

/// The name of the file in the archive directory.
pub const SCRUB_FILE: &str = "archive-scrub.dat";
const PLACE_LENGTH: usize = 20;
const LENGTH: usize = 32;
/// The least time between two writes of a new place.
const INTERVAL_NS: i64 = 1_000_000_000;

/// A position in a recording. A pass reads the places in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(super) recording_id: i64,
    pub(super) position: i64,
}

/// The contents of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(super) place: Place,
    /// When the current or the next pass is due, unless passes run only on request.
    pub(super) due_ms: Option<i64>,
}

impl Progress {
    /// Returns what is stored. The first place stands in for one that is not.
    pub(crate) fn load(disk: &dyn Disk, directory: &Path) -> Self {
        let mut bytes = [0; LENGTH];
        // A file in format 6 is shorter. The checksums decide what has been read.
        let _ = disk.read_at(&directory.join(SCRUB_FILE), 0, &mut bytes);
        let (place, due) = bytes.split_at(PLACE_LENGTH);
        let place = decode(place).map(|[recording_id, position]| Place {
            recording_id,
            position,
        });
        Self {
            place: place.unwrap_or_default(),
            due_ms: decode(due).map(|[ms]| ms).filter(|ms| *ms < i64::MAX),
        }
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = encode([self.place.recording_id, self.place.position]);
        bytes.extend(encode([self.due_ms.unwrap_or(i64::MAX)]));
        bytes
    }
}

fn encode<const N: usize>(words: [i64; N]) -> Vec<u8> {
    let mut bytes = words.map(i64::to_le_bytes).concat();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn decode<const N: usize>(bytes: &[u8]) -> Option<[i64; N]> {
    let words = bytes.as_chunks().0.first_chunk()?.map(i64::from_le_bytes);
    (encode(words) == bytes).then_some(words)
}

/// The writer of the file.
pub(super) struct PlaceFile {
    file: LazyFile,
    stored: Progress,
    /// Since when the scrub has been at another place.
    outdated_ns: Option<i64>,
    writing: Option<Span>,
}

impl PlaceFile {
    pub(super) fn new(directory: &Path, stored: Progress) -> Self {
        Self {
            file: LazyFile::new(directory.join(SCRUB_FILE), Opening::OrEmpty),
            stored,
            outdated_ns: None,
            writing: None,
        }
    }

    /// Takes the completion of the file's operation, and returns any other.
    pub(super) fn ended(&mut self, completion: Completion) -> Option<Completion> {
        self.file.ended(completion)
    }

    pub(super) fn due(&self) -> Due {
        match (&self.writing, self.outdated_ns) {
            (Some(_), _) => Due::busy_if(!self.file.is_waiting()),
            (None, since_ns) => Due::At(since_ns.map_or(i64::MAX, |it| it + INTERVAL_NS)),
        }
    }

    /// Stores the scrub's progress, if that is due. A new due time is stored at once.
    pub(super) fn poll(&mut self, progress: Progress, cycle: &mut Cycle<'_>) {
        let now_ns = cycle.now.mono_ns;
        self.outdated_ns = (progress != self.stored).then(|| self.outdated_ns.unwrap_or(now_ns));
        let is_urgent = progress.due_ms != self.stored.due_ms;
        let is_due = |since_ns| is_urgent || now_ns - since_ns >= INTERVAL_NS;
        if self.writing.is_none() && self.outdated_ns.is_some_and(is_due) {
            (self.stored, self.outdated_ns) = (progress, None);
            self.writing = Some(span_of(&progress.encode()));
        }
        if let Some(span) = &self.writing
            && (self.file.write(span, 0, Durability::Taken, cycle)).is_ready()
        {
            self.file.close(FileOps::of(cycle));
            self.writing = None;
        }
    }
}
