//! The codec for service digests, which Taranis members exchange to compare their services' output
//! and state. Aeron's members ignore this message (08 §1.1).

use taranis_runtime::sbe;

use super::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// A digest of a service's output and state for the log range between the events at
    /// `from_position` and `to_position`. The service sends it to its consensus module, which
    /// forwards it to the other members.
    ServiceDigest = 1001 version 17, block 60 {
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
        /// Whether the outputs include a response to a client.
        has_responses: bool,
        /// Whether the service takes digests of its state, in this series or in another.
        has_digest: bool,
        /// Whether it should take them, and leaves them out.
        is_left_out: bool,
    }

    /// A consensus module's notice to its services that they differ. They drop their waiting queries, and
    /// send their consumers nothing more.
    EndReads = 1066, block 4 {
        member_id: i32,
    }
}

/// The factor of the digest version in [`ServiceDigest::service_id`].
pub(crate) const DIGEST_VERSION_FACTOR: i32 = 256;
