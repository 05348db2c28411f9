//! `node-state.dat.copy`, which shows a write to `node-state.dat` that the disk has lost (08 §2.8).
//!
//! ```text
//!   candidate term (i64), 1 if the member is impaired (i64), CRC-32 (u32)
//! ```
//!
//! The two files are written side by side, and a change completes when both have it. A member starts with
//! the higher term, and as impaired if either file says so. That is safe however old the copy is, so Aeron
//! and older releases need not know it.

use std::{io, path::Path};

use taranis_runtime::io::{Disk, Durability};

use super::{
    CANDIDATE_AT, FLAGS_AT, FOOTER, FOOTER_AT, NodeState,
    checksum::{Finding, check},
    decode, entry_at, sector_with,
};
use crate::storage::{
    damage,
    file_writer::{FileWriter, Step, write_again},
    whole_file,
};

pub(crate) const FILE_NAME: &str = "node-state.dat.copy";

/// The writer of the copy.
#[derive(Debug)]
pub(crate) struct StateCopy {
    pub(crate) writer: FileWriter<()>,
    /// The content once all queued writes have completed. There is no copy of votes that are not synced,
    /// because the two files would often differ.
    content: Option<[i64; 2]>,
}

impl StateCopy {
    /// Gives `node-state.dat` what only the copy has. Call this before the file is opened. This function
    /// blocks.
    pub(crate) fn restore(disk: &mut dyn Disk, directory: &Path) -> io::Result<()> {
        let (path, copy_path) = (directory.join(super::FILE_NAME), directory.join(FILE_NAME));
        let Some((file, copy)) = damage::read(disk, &path)?.zip(damage::read(disk, &copy_path)?)
        else {
            return Ok(());
        };
        let Some([term, impaired]) = decode_copy(&copy) else {
            damage::report(&copy_path, "it is written again");
            return Ok(());
        };
        // A new checksum would hide another writer.
        let is_ours = check(disk, directory, &file) == Finding::Intact
            && matches!(entry_at(&file, FOOTER_AT), Ok((FOOTER, _)));
        let (Ok((candidate, entry)), true) = (decode(&file), is_ours) else {
            return Ok(());
        };
        let mut sector = sector_with(&file, CANDIDATE_AT, &term.max(candidate.term).to_le_bytes());
        if impaired == 1 && entry.is_some() {
            sector = sector_with(&sector, FLAGS_AT, &[file[FLAGS_AT] | 1]);
        }
        if file.starts_with(&sector) {
            return Ok(());
        }
        tracing::warn!(
            "{} differed from its copy, after a crash or a lost write: it has been brought up to date",
            path.display()
        );
        write_again(disk, &path, &sector)
    }

    /// Returns the candidate term in an intact copy. This function blocks.
    pub(crate) fn term_in(disk: &dyn Disk, directory: &Path) -> Option<i64> {
        let copy = whole_file::read_existing(disk, &directory.join(FILE_NAME)).ok()?;
        decode_copy(&copy).map(|[term, _]| term)
    }

    /// Makes the copy agree with a file that has just been opened. This function blocks.
    pub(crate) fn open(
        disk: &mut dyn Disk,
        directory: &Path,
        state: &NodeState,
    ) -> io::Result<Self> {
        let path = directory.join(FILE_NAME);
        let content = (state.durability == Durability::OnDisk).then(|| content_of(state));
        let found = whole_file::read_existing(disk, &path).ok();
        match content.map(|it| damage::encode_words(&it)) {
            None => disk.remove(&path)?,
            // A node must be able to restart on a full disk.
            Some(file) if found.is_some_and(|it| it.len() == file.len()) => {
                write_again(disk, &path, &file)?
            }
            Some(file) => whole_file::replace_at(disk, &path, &file)?,
        }
        let writer = FileWriter::new(directory.to_owned(), FILE_NAME);
        Ok(Self { writer, content })
    }

    /// Queues a write if the writes that are queued for `state` change the copy.
    pub(crate) fn follow(&mut self, state: &NodeState) {
        let next = content_of(state);
        if self.content.is_some_and(|it| it != next) {
            self.content = Some(next);
            let step = Step::Write {
                at: 0,
                bytes: damage::encode_words(&next),
                durability: Durability::OnDisk,
            };
            self.writer.stage([step], None);
        }
    }
}

fn decode_copy(copy: &[u8]) -> Option<[i64; 2]> {
    let words = damage::decode_words(copy);
    (words.as_slice().try_into().ok()).filter(|_| damage::encode_words(&words) == copy)
}

fn content_of(state: &NodeState) -> [i64; 2] {
    let is_impaired = state.entry.is_some_and(|it| it.impaired);
    [state.candidate.term, is_impaired.into()]
}
