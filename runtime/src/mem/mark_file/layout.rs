//! The header layout of archive and cluster mark files (spec 01 §7.2). All fields are
//! little-endian.
//!
//! ```text
//!  0            8         12               16                   24                32    40
//!  ├ SBE header ┼ version ┼ component type ┼ activity timestamp ┼ start timestamp ┼ pid ┼ …
//!  136                                          8192
//!  ├ variable data: channels, directories ── … ─┼ error log ── … ── to a multiple of the page size
//! ```
//!
//! Only cluster mark files have a component type, and the fields from offset 40 depend on the kind
//! of file. A file that does not begin with the SBE header for its kind has the legacy layout, in
//! which everything before the variable data is 8 bytes earlier.
//!
//! | word | only writer | ordering | readers |
//! |---|---|---|---|
//! | version: 0 not ready, −1 cluster start failed | owner | release | any reader (acquire) |
//! | activity timestamp: 0 none yet, −1 terminated, max being activated | owner; a process that takes the file over (compare-and-set) | release | any reader (acquire) |
//! | all other fields | owner, before the version | relaxed | any reader, after the version |

/// Length of the header with its variable data; the error log begins here.
pub const HEADER_LEN: usize = 8192;
/// Where the variable data begin.
pub const VARIABLE_DATA_OFFSET: usize = SBE_HEADER_LEN + BLOCK_LEN;

pub(super) const SBE_HEADER_LEN: usize = 8;
pub(super) const BLOCK_LEN: usize = 128;
pub(super) const TEMPLATE_ID: u16 = 200;
pub(super) const SCHEMA_VERSION: u16 = 2;

/// A 32-bit header field, identified by its offset in the block after the SBE header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field32(pub(super) usize);

/// A 64-bit header field, identified by its offset in the block after the SBE header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field64(pub(super) usize);

pub(super) const VERSION: Field32 = Field32(0);
pub(super) const ACTIVITY_TIMESTAMP: Field64 = Field64(VERSION.0 + 8);
/// When the owner started, epoch ms.
pub const START_TIMESTAMP: Field64 = Field64(ACTIVITY_TIMESTAMP.0 + 8);
/// The owner's process id.
pub const PID: Field64 = Field64(START_TIMESTAMP.0 + 8);

/// The value of the activity timestamp after the owner has terminated.
pub(super) const TERMINATED: i64 = -1;
/// The activity timestamp while the holder of the directory's lock takes over. Aeron, which takes no
/// lock, writes `i64::MAX` instead.
pub const ACTIVATING: i64 = i64::MAX - 1;
/// The value of the version field after a cluster component has failed to start.
pub(super) const FAILED_START: i32 = -1;

/// Fields of `archive-mark.dat`.
pub mod archive {
    use super::{Field32, Field64, PID};

    /// Stream of control requests.
    pub const CONTROL_STREAM_ID: Field32 = Field32(PID.0 + 8);
    /// Stream of control requests over IPC.
    pub const LOCAL_CONTROL_STREAM_ID: Field32 = Field32(CONTROL_STREAM_ID.0 + 4);
    /// Stream of recording events.
    pub const EVENTS_STREAM_ID: Field32 = Field32(LOCAL_CONTROL_STREAM_ID.0 + 4);
    pub(in super::super) const HEADER_LENGTH: Field32 = Field32(EVENTS_STREAM_ID.0 + 4);
    pub(in super::super) const ERROR_BUFFER_LENGTH: Field32 = Field32(HEADER_LENGTH.0 + 4);
    /// The archive's id; −1 for none.
    pub const ARCHIVE_ID: Field64 = Field64(ERROR_BUFFER_LENGTH.0 + 8);
}

/// Fields of `cluster-mark.dat` and `cluster-mark-service-<id>.dat`.
pub mod cluster {
    use super::{Field32, Field64, PID, VERSION};

    /// The component type: 0 unknown, 1 consensus module, 2 container, 3 backup, 4 standby.
    pub const COMPONENT_TYPE: Field32 = Field32(VERSION.0 + 4);
    /// The last term in which this member was a candidate.
    pub const CANDIDATE_TERM_ID: Field64 = Field64(PID.0 + 8);
    /// Stream of control requests of the member's archive.
    pub const ARCHIVE_STREAM_ID: Field32 = Field32(CANDIDATE_TERM_ID.0 + 8);
    /// Stream from the consensus module to services.
    pub const SERVICE_STREAM_ID: Field32 = Field32(ARCHIVE_STREAM_ID.0 + 4);
    /// Stream from services to the consensus module.
    pub const CONSENSUS_MODULE_STREAM_ID: Field32 = Field32(SERVICE_STREAM_ID.0 + 4);
    /// The ingress stream id.
    pub const INGRESS_STREAM_ID: Field32 = Field32(CONSENSUS_MODULE_STREAM_ID.0 + 4);
    /// The member's id.
    pub const MEMBER_ID: Field32 = Field32(INGRESS_STREAM_ID.0 + 4);
    /// The service's id.
    pub const SERVICE_ID: Field32 = Field32(MEMBER_ID.0 + 4);
    pub(in super::super) const HEADER_LENGTH: Field32 = Field32(SERVICE_ID.0 + 4);
    pub(in super::super) const ERROR_BUFFER_LENGTH: Field32 = Field32(HEADER_LENGTH.0 + 4);
    /// The cluster's id.
    pub const CLUSTER_ID: Field32 = Field32(ERROR_BUFFER_LENGTH.0 + 4);
}

const _: () = assert!(PID.0 + SBE_HEADER_LEN == 32 && VARIABLE_DATA_OFFSET == 136);
const _: () = assert!(archive::ERROR_BUFFER_LENGTH.0 + SBE_HEADER_LEN == 56);
const _: () = assert!(archive::ARCHIVE_ID.0 + SBE_HEADER_LEN == 64);
const _: () = assert!(cluster::MEMBER_ID.0 + SBE_HEADER_LEN == 64);
const _: () = assert!(cluster::ERROR_BUFFER_LENGTH.0 + SBE_HEADER_LEN == 76);
const _: () = assert!(cluster::CLUSTER_ID.0 + SBE_HEADER_LEN == 80);

/// The kind of component that owns a mark file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An archive: `archive-mark.dat`.
    Archive,
    /// A consensus module, service container or backup: `cluster-mark.dat` or
    /// `cluster-mark-service-<id>.dat`.
    Cluster,
}

impl Kind {
    /// Returns the packed semantic version that an owner writes once it is ready: 3.1.0 for an
    /// archive, and 0.3.0 for a cluster component.
    pub fn version(self) -> i32 {
        match self {
            Self::Archive => 3 << 16 | 1 << 8,
            Self::Cluster => 3 << 8,
        }
    }

    pub(super) fn schema_id(self) -> u16 {
        match self {
            Self::Archive => 100,
            Self::Cluster => 110,
        }
    }

    pub(super) fn header_length(self) -> Field32 {
        match self {
            Self::Archive => archive::HEADER_LENGTH,
            Self::Cluster => cluster::HEADER_LENGTH,
        }
    }

    pub(super) fn error_buffer_length(self) -> Field32 {
        match self {
            Self::Archive => archive::ERROR_BUFFER_LENGTH,
            Self::Cluster => cluster::ERROR_BUFFER_LENGTH,
        }
    }

    /// Returns whether a file with this version may be taken over: it never became ready, it has
    /// our major version, or it is a cluster file whose owner failed to start.
    pub(super) fn takes_over(self, version: i32) -> bool {
        let major = version >> 16 & 0xFF;
        match self {
            Self::Archive => version == 0 || major == 3,
            Self::Cluster => version == FAILED_START || major == 0,
        }
    }

    /// The eight bytes a file of this kind begins with.
    pub(super) fn sbe_header(self) -> [u8; SBE_HEADER_LEN] {
        let mut header = [0; SBE_HEADER_LEN];
        let words = [
            BLOCK_LEN as u16,
            TEMPLATE_ID,
            self.schema_id(),
            SCHEMA_VERSION,
        ];
        for (bytes, word) in header.chunks_exact_mut(2).zip(words) {
            bytes.copy_from_slice(&word.to_le_bytes());
        }
        header
    }
}

/// Length of a mark file: header and error log, to a multiple of the file page size.
pub fn file_len(error_buffer_len: usize, page_size: usize) -> usize {
    (HEADER_LEN + error_buffer_len).next_multiple_of(page_size)
}
