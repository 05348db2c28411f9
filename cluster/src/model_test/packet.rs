//! The packets in which the model's network carries messages.

use crate::consensus::protocol::{Message, Packet};

impl Packet {
    pub(super) const fn new(message: &Message) -> Self {
        match message {
            Message::CanvassPosition(message) => Self::CanvassPosition(*message),
            Message::RequestVote(message) => Self::RequestVote(*message.message()),
            Message::Vote(message) => Self::Vote(*message.message()),
            Message::NewLeadershipTerm(message) => Self::NewLeadershipTerm(*message),
            Message::AppendPosition(message) => Self::AppendPosition(*message.message()),
            Message::CommitPosition(message) => Self::CommitPosition(*message),
            Message::CatchupPosition(message) => Self::CatchupPosition(*message),
            Message::StopCatchup(message) => Self::StopCatchup(*message),
            Message::Waiver(message) => Self::Waiver(*message.message()),
        }
    }

    /// Returns Aeron's name for the message.
    pub(super) const fn name(&self) -> &'static str {
        match self {
            Self::CanvassPosition(_) => "CanvassPosition",
            Self::RequestVote(_) => "RequestVote",
            Self::Vote(_) => "Vote",
            Self::NewLeadershipTerm(_) => "NewLeadershipTerm",
            Self::AppendPosition(_) => "AppendPosition",
            Self::CommitPosition(_) => "CommitPosition",
            Self::CatchupPosition(_) => "CatchupPosition",
            Self::StopCatchup(_) => "StopCatchup",
            Self::Waiver(_) => "Waiver",
        }
    }
}
