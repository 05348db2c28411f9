//! Codecs for the cluster's messages and file headers. Those that Aeron defines are byte-for-byte
//! compatible with Aeron's (08 §1, §2).
//!
//! | Module | Stream or file | Enum of its messages |
//! |---|---|---|
//! | [`session`] | The header before every application message | |
//! | [`ingress`] | Client to cluster | [`IngressMessage`] |
//! | [`egress`] | Cluster to client | [`EgressMessage`] |
//! | [`log`] | The replicated log | [`LogEvent`] |
//! | [`service`] | Services to the consensus module, and back | [`ModuleControl`], [`ServiceControl`] |
//! | [`consensus`], [`backup`] | Between members, and with backup and standby nodes | [`ConsensusMessage`] |
//! | [`digest`] | Services to the consensus module, and between members (Taranis only) | |
//! | [`transfer`] | Leadership transfer, between members and to clients (Taranis only) | |
//! | `identity` | Cluster identity, between members (Taranis only) | |
//! | [`snapshot`] | Snapshots | [`SnapshotRecord`] |
//! | [`mark`], [`node_state`] | Mark files, `node-state.dat` | |
//!
//! Each message is a plain struct, and [`taranis_runtime::sbe`] describes how it is encoded and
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
pub mod consensus;
pub mod digest;
pub mod egress;
pub(crate) mod identity;
pub mod ingress;
pub mod log;
pub mod mark;
pub mod node_state;
pub mod service;
pub mod session;
pub mod snapshot;
pub mod transfer;

pub use consensus::ConsensusMessage;
pub use egress::EgressMessage;
pub use ingress::IngressMessage;
pub use log::LogEvent;
pub use service::{ModuleControl, ServiceControl};
pub use session::{SessionMessage, SessionMessageHeader};
pub use snapshot::SnapshotRecord;

/// The schema of the streams and of snapshots. One message is of version 17
/// ([`ServiceTerminationPosition`](service::ServiceTerminationPosition)).
pub const CLUSTER: Schema = Schema {
    id: 111,
    version: 16,
};

/// The schema of mark files.
pub const CLUSTER_MARK: Schema = Schema {
    id: 110,
    version: 2,
};

/// The schema of `node-state.dat`.
pub const NODE_STATE: Schema = Schema {
    id: 112,
    version: 10,
};

sbe::enums! {
    /// How a connect request went, or why a session ended.
    pub enum EventCode {
        /// The session is open.
        Ok = 0,
        /// Refused; `detail` says why.
        Error = 1,
        /// This member is not the leader; `detail` lists the ingress endpoints.
        Redirect = 2,
        /// The credentials were refused.
        AuthenticationRejected = 3,
        /// The session was closed.
        Closed = 4,
    }

    /// Why a session was closed.
    pub enum CloseReason {
        /// By its client.
        ClientAction = 0,
        /// By a service.
        ServiceAction = 1,
        /// Nothing was heard of the client.
        Timeout = 2,
    }

    /// What all nodes do at a position of the log.
    pub enum ClusterAction {
        /// Take no more ingress.
        Suspend = 0,
        /// Take ingress again.
        Resume = 1,
        /// Take a snapshot.
        Snapshot = 2,
    }

    /// Which place in a snapshot is marked.
    pub enum SnapshotMark {
        /// Its beginning.
        Begin = 0,
        /// Something readers ignore.
        Section = 1,
        /// Its end.
        End = 2,
    }

    /// What a membership change was; obsolete.
    pub enum ChangeType {
        /// A member joined.
        Join = 0,
        /// A member left.
        Quit = 1,
    }

    /// The unit of the cluster's time.
    pub enum ClusterTimeUnit {
        /// Milliseconds.
        Millis = 0,
        /// Microseconds.
        Micros = 1,
        /// Nanoseconds.
        Nanos = 2,
    }

    /// What an administrator may ask for.
    pub enum AdminRequestType {
        /// A snapshot.
        Snapshot = 0,
    }

    /// How an administrative request went.
    pub enum AdminResponseCode {
        /// It was taken up.
        Ok = 0,
        /// It was not; `message` says why.
        Error = 1,
        /// The client may not ask for it.
        UnauthorisedAccess = 2,
    }
}
