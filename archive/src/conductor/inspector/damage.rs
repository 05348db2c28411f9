//! The set of damaged sectors in an archive.

use std::{collections::BTreeMap, ops::Range};

use crate::sums::{SECTOR, widen};

/// The end of each run of damaged sectors, by its recording id and start.
#[derive(Debug, Default)]
pub(super) struct DamageSet(BTreeMap<(i64, i64), i64>);

impl DamageSet {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, Range<i64>)> {
        self.0.iter().map(|(&(id, start), &end)| (id, start..end))
    }

    /// Returns the run that contains a position.
    pub(super) fn run_at(&self, id: i64, position: i64) -> Option<Range<i64>> {
        let (&(_, start), &end) = self.0.range((id, i64::MIN)..=(id, position)).next_back()?;
        (position < end).then_some(start..end)
    }

    /// Marks a sector as damaged or sound, and returns whether that is a change.
    pub(super) fn set(&mut self, id: i64, sector: i64, is_damaged: bool) -> bool {
        let next = sector + SECTOR;
        match (self.run_at(id, sector), is_damaged) {
            (None, true) => {
                let start = self.run_at(id, sector - 1).map_or(sector, |it| it.start);
                let end = self.0.remove(&(id, next)).unwrap_or(next);
                self.0.insert((id, start), end);
            }
            (Some(run), false) => {
                self.0.remove(&(id, run.start));
                let parts = [run.start..sector, next..run.end].into_iter();
                self.0.extend(
                    parts
                        .filter(|it| !it.is_empty())
                        .map(|it| ((id, it.start), it.end)),
                );
            }
            _ => return false,
        }
        true
    }

    /// Keeps only the sectors that `clip` leaves of each run, and returns the length of the others.
    pub(super) fn retain(&mut self, clip: impl Fn(i64, Range<i64>) -> Option<Range<i64>>) -> i64 {
        let before = self.length();
        let kept = self.iter().filter_map(|(id, run)| {
            let run = widen(&clip(id, run)?, SECTOR);
            Some(((id, run.start), run.end))
        });
        self.0 = kept.collect();
        before - self.length()
    }

    /// Returns the total length of the damaged sectors.
    pub(super) fn length(&self) -> i64 {
        self.iter().map(|(_, run)| run.end - run.start).sum()
    }
}
