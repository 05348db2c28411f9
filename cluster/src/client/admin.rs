//! Admin requests, such as a snapshot request, which a client sends to the cluster itself rather
//! than to a service (08 §4.5).

use std::collections::VecDeque;

use super::session::SessionInfo;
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

    /// Returns the leadership term of the probe that this responds to, if it is the response to one.
    pub(super) fn probed_term(&self) -> Option<i64> {
        let term = self.correlation_id.wrapping_sub(FIRST_PROBE_ID);
        (0..PROBE_IDS).contains(&term).then_some(term)
    }
}

/// The responses that the application has yet to take.
#[derive(Debug, Default)]
pub(super) struct AdminResponses(VecDeque<AdminResponse>);

impl AdminResponses {
    pub(super) fn push(&mut self, response: AdminResponse) {
        if self.0.len() == RESPONSES_MAX {
            self.0.pop_front();
        }
        self.0.push_back(response);
    }

    pub(super) fn take(&mut self) -> Option<AdminResponse> {
        self.0.pop_front()
    }
}

pub(super) const fn snapshot_request(
    session: &SessionInfo,
    correlation_id: i64,
) -> AdminRequest<'static> {
    AdminRequest {
        leadership_term_id: session.leadership_term_id,
        cluster_session_id: session.cluster_session_id,
        correlation_id,
        request_type: Some(AdminRequestType::Snapshot),
        payload: &[],
    }
}

/// Returns the request to which only an Aeron leader responds.
pub(super) const fn probe_request(session: &SessionInfo) -> AdminRequest<'static> {
    AdminRequest {
        leadership_term_id: session.leadership_term_id,
        cluster_session_id: session.cluster_session_id,
        correlation_id: FIRST_PROBE_ID.wrapping_add(session.leadership_term_id),
        request_type: None,
        payload: PROBE,
    }
}
