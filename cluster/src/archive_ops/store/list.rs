//! The member record's list of the recordings that a node must delete after a restart unless its recording
//! log names them. When there are none, it is empty or only a header.
//!
//! ```text
//!   header:         version, two recording ids that identify the recording log (`LogIdentity`)
//!   per recording:  recording id, start timestamp, initial term id
//! ```

use crate::storage::recording_log::RecordingLog;

/// The most recordings that are listed, so that the record need not grow on a full disk. Any further ones are
/// deleted too, unless the process is killed first.
const RECORDINGS_MAX: usize = 600;
const VERSION: i64 = 1;
const NONE: i64 = -1;
/// The successor that stands for a first log recording, whose id is not known yet.
pub(super) const ANNOUNCED_LOG: i64 = -2;

/// The start timestamp and the initial term id of a recording. They distinguish it from a recording
/// with the same id in another archive.
pub(crate) type Fingerprint = [i64; 2];

/// Recording ids that tie the list to the recording log for which it was written. If an
/// operator has since reseeded or removed that recording log, the listed recordings may be the only
/// copy of the data, so the list is ignored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogIdentity {
    /// A recording that the recording log named when the list was written, or `None` if it named
    /// none.
    pub(super) current: Option<i64>,
    /// A recording named by the new recording log that was about to replace the current one.
    pub(super) successor: Option<i64>,
}

pub(super) fn encode(identity: LogIdentity, recordings: &[(i64, Fingerprint)]) -> Vec<i64> {
    if recordings.is_empty() && identity.successor != Some(ANNOUNCED_LOG) {
        return Vec::new();
    }
    let LogIdentity { current, successor } = identity;
    let mut words = vec![VERSION, current.unwrap_or(NONE), successor.unwrap_or(NONE)];
    for &(id, [started, term_id]) in recordings.iter().take(RECORDINGS_MAX) {
        words.extend([id, started, term_id]);
    }
    words
}

/// Returns whether a list announces a first log recording, and this recording log has never named one.
pub(super) fn announces_log(words: &[i64], log: &RecordingLog) -> bool {
    let is_announced = matches!(words, [VERSION, _, ANNOUNCED_LOG, ..]);
    is_announced && log.recording_id().is_none() && !log.is_new() && !log.is_seeded()
}

/// Returns the listed recordings. Returns none if the list's format is unknown, or if it was
/// written for another recording log.
pub(super) fn decode(words: &[i64], log: &RecordingLog) -> Vec<(i64, Fingerprint)> {
    let Some((&[VERSION, current, successor], rest)) = words.split_first_chunk() else {
        return Vec::new();
    };
    if current != NONE && !log.names(current) && (successor == NONE || !log.names(successor)) {
        return Vec::new();
    }
    let recording = |&[id, started, term_id]: &[i64; 3]| (id, [started, term_id]);
    rest.as_chunks().0.iter().map(recording).collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use taranis_runtime::io::{Disk as _, Durability, MemoryDisk};

    use super::*;
    use crate::storage::recording_log::{At, Part, SnapshotSet, layout::NO_SERVICE};

    #[test]
    fn the_list_is_valid_only_with_its_own_recording_log() {
        let (mut disk, directory) = (MemoryDisk::default(), Path::new("/cluster"));
        disk.create_directory(directory).unwrap();
        let mut log = RecordingLog::open(&mut disk, directory, Durability::Taken).unwrap();
        log.write_snapshot(&SnapshotSet {
            at: At {
                leadership_term_id: 0,
                log_position: 96,
                timestamp: 0,
            },
            parts: vec![Part {
                service_id: NO_SERVICE,
                recording_id: 7,
                end: None,
            }],
        });
        let listed = [(3, [1_000, -5])];
        let file = |current, successor| encode(LogIdentity { current, successor }, &listed);
        for (current, successor) in [(None, None), (Some(7), Some(9)), (Some(2), Some(7))] {
            assert_eq!(decode(&file(current, successor), &log), listed);
        }
        for successor in [None, Some(9)] {
            assert_eq!(decode(&file(Some(2), successor), &log), []);
        }
        let whole = file(Some(7), None);
        for length in 0..whole.len() {
            assert_eq!(decode(&whole[..length], &log), []);
        }
    }
}
