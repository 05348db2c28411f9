//! Notes in the mark file that work on a clone of the state has begun, until it ends.
//!
//! A lack of memory or stack aborts the process, and no code runs afterwards. The next process would repeat that
//! work in its replay. It therefore takes a note that is still there for the cause, and leaves that work out.
//! A process that was killed during the work leaves the same note, so digests are left out only after a second one.

use taranis_runtime::mem::Region;

use crate::storage::checked_word::CheckedWord;

/// The offsets of the cluster time of the snapshot, and of its complement.
const SNAPSHOT_AT: [usize; 2] = [0, 8];
/// The offsets of the number of digests in a row that have begun and not ended, and of its complement.
const DIGESTS_AT: [usize; 2] = [16, 24];
/// Is added to that number if the last of them repeated a stored digest.
const REPEATED: i64 = 1 << 32;

/// The notes of one service.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    snapshot: CheckedWord,
    digests: CheckedWord,
    /// The note of the earlier processes that have died in a digest, until this one begins a new digest.
    fatal_digests: i64,
}

/// A note, which is removed or set back when this is dropped.
pub(super) struct Attempt {
    note: CheckedWord,
    value: i64,
    before: Option<i64>,
}

impl Attempts {
    /// Reads the notes, and also returns the cluster time of a snapshot in which the last process has died.
    pub(in crate::service) fn noted_in(notes: Option<Region>) -> (Self, Option<i64>) {
        let [snapshot, digests] =
            [SNAPSHOT_AT, DIGESTS_AT].map(|at| CheckedWord::new(notes.clone(), at));
        let fatal_snapshot = snapshot.read();
        let attempts = Self {
            fatal_digests: digests.read().unwrap_or(0).max(0),
            snapshot,
            digests,
        };
        (attempts, fatal_snapshot)
    }

    /// Returns the number of earlier processes in a row that have died in a digest.
    pub(super) const fn fatal_digests(&self) -> i64 {
        self.fatal_digests % REPEATED
    }

    /// Returns whether the last of them has died while it repeated a stored digest.
    pub(super) const fn was_repetition_fatal(&self) -> bool {
        self.fatal_digests >= REPEATED
    }

    pub(super) fn begin_snapshot(&self, timestamp: i64) -> Attempt {
        Attempt::begin(&self.snapshot, timestamp, None)
    }

    /// The repetition of a stored digest does not show that a later state can be cloned, so its success leaves
    /// the earlier deaths on record.
    pub(super) fn begin_digest(&mut self, is_repetition: bool) -> Attempt {
        let count = self.fatal_digests().saturating_add(1);
        if is_repetition {
            return Attempt::begin(&self.digests, count | REPEATED, Some(self.fatal_digests));
        }
        self.fatal_digests = 0;
        Attempt::begin(&self.digests, count, None)
    }
}

impl Attempt {
    fn begin(note: &CheckedWord, value: i64, before: Option<i64>) -> Self {
        note.write(Some(value));
        Self {
            note: note.clone(),
            value,
            before,
        }
    }
}

/// A container that ends does not wait for its helper, whose work has not been fatal.
impl Drop for Attempts {
    fn drop(&mut self) {
        self.snapshot.write(None);
        self.digests.write(Some(self.fatal_digests));
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        // The next snapshot may have begun before an abandoned one has ended.
        if self.note.read() == Some(self.value) {
            self.note.write(self.before);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::mem::forget;

    use super::*;

    #[test]
    fn only_work_in_which_a_process_has_died_is_remembered() {
        let notes = Some(Region::heap(32));
        let start = || Attempts::noted_in(notes.clone());
        for deaths in 0..3 {
            // A process that stops without a digest passes the count on.
            drop(start());
            let (mut attempts, snapshot) = start();
            assert_eq!((attempts.fatal_digests(), snapshot), (deaths, None));
            let abandoned = attempts.begin_snapshot(6);
            forget((attempts.begin_digest(false), attempts.begin_snapshot(7)));
            drop(abandoned);
            forget(attempts);
            assert_eq!(start().1, Some(7));
        }
        let (mut attempts, _) = start();
        forget((attempts.begin_digest(false), attempts.begin_snapshot(8)));
        drop(attempts);
        let (attempts, snapshot) = start();
        assert_eq!((attempts.fatal_digests(), snapshot), (0, None));
    }
}
