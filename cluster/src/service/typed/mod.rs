//! The container's part in the safeguards of a typed service, which the crate `taranis` implements.
//!
//! | File | Contents |
//! |---|---|
//! | `verdict` | The three results of every check |
//! | `records` | The types that the log and the snapshots have recorded, and the clients that no longer match them |
//! | `conversions` | The earlier clients whose messages are converted |
//! | `callbacks` | What a typed service's callbacks need beyond the public handle |
//! | `digests` | When the whole state is hashed |
//! | `helper` | The thread that hashes, encodes and checks a clone of the state |
//! | `attempts` | The notes that keep such work from ending a second process |

mod attempts;
mod callbacks;
mod conversions;
mod digests;
mod helper;
mod records;
mod verdict;

pub(super) use self::{
    attempts::Attempts,
    conversions::conversions_of,
    digests::{Digest, Place, StateDigests},
    helper::{Helper, Unfinished},
    records::TypeRecords,
};
pub use self::{
    callbacks::{
        Coding, coding, converted_version, declared_version, notify, own_reason, own_rejection,
        prepare_snapshot, session_of, version_of_query,
    },
    conversions::Conversions,
    digests::SMALL_STATE,
    helper::{Job, Work},
    verdict::Verdict,
};
use super::ClusteredService;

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
    /// All of them, in the order of [`Conversions`].
    pub const ALL: [Self; 3] = [Self::Requests, Self::Queries, Self::Events];

    /// Returns what a text calls these messages.
    pub const fn messages(self) -> &'static str {
        match self {
            Self::Requests => "requests",
            Self::Queries => "queries",
            Self::Events => "events",
        }
    }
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

    /// Returns the shapes for a client of the version `declared`. What is converted for it has its own types.
    fn shapes_for(&self, _declared: u16, _converted: [bool; 2]) -> Vec<u8> {
        self.shapes().to_vec()
    }

    /// Returns the clients that this build can convert to these types.
    fn conversions(&self) -> Conversions {
        Conversions::default()
    }

    /// Returns the first version after `declared` that has a conversion for these messages.
    fn first_converting(&self, _declared: u16, _exchange: Exchange) -> Option<u16> {
        None
    }

    /// Takes the budgets from the `recorded` shapes, with which data was written, and compares the types with those.
    fn follow_record(&self, recorded: &[u8]) -> Verdict;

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
