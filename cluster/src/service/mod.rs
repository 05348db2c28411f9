//! Clustered services, and the container agent that feeds them the replicated log (08 §5, 09 §14).
//!
//! ```text
//!   consensus module ── stream 104: join log, terminate ──► ServiceContainer
//!   consensus module ◄─ stream 105: ack, close session ──── ServiceContainer
//!   log image, up to the commit position ─────────────────► ServiceContainer
//!                                                                  │ callbacks
//!                                                                  ▼
//!   clients ◄── egress ── ClientSession::send ───────────── ClusteredService
//! ```
//!
//! Start with [`ClusteredService`], the trait that an application implements, and then read
//! [`Cluster`], the handle that every callback receives. [`ServiceContainer`] is the agent.
//!
//! | File | Contents |
//! |---|---|
//! | `clustered_service`, `cluster`, `session/` | The API for applications |
//! | `container`, `running` | The agent: its start-up stages and its duty cycle |
//! | `log/`, `dispatch` | Joining a log, replaying a missed range, reading the commit position, and dispatching events |
//! | `answers` | The digest of the service's output, which members compare |
//! | `safeguards/` | The component that takes all digests and checkpoints, and compares the types |
//! | `checkpoints` | When the digests are kept, so that a replay can be compared with them |
//! | `query`, `queries/` | Queries, which the service answers between the events of the log |
//! | `output/` | The output stream: its recording, and its consumers |
//! | `repeats` | The answers that are repeated to exactly-once clients |
//! | `capture` | The output itself, which the test kit compares |
//! | `offline` | Running a service over a recorded log, without a node |
//! | `panics` | Panics in callbacks that only read, and the note that keeps a panic in a snapshot from recurring on replay |
//! | `module`, `recovery` | The consensus module's control streams and recovery counter |
//! | `snapshot/` | Taking and loading snapshots of the service's state |
//! | `state/` | The state that the callbacks and the container share, and rejections |
//! | `typed/` | The recorded types of a typed service, the digests of its whole state, and its helper thread |
//! | `counters` | The counters that tools read, in addition to the mark file ([`crate::storage::mark`]) |
//!
//! If a service does not support snapshots, the container acknowledges a snapshot request as
//! failed, using Aeron's code for that. The cluster then continues without the snapshot.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod answers;
pub(crate) mod buffer_pool;
mod capture;
mod checkpoints;
pub mod cluster;
mod clustered_service;
mod container;
mod context;
mod counters;
mod dispatch;
mod error;
mod failure;
mod log;
mod module;
mod offline;
mod output;
mod panics;
mod queries;
mod recovery;

mod repeats;
mod running;
pub mod safeguards;
mod session;
mod snapshot;
mod state;
mod stopwatch;
pub mod typed;

pub use capture::Output;
pub use cluster::Cluster;
pub(crate) use cluster::PeerRunner;
pub use clustered_service::{ClusteredService, Role, ServiceError};
pub use container::ServiceContainer;
pub(crate) use context::mark_name;
pub use context::{ServiceContext, mark_spec};
pub use counters::REJECTIONS;
pub use error::{ContainerError, NotSent};
pub(crate) use failure::ServiceFailure;
pub(crate) use module::joined_log;
pub(crate) use offline::OfflineContainer;
pub(crate) use output::Ages;
pub use output::OutputSettings;
pub use queries::api::{Query, QueryError};
pub(crate) use safeguards::NOT_CHECKED;
pub use session::{ClientSession, MOCKED_OFFER};
pub use snapshot::Pieces;
pub use snapshot::{Snapshot, SnapshotReader, SnapshotWriter};
pub use state::rejection::Rejection;
