//! The packets in which the model's network carries messages.

use taranis_cluster::consensus::protocol::{Message, Packet};

pub(super) const fn packet_of(message: &Message) -> Packet {
    match message {
        Message::CanvassPosition(message) => Packet::CanvassPosition(*message),
        Message::RequestVote(message) => Packet::RequestVote(*message.message()),
        Message::Vote(message) => Packet::Vote(*message.message()),
        Message::NewLeadershipTerm(message) => Packet::NewLeadershipTerm(*message),
        Message::AppendPosition(message) => Packet::AppendPosition(*message.message()),
        Message::CommitPosition(message) => Packet::CommitPosition(*message),
        Message::CatchupPosition(message) => Packet::CatchupPosition(*message),
        Message::StopCatchup(message) => Packet::StopCatchup(*message),
        Message::Waiver(message) => Packet::Waiver(*message.message()),
    }
}

/// Returns Aeron's name for the message.
pub(super) const fn name_of(packet: &Packet) -> &'static str {
    match packet {
        Packet::CanvassPosition(_) => "CanvassPosition",
        Packet::RequestVote(_) => "RequestVote",
        Packet::Vote(_) => "Vote",
        Packet::NewLeadershipTerm(_) => "NewLeadershipTerm",
        Packet::AppendPosition(_) => "AppendPosition",
        Packet::CommitPosition(_) => "CommitPosition",
        Packet::CatchupPosition(_) => "CatchupPosition",
        Packet::StopCatchup(_) => "StopCatchup",
        Packet::Waiver(_) => "Waiver",
    }
}
