//! The file that tells the next start where the scrub was, so that restarts cannot keep it from the
//! newest data.
//!
//! ```text
//!   0 recording id   8 position   16 CRC-32 of both
//! ```
//!
//! The file only decides where a pass begins, and every pass covers everything. So it is never synced,
//! and it is ignored if it cannot be read or written.

use std::path::Path;

use taranis_runtime::{
    __private::Due,
    cycle::Cycle,
    io::{Completion, Disk, Durability, Opening},
    mem::Span,
};

use crate::sums::{LazyFile, span_of};

/// The name of the file in the archive directory.
pub const SCRUB_FILE: &str = "archive-scrub.dat";
const LENGTH: usize = 20;
/// The least time between two writes. A pass that is shorter writes nothing.
const INTERVAL_NS: i64 = 1_000_000_000;

/// A position in a recording. A pass reads the places in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(super) recording_id: i64,
    pub(super) position: i64,
}

impl Place {
    /// Returns the stored place, or else the first one.
    pub(crate) fn load(disk: &dyn Disk, directory: &Path) -> Self {
        let mut bytes = [0; LENGTH];
        let read = disk.read_at(&directory.join(SCRUB_FILE), 0, &mut bytes);
        let place = read.ok().and_then(|_| Self::decode(&bytes));
        place.unwrap_or_default()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let place = Self {
            recording_id: i64::from_le_bytes(*bytes.first_chunk()?),
            position: i64::from_le_bytes(*bytes.get(8..)?.first_chunk()?),
        };
        (place.encode() == bytes).then_some(place)
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = [self.recording_id, self.position]
            .map(i64::to_le_bytes)
            .concat();
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }
}

/// The writer of the file.
pub(super) struct PlaceFile {
    file: LazyFile,
    stored: Place,
    /// Since when the scrub has been at another place.
    outdated_ns: Option<i64>,
    writing: Option<Span>,
}

impl PlaceFile {
    pub(super) fn new(directory: &Path, stored: Place) -> Self {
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

    /// Stores the scrub's place, if that is due.
    pub(super) fn poll(&mut self, place: Place, cycle: &mut Cycle<'_>) {
        let now_ns = cycle.now.mono_ns;
        self.outdated_ns = (place != self.stored).then(|| self.outdated_ns.unwrap_or(now_ns));
        if self.writing.is_none()
            && self
                .outdated_ns
                .is_some_and(|it| now_ns - it >= INTERVAL_NS)
        {
            (self.stored, self.outdated_ns) = (place, None);
            self.writing = Some(span_of(&place.encode()));
        }
        if let Some(span) = &self.writing
            && (self.file.write(span, 0, Durability::Taken, cycle)).is_ready()
        {
            self.file.close(cycle.files);
            self.writing = None;
        }
    }
}
