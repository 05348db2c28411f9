//! Authorises and answers admin requests from clients, such as a request for a snapshot (08 §1.3,
//! §7.4; 09 §6.4).

use taranis_runtime::sbe::Message;

use super::table::Sessions;
use crate::codecs::{
    AdminRequestType, AdminResponseCode, CLUSTER, egress::AdminResponse, ingress::AdminRequest,
};

/// An authorised client request for a snapshot, which the consensus module has yet to handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotRequest {
    cluster_session_id: i64,
    correlation_id: i64,
}

impl Sessions {
    pub(super) fn on_admin_request(&mut self, request: &AdminRequest<'_>) {
        let asked = SnapshotRequest {
            cluster_session_id: request.cluster_session_id,
            correlation_id: request.correlation_id,
        };
        let session = self.by_id.get(asked.cluster_session_id);
        let Some(session) = session.filter(|session| session.is_open()) else {
            return;
        };
        let request_type = request.request_type.map(|asked| asked as i32);
        let principal = &session.encoded_principal;
        let authorisation = self.guards.authorisation.as_mut();
        let is_authorised = authorisation.is_some_and(|authorisation| {
            let template = i32::from(AdminRequest::TEMPLATE_ID);
            authorisation.is_authorised(CLUSTER.id.into(), template, request_type, principal)
        });
        let what = match request.request_type {
            Some(AdminRequestType::Snapshot) => "SNAPSHOT",
            None => "NULL_VAL",
        };
        let (code, message) = match request.request_type {
            _ if !is_authorised => (
                AdminResponseCode::UnauthorisedAccess,
                format!("Execution of the {what} request was not authorised"),
            ),
            Some(AdminRequestType::Snapshot) => return self.snapshot_requests.push(asked),
            None => (
                AdminResponseCode::Error,
                format!("Unknown request type: {what}"),
            ),
        };
        self.answer_admin(asked, request.request_type, (code, &message));
    }

    /// Removes and returns the pending snapshot requests.
    pub(crate) fn take_snapshot_requests(&mut self) -> Vec<SnapshotRequest> {
        std::mem::take(&mut self.snapshot_requests)
    }

    /// Responds to a snapshot request. `is_taken` is whether the snapshot will be taken.
    pub(crate) fn answer_snapshot_request(&self, asked: SnapshotRequest, is_taken: bool) {
        let answer = if is_taken {
            (AdminResponseCode::Ok, "")
        } else {
            (
                AdminResponseCode::Error,
                "Failed to switch ClusterControl to the ToggleState.SNAPSHOT state",
            )
        };
        self.answer_admin(asked, Some(AdminRequestType::Snapshot), answer);
    }

    /// Sends an admin response. A failed send is not retried (09 §5.5).
    fn answer_admin(
        &self,
        asked: SnapshotRequest,
        request_type: Option<AdminRequestType>,
        (response_code, message): (AdminResponseCode, &str),
    ) {
        if let Some(session) = self.by_id.get(asked.cluster_session_id) {
            session.egress.send(&AdminResponse {
                cluster_session_id: asked.cluster_session_id,
                correlation_id: asked.correlation_id,
                request_type,
                response_code,
                message,
                payload: &[],
            });
        }
    }
}
