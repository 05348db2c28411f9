//! Checks the term history (each leadership term's start and end position in `recording.log`)
//! against the log itself, and has it repaired if they disagree (09 §19.4 R).

mod unlisted_terms;

use std::{ops::Range, task::Poll};

use self::unlisted_terms::UnlistedTerms;
use crate::{
    archive_ops::link::Request,
    consensus::{
        protocol::{Common, Effect, ExecutorInput, Outcome, Ticket},
        term_history::{TermEntry, TermEvent, TermHistory},
    },
    module::{
        component::{Component, Due, needs},
        control::Activity,
        error::ModuleError,
        events::Event,
        log::scan::{EVENT_LENGTH, Scan},
    },
    storage::recording_log::{SnapshotSet, TermMetadata},
};

needs! {
    struct HistoryCheckNeeds;
    mut: archive, recording, recording_log, faults, outbox;
    ref: aeron, context, log, now, election, control;
}

/// Looks up the first event of each term in the log when the election asks for that, and repairs
/// the term history where it disagrees.
#[derive(Debug, Default)]
pub(crate) struct HistoryCheck {
    check: Option<Check>,
    /// The damaged ranges of the log, in which the term history is trusted.
    unreadable: Vec<Range<i64>>,
    /// Whether a check has completed. Only the first can rely on an earlier process.
    has_checked: bool,
}

/// A comparison of the term history with the log that is in progress.
#[derive(Debug)]
struct Check {
    ticket: Ticket,
    log_start: i64,
    /// The request for the start of the log, until it is answered. An application may have purged the log
    /// since the member has last asked.
    lookup: Option<Request>,
    /// The term base positions still to check. They are taken from the end of the list.
    bases: Vec<i64>,
    found: Vec<TermEvent>,
    scan: Option<Scan>,
    /// The position from which the whole log is scanned, once the term history is found to disagree
    /// with it.
    from: Option<i64>,
    unlisted: UnlistedTerms,
}

impl Component for HistoryCheck {
    type Needs<'a> = HistoryCheckNeeds<'a>;

    /// An abstaining member's election waits here, because it has sent nothing yet.
    #[inline]
    fn due(&self, needs: &HistoryCheckNeeds<'_>) -> Due {
        Due::busy_if(self.check.is_some() && !needs.control.has(Activity::Abstaining))
    }

    fn poll(&mut self, needs: &mut HistoryCheckNeeds<'_>) -> Result<usize, ModuleError> {
        let Some(check) = self
            .check
            .as_mut()
            .filter(|_| !needs.control.has(Activity::Abstaining))
        else {
            return Ok(0);
        };
        let common = needs.election.common();
        let append = needs.recording.recorded().position();
        let ticket = check.ticket;
        let mut found = match check.poll(needs, append) {
            Ok(false) => return Ok(0),
            Ok(true) => std::mem::take(&mut check.found),
            Err(error) => {
                needs.faults.report(error);
                self.check = None;
                needs
                    .outbox
                    .submit(ExecutorInput::Done(ticket, Outcome::Failed));
                return Ok(1);
            }
        };
        found.sort_by_key(|event| event.base);
        // No replay needs the log before the snapshot, so with damage there it counts as purged.
        let snapshot = needs.recording_log.snapshot().map(|it| it.log_position);
        let is_after_damage = |at: &i64| self.unreadable.iter().any(|it| it.start < *at);
        let readable_from = check
            .log_start
            .max(snapshot.filter(is_after_damage).unwrap_or(0));
        let mut term_history: TermHistory = common.term_history().clone();
        let term_history = if let Some(from) = check.from {
            check.unlisted.raise(&mut term_history, &found);
            term_history.rebuilt(from, append, &found)
        } else if let Some(from) =
            (first_doubt(&mut term_history, readable_from..append, &found, needs).into_iter())
                .chain(check.unlisted.first_doubt())
                .min()
        {
            check.scan = Some(Scan::between(from, append));
            check.from = Some(from);
            return Ok(1);
        } else {
            term_history.planned()
        };
        (self.check, self.has_checked) = (None, true);
        let stamp = TermMetadata {
            recording_id: needs.recording.id().unwrap_or(-1),
            timestamp: needs.log.timestamp(*needs.now),
        };
        needs.recording_log.replace(ticket, term_history, stamp);
        Ok(1)
    }

    fn on_election(&mut self, _: i64, _: &mut HistoryCheckNeeds<'_>) {
        self.check = None;
    }

    fn on_event(
        &mut self,
        event: &Event<'_>,
        needs: &mut HistoryCheckNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let ticket = match event {
            Event::Effect(Effect::CheckTermHistory { ticket }) => Some(*ticket),
            // The check in progress may be waiting for one of these ranges.
            Event::Unreadable(ranges) => {
                self.unreadable.clone_from(ranges);
                self.check.as_ref().map(|it| it.ticket)
            }
            _ => None,
        };
        if let Some(ticket) = ticket {
            let append = needs.recording.recorded().position();
            let strict_from = needs.election.common().entry.strict_from;
            let checked = match self.has_checked {
                true => 0,
                false => checked_before(&needs.recording_log.snapshots(0), strict_from, append),
            };
            self.check = Some(Check::new(
                ticket,
                needs.election.common(),
                append,
                checked,
                &self.unreadable,
            ));
            if let Some(check) = self.check.as_mut().filter(|_| !self.has_checked) {
                let (common, log) = (needs.election.common(), &*needs.recording_log);
                check.unlisted = UnlistedTerms::new(common, log, append, checked, &self.unreadable);
            }
        }

        Ok(())
    }
}

/// Returns the position from which the history disagrees with the events `found` in the log, or lacks a term.
fn first_doubt(
    term_history: &mut TermHistory,
    log: Range<i64>,
    found: &[TermEvent],
    needs: &HistoryCheckNeeds<'_>,
) -> Option<i64> {
    let event_at = |position| {
        let at = found.binary_search_by_key(&position, |event| event.base);
        found.get(at.ok()?).copied()
    };
    let mismatch = term_history.check(log.start, log.end, event_at).err();
    let snapshot = needs.recording_log.snapshot();
    let snapshot = snapshot.filter(|it| it.log_position >= log.start);
    let gap = term_history.first_gap(log.start, snapshot.map(|it| it.leadership_term_id));
    mismatch.into_iter().chain(gap).min()
}

/// Returns the term before which an earlier process has checked the term history. That is the term of a
/// snapshot which Taranis has taken under the strict rules, because each start and each consumed term event
/// checks it.
fn checked_before(snapshots: &[SnapshotSet], strict_from: i64, append: i64) -> i64 {
    let newest = snapshots.iter().find(|set| set.at.log_position <= append);
    let ours = newest.filter(|set| set.parts.iter().all(|part| part.end.is_some()));
    let term = ours.map(|set| set.at.leadership_term_id);
    term.filter(|term| (0..=*term).contains(&strict_from))
        .unwrap_or(0)
}

/// Returns the events of the terms in `log` that need no read, and the positions of the others. An empty term
/// has no event.
fn sort_out(
    entries: &[TermEntry],
    log: Range<i64>,
    checked_before: i64,
    unreadable: &[Range<i64>],
) -> (Vec<TermEvent>, Vec<i64>) {
    let (mut known, mut bases) = (Vec::new(), Vec::new());
    for (at, entry) in entries.iter().enumerate() {
        let TermEntry { term, base, .. } = *entry;
        if !log.contains(&base) || entries.get(at + 1).is_some_and(|next| next.base == base) {
            continue;
        }
        let is_unreadable = unreadable
            .iter()
            .any(|it| it.start < base + EVENT_LENGTH && base < it.end);
        // The file has each base twice, so damage to one of them shows.
        let previous = at.checked_sub(1).and_then(|at| entries.get(at));
        let follows_on = previous.is_some_and(|it| it.end == Some(base));
        if is_unreadable && entry.end == Some(base) {
            continue;
        }
        if entry.event_in_log || is_unreadable || term < checked_before && follows_on {
            known.push(TermEvent { term, base });
        } else {
            bases.push(base);
        }
    }
    (known, bases)
}

impl Check {
    /// Starts checking that each `TERM` entry of the recording log has its term event in the log.
    /// Term events already found are not looked up again, because a member that copies many terms
    /// checks after each one.
    fn new(
        ticket: Ticket,
        common: &Common,
        append: i64,
        checked_before: i64,
        unreadable: &[Range<i64>],
    ) -> Self {
        let entries = common.term_history().entries();
        let (found, mut bases) = sort_out(
            entries,
            common.log_start..append,
            checked_before,
            unreadable,
        );
        bases.reverse();
        Self {
            ticket,
            log_start: common.log_start,
            lookup: Some(Request::default()),
            bases,
            found,
            scan: None,
            from: None,
            unlisted: UnlistedTerms::default(),
        }
    }

    /// Advances the lookup of the log's start, and returns whether it is complete.
    fn knows_log_start(&mut self, needs: &mut HistoryCheckNeeds<'_>) -> Result<bool, ModuleError> {
        let (Some(request), Some(id)) = (&mut self.lookup, needs.recording.id()) else {
            return Ok(true);
        };
        let Poll::Ready(log) = needs.archive.describe(request, id)? else {
            return Ok(false);
        };
        self.lookup = None;
        self.unlisted.on_log(log);
        let start = log.map_or(0, |it| it.start_position);
        if start > self.log_start {
            self.log_start = start;
            self.bases.retain(|base| *base >= start);
            needs.outbox.submit(ExecutorInput::Purged(start));
        }
        Ok(true)
    }

    /// Advances the scan, and returns whether all term events have been looked up.
    fn poll(
        &mut self,
        needs: &mut HistoryCheckNeeds<'_>,
        append: i64,
    ) -> Result<bool, ModuleError> {
        if !self.knows_log_start(needs)? {
            return Ok(false);
        }
        if let Some(scan) = &mut self.scan {
            let Some(found) = scan.poll(
                needs.aeron,
                needs.context,
                needs.archive,
                needs.recording.id(),
            )?
            else {
                return Ok(false);
            };
            self.found.extend(found);
            self.scan = None;
        }
        match self.bases.pop() {
            Some(base) => {
                self.scan = Some(Scan::at(base, append));
                Ok(false)
            }
            None => Ok(self.unlisted.poll(needs)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::recording_log::{At, Part};

    #[test]
    fn only_our_own_snapshot_within_the_log_and_under_the_strict_rules_vouches_for_terms() {
        let snapshot = |term, end| SnapshotSet {
            at: At {
                leadership_term_id: term,
                log_position: 100 * term,
                timestamp: 0,
            },
            parts: vec![Part {
                service_id: -1,
                recording_id: term,
                end,
            }],
        };
        // Aeron notes no end.
        let sets = [
            snapshot(7, None),
            snapshot(5, Some(96)),
            snapshot(3, Some(96)),
        ];
        for (strict_from, append, expected) in [
            (0, 700, 0),
            (0, 500, 5),
            (0, 499, 3),
            (5, 500, 5),
            (6, 500, 0),
            (-1, 500, 0),
        ] {
            assert_eq!(checked_before(&sets, strict_from, append), expected);
        }
    }

    /// Returns terms with these bases, none of whose events has been seen.
    fn terms(bases: &[i64]) -> Vec<TermEntry> {
        let entry = |(at, &base): (usize, _)| TermEntry {
            term: at as i64,
            base,
            end: bases.get(at + 1).copied(),
            event_in_log: false,
        };
        bases.iter().enumerate().map(entry).collect()
    }

    fn reads(entries: &[TermEntry], checked_before: i64) -> Vec<i64> {
        sort_out(entries, 0..1_000, checked_before, &[]).1
    }

    #[test]
    fn an_empty_term_costs_no_read_in_later_elections() {
        let mut entries = terms(&[0, 96, 96, 96, 192]);
        assert_eq!(reads(&entries, 0), [0, 96, 192]);
        [0, 3, 4]
            .into_iter()
            .for_each(|at| entries[at].event_in_log = true);
        assert!(reads(&entries, 0).is_empty());
    }

    #[test]
    fn a_checked_term_is_read_only_if_no_earlier_one_ends_at_its_base() {
        let mut entries = terms(&[0, 96, 192, 288, 384]);
        assert_eq!(reads(&entries, 3), [0, 288, 384]);
        entries[2].base = 224;
        assert_eq!(reads(&entries, 3), [0, 224, 288, 384]);
    }
}
