//! Admin requests, such as a snapshot request, which a client sends to the cluster itself rather
//! than to a service (08 §4.5).

use taranis_runtime::{clock::Now, sbe::Message as _};
use taranis_transport::client::Refused;

use super::session::ClusterSession;
use crate::consensus::codecs::{
    AdminRequestType, AdminResponseCode, egress, ingress::AdminRequest, query::PROBE,
};

/// The maximum number of queued responses. When the queue is full, the oldest is dropped.
const RESPONSES_MAX: usize = 64;
/// The correlation id of the probe to the leader of term 0. See [`PROBE`].
const FIRST_PROBE_ID: i64 = i64::MIN / 2;
/// The number of correlation ids from `FIRST_PROBE_ID` that are reserved for probes.
const PROBE_IDS: i64 = 1 << 40;

/// The cluster's response to an admin request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdminResponse {
    /// The correlation id of the request.
    pub correlation_id: i64,
    /// The result. `Ok` means that the request was accepted, not that it has completed.
    pub code: AdminResponseCode,
    /// The reason, if the request was refused.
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
    /// Asks the cluster to take a snapshot. The cluster's `AuthorisationService` must allow the
    /// request.
    ///
    /// A later [`Self::poll`] receives the response and queues it for
    /// [`Self::take_admin_response`]. The response may be lost if the leader changes first.
    ///
    /// # Errors
    /// Returns `Refused` if the request was not sent. The refusal is temporary during back pressure
    /// or a leader change, and permanent if the session is closed.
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
        let position = self.send(&[&request.to_vec()], now)?;
        self.offered += 1;
        Ok(position)
    }

    /// Removes and returns the oldest queued admin response. Only the latest 64 are kept.
    pub fn take_admin_response(&mut self) -> Option<AdminResponse> {
        self.admin_responses.pop_front()
    }

    /// Sends the leader the request to which only Aeron responds, and returns whether it was sent. Such a
    /// leader ignores queries and bindings.
    #[cold]
    pub(super) fn probe(&mut self, now: Now) -> bool {
        let request = AdminRequest {
            leadership_term_id: self.leadership_term_id(),
            cluster_session_id: self.cluster_session_id(),
            correlation_id: FIRST_PROBE_ID.wrapping_add(self.leadership_term_id()),
            request_type: None,
            payload: PROBE,
        };
        self.send_control(&request, now).is_ok()
    }

    /// Queues a response for the application, unless it is that to a probe.
    pub(super) fn keep_admin_response(&mut self, response: AdminResponse) {
        let probed_term = response.correlation_id.wrapping_sub(FIRST_PROBE_ID);
        if (0..PROBE_IDS).contains(&probed_term) {
            self.queries.on_aeron_leader(probed_term);
            let is_current = probed_term == self.leadership_term_id();
            if let Some(numbering) = self.numbering.as_mut().filter(|_| is_current) {
                numbering.waive();
            }
            return;
        }
        if self.admin_responses.len() == RESPONSES_MAX {
            self.admin_responses.pop_front();
        }
        self.admin_responses.push_back(response);
    }
}
