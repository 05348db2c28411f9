//! The messages that Taranis reads on each stream: Aeron's, and its own, which Aeron ignores
//! (08 §1.1).

use taranis_runtime::sbe;

use super::{
    CLUSTER, SessionMessage,
    backup::{
        AddPassiveMember, BackupQuery, BackupResponse, ClusterMembersChange, HeartbeatRequest,
        HeartbeatResponse, JoinCluster, SnapshotRecordingQuery, SnapshotRecordings,
        StandbySnapshot,
    },
    callers::{Bind, Receipt, Release},
    consensus::{
        AppendPosition, CanvassPosition, CatchupPosition, CommitPosition, NewLeadershipTerm,
        RequestVote, StopCatchup, TerminationAck, TerminationPosition, Vote,
    },
    digest::ServiceDigest,
    egress::{AdminResponse, Challenge, NewLeaderEvent, SessionEvent},
    identity::{Introduction, NewIdentity},
    ingress::{
        AdminRequest, ChallengeResponse, SessionCloseRequest, SessionConnectRequest,
        SessionKeepAlive,
    },
    query::{
        Query,
        read_index::{Confirm, Echo, Grant, ReadIndex},
    },
    repair::{
        LogBytes, LogQuery, NewestSnapshot, NewestSnapshotQuery, OutputBytes, OutputQuery,
        SnapshotWanted, TailAnswer, TailQuery,
    },
    resumption::{AnswersPending, ResumeToken},
    roster::{ChangeAnswer, ChangeRequest, Hello, RosterMessage},
    transfer::{GetReady, HandingOver, Invitation},
    waiver::Waiver,
};
use crate::consensus::{
    checkpoint::{CheckpointAnswer, CheckpointQuery},
    lateness::{
        CopyFailure, Lateness, LeaderRefusal, MemberState, Probe, Resignation, SentPosition,
    },
    versions::{VersionsAnswer, VersionsQuery},
};

sbe::dispatch! {
    schema CLUSTER;
    /// A message on the consensus stream, which members, backups and standby nodes use (08 §1.8).
    pub enum ConsensusMessage<'a> {
        CanvassPosition,
        RequestVote,
        Vote,
        NewLeadershipTerm,
        AppendPosition,
        CommitPosition,
        CatchupPosition<'a>,
        StopCatchup,
        TerminationPosition,
        TerminationAck,
        BackupQuery<'a>,
        BackupResponse<'a>,
        HeartbeatRequest<'a>,
        HeartbeatResponse,
        StandbySnapshot<'a>,
        ChallengeResponse<'a>,
        AddPassiveMember<'a>,
        ClusterMembersChange<'a>,
        SnapshotRecordingQuery,
        SnapshotRecordings<'a>,
        JoinCluster,
        ServiceDigest,
        GetReady,
        Introduction<'a>,
        NewIdentity<'a>,
        Hello<'a>,
        RosterMessage<'a>,
        ChangeRequest<'a>,
        ChangeAnswer<'a>,
        ReadIndex,
        Confirm,
        Echo,
        Grant,
        LogQuery,
        LogBytes<'a>,
        TailQuery,
        TailAnswer<'a>,
        SnapshotWanted,
        NewestSnapshotQuery,
        NewestSnapshot,
        OutputQuery,
        OutputBytes<'a>,
        CheckpointQuery,
        CheckpointAnswer<'a>,
        VersionsQuery,
        VersionsAnswer,
        Lateness,
        Resignation,
        LeaderRefusal,
        SentPosition,
        Probe,
        CopyFailure,
        MemberState,
        Waiver,
    }
}

sbe::dispatch! {
    schema CLUSTER;
    /// A message from a client on the ingress stream.
    pub enum IngressMessage<'a> {
        SessionMessage<'a>,
        SessionConnectRequest<'a>,
        SessionCloseRequest,
        SessionKeepAlive,
        ChallengeResponse<'a>,
        Query<'a>,
        AdminRequest<'a>,
        Bind,
        Receipt,
        Release,
        ResumeToken,
    }
}

sbe::dispatch! {
    schema CLUSTER;
    /// A message to a client on the egress stream.
    pub enum EgressMessage<'a> {
        SessionMessage<'a>,
        SessionEvent<'a>,
        NewLeaderEvent<'a>,
        Challenge<'a>,
        AdminResponse<'a>,
        HandingOver,
        Invitation,
        AnswersPending,
        ResumeToken,
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::sbe::{Malformed, Message, MessageHeader};

    use super::*;

    /// Returns a message of this template whose header promises a block that is missing.
    fn truncated(template_id: u16) -> Vec<u8> {
        let header = [64, template_id, CLUSTER.id, CLUSTER.version];
        let bytes = header.map(u16::to_le_bytes).concat();
        assert_eq!(bytes.len(), MessageHeader::LENGTH);
        bytes
    }

    fn is_truncated<T>(decoded: &Result<T, Malformed>) -> bool {
        matches!(decoded, Err(Malformed::Truncated { .. }))
    }

    #[test]
    fn a_truncated_message_of_taranis_is_malformed_and_not_unknown() {
        let between_members = [
            ServiceDigest::TEMPLATE_ID,
            GetReady::TEMPLATE_ID,
            Introduction::TEMPLATE_ID,
            NewIdentity::TEMPLATE_ID,
        ];
        for id in between_members {
            assert!(
                is_truncated(&ConsensusMessage::decode(&truncated(id))),
                "{id}"
            );
        }
        let to_clients = [
            HandingOver::TEMPLATE_ID,
            Invitation::TEMPLATE_ID,
            AnswersPending::TEMPLATE_ID,
            ResumeToken::TEMPLATE_ID,
        ];
        for id in to_clients {
            assert!(is_truncated(&EgressMessage::decode(&truncated(id))), "{id}");
        }
        let token = truncated(ResumeToken::TEMPLATE_ID);
        assert!(is_truncated(&IngressMessage::decode(&token)));
    }

    #[test]
    fn a_message_of_a_later_release_is_unknown() {
        let bytes = truncated(1_999);
        assert!(matches!(
            ConsensusMessage::decode(&bytes),
            Ok(ConsensusMessage::Unknown(_))
        ));
        assert!(matches!(
            IngressMessage::decode(&bytes),
            Ok(IngressMessage::Unknown(_))
        ));
        assert!(matches!(
            EgressMessage::decode(&bytes),
            Ok(EgressMessage::Unknown(_))
        ));
    }
}
