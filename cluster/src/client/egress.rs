//! The messages and events that a session receives from the cluster.

use crate::consensus::codecs::EventCode;

/// A message or event that a session has received from the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Egress<'a> {
    /// A message from the service.
    Message {
        /// The cluster time at which the message was sent.
        timestamp: i64,
        /// The bytes that the service sent.
        payload: &'a [u8],
    },
    /// A session event, such as an error or the closing of the session.
    Session {
        /// The correlation id of the request that caused the event, or −1 if there is none.
        correlation_id: i64,
        /// The kind of event.
        code: EventCode,
        /// A description of the event.
        detail: &'a str,
    },
    /// The cluster has a new leader, to which the session reconnects automatically.
    NewLeader {
        /// The new leadership term id.
        leadership_term_id: i64,
        /// The member id of the new leader.
        leader_member_id: i32,
    },
}
