//! Codecs for the ingress stream, from a client to the cluster (08 §1.3).

use taranis_runtime::sbe;

use super::{AdminRequestType, CLUSTER};

sbe::messages! {
    schema CLUSTER;

    /// A request to open a session. `version` is the client protocol version.
    SessionConnectRequest<'a> = 3, block 16 {
        correlation_id: i64,
        response_stream_id: i32,
        version: i32 = since 2 or 0,
        ;
        response_channel: &'a str,
        encoded_credentials: &'a [u8],
        client_info: &'a str = since 14,
    }

    /// A request to close a session.
    SessionCloseRequest = 4, block 16 {
        leadership_term_id: i64,
        cluster_session_id: i64,
    }

    /// A keep-alive that prevents an idle session from timing out.
    SessionKeepAlive = 5, block 16 {
        leadership_term_id: i64,
        cluster_session_id: i64,
    }

    /// The response to a [`Challenge`](super::egress::Challenge). The session continues under its
    /// correlation id. Backup sessions send it on the consensus stream.
    ChallengeResponse<'a> = 8, block 16 {
        correlation_id: i64,
        cluster_session_id: i64,
        ;
        encoded_credentials: &'a [u8],
    }

    /// An administrative request. A request with a null type gets an error response (09 §20.1).
    AdminRequest<'a> = 26, block 28 {
        leadership_term_id: i64,
        cluster_session_id: i64,
        correlation_id: i64,
        request_type: Option<AdminRequestType>,
        ;
        payload: &'a [u8],
    }
}
