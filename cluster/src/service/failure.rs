//! The message in which a service that stops tells its consensus module why. The two may run in
//! different processes. Aeron's consensus modules ignore it (08 §1.1).

use taranis_runtime::sbe;

use crate::consensus::codecs::CLUSTER;

sbe::messages! {
    schema CLUSTER;

    /// The last message of a service that has failed, or the trailer of its ack of a failed start.
    ServiceFailure<'a> = 1015, block 4 {
        service_id: i32,
        ;
        /// The error, in UTF-8.
        cause: &'a [u8],
    }
}
