//! An election message in transit: its plain values, without the proofs that were needed to build
//! it.

use super::message::{
    AppendPosition, CanvassPosition, CatchupPosition, CommitPosition, Message, NewLeadershipTerm,
    RequestVote, StopCatchup, Vote,
};

/// A message in transit: its plain values, without the proofs that it was built from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Packet {
    CanvassPosition(CanvassPosition),
    RequestVote(RequestVote),
    Vote(Vote),
    NewLeadershipTerm(NewLeadershipTerm),
    AppendPosition(AppendPosition),
    CommitPosition(CommitPosition),
    CatchupPosition(CatchupPosition),
    StopCatchup(StopCatchup),
}

impl Packet {
    pub(crate) const fn new(message: &Message) -> Self {
        match message {
            Message::CanvassPosition(message) => Self::CanvassPosition(*message),
            Message::RequestVote(message) => Self::RequestVote(*message.message()),
            Message::Vote(message) => Self::Vote(*message.message()),
            Message::NewLeadershipTerm(message) => Self::NewLeadershipTerm(*message),
            Message::AppendPosition(message) => Self::AppendPosition(*message.message()),
            Message::CommitPosition(message) => Self::CommitPosition(*message),
            Message::CatchupPosition(message) => Self::CatchupPosition(*message),
            Message::StopCatchup(message) => Self::StopCatchup(*message),
        }
    }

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
        }
    }

    /// Returns Aeron's name for the message.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::CanvassPosition(_) => "CanvassPosition",
            Self::RequestVote(_) => "RequestVote",
            Self::Vote(_) => "Vote",
            Self::NewLeadershipTerm(_) => "NewLeadershipTerm",
            Self::AppendPosition(_) => "AppendPosition",
            Self::CommitPosition(_) => "CommitPosition",
            Self::CatchupPosition(_) => "CatchupPosition",
            Self::StopCatchup(_) => "StopCatchup",
        }
    }
}
