//! What a session receives in reply to its requests, for a command that pairs the two by their order.

use taranis_runtime::clock::Now;

use crate::{
    client::{ClusterError, ClusterSession, Egress, typed::reasons::REJECTED},
    consensus::{codecs::EventCode, dropped},
};

/// The cluster's reply to one request.
#[derive(Clone, Copy, Debug)]
pub enum Reply<'a> {
    /// The service's response.
    Response(&'a [u8]),
    /// The reason why the service has no response. It takes the response's place in the order.
    Rejection(&'a str),
    /// The leader's report of a request that is too long for the log. It may overtake earlier replies.
    Dropped(&'a str),
}

/// Polls a session, and passes each reply to `handler` with the leadership term id of its request.
pub fn poll_replies(
    session: &mut ClusterSession,
    now: Now,
    mut handler: impl FnMut(i64, Reply<'_>),
) -> Result<usize, ClusterError> {
    session.poll_with_origins(now, |origin, egress| match egress {
        Egress::Message { payload, .. } => {
            handler(origin.leadership_term_id, Reply::Response(payload))
        }
        Egress::Session {
            code: EventCode::Error,
            detail,
            ..
        } => {
            let reply = match dropped::length(detail) {
                Some(_) => Reply::Dropped(detail),
                None => Reply::Rejection(detail.strip_prefix(REJECTED).unwrap_or(detail)),
            };
            handler(origin.leadership_term_id, reply);
        }
        Egress::Session { .. } | Egress::NewLeader { .. } => {}
    })
}
