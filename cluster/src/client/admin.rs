//! Admin requests, such as a snapshot request, which a client sends to the cluster itself rather
//! than to a service (08 §4.5).

use taranis_runtime::{clock::Now, sbe::Message as _};
use taranis_transport::client::Refused;

use super::session::ClusterSession;
use crate::codecs::{AdminRequestType, AdminResponseCode, egress, ingress::AdminRequest};

/// Responses that wait to be taken; older ones make room.
const RESPONSES_MAX: usize = 64;

/// What the cluster says to an admin request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdminResponse {
    /// Of the request.
    pub correlation_id: i64,
    /// `Ok` says that the order is given, not that it is done.
    pub code: AdminResponseCode,
    /// Why it is refused.
    pub message: String,
}

impl AdminResponse {
    pub(super) fn of(response: &egress::AdminResponse<'_>) -> Self {
        Self {
            correlation_id: response.correlation_id,
            code: response.response_code,
            message: response.message.to_owned(),
        }
    }
}

impl ClusterSession {
    /// Asks for a snapshot, which the cluster's `AuthorisationService` has to allow. A later [`Self::poll`] brings the answer for [`Self::take_admin_response`],
    /// unless the leader changes before.
    ///
    /// # Errors
    /// As [`Self::offer`].
    pub fn send_admin_request_to_take_a_snapshot(
        &mut self,
        correlation_id: i64,
        now: Now,
    ) -> Result<i64, Refused> {
        let request = AdminRequest {
            leadership_term_id: self.leadership_term_id(),
            cluster_session_id: self.cluster_session_id(),
            correlation_id,
            request_type: Some(AdminRequestType::Snapshot),
            payload: &[],
        };
        self.send(&[&request.to_vec()], now)
    }

    /// The oldest answer to an admin request that was not taken yet, of the last 64.
    pub fn take_admin_response(&mut self) -> Option<AdminResponse> {
        self.admin_responses.pop_front()
    }

    pub(super) fn keep_admin_response(&mut self, response: AdminResponse) {
        if self.admin_responses.len() == RESPONSES_MAX {
            self.admin_responses.pop_front();
        }
        self.admin_responses.push_back(response);
    }
}
