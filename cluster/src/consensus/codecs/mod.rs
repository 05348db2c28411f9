//! Codecs for the cluster's messages. Those that Aeron defines are byte-for-byte
//! compatible with Aeron's (08 §1, §2).
//!
//! | Module | Stream or file | Enum of its messages |
//! |---|---|---|
//! | `session` | The header before every application message | |
//! | `ingress` | Client to cluster | |
//! | `egress` | Cluster to client | |
//! | `log` | The replicated log | `LogEvent` |
//! | `service` | Services to the consensus module, and back | `ModuleControl`, `ServiceControl` |
//! | `consensus`, `backup` | Between members, and with backup and standby nodes | |
//! | `digest` | Services to the consensus module, and between members (Taranis only) | |
//! | `transfer` | Leadership transfer, between members and to clients (Taranis only) | |
//! | `repair` | The repair of damaged data, between members (Taranis only) | |
//! | `resumption` | Leader changes, between a leader and its clients (Taranis only) | |
//! | `callers` | Exactly-once requests, on the ingress, the egress, the log and in snapshots (Taranis only) | |
//! | `pack` | Several requests or responses, on the ingress, the log and the egress (Taranis only) | |
//! | `identity` | Cluster identity, between members (Taranis only) | |
//! | `roster` | Membership changes, between members and with tools (Taranis only) | |
//! | `query` | Queries and their answers; the read index, between members (Taranis only) | |
//! | `streams` | What Taranis reads on the consensus, ingress and egress streams, its own messages included | `ConsensusMessage`, `IngressMessage`, `EgressMessage` |
//! | `snapshot` | Snapshots | `SnapshotRecord` |
//! | `mark` | The component type in a mark file | |
//!
//! Each message is a plain struct, and `taranis_runtime::sbe` describes how it is encoded and
//! decoded. In ids, positions and times, -1 means "none". Times are in the cluster's time unit
//! unless the field's name says otherwise.
#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

use taranis_runtime::sbe::{self, Schema};

pub mod backup;
pub mod callers;
pub mod consensus;
pub mod digest;
pub mod egress;
pub(crate) mod identity;
pub mod ingress;
pub mod log;
pub mod mark;
pub mod pack;
pub mod query;
pub(crate) mod repair;
pub(crate) mod resumption;
pub mod roster;
pub mod service;
pub mod session;
pub mod snapshot;
mod streams;
pub mod transfer;
pub(crate) mod waiver;

pub use log::LogEvent;
pub use log::NewLeadershipTermEvent;
pub use service::{ModuleControl, ServiceControl};
pub use session::{SessionMessage, SessionMessageHeader};
pub use snapshot::SnapshotRecord;
pub use streams::{ConsensusMessage, EgressMessage, IngressMessage};

/// The SBE schema of the cluster's streams and snapshots. One message,
/// `ServiceTerminationPosition`, is written with version 17 instead.
pub const CLUSTER: Schema = Schema {
    id: 111,
    version: 16,
};

impl EventCode {
    /// Returns the name that Aeron's error logs have.
    pub(crate) const fn aeron_name(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Error => "ERROR",
            Self::Redirect => "REDIRECT",
            Self::AuthenticationRejected => "AUTHENTICATION_REJECTED",
            Self::Closed => "CLOSED",
        }
    }
}

sbe::enums! {
    /// The outcome of a connect request, or the reason that a session ended.
    pub enum EventCode {
        /// The session is open.
        Ok = 0,
        /// The request failed. The event's `detail` gives the reason.
        Error = 1,
        /// This member is not the leader; `detail` lists the ingress endpoints.
        Redirect = 2,
        /// The credentials were rejected.
        AuthenticationRejected = 3,
        /// The session was closed.
        Closed = 4,
    }

    /// The reason that a session was closed.
    pub enum CloseReason {
        /// The client closed the session.
        ClientAction = 0,
        /// A service closed the session.
        ServiceAction = 1,
        /// Nothing was received from the client within the session timeout.
        Timeout = 2,
    }

    /// An action that all nodes perform at the same log position.
    pub enum ClusterAction {
        /// Stop accepting ingress.
        Suspend = 0,
        /// Resume accepting ingress.
        Resume = 1,
        /// Take a snapshot.
        Snapshot = 2,
    }

    /// The type of a marker in a snapshot.
    pub enum SnapshotMark {
        /// The beginning of the snapshot.
        Begin = 0,
        /// A section boundary, which readers ignore.
        Section = 1,
        /// The end of the snapshot.
        End = 2,
    }

    /// The type of a dynamic membership change, which is an obsolete feature.
    pub enum ChangeType {
        /// A member joined.
        Join = 0,
        /// A member left.
        Quit = 1,
    }

    /// The unit of cluster time.
    pub enum ClusterTimeUnit {
        /// Milliseconds.
        Millis = 0,
        /// Microseconds.
        Micros = 1,
        /// Nanoseconds.
        Nanos = 2,
    }

    /// The type of an administrative request.
    pub enum AdminRequestType {
        /// A request to take a snapshot.
        Snapshot = 0,
    }

    /// The outcome of an administrative request.
    pub enum AdminResponseCode {
        /// The request was accepted.
        Ok = 0,
        /// The request failed. The response's `message` gives the reason.
        Error = 1,
        /// The client is not authorised to make the request.
        UnauthorisedAccess = 2,
    }
}
