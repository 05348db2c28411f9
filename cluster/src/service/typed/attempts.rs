//! Notes in the mark file that work on a clone of the state has begun, until it ends.
//!
//! A lack of memory or stack aborts the process, and no code runs afterwards. The next process would repeat that
//! work in its replay. It therefore takes a note that is still there for the cause, and leaves that work out.
//! A process that was killed during the work leaves the same note.

use taranis_runtime::mem::Region;

/// The offset of the cluster time of the snapshot. Each word is followed by its complement.
const SNAPSHOT_AT: usize = 0;
/// The offset of the number of digests in a row that have begun and not ended.
const DIGESTS_AT: usize = 16;
/// Is added to that number if the last of them repeated a stored digest.
const REPEATED: i64 = 1 << 32;

/// The notes of one service.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// `None` without a mark file.
    notes: Option<Region>,
    /// The note of the earlier processes that have died in a digest, until this one begins a new digest.
    fatal_digests: i64,
}

/// A note, which is removed or set back when this is dropped.
pub(super) struct Attempt {
    notes: Option<Region>,
    at: usize,
    value: i64,
    before: Option<i64>,
}

impl Attempts {
    /// Reads the notes, and also returns the cluster time of a snapshot in which the last process has died.
    pub(in crate::service) fn noted_in(notes: Option<Region>) -> (Self, Option<i64>) {
        let snapshot = read(notes.as_ref(), SNAPSHOT_AT);
        let fatal_digests = read(notes.as_ref(), DIGESTS_AT).unwrap_or(0).max(0);
        let attempts = Self {
            notes,
            fatal_digests,
        };
        (attempts, snapshot)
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
        self.begin(SNAPSHOT_AT, timestamp, None)
    }

    /// The repetition of a stored digest does not show that a later state can be cloned, so its success leaves
    /// the earlier deaths on record.
    pub(super) fn begin_digest(&mut self, is_repetition: bool) -> Attempt {
        let count = self.fatal_digests().saturating_add(1);
        if is_repetition {
            return self.begin(DIGESTS_AT, count | REPEATED, Some(self.fatal_digests));
        }
        self.fatal_digests = 0;
        self.begin(DIGESTS_AT, count, None)
    }

    fn begin(&self, at: usize, value: i64, before: Option<i64>) -> Attempt {
        let notes = self.notes.clone();
        write(notes.as_ref(), at, Some(value));
        Attempt {
            notes,
            at,
            value,
            before,
        }
    }
}

/// A container that ends does not wait for its helper, whose work has not been fatal.
impl Drop for Attempts {
    fn drop(&mut self) {
        write(self.notes.as_ref(), SNAPSHOT_AT, None);
        write(self.notes.as_ref(), DIGESTS_AT, Some(self.fatal_digests));
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        // The next snapshot may have begun before an abandoned one has ended.
        if read(self.notes.as_ref(), self.at) == Some(self.value) {
            write(self.notes.as_ref(), self.at, self.before);
        }
    }
}

fn read(notes: Option<&Region>, at: usize) -> Option<i64> {
    let mut words = [[0; 8]; 2];
    notes?.read(at, words.as_flattened_mut()).ok()?;
    let [value, check] = words.map(i64::from_le_bytes);
    (check == !value).then_some(value)
}

fn write(notes: Option<&Region>, at: usize, value: Option<i64>) {
    let words = value.map_or([0; 2], |it| [it, !it]);
    if let Some(notes) = notes {
        // The write cannot fail, because both offsets lie within the notes of every mark file.
        let _ = notes.write(at, words.map(i64::to_le_bytes).as_flattened());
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
