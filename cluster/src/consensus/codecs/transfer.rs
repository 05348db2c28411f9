//! Codecs for the messages that Taranis members send to each other and to clients during a
//! leadership transfer. Aeron's members and clients ignore them (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A leader's notice to the member that it is about to transfer leadership to.
    GetReady = 1002, block 12 {
        leadership_term_id: i64,
        leader_member_id: i32,
    }

    /// A leader's notice to a client, sent once before a leadership transfer and once after it.
    HandingOver = 1003, block 28 {
        cluster_session_id: i64,
        leadership_term_id: i64,
        /// Set only after the transfer. The session's messages before this position in its ingress
        /// stream are committed, and no later message will be committed in this term.
        ingress_position: Option<i64>,
        /// The Aeron session id of that ingress stream. It is meaningless if the position is 0.
        ingress_session_id: i32,
    }

    /// An invitation from a member that expects to become leader, which lets a client connect its
    /// ingress early. It is repeated just before the member's
    /// [`NewLeaderEvent`](super::egress::NewLeaderEvent) if the member's ingress subscription has
    /// stayed open since.
    Invitation = 1004, block 28 {
        cluster_session_id: i64,
        /// The term that the member leads. It is set only in the repeated invitation.
        leadership_term_id: Option<i64>,
        /// The registration id of the member's ingress subscription. A publication that connected
        /// to an earlier subscription may lose its first messages.
        registration_id: i64,
        member_id: i32,
    }
}
