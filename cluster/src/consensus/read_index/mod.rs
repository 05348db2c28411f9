//! Raft's read index, as a pure state machine (09 §19.4 Q 1 to Q 3). It finds a log position that
//! covers every write that was answered before a query arrived, without writing to the log.
//!
//! ```text
//!   member                       leader                          voters
//!     ├── ReadIndex(nonce) ──────►│ index = commit position        │
//!     │                           ├── Confirm(term, round) ───────►│
//!     │                           │◄──────────── Echo(term, round) ┤
//!     │◄───── Grant(nonce, index) ┤ with a quorum of echoes        │
//! ```
//!
//! A *round* is a leader's request to confirm its term, an *echo* is a voter's confirmation, and a *grant*
//! carries the resulting read index.
//!
//! A leader asks itself without a message. Time decides only when a lost message is replaced, so
//! safety depends on no clock. The consensus module and the model tests run the same code.
//!
//! | File | Contents |
//! |---|---|
//! | `view` | What the protocol needs to know of the election |
//! | `questions` | A member's questions, and the queries that each covers (Q 1) |
//! | `rounds` | A leader's rounds of confirmation (Q 2 and Q 3) |

mod questions;
mod rounds;
mod view;

use self::{questions::Questions, rounds::Rounds};
use super::codecs::query::read_index::{Confirm, Echo, Grant, ReadIndex};

pub use view::{Standing, View};

/// A message of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMessage {
    /// A follower's request for the position that its queries must see.
    ReadIndex(ReadIndex),
    /// A leader's request to confirm that it still leads.
    Confirm(Confirm),
    /// A voter's response to that.
    Echo(Echo),
    /// The receiver must also treat it as a commit position, or the read would wait for one.
    Grant(Grant),
}

/// What the protocol asks its executor to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send a message to the member with this id. It may be lost.
    Send(i32, ReadMessage),
    /// Answer the queries numbered up to `through` once the log is applied up to `index`.
    Release {
        /// The number of the last query.
        through: u64,
        /// A log position.
        index: i64,
    },
}

/// One member's side of the protocol.
#[derive(Debug)]
pub struct ReadProtocol {
    questions: Questions,
    rounds: Rounds,
}

impl ReadProtocol {
    /// `first_nonce` must be random, so that a response to an earlier process matches no question.
    /// A question or round that is open for `retry_ns` no longer holds the next one back.
    pub const fn new(first_nonce: i64, retry_ns: i64) -> Self {
        Self {
            questions: Questions::new(first_nonce, retry_ns),
            rounds: Rounds::new(retry_ns),
        }
    }

    /// Notes that a query has arrived, and returns its number.
    pub const fn on_query(&mut self) -> u64 {
        self.questions.on_query()
    }

    /// Stops asking for the queries that have arrived so far.
    pub(crate) fn abandon_queries(&mut self) {
        self.questions.abandon();
    }

    /// Handles a message from another member. Call [`Self::advance`] afterwards.
    pub fn on_message(&mut self, message: &ReadMessage, view: &View<'_>, out: &mut Vec<Output>) {
        match message {
            ReadMessage::ReadIndex(question) => self.rounds.on_question(question, view),
            ReadMessage::Confirm(confirm) => out.extend(echo(confirm, view)),
            ReadMessage::Echo(echo) => self.rounds.on_echo(echo, view),
            ReadMessage::Grant(grant) => out.extend(self.questions.on_grant(grant)),
        }
    }

    /// Asks, confirms and grants whatever is due.
    pub fn advance(&mut self, view: &View<'_>, out: &mut Vec<Output>) {
        // Finish the open round first, so that the next one can begin in the same call.
        self.grant(view, out);
        if let Some((leader, question)) = self.questions.ask(view) {
            if leader == view.own_id {
                self.rounds.on_question(&question, view);
            } else {
                out.push(Output::Send(leader, ReadMessage::ReadIndex(question)));
            }
        }
        self.rounds.begin(view, out);
        self.grant(view, out);
    }

    /// Returns the time from which [`Self::advance`] has work if nothing else happens.
    pub fn due_ns(&self, view: &View<'_>) -> Option<i64> {
        let deadlines = [self.questions.due_ns(view), self.rounds.due_ns(view)];
        deadlines.into_iter().flatten().min()
    }

    fn grant(&mut self, view: &View<'_>, out: &mut Vec<Output>) {
        while let Some((member, grant)) = self.rounds.next_grant(view) {
            if member == view.own_id {
                out.extend(self.questions.on_grant(&grant));
            } else {
                out.push(Output::Send(member, ReadMessage::Grant(grant)));
            }
        }
    }
}

/// Returns the echo of a member that follows the sender in its term. A member that may have
/// forgotten a vote for a later leader stays silent (Q 3).
fn echo(confirm: &Confirm, view: &View<'_>) -> Option<Output> {
    let (term, leader) = (confirm.leadership_term_id, confirm.leader_member_id);
    let echo = Echo {
        leadership_term_id: term,
        round: confirm.round,
        member_id: view.own_id,
    };
    (view.is_whole && view.standing == Standing::Follower { term, leader })
        .then_some(Output::Send(leader, ReadMessage::Echo(echo)))
}
