//! Checks the term history (each leadership term's start and end position in `recording.log`)
//! against the log itself, and has it repaired if they disagree (09 §19.4 R).

use taranis_runtime::cycle::Cycle;

use super::{error::ModuleError, member::Member, node::Node, tasks::Scan};
use crate::{
    election::{Input, Outcome, Ticket},
    term_history::{TermEvent, TermHistory},
};

/// A comparison of the term history with the log that is in progress.
#[derive(Debug)]
pub(super) struct Check {
    pub(super) ticket: Ticket,
    /// The term base positions still to check. They are taken from the end of the list.
    pub(super) bases: Vec<i64>,
    pub(super) found: Vec<TermEvent>,
    pub(super) scan: Option<Scan>,
    /// The position from which the whole log is scanned, once the term history is found to disagree
    /// with it.
    pub(super) from: Option<i64>,
}

impl Member {
    /// Looks up the first event of each term in the log, and repairs the term history where it
    /// disagrees.
    pub(super) fn check_term_history(&mut self, cycle: &mut Cycle<'_>) {
        let Some(check) = &mut self.check else {
            return;
        };
        let append = self.node.recording.recorded().position();
        let polled = check.poll(&mut self.node, append);
        let ticket = check.ticket;
        let found = match polled {
            Ok(false) => return,
            Ok(true) => std::mem::take(&mut check.found),
            Err(error) => {
                self.node.report(error);
                self.check = None;
                self.step(cycle, Input::Done(ticket, Outcome::Failed));
                return;
            }
        };
        let from = check.from;
        let mut term_history: TermHistory = self.common.term_history().clone();
        let term_history = if let Some(from) = from {
            term_history.rebuilt(from, append, &found)
        } else if let Err(from) = term_history.check(self.common.log_start, append, |position| {
            found.iter().find(|event| event.base == position).copied()
        }) {
            check.scan = Some(Scan::between(from, append));
            check.from = Some(from);
            return;
        } else {
            term_history.planned()
        };
        self.check = None;
        let (timestamp, recording_id) = (self.node.timestamp(), self.node.recording.id());
        self.files.replace_term_history(
            ticket,
            term_history,
            recording_id.unwrap_or(-1),
            timestamp,
        );
    }
}

impl Check {
    /// Advances the scan, and returns whether all term events have been looked up.
    fn poll(&mut self, node: &mut Node, append: i64) -> Result<bool, ModuleError> {
        if let Some(scan) = &mut self.scan {
            let Some(found) = scan.poll(node)? else {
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
