//! What a backup has found out about members whose logs do not continue its copy (09 §18).
//!
//! Another history is noted in `backup-diverged.txt`. Once the members have purged the position at which
//! it differs, it would otherwise look like a missed purge, after which retention deletes the copy.

use std::{io::ErrorKind, path::Path};

use taranis_runtime::io::Disk;

use crate::storage::{
    file_writer::{FileWriter, WriteStep},
    whole_file::read_existing,
};

/// Any content stands for a difference, so damage cannot hide one. A comparison corrects the reverse.
const FILE_NAME: &str = "backup-diverged.txt";

#[derive(Debug)]
pub(super) struct Continuity {
    /// Whether the last comparison with a result has found another history.
    is_diverged: bool,
    /// The members that have purged the end of the copy.
    purged_by: Vec<i32>,
    pub(super) writer: FileWriter<()>,
}

impl Continuity {
    pub(super) fn open(disk: &dyn Disk, directory: &Path) -> Self {
        let is_diverged = match read_existing(disk, &directory.join(FILE_NAME)) {
            Ok(file) => !file.is_empty(),
            Err(error) => error.kind() != ErrorKind::NotFound,
        };
        Self {
            is_diverged,
            purged_by: Vec::new(),
            writer: FileWriter::new(directory.to_owned(), FILE_NAME),
        }
    }

    pub(super) const fn is_diverged(&self) -> bool {
        self.is_diverged
    }

    /// Returns whether a member has purged the end of the copy, and all others have had their turn.
    pub(super) fn has_gap_to(&self, member_id: i32) -> bool {
        self.purged_by.contains(&member_id)
    }

    /// Notes that a member has purged the end of the copy, and returns whether that is new.
    pub(super) fn on_purged(&mut self, member_id: i32) -> bool {
        let is_new = !self.has_gap_to(member_id);
        self.purged_by.extend(is_new.then_some(member_id));
        is_new
    }

    pub(super) fn on_other_history(&mut self, description: &str) {
        self.set(Some(description));
    }

    /// Notes that a member's log is being added to the copy.
    pub(super) fn on_continued(&mut self) {
        self.set(None);
    }

    fn set(&mut self, difference: Option<&str>) {
        self.purged_by.clear();
        if std::mem::replace(&mut self.is_diverged, difference.is_some()) != self.is_diverged {
            let image = difference.map_or_else(Vec::new, |it| format!("{it}\n").into_bytes());
            self.writer.stage([WriteStep::Replace { image }], None);
        }
    }
}
