//! `missing-data.dat`, in which a member notes that it lacks data until it has recovered (09 §19.4 A).
//!
//! ```text
//!   state (i64), position (i64), generation (i64), the entries of a recording log, CRC-32 (u32)
//! ```
//!
//! The file is always replaced whole and synced. It is missing or empty while there is nothing to note.

use std::path::Path;

use taranis_runtime::io::Disk;

use super::{
    damage,
    error::StorageError,
    file_writer::{FileWriter, Step},
    recording_log::layout::{self, Entry},
    whole_file,
};

pub(crate) const FILE_NAME: &str = "missing-data.dat";
const MISSING: i64 = 1;
const ACCEPTED: i64 = 2;

/// The entries of `recording.log` for an archive that the member does not have at present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeptLog {
    /// The generation of that archive. See [`IdentityFiles`](super::identity_files::IdentityFiles).
    pub(crate) generation: i64,
    pub(crate) entries: Vec<Entry>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Note {
    is_accepted: bool,
    /// The position up to which the member knows that the log was committed.
    position: i64,
    log: Option<KeptLog>,
}

/// The note, and its writer.
#[derive(Debug)]
pub(crate) struct MissingData {
    note: Option<Note>,
    pub(crate) writer: FileWriter<()>,
}

impl MissingData {
    /// Reads the file of a cluster directory. This function blocks.
    pub(crate) fn open(disk: &dyn Disk, directory: &Path) -> Result<Self, StorageError> {
        let path = directory.join(FILE_NAME);
        let note = match whole_file::read(disk, &path) {
            Ok(None) => None,
            Ok(Some(file)) if file.is_empty() => None,
            Err(error) if !damage::is_unreadable(&error) => {
                let cause = error.into();
                return Err(StorageError::File { path, cause });
            }
            read => {
                let note = read.ok().flatten().and_then(|file| Note::decode(&file));
                if note.is_none() {
                    damage::report(&path, "the member assumes that it lacks data");
                }
                Some(note.unwrap_or_default())
            }
        };
        let writer = FileWriter::new(directory.to_owned(), FILE_NAME);
        Ok(Self { note, writer })
    }

    /// Lets a stopped member go on without whatever it lacks, until it has next followed or been a
    /// leader. This function blocks.
    pub(crate) fn accept(disk: &mut dyn Disk, directory: &Path) -> Result<(), StorageError> {
        Self::replace(disk, directory, true)
    }

    /// Makes a member start next as one that lacks data. This function blocks.
    pub(crate) fn report(disk: &mut dyn Disk, directory: &Path) -> Result<(), StorageError> {
        Self::replace(disk, directory, false)
    }

    fn replace(
        disk: &mut dyn Disk,
        directory: &Path,
        is_accepted: bool,
    ) -> Result<(), StorageError> {
        let note = Note {
            is_accepted,
            ..Self::open(disk, directory)?.note.unwrap_or_default()
        };
        whole_file::replace(disk, directory, FILE_NAME, &note.encode())
    }

    /// If the member lacks data whose loss has not been accepted, returns the position up to which that
    /// is known to be committed.
    pub(crate) fn position(&self) -> Option<i64> {
        let note = self.note.as_ref().filter(|it| !it.is_accepted)?;
        Some(note.position)
    }

    /// Returns whether the member has found data missing, and has not recovered since.
    pub(crate) const fn is_noted(&self) -> bool {
        self.note.is_some()
    }

    pub(crate) fn kept_log(&self) -> Option<&KeptLog> {
        self.note.as_ref()?.log.as_ref()
    }

    /// Notes that the member lacks data, which was committed at least up to `position`.
    pub(crate) fn note(&mut self, position: i64) {
        let mut note = self.note.clone().unwrap_or_default();
        note.position = note.position.max(position);
        self.store(Some(note));
    }

    /// Keeps the entries of a recording log. Those of another archive take precedence, because the member
    /// has not recovered since it lost that one.
    pub(crate) fn keep(&mut self, log: KeptLog) {
        let mut note = self.note.clone().unwrap_or_default();
        note.log.take_if(|it| it.generation == log.generation);
        note.log.get_or_insert(log);
        self.store(Some(note));
    }

    pub(crate) fn clear(&mut self) {
        self.store(None);
    }

    fn store(&mut self, note: Option<Note>) {
        if note != self.note {
            let image = note.as_ref().map(Note::encode).unwrap_or_default();
            self.writer.stage([Step::Replace { image }], None);
            self.note = note;
        }
    }
}

impl Note {
    fn encode(&self) -> Vec<u8> {
        let state = if self.is_accepted { ACCEPTED } else { MISSING };
        let (generation, image) = (self.log.as_ref())
            .map(|it| (it.generation, layout::image(&it.entries)))
            .unwrap_or_default();
        let mut words = vec![state, self.position, generation];
        words.extend(damage::decode_words(&image));
        damage::encode_words(&words)
    }

    fn decode(file: &[u8]) -> Option<Self> {
        let words = damage::decode_words(file);
        let ([state, position, generation], _) = words.split_first_chunk()?;
        if damage::encode_words(&words) != file {
            return None;
        }
        let entries = layout::entries(&file[3 * 8..words.len() * 8]).ok()?;
        Some(Self {
            is_accepted: *state == ACCEPTED,
            position: *position,
            log: (!entries.is_empty()).then_some(KeptLog {
                generation: *generation,
                entries,
            }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::damage_tests::{damaged, directory, disk_with};

    #[test]
    fn a_damaged_acceptance_counts_as_missing_data() {
        let position = |file: &[u8]| {
            let found = MissingData::open(&disk_with(FILE_NAME, file), directory());
            found.unwrap().position()
        };
        let accepted = Note {
            is_accepted: true,
            ..Note::default()
        };
        let file = accepted.encode();
        assert_eq!(position(&file), None);
        for file in damaged(&file).filter(|it| !it.is_empty()) {
            assert_eq!(position(&file), Some(0), "{file:?}");
        }
    }
}
