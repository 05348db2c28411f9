//! Tests of older and newer schema versions, and of null values (08 §1, changes).

use taranis_cluster::consensus::codecs::backup::{BackupQuery, BackupResponse, Snapshot};
use taranis_cluster::consensus::codecs::consensus::{AppendPosition, NewLeadershipTerm};
use taranis_cluster::consensus::codecs::egress::SessionEvent;
use taranis_cluster::consensus::codecs::ingress::AdminRequest;
use taranis_cluster::consensus::codecs::log::{ClusterActionRequest, NewLeadershipTermEvent};
use taranis_cluster::consensus::codecs::service::ServiceTerminationPosition;
use taranis_cluster::consensus::codecs::snapshot::ClusterSession;
use taranis_cluster::consensus::codecs::{ClusterAction, ClusterTimeUnit, EventCode};
use taranis_runtime::sbe::{Decode, Group, Message, MessageHeader};

fn encoded(message: &impl Message) -> Vec<u8> {
    let mut bytes = vec![0xEE; message.encoded_len()];
    message.encode(&mut bytes).unwrap();
    bytes
}

/// Encodes `message` as a sender of `version` would, with a fixed block of `block_length` bytes.
fn older(message: &impl Message, version: u16, block_length: u16) -> Vec<u8> {
    let bytes = encoded(message);
    let (header, body) = MessageHeader::decode(&bytes).unwrap();
    let (block, tail) = body.split_at(usize::from(header.block_length));
    let older = MessageHeader {
        version,
        block_length,
        ..header
    };
    [&older.to_bytes(), &block[..usize::from(block_length)], tail].concat()
}

/// The fixed block has 32 bytes before version 6, 36 before version 13, and 44 since (08 §1.3,
/// check 3).
#[test]
fn a_session_events_detail_is_found_whatever_the_senders_version() {
    let now = SessionEvent {
        cluster_session_id: 1,
        correlation_id: 2,
        leadership_term_id: 3,
        leader_member_id: 0,
        code: EventCode::Redirect,
        version: 768,
        leader_heartbeat_timeout_ns: Some(10_000_000_000),
        detail: "0=localhost:9002",
    };
    assert_eq!(encoded(&now).len(), 52 + 4 + 16);
    assert_eq!(SessionEvent::decode(&encoded(&now)), Ok(now));
    let before_13 = SessionEvent {
        leader_heartbeat_timeout_ns: None,
        ..now
    };
    assert_eq!(SessionEvent::decode(&older(&now, 12, 36)), Ok(before_13));
    let before_6 = SessionEvent {
        version: 0,
        ..before_13
    };
    assert_eq!(SessionEvent::decode(&older(&now, 5, 32)), Ok(before_6));

    let bytes = encoded(&before_13);
    assert_eq!(bytes[44..52], i64::MIN.to_le_bytes(), "null on the wire");
    assert_eq!(SessionEvent::decode(&bytes), Ok(before_13));
}

/// Absent flags decode as 0. The current message has 29 bytes (08 §1.8).
#[test]
fn an_append_position_before_version_8_has_no_flags() {
    // Build the bytes by hand, because the type of `log_position` cannot be constructed outside the
    // cluster crate.
    let bytes = [
        &AppendPosition::HEADER.to_bytes()[..],
        &1_i64.to_le_bytes(),
        &2_i64.to_le_bytes(),
        &3_i32.to_le_bytes(),
        &[1],
    ]
    .concat();
    let now = AppendPosition::decode(&bytes).unwrap();
    assert_eq!((now.log_position.get(), now.flags), (2, 1));
    assert_eq!(encoded(&now), bytes);
    let before = AppendPosition { flags: 0, ..now };
    assert_eq!(AppendPosition::decode(&older(&now, 7, 20)), Ok(before));
    let mut null = encoded(&now);
    null[28] = 255;
    assert_eq!(AppendPosition::decode(&null), Ok(before));
}

/// An absent commit position decodes as -1 (08 §1.8).
#[test]
fn a_leadership_term_without_commit_position_has_none() {
    let now = NewLeadershipTerm {
        log_leadership_term_id: 1,
        next_leadership_term_id: 2,
        next_term_base_log_position: 3,
        next_log_position: 4,
        leadership_term_id: 5,
        term_base_log_position: 6,
        log_position: 7,
        leader_recording_id: 8,
        timestamp: 9,
        leader_member_id: 1,
        log_session_id: -7,
        app_version: 1,
        is_startup: true,
        commit_position: 640,
    };
    let unknown = NewLeadershipTerm {
        commit_position: -1,
        ..now
    };
    assert_eq!(NewLeadershipTerm::decode(&older(&now, 14, 88)), Ok(unknown));
    let mut null = encoded(&now);
    null[96..104].copy_from_slice(&i64::MIN.to_le_bytes());
    assert_eq!(NewLeadershipTerm::decode(&null), Ok(unknown));
}

/// In the log, absent flags mean all nodes and an absent time unit means milliseconds (08 §1.4).
#[test]
fn old_logs_are_read_with_the_meaning_they_had() {
    let action = ClusterActionRequest {
        leadership_term_id: 1,
        log_position: 96,
        timestamp: 3,
        action: ClusterAction::Snapshot,
        flags: 1,
    };
    let for_all = ClusterActionRequest { flags: 0, ..action };
    assert_eq!(
        ClusterActionRequest::decode(&older(&action, 10, 28)),
        Ok(for_all)
    );

    let term = NewLeadershipTermEvent {
        leadership_term_id: 1,
        log_position: 96,
        timestamp: 3,
        term_base_log_position: 0,
        leader_member_id: 2,
        log_session_id: 7,
        time_unit: ClusterTimeUnit::Nanos,
        app_version: 1,
    };
    let old = NewLeadershipTermEvent {
        time_unit: ClusterTimeUnit::Millis,
        app_version: 0,
        ..term
    };
    assert_eq!(
        NewLeadershipTermEvent::decode(&older(&term, 3, 40)),
        Ok(old)
    );
    let mut null = encoded(&term);
    null[48..52].copy_from_slice(&i32::MIN.to_le_bytes());
    null[52..56].copy_from_slice(&[0; 4]);
    assert_eq!(NewLeadershipTermEvent::decode(&null), Ok(old));
}

/// The message is written with version 17. If `ack_required` is absent, the service still
/// acknowledges (08, changes).
#[test]
fn a_termination_position_without_the_new_field_wants_an_ack() {
    let closing = ServiceTerminationPosition {
        log_position: 128,
        ack_required: false,
    };
    let bytes = encoded(&closing);
    assert_eq!(bytes[..8], [12, 0, 42, 0, 111, 0, 17, 0]);
    assert_eq!(bytes[16..], [0; 4]);
    assert_eq!(ServiceTerminationPosition::decode(&bytes), Ok(closing));
    let expected = ServiceTerminationPosition {
        ack_required: true,
        ..closing
    };
    assert_eq!(
        ServiceTerminationPosition::decode(&older(&closing, 16, 8)),
        Ok(expected)
    );
}

/// A backup must be able to tell a `BackupResponse` that names the responding member from an older
/// one that does not (08 §1.8, §8.3).
#[test]
fn a_backup_response_keeps_its_snapshots_and_may_lack_the_member() {
    let snapshots = [1, 0, -1].map(|service_id| Snapshot {
        recording_id: 5,
        leadership_term_id: 1,
        term_base_log_position: 0,
        log_position: 960,
        timestamp: 11,
        service_id,
    });
    let now = BackupResponse {
        correlation_id: 1,
        log_recording_id: 2,
        log_leadership_term_id: 3,
        log_term_base_log_position: 4,
        last_leadership_term_id: 5,
        last_term_base_log_position: 6,
        commit_position_counter_id: 7,
        leader_member_id: 0,
        member_id: Some(2),
        snapshots: Group::from(&snapshots[..]),
        cluster_members: "0,a,b,c,d,e|",
    };
    let bytes = encoded(&now);
    let decoded = BackupResponse::decode(&bytes).unwrap();
    assert_eq!(decoded, now);
    let services: Vec<_> = decoded.snapshots.iter().map(|it| it.service_id).collect();
    assert_eq!(services, [1, 0, -1]);
    let before_10 = BackupResponse {
        member_id: None,
        ..now
    };
    assert_eq!(BackupResponse::decode(&older(&now, 9, 56)), Ok(before_10));
}

/// Null decodes as `None` in the fields where it has a meaning (08 §1.3, §1.8, §1.9).
#[test]
fn null_decodes_as_none_in_optional_fields() {
    let session = ClusterSession {
        cluster_session_id: 1,
        correlation_id: 2,
        opened_log_position: 3,
        time_of_last_activity: -1,
        close_reason: None,
        response_stream_id: 102,
        response_channel: "aeron:ipc",
    };
    let bytes = encoded(&session);
    assert_eq!(bytes[40..44], i32::MIN.to_le_bytes());
    assert_eq!(ClusterSession::decode(&bytes), Ok(session));

    let request = AdminRequest {
        leadership_term_id: 1,
        cluster_session_id: 2,
        correlation_id: 3,
        request_type: None,
        payload: &[],
    };
    assert_eq!(AdminRequest::decode(&encoded(&request)), Ok(request));

    let query = BackupQuery {
        correlation_id: 1,
        response_stream_id: 2,
        version: 768,
        log_position: Some(i64::MAX),
        response_channel: "aeron:udp?endpoint=localhost:0",
        encoded_credentials: &[],
    };
    let not_given = BackupQuery {
        log_position: None,
        ..query
    };
    assert_eq!(BackupQuery::decode(&encoded(&query)), Ok(query));
    assert_eq!(BackupQuery::decode(&encoded(&not_given)), Ok(not_given));
    assert_eq!(BackupQuery::decode(&older(&query, 15, 16)), Ok(not_given));
}
