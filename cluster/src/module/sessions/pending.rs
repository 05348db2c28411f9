//! Connect requests that have no session: those still in progress, and those that wait for a
//! redirect or a rejection to be sent (09 §6.3).

use super::{
    admission::Standing,
    egress::{Egress, Response},
};
use crate::codecs::EventCode;

/// A connect request on the leader, up to its open event.
#[derive(Debug)]
pub(super) struct Connecting {
    pub(super) id: i64,
    pub(super) correlation_id: i64,
    pub(super) response: Response,
    pub(super) egress: Egress,
    pub(super) ingress_image: Option<i64>,
    pub(super) standing: Standing,
    /// Its egress has been connected. If it no longer is, the client has given up.
    pub(super) has_listened: bool,
    /// Monotonic time since when its client is to listen; none while there is no publication, for which it can't be blamed.
    pub(super) since_ns: Option<i64>,
}

/// An answer that waits for its client to listen.
#[derive(Debug)]
pub(super) struct Answer {
    /// Id that the session would have had; -1 on a follower.
    pub(super) id: i64,
    pub(super) correlation_id: i64,
    pub(super) response: Response,
    pub(super) egress: Egress,
    /// By which it was asked for.
    pub(super) ingress_image: i64,
    pub(super) code: EventCode,
    pub(super) detail: String,
    pub(super) since_ns: Option<i64>,
}

/// Whether `timeout_ns` have passed since then.
pub(super) fn is_over(since_ns: Option<i64>, now_ns: i64, timeout_ns: i64) -> bool {
    since_ns.is_some_and(|since| now_ns.saturating_sub(since) > timeout_ns)
}
