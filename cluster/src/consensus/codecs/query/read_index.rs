//! The messages with which members agree on the log position that a linearizable read must reflect
//! (09 §19.4 Q). Aeron's members ignore them (08 §1.1).

use taranis_runtime::sbe;

use crate::consensus::codecs::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A member's question to its leader for a read index. A nonce is never used twice.
    ReadIndex = 1031, block 12 {
        nonce: i64,
        member_id: i32,
    }

    /// A leader's request to a voter to confirm that it still follows this leader.
    Confirm = 1032, block 20 {
        leadership_term_id: i64,
        round: i64,
        leader_member_id: i32,
    }

    /// A voter's response to a [`Confirm`].
    Echo = 1033, block 20 {
        leadership_term_id: i64,
        round: i64,
        member_id: i32,
    }

    /// A leader's response to a [`ReadIndex`]. `log_position` is committed, and covers everything
    /// that was committed before the question was asked.
    Grant = 1034, block 28 {
        nonce: i64,
        leadership_term_id: i64,
        log_position: i64,
        leader_member_id: i32,
    }
}
