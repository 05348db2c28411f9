//! Chooses the part of a recording's damage for which the other members are asked next.

use std::ops::Range;

use taranis_archive::{
    conductor::inspector::Damage,
    sums::{PAGE, SECTOR},
};

use crate::module::monitoring::alarm::STALL_NS;

/// The wait for an answer before the next range is asked for. Later answers are still used.
pub(super) const INTERVAL_NS: i64 = 50_000_000;

/// The damaged ranges of one recording.
#[derive(Debug, Default)]
pub(super) struct DamagedRanges {
    damage: Vec<Damage>,
    /// When damage was first reported, or last shrank.
    progress_ns: i64,
    query_due_ns: i64,
    /// The position from which the next query looks for damage.
    cursor: i64,
    /// The unit of the next query, unless it is the widest. It shrinks while nothing comes, because the
    /// other logs may continue in another term within a unit.
    unit: Option<i64>,
    /// The end and the unit of the last query.
    queried: (i64, i64),
    /// The positions up to the cursor that have been fetched in a row, or are sound.
    passed: Range<i64>,
}

impl DamagedRanges {
    pub(super) const fn is_empty(&self) -> bool {
        self.damage.is_empty()
    }

    pub(super) fn set(&mut self, damage: Vec<Damage>, now_ns: i64) {
        let remains = |old: &Damage| damage.iter().any(|it| covers(it, &old.range));
        if self.is_empty() || !self.damage.iter().all(remains) {
            self.progress_ns = now_ns;
            let goes_on = damage.iter().any(|it| it.range.contains(&self.cursor));
            if !(goes_on && self.has_passed(self.cursor - 1)) {
                (self.query_due_ns, self.unit) = (now_ns, None);
            }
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

    /// Returns the part to ask for, which lies within one unit, if a query is due. The first query
    /// for a position has the unit `widest`, which is a power of two.
    pub(super) fn next_query(&mut self, widest: i64, now_ns: i64) -> Option<Damage> {
        if self.damage.last()?.range.end <= self.cursor {
            (self.cursor, self.passed) = (0, 0..0);
        }
        let next = self.damage.iter().find(|it| it.range.end > self.cursor);
        let damage = next.filter(|_| now_ns >= self.query_due_ns)?;
        let position = damage.range.start.max(self.cursor);
        if self.has_passed(self.cursor - 1) {
            self.passed.end = position;
        }
        let end_of = |unit: i64| (position & -unit) + unit;
        let unit = self.unit.unwrap_or(widest);
        let range = position..damage.range.end.min(end_of(unit));
        (self.queried, self.query_due_ns) = ((range.end, unit), now_ns + INTERVAL_NS);
        (self.cursor, self.unit) = match unit {
            SECTOR => {
                let end = (damage.range.end + SECTOR - 1) & -SECTOR;
                (end.min(end_of(PAGE)), None)
            }
            _ if range.end > end_of(PAGE) => (position, Some(PAGE)),
            _ => (position, Some(SECTOR)),
        };
        Some(Damage { range, ..*damage })
    }

    /// Notes that the data up to `end` has arrived. If that completes the last query, and more damage
    /// follows, the next query is due at once, and this returns its unit.
    pub(super) fn on_fetched(&mut self, end: i64, now_ns: i64) -> Option<i64> {
        if end != self.queried.0 || self.damage.last()?.range.end <= end {
            return None;
        }
        if self.passed.end != self.cursor {
            self.passed.start = self.cursor;
        }
        (self.passed.end, self.cursor, self.query_due_ns) = (end, end, now_ns);
        self.unit = Some(self.queried.1.max(PAGE));
        self.unit
    }

    /// Returns the first damage that ends after `position`.
    pub(super) fn first_after(&self, position: i64) -> Option<Damage> {
        self.damage
            .iter()
            .find(|it| it.range.end > position)
            .cloned()
    }

    /// Returns the end of the damage that has this position.
    pub(super) fn end_at(&self, position: i64) -> Option<i64> {
        let damage = self.damage.iter().find(|it| it.range.contains(&position));
        damage.map(|it| it.range.end)
    }

    /// Returns whether a position has been fetched, and the queries have moved on.
    pub(super) fn has_passed(&self, position: i64) -> bool {
        self.passed.contains(&position)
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
