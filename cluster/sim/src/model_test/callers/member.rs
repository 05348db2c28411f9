//! A member of the model: a table of callers and a service, which each read the log.

use super::Planted;
use taranis_cluster::consensus::{
    codecs::callers::{AnswerKind, CallerBound, CallerId},
    exactly_once::{Change, KeptAnswers, Table},
};

/// An entry of the log. A message holds a number that no other message has.
#[derive(Clone, Copy, Debug)]
pub(super) enum Entry {
    Term,
    Open(i64),
    Close(i64),
    Message { session: i64, id: i64 },
    Bound(CallerBound<'static>),
    Gone(CallerId),
}

/// A fragment of an entry, which occupies one position. The last fragment holds the entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Frame {
    pub(super) is_first: bool,
    pub(super) entry: Option<Entry>,
}

/// What a leader's service sends to a session.
pub(super) enum Output {
    Answer(i64),
    Repeated { attempt: i64, id: i64 },
}

#[derive(Clone, Default)]
pub(super) struct CallersMember {
    pub(super) table: Table,
    /// The position up to which the table has the log.
    pub(super) read: usize,
    /// Whether the first fragment of the entry at `read` has been read.
    pub(super) has_first: bool,
    pub(super) kept: KeptAnswers,
    /// The position up to which the service has the log.
    pub(super) served: usize,
}

impl Entry {
    pub(super) fn change(&self) -> Option<Change> {
        match self {
            Self::Message { session, .. } => Some(Change::Messages(*session, 1)),
            Self::Bound(bound) => Some(Change::bound(bound)),
            Self::Gone(caller) => Some(Change::Gone(*caller)),
            Self::Term | Self::Open(_) | Self::Close(_) => None,
        }
    }
}

impl CallersMember {
    /// Reads the rest of `log` as a follower. Returns how many torn entries it has completed.
    pub(super) fn follow(&mut self, log: &[Frame], planted: Option<Planted>) -> u64 {
        let mut completed = 0;
        for frame in log.iter().skip(self.read) {
            self.read += 1;
            if planted != Some(Planted::MissesTornEntry) {
                let mut torn = self.table.torn_entry();
                completed += u64::from(torn.ends_with(frame.is_first, self.read as i64));
                self.table.on_polled(torn);
            }
            self.has_first |= frame.is_first;
            let entry = frame.entry.filter(|_| self.has_first);
            if let Some(change) = entry.as_ref().and_then(Entry::change) {
                self.table.apply(&change);
            }
        }
        completed
    }

    /// Applies the rest of `log` to the service, which answers most messages with their own id.
    /// `refusals` says how often an offer is refused before it succeeds.
    pub(super) fn serve(
        &mut self,
        log: &[Frame],
        planted: Option<Planted>,
        mut refusals: impl FnMut() -> usize,
    ) -> Vec<(i64, Output)> {
        let mut output = Vec::new();
        for frame in log.iter().skip(self.served) {
            self.served += 1;
            let (kept, position) = (&mut self.kept, self.served as i64);
            match frame.entry {
                Some(Entry::Message { session, id }) => {
                    kept.on_message(session, position);
                    if id % 8 == 0 {
                        continue;
                    }
                    for left in (0..=refusals()).rev() {
                        kept.on_offer(session, position, AnswerKind::Message, &id.to_le_bytes());
                        if left > 0 && planted != Some(Planted::KeepsRefusedTwice) {
                            kept.on_refused();
                        }
                    }
                    output.push((session, Output::Answer(id)));
                }
                Some(Entry::Bound(bound)) => {
                    kept.on_bound(&bound);
                    let (session, attempt) = (bound.cluster_session_id, bound.attempt);
                    let answers = kept.answers(session, bound.wanted);
                    for (_, answer) in answers.filter(|_| bound.has_wanted()) {
                        let id = answer.try_into().map_or(-1, i64::from_le_bytes);
                        output.push((session, Output::Repeated { attempt, id }));
                    }
                }
                Some(Entry::Gone(caller)) => kept.on_gone(caller),
                Some(Entry::Term | Entry::Open(_) | Entry::Close(_)) | None => {}
            }
        }
        output
    }

    /// Returns a member that has started from this one's snapshot records, or from none.
    pub(super) fn restarted(&self, has_records: bool) -> Self {
        let mut member = Self {
            read: self.read,
            served: self.served,
            ..Self::default()
        };
        if has_records {
            self.table
                .snapshot()
                .for_each(|record| member.table.load(&record));
            self.kept
                .snapshot()
                .for_each(|record| member.kept.load(&record));
        }
        member
    }
}
