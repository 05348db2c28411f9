//! Codecs for the messages that Taranis members send to each other and to clients during a
//! leadership transfer. Aeron's members and clients ignore them (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// From a leader to the member that it is about to hand over to.
    GetReady = 1002, block 12 {
        leadership_term_id: i64,
        leader_member_id: i32,
    }

    /// From a leader to a client: first that it is about to hand over, then that it has.
    HandingOver = 1003, block 28 {
        cluster_session_id: i64,
        leadership_term_id: i64,
        /// Once it has: the session's messages before this position of its ingress stream are committed, and none behind it ever will be in this term.
        ingress_position: Option<i64>,
        /// Of that stream; it says nothing where the position is 0.
        ingress_session_id: i32,
    }

    /// From a member that expects to lead, to a client: it may connect its ingress. Said again just before the member's
    /// [`NewLeaderEvent`](super::egress::NewLeaderEvent), if the member has listened ever since.
    Invitation = 1004, block 28 {
        cluster_session_id: i64,
        /// The second time: the term that it leads.
        leadership_term_id: Option<i64>,
        /// Of the member's ingress subscription. What is connected to an earlier one may lose its first messages.
        registration_id: i64,
        member_id: i32,
    }
}
