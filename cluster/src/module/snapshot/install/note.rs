//! The file `healing.dat`, which lists the recordings of an unfinished snapshot install and their
//! source.
//!
//! The file is always replaced as a whole. It is empty when there is no copy to resume. The page
//! cache id changes whenever unsynced writes may have been lost, as after a reboot.
//!
//! ```text
//!   Every field is a little-endian i64.
//!   header:    version, page cache id (2 fields), leader id, leader's term,
//!              snapshot position, snapshot timestamp
//!   per copy:  source recording id, local recording id, start timestamp, initial term id
//!   Then follows a CRC-32 (u32), which older releases omit and ignore.
//! ```

use std::path::Path;

use taranis_runtime::io::Disk;

use crate::storage::{
    damage,
    file_writer::{FileWriter, Step},
    recording_log::RecordingLog,
};

const FILE_NAME: &str = "healing.dat";
const VERSION: i64 = 1;

/// Identifies one snapshot in one archive.
///
/// A position or recording id alone would be ambiguous: members write different bytes for the same
/// state, and an emptied archive reuses its recording ids. The leader and term resolve both cases,
/// because no leader keeps its term after its archive is emptied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    /// The leader's member id and term.
    pub(super) leader: (i64, i64),
    pub(crate) log_position: i64,
    pub(crate) timestamp: i64,
}

/// A local recording that holds some or all of a source recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    pub(super) theirs: i64,
    pub(super) own: i64,
    /// The start timestamp and initial term id, which distinguish the recording from a later one
    /// with the same id.
    pub(super) birth: Option<[i64; 2]>,
}

/// The contents of `healing.dat`: the recordings copied so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Note {
    /// The source snapshot, or `None` if the copy must not be resumed.
    pub(super) source: Option<Source>,
    pub(super) replicas: Vec<Replica>,
}

/// The file `healing.dat` and its writer.
#[derive(Debug)]
pub(crate) struct NoteFile {
    pub(crate) writer: FileWriter<()>,
    cache_id: Option<u128>,
    /// The contents of the file at startup.
    pub(super) found: Note,
}

impl NoteFile {
    /// Opens the file. If it cannot be read, the only cost is that the copy starts over.
    pub(crate) fn open(
        disk: &mut dyn Disk,
        directory: &Path,
        log: &RecordingLog,
        cache_id: Option<u128>,
    ) -> Self {
        let file = damage::read_words(disk, &directory.join(FILE_NAME));
        let mut found = decode(&file, cache_id).unwrap_or_default();
        let mut named = log.recordings_before(i64::MAX);
        named.extend(log.recording_id());
        // Ignore copies that the recording log already lists. The process may have died just after
        // it completed the install.
        found.replicas.retain(|one| !named.contains(&one.own));
        Self {
            writer: FileWriter::new(directory.to_owned(), FILE_NAME),
            cache_id,
            found,
        }
    }

    /// Whether the previous process was copying into this recording.
    pub(crate) fn names(&self, recording_id: i64) -> bool {
        let mut replicas = self.found.replicas.iter();
        replicas.any(|one| one.own == recording_id)
    }

    pub(super) fn write(&mut self, note: &Note) {
        let image = encode(note, self.cache_id);
        self.writer.stage([Step::Replace { image }], None);
    }
}

fn halves(cache_id: u128) -> [i64; 2] {
    [cache_id as i64, (cache_id >> 64) as i64]
}

fn encode(note: &Note, cache_id: Option<u128>) -> Vec<u8> {
    let Some(source) = note.source else {
        return Vec::new();
    };
    let ([low, high], (leader, term)) = (halves(cache_id.unwrap_or(0)), source.leader);
    let mut words = vec![VERSION, low, high, leader, term];
    words.extend([source.log_position, source.timestamp]);
    for replica in &note.replicas {
        if let Some([started, term_id]) = replica.birth {
            words.extend([replica.theirs, replica.own, started, term_id]);
        }
    }
    damage::encode_words(&words)
}

fn decode(file: &[u8], cache_id: Option<u128>) -> Option<Note> {
    let words = file.as_chunks().0.iter().copied();
    let words: Vec<i64> = words.map(i64::from_le_bytes).collect();
    let (&[VERSION, low, high, leader, term, log_position, timestamp], rest) =
        words.split_first_chunk()?
    else {
        return None;
    };
    let replica = |&[theirs, own, started, term_id]: &[i64; 4]| Replica {
        theirs,
        own,
        birth: Some([started, term_id]),
    };
    // Resume only if the page cache id is unchanged, which means that unsynced writes have
    // survived. Data torn by a power failure may look complete.
    let is_same_cache = cache_id.map(halves) == Some([low, high]);
    Some(Note {
        source: is_same_cache.then_some(Source {
            leader: (leader, term),
            log_position,
            timestamp,
        }),
        replicas: rest.as_chunks().0.iter().map(replica).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_install_resumes_only_in_the_same_boot_and_otherwise_lists_its_replicas_for_deletion() {
        let note = Note {
            source: Some(Source {
                leader: (1, 2),
                log_position: 960,
                timestamp: 3,
            }),
            replicas: vec![Replica {
                theirs: 4,
                own: 5,
                birth: Some([6, -7]),
            }],
        };
        let file = encode(&note, Some(u128::MAX));
        assert_eq!(decode(&file, Some(u128::MAX)).as_ref(), Some(&note));
        for other in [None, Some(u128::MAX >> 1)] {
            let read = decode(&file, other).unwrap();
            assert_eq!((read.source, &read.replicas), (None, &note.replicas));
        }
        for length in 0..file.len() - size_of::<u32>() {
            let read = decode(&file[..length], None).unwrap_or_default();
            assert_eq!(read.replicas, []);
        }
    }
}
