//! Finds the terms that the log has and the term history lacks, in files that a backup has written
//! (09 §19.4 R).
//!
//! A backup lists a term only after it has recorded the term's first event. If it was stopped in between,
//! its last terms are missing, and a backup in format 7 may list them as empty. Every event names its
//! term, so the last term buffer before such a place shows whether it hides any.

use std::ops::Range;

use crate::{
    archive_ops::link::RecordingInfo,
    consensus::{
        protocol::Common,
        term_history::{TermEvent, TermHistory},
    },
    module::{components::term_history_check::HistoryCheckNeeds, log::scan::Scan},
    storage::recording_log::RecordingLog,
};

/// A search for unlisted terms. The default one has nothing to do.
#[derive(Debug, Default)]
pub(super) struct UnlistedTerms {
    /// The terms that may hide later ones, with their parts of the log. The last is read first.
    suspects: Vec<(i64, Range<i64>)>,
    /// The length of the log's term buffers, once it is known.
    term_length: i64,
    scan: Option<Scan>,
    first_doubt: Option<i64>,
    /// Whether another node has written the end of the log. Only then is a term there known to be
    /// committed: a member's own copy can bring in a term that must not raise its rank (09 §19.4 F).
    is_inherited: bool,
}

impl UnlistedTerms {
    /// Prepares the search from the term `checked_before` on, in a log that ends at `append`.
    pub(super) fn new(
        common: &Common,
        log: &RecordingLog,
        append: i64,
        checked_before: i64,
        unreadable: &[Range<i64>],
    ) -> Self {
        let entries = common.term_history().entries();
        let end_of = |at: usize| entries.get(at + 1).map_or(append, |it| it.base.min(append));
        let has_bytes = |at: usize| entries.get(at).map(|it| it.base < end_of(at));
        let is_inherited = match common.entry.strict_from {
            ..0 => common.entry.commit == 0,
            own => (entries.iter()).all(|it| it.term < own || it.base >= append),
        };
        // A scan would wait for the repair of damage.
        let is_readable = |from: &i64| unreadable.iter().all(|it| it.end <= *from);
        let snapshot = log.snapshot().map_or(0, |it| it.log_position);
        let suspects = entries.iter().enumerate().filter_map(|(at, entry)| {
            let is_suspect = has_bytes(at + 1).map_or(is_inherited, |it| !it);
            let starts = [entry.base, entry.base.max(snapshot)];
            let from = starts.into_iter().find(is_readable)?;
            (is_suspect && entry.term >= checked_before).then(|| (entry.term, from..end_of(at)))
        });
        Self {
            suspects: suspects.collect(),
            is_inherited,
            ..Self::default()
        }
    }

    /// Takes the description of the log's recording. Call this before [`Self::poll`].
    pub(super) fn on_log(&mut self, log: Option<RecordingInfo>) {
        let start = log.map_or(i64::MAX, |it| it.start_position);
        self.term_length = log.map_or(0, |it| it.shape.term_length.into());
        self.suspects.retain_mut(|(_, range)| {
            range.start = range.start.max(start);
            !range.is_empty()
        });
    }

    /// Advances the search, and returns whether it has ended. It passes over what it cannot read, which
    /// the member may never need.
    pub(super) fn poll(&mut self, needs: &mut HistoryCheckNeeds<'_>) -> bool {
        let Some((term, range)) = self.suspects.last().filter(|_| self.term_length > 0) else {
            return true;
        };
        let from = ((range.end - 1) & -self.term_length).max(range.start);
        let scan = (self.scan).get_or_insert_with(|| Scan::between(from, range.end));
        let recording_id = needs.recording.id();
        match scan.poll(needs.aeron, needs.context, needs.archive, recording_id) {
            Ok(None) => return false,
            Ok(Some(_)) if scan.last_term() == Some(*term) => {}
            Ok(Some(_)) => self.first_doubt = Some(range.start),
            Err(error) => tracing::warn!("the end of term {term} is not checked: {error}"),
        }
        self.scan = None;
        self.suspects.pop();
        false
    }

    /// Returns the position from which the log may hold unlisted terms.
    pub(super) const fn first_doubt(&self) -> Option<i64> {
        self.first_doubt
    }

    /// Adds the last of the events `found` in an inherited log to a history that is about to be rebuilt.
    pub(super) fn raise(&self, term_history: &mut TermHistory, found: &[TermEvent]) {
        if let Some(last) = found.last().filter(|_| self.is_inherited) {
            term_history.raise_to(*last);
        }
    }
}
