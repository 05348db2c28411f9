//! An election message in transit: its plain values, without the proofs that were needed to build
//! it.

use super::message::{
    AppendPosition, CanvassPosition, CatchupPosition, CommitPosition, NewLeadershipTerm,
    RequestVote, StopCatchup, Vote,
};
use crate::consensus::codecs::waiver::Waiver;

/// A message in transit: its plain values, without the proofs that it was built from.
#[derive(Clone, Copy, Debug)]
pub enum Packet {
    /// A member's log position, before a ballot.
    CanvassPosition(CanvassPosition),
    /// A candidate's request for votes.
    RequestVote(RequestVote),
    /// The response to that request.
    Vote(Vote),
    /// A leader's announcement of its term.
    NewLeadershipTerm(NewLeadershipTerm),
    /// The position that a follower has recorded.
    AppendPosition(AppendPosition),
    /// The leader's commit position.
    CommitPosition(CommitPosition),
    /// A follower's request for a catch-up replay.
    CatchupPosition(CatchupPosition),
    /// The end of that replay.
    StopCatchup(StopCatchup),
    /// The return of a member that has promised a later term.
    Waiver(Waiver),
}

impl Packet {
    /// Returns the greatest term in the message.
    pub(super) fn term(&self) -> i64 {
        match self {
            Self::CanvassPosition(it) => it.log_leadership_term_id.max(it.leadership_term_id),
            Self::RequestVote(it) => it.log_leadership_term_id.max(it.candidate_term_id),
            Self::Vote(it) => it.log_leadership_term_id.max(it.candidate_term_id),
            Self::NewLeadershipTerm(it) => it
                .log_leadership_term_id
                .max(it.next_leadership_term_id)
                .max(it.leadership_term_id),
            Self::AppendPosition(it) => it.leadership_term_id,
            Self::CommitPosition(it) => it.leadership_term_id,
            Self::CatchupPosition(it) => it.leadership_term_id,
            Self::StopCatchup(it) => it.leadership_term_id,
            Self::Waiver(it) => it.leadership_term_id.max(it.promise),
        }
    }
}
