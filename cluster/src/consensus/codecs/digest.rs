//! The codec for service digests, which Taranis members exchange to compare their services' output
//! and state. Aeron's members ignore this message (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A digest of a service's output and state for the log range between the events at
    /// `from_position` and `to_position`. The service sends it to its consensus module, which
    /// forwards it to the other members.
    ServiceDigest = 1001, block 48 {
        from_position: i64,
        to_position: i64,
        /// The number of outputs in the range: messages to clients, messages to the cluster, and
        /// timer requests.
        sent: i64,
        /// A digest of all those outputs.
        answers: i64,
        /// A digest of the service's state at the end of the range, if the service provides one.
        state: Option<i64>,
        member_id: i32,
        /// The id of the service, plus 16 times the number of the hash, plus 256 times the version of its
        /// `digest` function. Digests of different hashes or versions are thus never compared.
        service_id: i32,
    }
}

/// The factor of the digest version in [`ServiceDigest::service_id`].
pub(crate) const DIGEST_VERSION_FACTOR: i32 = 256;
