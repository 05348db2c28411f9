//! The schedule of a table's periodic checks, which run in slices so that a large table does not
//! delay the other work of the conductor's thread.

use std::{collections::BTreeSet, ops::Deref};

/// The maximum number of entries of one table that are checked per duty cycle.
const SLICE: usize = 16;

/// The ids to check once per interval, from the highest to the lowest.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    ids: BTreeSet<i64>,
    /// The start of the next round, or `None` before the first one.
    next_ns: Option<i64>,
    /// The id with which the round in progress continues.
    cursor: Option<i64>,
}

/// The ids to check in one duty cycle. They are not on the heap, because an application may invoke
/// the conductor on a thread that must not allocate.
#[derive(Default)]
pub(crate) struct Slice {
    ids: [i64; SLICE],
    len: usize,
}

impl Deref for Slice {
    type Target = [i64];

    fn deref(&self) -> &[i64] {
        &self.ids[..self.len]
    }
}

impl Rounds {
    pub(super) fn insert(&mut self, id: i64) {
        self.ids.insert(id);
    }

    pub(super) fn remove(&mut self, id: i64) {
        self.ids.remove(&id);
    }

    /// Returns the time at which the next slice is due.
    pub(super) fn deadline_ns(&self) -> i64 {
        let next_ns = self.next_ns.filter(|_| self.cursor.is_none());
        next_ns.unwrap_or(i64::MIN)
    }

    /// Returns the ids to check in this duty cycle.
    pub(super) fn slice(&mut self, now_ns: i64, interval_ns: i64) -> Slice {
        let mut slice = Slice::default();
        if now_ns < self.deadline_ns() {
            return slice;
        }
        if self.cursor.is_none() {
            self.next_ns = Some(now_ns + interval_ns);
        }
        let from = self.cursor.unwrap_or(i64::MAX);
        let mut left = self.ids.range(..=from).rev().copied();
        for id in left.by_ref().take(SLICE) {
            slice.ids[slice.len] = id;
            slice.len += 1;
        }
        self.cursor = left.next();
        slice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_checks_each_id_once_in_bounded_slices_and_then_waits() {
        let mut rounds = Rounds::default();
        (0..5_000).for_each(|id| rounds.insert(id));
        let mut checked = rounds.slice(7, 1_000).to_vec();
        // Changes during a round must not make it skip or repeat other ids.
        rounds.remove(4_999 - SLICE as i64);
        rounds.insert(5_000);
        while rounds.deadline_ns() <= 8 {
            let slice = rounds.slice(8, 1_000);
            assert!(slice.len() <= SLICE);
            checked.extend_from_slice(&slice);
        }
        let expected = (0..5_000).rev().filter(|id| *id != 4_999 - SLICE as i64);
        assert_eq!(checked, expected.collect::<Vec<_>>());
        assert_eq!(rounds.deadline_ns(), 1_007);
        assert_eq!(*rounds.slice(1_006, 1_000), []);
        assert_eq!(rounds.slice(1_007, 1_000)[0], 5_000);
    }
}
