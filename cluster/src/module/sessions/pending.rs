//! Connect requests that have no session: those still in progress, and those that wait for a
//! redirect or a rejection to be sent (09 §6.3).

use super::{
    admission::AuthState,
    egress::{Egress, Response},
};
use crate::codecs::EventCode;

/// A connect request on the leader whose open event has not been appended yet.
#[derive(Debug)]
pub(super) struct Connecting {
    pub(super) id: i64,
    pub(super) correlation_id: i64,
    pub(super) response: Response,
    pub(super) egress: Egress,
    pub(super) ingress_image: Option<i64>,
    pub(super) auth_state: AuthState,
    /// Whether the egress has ever been connected. If it disconnects, the client has given up.
    pub(super) was_connected: bool,
    /// The monotonic time from which the client's timeout runs. `None` until the response
    /// publication is added, since that delay is not the client's.
    pub(super) since_ns: Option<i64>,
}

/// A redirect or rejection that is waiting for its response publication to connect.
#[derive(Debug)]
pub(super) struct Answer {
    /// The id that the session would have had, or -1 on a follower.
    pub(super) id: i64,
    pub(super) correlation_id: i64,
    pub(super) response: Response,
    pub(super) egress: Egress,
    /// The correlation id of the ingress image on which the request arrived.
    pub(super) ingress_image: i64,
    pub(super) code: EventCode,
    pub(super) detail: String,
    pub(super) since_ns: Option<i64>,
}

/// Returns whether more than `timeout_ns` has passed since `since_ns`, if that is set.
pub(super) fn is_over(since_ns: Option<i64>, now_ns: i64, timeout_ns: i64) -> bool {
    since_ns.is_some_and(|since| now_ns.saturating_sub(since) > timeout_ns)
}
