//! The container's part in the safeguards of a typed service, which the crate `taranis` implements.
//!
//! | File | Contents |
//! |---|---|
//! | `verdict` | The three results of every check |
//! | `records` | The types that the log and the snapshots have recorded, and the clients that no longer match them |
//! | `digests` | When the whole state is hashed |
//! | `helper` | The thread that hashes, encodes and checks a clone of the state |
//! | `attempts` | The notes that keep such work from ending a second process |

mod attempts;
mod digests;
mod helper;
mod records;
mod verdict;

pub(super) use self::{
    attempts::Attempts,
    digests::{Digest, Place, StateDigests},
    helper::{Helper, Unfinished},
    records::TypeRecords,
};
pub use self::{
    digests::SMALL_STATE,
    helper::{Job, Work},
    verdict::Verdict,
};
use super::ClusteredService;

/// The beginning of the reason with which a container refuses a client that no longer matches.
const OTHER_TYPES: &str = "this client has the types of version";

/// The same for a consumer.
const OTHER_EVENTS: &str = "this consumer has the types of version";

/// Returns whether the error in a session event is that refusal, or a consumer's is for the events after an
/// activation. Neither message has another field that could say so.
pub fn is_for_other_types(detail: &str) -> bool {
    let reason = detail.strip_prefix(crate::client::REJECTED);
    reason.is_some_and(|it| it.starts_with(OTHER_TYPES))
        || detail.starts_with(OTHER_EVENTS) && detail.contains("the events after")
}

/// The query to which a container answers with the version of its service's types, as a little-endian `u16`,
/// and their shapes. It begins with a number that postcard cannot read, so an earlier release rejects it.
pub const TYPES_QUERY: &[u8] =
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff taranis types 1";

/// The query to which a container answers in the same way, with the types of the events that the session's
/// consumer may read.
pub const EVENT_TYPES_QUERY: &[u8] =
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff taranis types 2";

/// The messages that one kind of client exchanges with a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exchange {
    /// Requests and their responses.
    Requests,
    /// Queries and their answers.
    Queries,
    /// The output stream.
    Events,
}

impl Exchange {
    const ALL: [Self; 3] = [Self::Requests, Self::Queries, Self::Events];
}

/// A kind of message that a replay shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// A message in the log.
    Request,
    /// A message to a client.
    Response,
    /// A message in the output stream.
    Event,
}

/// The hash of a whole state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHash {
    /// The hash.
    pub value: u64,
    /// The length of the state, in about the bytes of its snapshot. Equal states have equal lengths.
    pub length: usize,
}

/// The hash of a state, or the [`Verdict::NotChecked`] that says why it has none.
pub type Hashing = Result<StateHash, Verdict>;

/// What the container, the test kit and a replay ask of the types of one version.
pub trait TypedService {
    /// Returns the lowest version that has these types.
    fn types_version(&self) -> u16;

    /// Returns the encoded shapes of the types.
    fn shapes(&self) -> &[u8];

    /// Returns the shapes that a leader records. A build that awaits a later version with the same types leaves
    /// out the variants that it adds to the `recorded` ones. It rejects them until then, and may be withdrawn.
    fn shapes_in_force(&self, version: u16, recorded: &[u8]) -> Vec<u8>;

    /// Compares the types with the `recorded` shapes, with which data was written.
    fn compare_with_stored(&self, recorded: &[u8]) -> Verdict;

    /// Compares the types with a client's shapes, first by the rules of format 6, and then by the current ones.
    fn compare_with_client(&self, shapes: &[u8], exchange: Exchange) -> [Verdict; 2];

    /// Hashes the state, unless it is longer than `length_max`.
    fn hash(&self, length_max: usize) -> Option<Hashing>;

    /// Clones the state, and returns the work that hashes the clone.
    fn hash_of_clone(&self) -> Work<Hashing>;

    /// Returns a message with its names, if it decodes.
    fn describe(&self, kind: MessageKind, bytes: &[u8]) -> Option<String>;
}

/// The types of one version of a typed service, with which members check each other and their clients.
#[derive(Clone, Copy)]
pub struct ServiceTypes<'a>(&'a dyn TypedService);

/// Returns the result of [`ClusteredService::types`] for a service with these types.
pub fn service_types(typed: &dyn TypedService) -> ServiceTypes<'_> {
    ServiceTypes(typed)
}

/// Returns the types that a service has in this version, if it is a typed one.
pub fn types_of(service: &dyn ClusteredService, version: u16) -> Option<&dyn TypedService> {
    service.types(version).map(|it| it.0)
}
