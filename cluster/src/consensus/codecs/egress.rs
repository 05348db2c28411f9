//! Codecs for the egress stream, from the cluster to a client (08 §1.3).

use taranis_runtime::sbe;

use super::{AdminRequestType, AdminResponseCode, CLUSTER, EventCode};

sbe::messages! {
    schema CLUSTER;

    /// The response to a connect request, or a notice that a session has ended. The leader, the
    /// term and the heartbeat timeout (in nanoseconds) are as the responding node knows them.
    SessionEvent<'a> = 2, block 44 {
        cluster_session_id: i64,
        correlation_id: i64,
        leadership_term_id: i64,
        leader_member_id: i32,
        code: EventCode,
        version: i32 = since 6 or 0,
        leader_heartbeat_timeout_ns: Option<i64> = since 13 or None,
        ;
        detail: &'a str,
    }

    /// A notice to a client session that the cluster has a new leader.
    NewLeaderEvent<'a> = 6, block 20 {
        leadership_term_id: i64,
        cluster_session_id: i64,
        leader_member_id: i32,
        ;
        ingress_endpoints: &'a str,
    }

    /// An authentication challenge for a connecting client.
    Challenge<'a> = 7, block 16 {
        correlation_id: i64,
        cluster_session_id: i64,
        ;
        encoded_challenge: &'a [u8],
    }

    /// The response to an [`AdminRequest`](super::ingress::AdminRequest). It repeats the request's
    /// type.
    AdminResponse<'a> = 27, block 24 {
        cluster_session_id: i64,
        correlation_id: i64,
        request_type: Option<AdminRequestType>,
        response_code: AdminResponseCode,
        ;
        message: &'a str,
        payload: &'a [u8],
    }
}
