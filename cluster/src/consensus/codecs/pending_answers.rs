//! The message with which a leader tells a client not to send committed requests again after a
//! leadership transfer. Aeron's clients ignore it (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A notice that the leader is stepping down as planned, although a service has not read the
    /// whole log. Responses to committed requests may therefore arrive late.
    AnswersPending = 1022, block 24 {
        cluster_session_id: i64,
        leadership_term_id: i64,
        /// The session's messages up to this position of its ingress stream are committed.
        ingress_position: i64,
    }
}
