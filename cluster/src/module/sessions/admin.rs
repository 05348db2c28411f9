//! Authorises and answers admin requests from clients, such as a request for a snapshot (08 §1.3,
//! §7.4; 09 §6.4).

use taranis_runtime::sbe::Message;

use super::{open::OpenSessions, pending::admission::Authentication};
use crate::consensus::codecs::{
    AdminRequestType, AdminResponseCode, egress::AdminResponse, ingress::AdminRequest, query::PROBE,
};

/// An authorised client request for a snapshot, which the consensus module has yet to handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotRequest {
    cluster_session_id: i64,
    correlation_id: i64,
}

/// The authorised requests that the consensus module has yet to handle.
#[derive(Debug, Default)]
pub(crate) struct AdminRequests(Vec<SnapshotRequest>);

impl AdminRequests {
    /// Queues a request from a session's own client, or rejects it.
    pub(super) fn on_request(
        &mut self,
        request: &AdminRequest<'_>,
        open: &OpenSessions,
        authentication: &mut Authentication,
    ) {
        if request.request_type.is_none() && request.payload == PROBE {
            return;
        }
        let snapshot_request = SnapshotRequest {
            cluster_session_id: request.cluster_session_id,
            correlation_id: request.correlation_id,
        };
        let Some(session) = open.get(snapshot_request.cluster_session_id) else {
            return;
        };
        let request_type = request.request_type.map(|kind| kind as i32);
        let principal = session.encoded_principal();
        let is_authorised =
            authentication.is_authorised(AdminRequest::TEMPLATE_ID, request_type, principal);
        let what = match request.request_type {
            Some(AdminRequestType::Snapshot) => "SNAPSHOT",
            None => "NULL_VAL",
        };
        let (code, message) = match request.request_type {
            _ if is_authorised != Some(true) => (
                AdminResponseCode::UnauthorisedAccess,
                format!("Execution of the {what} request was not authorised"),
            ),
            Some(AdminRequestType::Snapshot) => return self.0.push(snapshot_request),
            None => (
                AdminResponseCode::Error,
                format!("Unknown request type: {what}"),
            ),
        };
        snapshot_request.respond(open, request.request_type, code, &message);
    }

    pub(super) fn take(&mut self) -> Vec<SnapshotRequest> {
        std::mem::take(&mut self.0)
    }
}

impl SnapshotRequest {
    /// Responds to the request. `is_taken` is whether the snapshot will be taken.
    pub(super) fn answer(self, open: &OpenSessions, is_taken: bool) {
        let (code, message) = if is_taken {
            (AdminResponseCode::Ok, "")
        } else {
            (
                AdminResponseCode::Error,
                "Failed to switch ClusterControl to the ToggleState.SNAPSHOT state",
            )
        };
        self.respond(open, Some(AdminRequestType::Snapshot), code, message);
    }

    /// Sends an admin response. A failed send is not retried (09 §5.5).
    fn respond(
        self,
        open: &OpenSessions,
        request_type: Option<AdminRequestType>,
        response_code: AdminResponseCode,
        message: &str,
    ) {
        if let Some(session) = open.get(self.cluster_session_id) {
            session.egress().send(&AdminResponse {
                cluster_session_id: self.cluster_session_id,
                correlation_id: self.correlation_id,
                request_type,
                response_code,
                message,
                payload: &[],
            });
        }
    }
}
