//! The messages by which Taranis members agree on their cluster's identity, a 64-bit number that
//! distinguishes it from other clusters. Java members ignore them (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A member's announcement of its stored cluster identity and its member list, sent to all
    /// other members. The sender's id and confirmed identity are in a trailer, which Taranis
    /// appends after the encoded message.
    Introduction<'a> = 1013, block 8 {
        /// The cluster identity that the sender has stored as a proposal, cast to `i64`, or 0 if it
        /// has none.
        proposal: i64,
        ;
        /// The ids in the sender's `cluster.members`, in ascending order and separated by commas.
        member_ids: &'a str,
    }

    /// A member's announcement that the identity in its trailer has replaced another after an accepted loss.
    NewIdentity<'a> = 1096, block 16 {
        /// The former identity, cast to `i64`.
        former: i64,
        /// The term whose leader has drawn the new one.
        leadership_term_id: i64,
        ;
        /// As in `Introduction`.
        member_ids: &'a str,
    }
}
