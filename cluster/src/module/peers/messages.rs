//! Converts between the messages of the consensus stream and the module's own types.

use taranis_runtime::sbe::Message as _;

use crate::{
    consensus::{
        codecs::{ConsensusMessage, consensus, roster::RosterMessage},
        evidence::Rank,
        identity::Trailer,
        protocol::{self, Packet},
        roster::{self, RosterVersion},
    },
    module::events::RosterEvent,
};

/// An election message received from another member.
#[derive(Clone, Debug)]
pub(crate) struct FromMember {
    pub(crate) packet: Packet,
    /// The endpoint on which a member that requests a catch-up listens.
    pub(crate) catchup_endpoint: Option<String>,
    /// The stamp of the sender's roster.
    pub(crate) stamp: Option<RosterVersion>,
}

/// Encodes the message and returns its length, or `None` if the endpoint is too long to fit. In
/// that case the member asks again after its timeout.
pub(crate) fn encode(message: &protocol::Message, endpoint: &str, out: &mut [u8]) -> Option<usize> {
    use protocol::Message as M;
    match message {
        M::CanvassPosition(m) => m.encode(out),
        M::RequestVote(m) => consensus::RequestVote::from(m).encode(out),
        M::Vote(m) => consensus::Vote::from(m).encode(out),
        M::NewLeadershipTerm(m) => m.encode(out),
        M::AppendPosition(m) => consensus::AppendPosition::from(m).encode(out),
        M::CommitPosition(m) => m.encode(out),
        M::CatchupPosition(m) => consensus::CatchupPosition {
            leadership_term_id: m.leadership_term_id,
            log_position: m.log_position,
            follower_member_id: m.follower_member_id,
            catchup_endpoint: endpoint,
        }
        .encode(out),
        M::StopCatchup(m) => m.encode(out),
        M::Waiver(m) => m.message().encode(out),
    }
    .ok()
}

/// Whether this is a message that backup and standby nodes send. Such a message has no cluster
/// identity trailer, but may end with credentials that look like one.
pub(super) const fn is_query(message: &ConsensusMessage<'_>) -> bool {
    matches!(
        message,
        ConsensusMessage::BackupQuery(_)
            | ConsensusMessage::HeartbeatRequest(_)
            | ConsensusMessage::StandbySnapshot(_)
            | ConsensusMessage::ChallengeResponse(_)
    )
}

/// Parses a `Hello` or a `Roster`, which any node may send. Returns `None` for other messages.
pub(super) fn roster_event(
    message: &ConsensusMessage<'_>,
    trailer: Option<Trailer>,
) -> Option<Result<RosterEvent, String>> {
    match message {
        ConsensusMessage::Hello(hello) => {
            let (sender, identity) = (trailer?.sender?, trailer?.identity);
            let committed = hello.committed_term.zip(hello.committed_position);
            let committed = committed.map(|(term, position)| Rank { term, position });
            let event = |it| RosterEvent::Hello(it, sender, identity, committed);
            Some(roster::member_of(hello.member).map(event))
        }
        &ConsensusMessage::RosterMessage(RosterMessage {
            is_settled,
            roster,
            awaited,
        }) => Some(
            (roster.parse::<roster::Roster>())
                .and_then(|it| {
                    awaited
                        .parse()
                        .map(|awaited| roster::Roster { awaited, ..it })
                })
                .map(|roster| RosterEvent::Roster { roster, is_settled }),
        ),
        _ => None,
    }
}

/// Converts a message for the election. Returns `None` for other messages, such as those of backup
/// and standby nodes.
pub(super) fn from_member(
    message: &ConsensusMessage<'_>,
    stamp: Option<RosterVersion>,
) -> Option<FromMember> {
    use protocol as e;
    let mut catchup_endpoint = None;
    let packet = match message {
        ConsensusMessage::CanvassPosition(m) => Packet::CanvassPosition(*m),
        ConsensusMessage::RequestVote(m) => Packet::RequestVote(e::RequestVote {
            log_leadership_term_id: m.log_leadership_term_id,
            log_position: m.log_position,
            candidate_term_id: m.candidate_term_id.get(),
            candidate_member_id: m.candidate_member_id,
            protocol_version: m.protocol_version,
        }),
        ConsensusMessage::Vote(m) => Packet::Vote(e::Vote {
            candidate_term_id: m.candidate_term_id.get(),
            log_leadership_term_id: m.log_leadership_term_id,
            log_position: m.log_position,
            candidate_member_id: m.candidate_member_id,
            follower_member_id: m.follower_member_id,
            vote: m.vote,
        }),
        ConsensusMessage::NewLeadershipTerm(m) => Packet::NewLeadershipTerm(*m),
        ConsensusMessage::AppendPosition(m) => Packet::AppendPosition(e::AppendPosition {
            leadership_term_id: m.leadership_term_id.get(),
            log_position: m.log_position.get(),
            follower_member_id: m.follower_member_id,
            flags: if m.flags == u8::MAX { 0 } else { m.flags },
        }),
        ConsensusMessage::CommitPosition(m) => Packet::CommitPosition(*m),
        ConsensusMessage::CatchupPosition(m) => {
            catchup_endpoint = Some(m.catchup_endpoint.to_owned());
            Packet::CatchupPosition(e::CatchupPosition {
                leadership_term_id: m.leadership_term_id,
                log_position: m.log_position,
                follower_member_id: m.follower_member_id,
            })
        }
        ConsensusMessage::StopCatchup(m) => Packet::StopCatchup(*m),
        ConsensusMessage::Waiver(m) => Packet::Waiver(*m),
        _ => return None,
    };
    Some(FromMember {
        packet,
        catchup_endpoint,
        stamp,
    })
}
