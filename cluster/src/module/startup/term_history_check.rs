//! Checks the term history (each leadership term's start and end position in `recording.log`)
//! against the log itself, and has it repaired if they disagree (09 §19.4 R).

use std::{ops::Range, task::Poll};

use crate::{
    archive_ops::link::Request,
    consensus::{
        election::{Common, Effect, ExecutorInput, Outcome, Ticket},
        term_history::{TermEntry, TermEvent, TermHistory},
    },
    module::{
        component::{Component, Due, needs},
        error::ModuleError,
        events::Event,
        tasks::Scan,
    },
    module::{control::Activity, tasks::EVENT_LENGTH},
    storage::recording_log::Stamp,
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
        let found = match check.poll(needs, append) {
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
        let mut term_history: TermHistory = common.term_history().clone();
        let term_history = if let Some(from) = check.from {
            term_history.rebuilt(from, append, &found)
        } else if let Err(from) = term_history.check(check.log_start, append, |position| {
            found.iter().find(|event| event.base == position).copied()
        }) {
            check.scan = Some(Scan::between(from, append));
            check.from = Some(from);
            return Ok(1);
        } else {
            term_history.planned()
        };
        self.check = None;
        let stamp = Stamp {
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
        event: &Event,
        needs: &mut HistoryCheckNeeds<'_>,
    ) -> Result<(), ModuleError> {
        let ticket = match event {
            Event::Effect(Effect::CheckLadder { ticket }) => Some(*ticket),
            // The check in progress may be waiting for one of these ranges.
            Event::Unreadable(ranges) => {
                self.unreadable.clone_from(ranges);
                self.check.as_ref().map(|it| it.ticket)
            }
            _ => None,
        };
        if let Some(ticket) = ticket {
            let append = needs.recording.recorded().position();
            self.check = Some(Check::new(
                ticket,
                needs.election.common(),
                append,
                &self.unreadable,
            ));
        }

        Ok(())
    }
}

impl Check {
    /// Starts checking that each `TERM` entry of the recording log has its term event in the log.
    /// Term events already found are not looked up again, because a member that copies many terms
    /// checks after each one.
    fn new(ticket: Ticket, common: &Common, append: i64, unreadable: &[Range<i64>]) -> Self {
        let is_unreadable = |base| {
            unreadable
                .iter()
                .any(|it| it.start < base + EVENT_LENGTH && base < it.end)
        };
        let entries = common.term_history().entries().iter();
        let (seen, unseen): (Vec<&TermEntry>, Vec<_>) = entries
            .filter(|entry| entry.base >= common.log_start && entry.base < append)
            .filter(|entry| entry.end != Some(entry.base) || !is_unreadable(entry.base))
            .partition(|entry| entry.event_in_log || is_unreadable(entry.base));
        let mut bases: Vec<i64> = unseen.iter().map(|entry| entry.base).collect();
        bases.dedup();
        bases.reverse();
        let found = seen.iter().map(|entry| TermEvent {
            term: entry.term,
            base: entry.base,
        });
        Self {
            ticket,
            log_start: common.log_start,
            lookup: Some(Request::default()),
            bases,
            found: found.collect(),
            scan: None,
            from: None,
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
            None => Ok(true),
        }
    }
}
