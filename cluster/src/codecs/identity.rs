//! The message by which Taranis members agree on their cluster's identity. Java members and older
//! releases ignore it (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A member tells all others what it has on disk and whom it takes for members. Its id and its
    /// confirmed identity are in the message's trailer.
    Introduction<'a> = 1013, block 8 {
        /// The bits of the proposal that the member holds, or 0.
        proposal: i64,
        ;
        /// The ids in its `cluster.members`, in ascending order and joined by commas.
        member_ids: &'a str,
    }
}
