//! The codec for service digests, which Taranis members exchange to compare their services' output
//! and state. Aeron's members ignore this message (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// What a service has made of a stretch of the log, which begins and ends with events whose positions are these. From a service to its consensus module, and from
    /// there to the other members'.
    ServiceDigest = 1001, block 48 {
        from_position: i64,
        to_position: i64,
        /// Messages to clients and to the cluster, and timers.
        sent: i64,
        /// Over all of them.
        answers: i64,
        /// Of the service's state at the end of the stretch, where it says one.
        state: Option<i64>,
        member_id: i32,
        service_id: i32,
    }
}
