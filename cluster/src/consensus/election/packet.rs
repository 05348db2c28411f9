//! An election message in transit: its plain values, without the proofs that were needed to build
//! it.

use super::message::{
    AppendPosition, CanvassPosition, CatchupPosition, CommitPosition, Message, NewLeadershipTerm,
    RequestVote, StopCatchup, Vote,
};
use super::step::Input;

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

    pub(crate) const fn input(&self) -> Input<'_> {
        match self {
            Self::CanvassPosition(message) => Input::CanvassPosition(message),
            Self::RequestVote(message) => Input::RequestVote(message),
            Self::Vote(message) => Input::Vote(message),
            Self::NewLeadershipTerm(message) => Input::NewLeadershipTerm(message),
            Self::AppendPosition(message) => Input::AppendPosition(message),
            Self::CommitPosition(message) => Input::CommitPosition(message),
            Self::CatchupPosition(message) => Input::CatchupPosition(message),
            Self::StopCatchup(message) => Input::StopCatchup(message),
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
