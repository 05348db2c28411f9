//! Converts between the messages of the consensus stream and the module's own types.

use taranis_runtime::sbe::Message as _;

use super::backups::Proof;
use crate::{
    archive_ops::offer::BackupInfo,
    consensus::{
        codecs::{ConsensusMessage, consensus, roster::RosterMessage},
        evidence::Rank,
        identity::Trailer,
        protocol::{self, Packet},
        read_index::ReadMessage,
        roster::{self, RosterVersion},
    },
    module::{
        commands::{activation::VersionsMessage, termination::TerminationMessage},
        events::Event,
        membership::{change_requests::Request, roster::RosterEvent},
        repair::{OutputMessage, Supplied, TailMessage},
        services::history::HistoryMessage,
        sessions::NodeRequest,
    },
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

/// Converts a message for the components.
pub(super) fn event_of(
    message: ConsensusMessage<'_>,
    encoded: &[u8],
    sender: Option<i32>,
) -> Option<Event> {
    use {ConsensusMessage as M, TerminationMessage as T};
    Some(match message {
        M::TerminationPosition(wanted) => Event::Termination(T::Wanted(wanted)),
        M::TerminationAck(ack) => Event::Termination(T::Reached(ack)),
        M::BackupQuery(query) => Event::NodeRequest(NodeRequest::of_backup(&query, encoded)),
        M::HeartbeatRequest(request) => Event::NodeRequest(request.into()),
        M::StandbySnapshot(taken) => Event::NodeRequest(taken.into()),
        M::ChallengeResponse(response) => Event::Proof(Proof::of(&response)),
        M::BackupResponse(response) => Event::BackupInfo(BackupInfo::of(&response)),
        M::ServiceDigest(digest) => Event::Digest(digest),
        M::CheckpointQuery(it) => Event::History(HistoryMessage::Query(it)),
        M::CheckpointAnswer(it) => Event::History(it.into()),
        M::VersionsQuery(it) => Event::Versions(VersionsMessage::Query(it)),
        M::VersionsAnswer(it) => Event::Versions(VersionsMessage::Answer(it)),
        M::ReadIndex(it) => Event::Read(ReadMessage::ReadIndex(it)),
        M::Confirm(it) => Event::Read(ReadMessage::Confirm(it)),
        M::Echo(it) => Event::Read(ReadMessage::Echo(it)),
        M::Grant(it) => Event::Read(ReadMessage::Grant(it)),
        M::LogQuery(query) => Event::LogQuery(query),
        M::LogBytes(bytes) => Event::LogBytes(Supplied::new(bytes, sender)),
        M::TailQuery(query) => Event::Tail(TailMessage::Query(query)),
        M::TailAnswer(answer) => Event::Tail(TailMessage::of(&answer)?),
        M::OutputQuery(query) => Event::OutputRepair(OutputMessage::Query(query)),
        M::HashedOutputQuery(query) => Event::OutputRepair(OutputMessage::HashedQuery(query)),
        M::OutputBytes(bytes) => Event::OutputRepair(bytes.into()),
        M::NewestSnapshotQuery(it) => Event::NewestSnapshotQuery {
            member_id: it.member_id,
        },
        M::NewestSnapshot(it) => Event::NewestSnapshot {
            log_position: it.log_position,
        },
        M::SnapshotWanted(it) => Event::SnapshotWanted {
            log_position: it.log_position,
        },
        M::Lateness(word) => Event::Lateness(word),
        M::MemberState(state) => Event::MemberState(state),
        M::Resignation(word) => Event::Resignation(word),
        M::LeaderRefusal(word) => Event::LeaderRefusal(word),
        M::SentPosition(word) => Event::SentPosition(word),
        M::Probe(probe) => Event::Probe(probe),
        M::CopyFailure(failure) => Event::CopyFailure(failure),
        M::GetReady(word) => Event::GetReady(word),
        M::ChangeRequest(request) => Event::ChangeRequest(Request::of(&request)),
        M::ChangeAnswer(answer) => Event::ChangeAnswer {
            correlation_id: answer.correlation_id,
            verdict: answer.verdict,
            text: answer.text.to_vec(),
        },
        M::CanvassPosition(_)
        | M::RequestVote(_)
        | M::Vote(_)
        | M::NewLeadershipTerm(_)
        | M::AppendPosition(_)
        | M::CommitPosition(_)
        | M::CatchupPosition(_)
        | M::StopCatchup(_)
        | M::HeartbeatResponse(_)
        | M::AddPassiveMember(_)
        | M::ClusterMembersChange(_)
        | M::SnapshotRecordingQuery(_)
        | M::SnapshotRecordings(_)
        | M::JoinCluster(_)
        | M::Introduction(_)
        | M::Hello(_)
        | M::RosterMessage(_)
        | M::Unknown(_) => return None,
    })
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
        _ => return None,
    };
    Some(FromMember {
        packet,
        catchup_endpoint,
        stamp,
    })
}
