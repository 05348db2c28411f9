//! Chooses the part of a recording's damage for which the other members are asked next.

use std::ops::Range;

use taranis_archive::__private::{Damage, PAGE, SECTOR};

use crate::module::monitoring::alarm::STALL_NS;

/// The wait for an answer before the next range is asked for. Later answers are still used.
const INTERVAL_NS: i64 = 50_000_000;

/// The damaged ranges of one recording.
#[derive(Debug, Default)]
pub(super) struct DamagedRanges {
    damage: Vec<Damage>,
    /// When damage was first reported, or last shrank.
    progress_ns: i64,
    query_due_ns: i64,
    /// The position from which the next query looks for damage.
    cursor: i64,
    /// Whether the next query is for one sector, because nothing came for its page. The other logs
    /// may continue in another term there.
    is_narrow: bool,
}

impl DamagedRanges {
    pub(super) const fn is_empty(&self) -> bool {
        self.damage.is_empty()
    }

    pub(super) fn set(&mut self, damage: Vec<Damage>, now_ns: i64) {
        let remains = |old: &Damage| damage.iter().any(|it| covers(it, &old.range));
        if self.is_empty() || !self.damage.iter().all(remains) {
            (self.progress_ns, self.query_due_ns, self.is_narrow) = (now_ns, now_ns, false);
        }
        self.damage = damage;
    }

    /// Returns the damaged ranges if none has been repaired for a while.
    pub(super) fn unreadable(&self, now_ns: i64) -> Vec<Range<i64>> {
        let ranges = self.damage.iter().map(|it| it.range.clone());
        ranges
            .filter(|_| now_ns >= self.progress_ns + STALL_NS)
            .collect()
    }

    /// Returns the part to ask for, which lies within one page, if a query is due.
    pub(super) fn next_query(&mut self, now_ns: i64) -> Option<Damage> {
        if self.damage.last()?.range.end <= self.cursor {
            self.cursor = 0;
        }
        let next = self.damage.iter().find(|it| it.range.end > self.cursor);
        let damage = next.filter(|_| now_ns >= self.query_due_ns)?;
        let position = damage.range.start.max(self.cursor);
        let end_of = |unit: i64| (position & -unit) + unit;
        let unit = if self.is_narrow { SECTOR } else { PAGE };
        let range = position..damage.range.end.min(end_of(unit));
        self.cursor = if self.is_narrow {
            end_of(PAGE).min((damage.range.end + SECTOR - 1) & -SECTOR)
        } else {
            position
        };
        (self.is_narrow, self.query_due_ns) = (!self.is_narrow, now_ns + INTERVAL_NS);
        Some(Damage { range, ..*damage })
    }

    /// Returns the damage that `bytes` would replace at `position`, if they are still needed.
    pub(super) fn replaced_by(&self, position: i64, bytes: &[u8]) -> Option<Damage> {
        let range = position..position.saturating_add(bytes.len() as i64);
        let damage = self.damage.iter().find(|it| covers(it, &range))?;
        Some(Damage { range, ..*damage }).filter(|_| !bytes.is_empty())
    }
}

const fn covers(damage: &Damage, range: &Range<i64>) -> bool {
    damage.range.start <= range.start && range.end <= damage.range.end
}
