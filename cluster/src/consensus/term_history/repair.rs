//! Checks the term history (the `TERM` entries of the recording log) against the term events in the
//! log, and rebuilds it if they disagree (spec 09 §19.4 R, "At start").

use super::{GAP_MAX, PlannedHistory, TermEntry, TermHistory};

/// A `NewLeadershipTermEvent` found in the log. Apart from padding, it is the first frame of its
/// term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermEvent {
    /// The event's `leadershipTermId`.
    pub term: i64,
    /// The event's `termBaseLogPosition`, where the frame or the padding before it starts.
    pub base: i64,
}

impl TermHistory {
    /// Checks that each non-empty term has its event at its base position, using one read per term.
    /// It also updates each entry's `event_in_log`.
    ///
    /// `event_at` returns the frame at a position if it is a `NewLeadershipTermEvent`. On a
    /// mismatch, the error is the last correct base position, from which the log must be scanned.
    pub fn check(
        &mut self,
        log_start: i64,
        append: i64,
        mut event_at: impl FnMut(i64) -> Option<TermEvent>,
    ) -> Result<(), i64> {
        let mut good = log_start;
        let mut agrees = true;
        for index in 0..self.entries.len() {
            let entry = self.entries[index];
            let shares_base = self
                .entries
                .get(index + 1)
                .is_some_and(|next| next.base == entry.base);
            if entry.base < log_start {
                continue;
            }
            let has_bytes = entry.base < append && !shares_base;
            let found = has_bytes
                && event_at(entry.base)
                    == Some(TermEvent {
                        term: entry.term,
                        base: entry.base,
                    });
            self.entries[index].event_in_log = found;
            let consistent = found || !has_bytes;
            agrees &= consistent && entry.base <= append;
            if agrees && found {
                good = entry.base;
            }
        }
        if agrees { Ok(()) } else { Err(good) }
    }

    /// Returns the position from which the log may hold a term that has no entry. Aeron's backup lists
    /// only the term of its snapshot and that of its last query.
    ///
    /// A gap counts only if the log shows where the term before it ends. That holds if that term begins
    /// within the log, or is at least `snapshot_term`, in which the replay begins.
    pub(crate) fn first_gap(&self, log_start: i64, snapshot_term: Option<i64>) -> Option<i64> {
        let first = self.entries.first()?;
        if log_start == 0 && first.base > 0 && (1..=GAP_MAX).contains(&first.term) {
            return Some(0);
        }
        let mut pairs = self.entries.iter().zip(&self.entries[1..]);
        let (before, _) = pairs.find(|(before, after)| {
            (2..=GAP_MAX).contains(&after.term.saturating_sub(before.term))
                && (before.base >= log_start || snapshot_term.is_some_and(|it| it <= before.term))
        })?;
        Some(before.base.max(log_start))
    }

    /// Adds the term of an event in the log, if it is above the highest. Only a history that is about to be
    /// [rebuilt](Self::rebuilt) may get it, because its entry is not on disk.
    pub(crate) fn raise_to(&mut self, event: TermEvent) {
        self.open(event.term, event.base);
    }

    /// Rebuilds the history from `events`, the term events found in the log from `scanned_from` on,
    /// in ascending order.
    ///
    /// A non-empty term gets its event's position. An empty term gets the base of the next
    /// non-empty term, or `append` if there is none. The highest term does not change, so neither
    /// does the term that the member reports and honours in elections.
    pub fn rebuilt(&self, scanned_from: i64, append: i64, events: &[TermEvent]) -> PlannedHistory {
        let Some(highest) = self.entries.last().map(|last| last.term) else {
            return PlannedHistory::new(Self::default());
        };
        let kept = self
            .entries
            .iter()
            .take_while(|entry| entry.base < scanned_from)
            .copied();
        let mut entries: Vec<TermEntry> = kept.collect();
        let first = entries
            .last()
            .map_or_else(|| self.entries[0].term, |last| last.term + 1);
        let first = events
            .iter()
            .map(|event| event.term)
            .fold(first, i64::min)
            .max(entries.last().map_or(i64::MIN, |last| last.term + 1));
        for term in first..=highest {
            let own = events.iter().find(|event| event.term == term);
            let base = events
                .iter()
                .find(|event| event.term >= term && event.term <= highest)
                .map_or(append, |event| event.base);
            entries.push(TermEntry {
                term,
                base,
                end: None,
                event_in_log: own.is_some(),
            });
        }
        for index in 1..entries.len() {
            entries[index - 1].end = Some(entries[index].base);
        }
        if let Some(last) = entries.last_mut() {
            last.end = None;
        }
        PlannedHistory::new(Self { entries })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn entry(term: i64, base: i64) -> TermEntry {
        TermEntry {
            term,
            base,
            end: None,
            event_in_log: false,
        }
    }

    fn repaired(
        entries: Vec<TermEntry>,
        append: i64,
        events: &[TermEvent],
    ) -> Vec<(i64, i64, bool)> {
        let mut term_history = TermHistory::read(entries);
        let at = |position| events.iter().find(|event| event.base == position).copied();
        if let Err(from) = term_history.check(0, append, at) {
            let scanned: Vec<TermEvent> = events
                .iter()
                .filter(|event| event.base >= from)
                .copied()
                .collect();
            term_history = term_history.rebuilt(from, append, &scanned).completed();
            assert_eq!(
                term_history.check(0, append, at),
                Ok(()),
                "a rebuilt history agrees with its log"
            );
        }
        term_history
            .entries()
            .iter()
            .map(|entry| (entry.term, entry.base, entry.event_in_log))
            .collect()
    }

    #[test]
    fn data_of_an_older_term_raises_the_base_of_an_empty_last_term_script_20() {
        let term_history = repaired(
            vec![entry(1, 0), entry(2, 1000)],
            3000,
            &[TermEvent { term: 1, base: 0 }],
        );
        assert_eq!(term_history, [(1, 0, true), (2, 3000, false)]);
    }

    #[test]
    fn data_of_a_term_without_an_entry_changes_nothing_script_19() {
        let events = [
            TermEvent { term: 1, base: 0 },
            TermEvent {
                term: 4,
                base: 1000,
            },
        ];
        let term_history = repaired(vec![entry(1, 0)], 3000, &events);
        assert_eq!(term_history, [(1, 0, true)]);
    }

    #[test]
    fn missing_terms_below_the_highest_are_added_and_empty_ones_take_the_next_base() {
        let events = [
            TermEvent { term: 0, base: 0 },
            TermEvent { term: 3, base: 512 },
        ];
        let term_history = repaired(
            vec![entry(0, 0), entry(1, 256), entry(5, 512)],
            1024,
            &events,
        );
        assert_eq!(
            term_history,
            [
                (0, 0, true),
                (1, 512, false),
                (2, 512, false),
                (3, 512, true),
                (4, 1024, false),
                (5, 1024, false)
            ]
        );
    }

    #[test]
    fn a_term_history_that_agrees_is_left_alone() {
        let events = [
            TermEvent { term: 0, base: 0 },
            TermEvent { term: 2, base: 512 },
        ];
        let term_history = repaired(
            vec![entry(0, 0), entry(1, 512), entry(2, 512), entry(3, 1024)],
            1024,
            &events,
        );
        assert_eq!(
            term_history,
            [
                (0, 0, true),
                (1, 512, false),
                (2, 512, true),
                (3, 1024, false)
            ]
        );
    }
}
