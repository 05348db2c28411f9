//! The messages with which a Taranis client's session continues after a change of leader. Aeron's
//! members and clients ignore them (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

/// The high 16 bits of the correlation id with which a client connects, if it supports
/// `ResumeToken`. The correlation id is the only client-chosen value that Aeron's log and snapshots
/// keep and do not interpret.
const MARK: i64 = 0x5452;
const MARK_SHIFT: u32 = 48;

/// Returns `correlation_id` with its high 16 bits set to `MARK`, which shows that the client
/// supports `ResumeToken`.
pub(crate) const fn marked(correlation_id: i64) -> i64 {
    (MARK << MARK_SHIFT) | (correlation_id & ((1 << MARK_SHIFT) - 1))
}

/// Returns whether the client that opened a session with this correlation id supports
/// `ResumeToken`.
pub(crate) const fn is_marked(correlation_id: i64) -> bool {
    correlation_id >> MARK_SHIFT == MARK
}

sbe::messages! {
    schema CLUSTER;

    /// A token with which a client proves that it owns its session. A new leader sends it on the
    /// egress before its `NewLeaderEvent`. The client returns it on its new ingress publication,
    /// and the leader acknowledges that by sending this message without a token.
    ResumeToken = 1021, block 24 {
        cluster_session_id: i64,
        leadership_term_id: i64,
        token: Option<i64>,
    }

    /// A notice that the leader is stepping down as planned, although a service has not read the
    /// whole log. Responses to committed requests may therefore arrive late.
    AnswersPending = 1022, block 24 {
        cluster_session_id: i64,
        leadership_term_id: i64,
        /// The session's messages up to this position of its ingress stream are committed.
        ingress_position: i64,
    }
}
