//! The rounds in which a leader confirms that no other leader has been elected (09 §19.4 Q 2, Q 3).
//!
//! A question is granted once a quorum has echoed a round that began after the question arrived.
//! The leader repeats nothing by itself: a member whose question stays open asks again, and that
//! begins another round.

use std::collections::VecDeque;

use super::{Output, ReadMessage, Standing, View};
use crate::consensus::codecs::query::read_index::{Confirm, Echo, Grant, ReadIndex};

/// The number of open questions that a leader remembers.
const QUESTIONS_MAX: usize = 1_024;
/// A voter that has this many rounds to echo is asked only once per retry interval. Otherwise the
/// rounds of the faster voters would fill the stream that also carries its heartbeats.
const UNECHOED_MAX: u32 = 32;

/// A leader's rounds in one term.
#[derive(Debug)]
pub(super) struct Rounds {
    retry_ns: i64,
    term: i64,
    /// The number of the last round, and when it began.
    round: i64,
    began_ns: i64,
    /// The open questions, oldest first.
    questions: VecDeque<Question>,
    voters: Vec<Voter>,
}

#[derive(Clone, Copy, Debug)]
struct Question {
    request: ReadIndex,
    /// The first round that began after the question arrived, and the read index at that moment.
    confirming: Option<(i64, i64)>,
}

/// The exchange with one other member.
#[derive(Clone, Copy, Debug, Default)]
struct Voter {
    id: i32,
    sent: i64,
    sent_ns: i64,
    echoed: i64,
    unechoed: u32,
}

impl Rounds {
    pub(super) const fn new(retry_ns: i64) -> Self {
        Self {
            retry_ns,
            term: -1,
            round: 0,
            began_ns: 0,
            questions: VecDeque::new(),
            voters: Vec::new(),
        }
    }

    pub(super) fn on_question(&mut self, request: &ReadIndex, view: &View<'_>) {
        let Standing::Leader { term, .. } = view.standing else {
            return;
        };
        if std::mem::replace(&mut self.term, term) != term {
            self.questions.clear();
            self.voters.clear();
        }
        if self.questions.len() == QUESTIONS_MAX {
            self.questions.pop_front();
        }
        self.questions.push_back(Question {
            request: *request,
            confirming: None,
        });
    }

    pub(super) fn on_echo(&mut self, echo: &Echo, view: &View<'_>) {
        let is_current = echo.leadership_term_id == self.term && self.index(view).is_some();
        let voter = self.voters.iter_mut().find(|it| it.id == echo.member_id);
        if let Some(voter) = voter.filter(|it| is_current && echo.round <= it.sent) {
            voter.echoed = voter.echoed.max(echo.round);
            voter.unechoed = if voter.echoed == voter.sent {
                0
            } else {
                voter.unechoed.saturating_sub(1)
            };
        }
    }

    /// Returns when a question can be granted or a round is due.
    pub(super) fn due_ns(&self, view: &View<'_>) -> Option<i64> {
        match self.confirmed(view) {
            Some(_) => Some(i64::MIN),
            None => self.round_due_ns(view),
        }
    }

    /// Begins a round for the questions that have none, if one is due.
    pub(super) fn begin(&mut self, view: &View<'_>, out: &mut Vec<Output>) {
        let is_due = (self.round_due_ns(view)).is_some_and(|due_ns| view.now_ns >= due_ns);
        let Some(index) = self.index(view).filter(|_| is_due) else {
            return;
        };
        (self.round, self.began_ns) = (self.round + 1, view.now_ns);
        for question in &mut self.questions {
            question.confirming.get_or_insert((self.round, index));
        }
        for id in view.other_voters() {
            if !self.voters.iter().any(|voter| voter.id == id) {
                self.voters.push(Voter {
                    id,
                    ..Voter::default()
                });
            }
        }
        self.voters.retain(|voter| view.is_voter(voter.id));
        let confirm = ReadMessage::Confirm(Confirm {
            leadership_term_id: self.term,
            round: self.round,
            leader_member_id: view.own_id,
        });
        for voter in &mut self.voters {
            let is_overdue = view.now_ns >= voter.sent_ns.saturating_add(self.retry_ns);
            if voter.unechoed < UNECHOED_MAX || is_overdue {
                (voter.sent, voter.sent_ns) = (self.round, view.now_ns);
                voter.unechoed = UNECHOED_MAX.min(voter.unechoed + 1);
                out.push(Output::Send(voter.id, confirm));
            }
        }
    }

    /// Removes the oldest question if it is confirmed, and returns its asker's id and the grant.
    pub(super) fn next_grant(&mut self, view: &View<'_>) -> Option<(i32, Grant)> {
        let log_position = self.confirmed(view)?;
        let ReadIndex { nonce, member_id } = self.questions.pop_front()?.request;
        let grant = Grant {
            nonce,
            leadership_term_id: self.term,
            log_position,
            leader_member_id: view.own_id,
        };
        Some((member_id, grant))
    }

    /// Returns the read index, if this member still leads the term of its questions.
    const fn index(&self, view: &View<'_>) -> Option<i64> {
        match view.standing {
            Standing::Leader { term, index } if term == self.term => index,
            Standing::None | Standing::Leader { .. } | Standing::Follower { .. } => None,
        }
    }

    /// Questions that arrive while a round is open share the next one.
    fn round_due_ns(&self, view: &View<'_>) -> Option<i64> {
        let (oldest, newest) = (self.questions.front()?, self.questions.back()?);
        if newest.confirming.is_some() || self.index(view).is_none() {
            None
        } else if oldest.confirming.is_none() {
            Some(i64::MIN)
        } else {
            Some(self.began_ns.saturating_add(self.retry_ns))
        }
    }

    /// Returns the oldest question's index, if a quorum has echoed its round or a later one.
    fn confirmed(&self, view: &View<'_>) -> Option<i64> {
        let (round, index) = self.questions.front()?.confirming?;
        self.index(view)?;
        let counts = |voter: &&Voter| voter.echoed >= round && view.is_voter(voter.id);
        let own = usize::from(view.is_whole && view.is_voter(view.own_id));
        (self.voters.iter().filter(counts).count() + own >= view.quorum_size).then_some(index)
    }
}
