//! Codecs for the messages between the consensus module and the services and tools on the same node
//! (08 §1.5 to §1.7).

use taranis_runtime::sbe::{self, Group, Message as _, MessageHeader};

use super::CLUSTER;
use super::session::SessionMessage;

sbe::messages! {
    schema CLUSTER;

    /// A service's request to close a client session.
    CloseSession = 30, block 8 {
        cluster_session_id: i64,
    }

    /// A service's request to schedule or reschedule a timer. The deadline is in cluster time
    /// units.
    ScheduleTimer = 31, block 16 {
        correlation_id: i64,
        deadline: i64,
    }

    /// A service's request to cancel a timer.
    CancelTimer = 32, block 8 {
        correlation_id: i64,
    }

    /// A service's acknowledgement that it has reached a log position (08 §1.7).
    ServiceAck = 33, block 36 {
        log_position: i64,
        timestamp: i64,
        ack_id: i64,
        relevant_id: i64,
        service_id: i32,
    }

    /// A tool's query for the member list. The response is a [`ClusterMembersExtendedResponse`] if
    /// `extended` is set, and a [`ClusterMembersResponse`] otherwise.
    ClusterMembersQuery = 34, block 12 {
        correlation_id: i64,
        extended: bool = since 5 or false,
    }

    /// An obsolete dynamic membership request, which is ignored.
    RemoveMember = 35, block 8 {
        member_id: i32,
        is_passive: bool,
    }

    /// An instruction to the services to join the live log or a replay of it. `role` is 0 for a
    /// follower, 1 for a candidate and 2 for the leader (08 §1.6).
    JoinLog<'a> = 40, block 40 {
        log_position: i64,
        max_log_position: i64,
        member_id: i32,
        log_session_id: i32,
        log_stream_id: i32,
        is_startup: bool,
        role: i32,
        is_standby: bool = since 16 or false,
        ;
        log_channel: &'a str,
    }

    /// The basic response to a [`ClusterMembersQuery`].
    ClusterMembersResponse<'a> = 41, block 12 {
        correlation_id: i64,
        leader_member_id: i32,
        ;
        active_members: &'a str,
        passive_followers: &'a str,
    }

    /// An instruction to the services to terminate at a log position. It is written with schema
    /// version 17, which added `ack_required`. Older consensus modules always require the
    /// acknowledgement (08, "Changes up to 1.54.0").
    ServiceTerminationPosition = 42 version 17, block 12 {
        log_position: i64,
        ack_required: bool = since 17 or true,
    }

    /// The extended response to a [`ClusterMembersQuery`]. `passive_members` is always empty.
    ClusterMembersExtendedResponse<'a> = 43, block 24 {
        correlation_id: i64,
        current_time_ns: i64,
        leader_member_id: i32,
        member_id: i32,
        ;
        active_members: Group<'a, MemberEntry<'a>>,
        passive_members: Group<'a, MemberEntry<'a>>,
    }

    /// A request for the services to send a `ServiceAck` at a log position.
    RequestServiceAck = 108, block 8 {
        log_position: i64,
    }
}

sbe::entries! {
    /// One member in a [`ClusterMembersExtendedResponse`]. `time_of_last_append_ns` is -1 if the
    /// member has never appended.
    MemberEntry<'a>, block 28 {
        leadership_term_id: i64,
        log_position: i64,
        time_of_last_append_ns: i64,
        member_id: i32,
        ;
        ingress_endpoint: &'a str,
        consensus_endpoint: &'a str,
        log_endpoint: &'a str,
        catchup_endpoint: &'a str,
        archive_endpoint: &'a str,
    }
}

sbe::dispatch! {
    schema CLUSTER;
    /// A message from a service or tool to the consensus module, on control stream 105 (08 §1.5).
    pub enum ModuleControl<'a> {
        SessionMessage<'a>,
        CloseSession,
        ScheduleTimer,
        CancelTimer,
        ServiceAck,
        ClusterMembersQuery,
        RemoveMember,
    }
}

sbe::dispatch! {
    schema CLUSTER;
    /// A message from the consensus module to services and tools, on control stream 104 (08 §1.6).
    pub enum ServiceControl<'a> {
        JoinLog<'a>,
        ClusterMembersResponse<'a>,
        ServiceTerminationPosition,
        ClusterMembersExtendedResponse<'a>,
        RequestServiceAck,
    }
}

/// Returns the log position that a service had reached when it sent a fixed-length message. Taranis
/// services append it after the message, where Aeron's consensus module ignores it. Returns `None`
/// for Aeron's services, which do not send it.
pub(crate) fn service_position(message: &[u8]) -> Option<i64> {
    let (header, body) = MessageHeader::decode(message).ok()?;
    let behind = body.get(header.block_length.into()..)?;
    Some(i64::from_le_bytes(behind.try_into().ok()?))
}

/// Returns the recording id of the log that the services are to join. A Taranis consensus module
/// appends it after the message, where Aeron's services ignore it. Returns `None` for Aeron's
/// consensus module, which does not send it.
pub(crate) fn recording_of(join: &JoinLog<'_>, message: &[u8]) -> Option<i64> {
    let behind = message.get(join.encoded_len()..)?;
    Some(i64::from_le_bytes(behind.try_into().ok()?))
}
