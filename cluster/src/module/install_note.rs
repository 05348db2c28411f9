//! The member record's list of the recordings of an unfinished snapshot install and their source, with which
//! the next process resumes it.
//!
//! It is empty when there is no copy to resume. The page cache id changes whenever unsynced writes may have
//! been lost, as after a reboot.
//!
//! ```text
//!   header:    version, page cache id (2 words), leader id, leader's term,
//!              snapshot position, snapshot timestamp
//!   per copy:  source recording id, local recording id, start timestamp, initial term id
//! ```

use std::task::Poll;

use crate::{
    archive_ops::{
        snapshot_fetch::{Copies, Source},
        store::{Fingerprint, Store},
    },
    storage::{record::Part, recording_log::RecordingLog},
};

const VERSION: i64 = 1;

/// The contents of the list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Note {
    /// The source snapshot, or `None` if the copy must not be resumed.
    source: Option<Source>,
    /// The id of each recording in the source archive, and the id and fingerprint of its copy.
    recordings: Vec<(i64, i64, Fingerprint)>,
}

/// The list of a running member.
#[derive(Debug)]
pub(crate) struct InstallNote {
    pub(crate) part: Part<Vec<i64>>,
    cache_id: Option<u128>,
    /// The contents of the part.
    written: Note,
    /// The copies that the previous process has left.
    pub(super) found: Copies,
}

impl InstallNote {
    /// Takes the list that the previous process has left.
    pub(crate) fn new(
        words: Vec<i64>,
        log: &RecordingLog,
        store: &mut Store,
        cache_id: Option<u128>,
    ) -> Self {
        let written = decode(&words, cache_id).unwrap_or_default();
        // The process may have died just after it completed the install.
        let unnamed = written.recordings.iter().filter(|it| !log.names(it.1));
        let leases = unnamed.map(|&(theirs, own, it)| (theirs, store.resume(own, Some(it))));
        let leases = leases.collect();
        Self {
            part: Part::stored(words),
            cache_id,
            found: (written.source.map(|it| Copies::left(it, leases))).unwrap_or_default(),
            written,
        }
    }

    /// Whether an install was copying into this recording.
    pub(crate) fn names(&self, recording_id: i64) -> bool {
        self.written
            .recordings
            .iter()
            .any(|it| it.1 == recording_id)
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.written.recordings.is_empty()
    }

    /// Changes the list if the copies differ from it.
    pub(super) fn update(&mut self, copies: &Copies, store: &Store) {
        let mut note = Note {
            source: copies.resumable(store),
            recordings: Vec::new(),
        };
        for (theirs, lease) in copies.recordings() {
            let Poll::Ready(fingerprint) = store.fingerprint(lease) else {
                return;
            };
            let listed = fingerprint.filter(|_| note.source.is_some());
            (note.recordings).extend(listed.map(|it| (*theirs, lease.id(), it)));
        }
        if note != self.written {
            self.part.set(encode(&note, self.cache_id));
            self.written = note;
        }
    }
}

fn halves(cache_id: u128) -> [i64; 2] {
    [cache_id as i64, (cache_id >> 64) as i64]
}

fn encode(note: &Note, cache_id: Option<u128>) -> Vec<i64> {
    let Some(source) = note.source else {
        return Vec::new();
    };
    let [low, high] = halves(cache_id.unwrap_or(0));
    let mut words = vec![VERSION, low, high];
    words.extend([source.member_id.into(), source.leadership_term_id]);
    words.extend([source.log_position, source.timestamp]);
    for &(theirs, own, [started, term_id]) in &note.recordings {
        words.extend([theirs, own, started, term_id]);
    }
    words
}

fn decode(words: &[i64], cache_id: Option<u128>) -> Option<Note> {
    let (&[VERSION, low, high, leader, term, log_position, timestamp], rest) =
        words.split_first_chunk()?
    else {
        return None;
    };
    let recording = |&[theirs, own, started, term_id]: &[i64; 4]| (theirs, own, [started, term_id]);
    // Resume only if the page cache id is unchanged, which means that unsynced writes have
    // survived. Data torn by a power failure may look complete.
    let is_same_cache = cache_id.map(halves) == Some([low, high]);
    Some(Note {
        source: is_same_cache.then_some(Source {
            member_id: leader.try_into().ok()?,
            leadership_term_id: term,
            log_position,
            timestamp,
        }),
        recordings: rest.as_chunks().0.iter().map(recording).collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_install_resumes_only_in_the_same_boot_and_otherwise_lists_its_copies_for_deletion() {
        let note = Note {
            source: Some(Source {
                member_id: 1,
                leadership_term_id: 2,
                log_position: 960,
                timestamp: 3,
            }),
            recordings: vec![(4, 5, [6, -7])],
        };
        let file = encode(&note, Some(u128::MAX));
        assert_eq!(decode(&file, Some(u128::MAX)).as_ref(), Some(&note));
        for other in [None, Some(u128::MAX >> 1)] {
            let read = decode(&file, other).unwrap();
            assert_eq!((read.source, &read.recordings), (None, &note.recordings));
        }
        for length in 0..file.len() {
            let read = decode(&file[..length], None).unwrap_or_default();
            assert_eq!(read.recordings, []);
        }
    }
}
