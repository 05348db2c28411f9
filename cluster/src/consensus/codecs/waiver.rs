//! The message by which a leader lets a member follow it in spite of a later promise (09 §19.4 P 7).
//! Aeron's members ignore it (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::enums! {
    /// The steps of a waiver, in their order.
    pub enum WaiverStep {
        /// A member that canvasses has promised a term in which it has followed no leader.
        Request = 0,
        /// The leader asks its followers to refuse every vote up to that term.
        Refuse = 1,
        /// A follower has stored that refusal, and has no vote there that could still count.
        Refused = 2,
        /// A quorum has answered so, and the member may follow the leader.
        Grant = 3,
    }
}

sbe::messages! {
    schema CLUSTER;

    /// One step of a waiver.
    Waiver = 1017, block 24 {
        /// The leader's term, or -1 in a request.
        leadership_term_id: i64,
        /// The promised term.
        promise: i64,
        /// The sender's member id.
        member_id: i32,
        step: WaiverStep,
    }
}
