//! What a session knows about its leader, and how far it is connected to it.

use crate::client::pending_ingress::PendingIngress;

/// The session's ids and timeout as the cluster reported them, updated at each leader change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SessionInfo {
    pub(in crate::client) cluster_session_id: i64,
    pub(in crate::client) leadership_term_id: i64,
    pub(in crate::client) leader_member_id: i32,
    pub(in crate::client) heartbeat_timeout_ns: i64,
    /// The Aeron session id of the current leader's egress image.
    pub(in crate::client) image_id: i32,
}

/// The connection state of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The session is connected to the leader.
    Connected,
    /// The session has lost its leader, and is waiting for a new one.
    AwaitNewLeader,
    /// A new leader is known, and the session is connecting to it.
    AwaitNewLeaderConnection,
    /// The session is closed and cannot be used again.
    Closed {
        /// The reason.
        why: &'static str,
    },
}

#[derive(Debug)]
pub(super) enum Link {
    Connected,
    /// The leader takes no messages, but its egress is still there. It may only be paused.
    Unreachable {
        deadline_ns: i64,
    },
    AwaitNewLeader {
        deadline_ns: i64,
    },
    AwaitConnection {
        deadline_ns: i64,
        pending_ingress: PendingIngress,
    },
    Closed {
        why: &'static str,
    },
}

impl Link {
    #[inline]
    pub(super) const fn state(&self) -> State {
        match *self {
            Self::Connected => State::Connected,
            Self::Unreachable { .. } | Self::AwaitNewLeader { .. } => State::AwaitNewLeader,
            Self::AwaitConnection { .. } => State::AwaitNewLeaderConnection,
            Self::Closed { why } => State::Closed { why },
        }
    }
}
