//! The service side: a container agent that feeds an application's service from the log (08 §5, 09 §14).
//!
//! ```text
//!   consensus module ── 104: join this log, terminate there ──► ServiceContainer
//!   consensus module ◄─ 105: acks, close this session ───────── ServiceContainer
//!        log image, up to the commit counter ─────────────────► ServiceContainer ──► ClusteredService (callbacks)
//!                                                        clients ◄── egress ── ClientSession::offer ──┘
//! ```
//!
//! Read [`ClusteredService`] first, then [`Cluster`], which every callback is given; [`ServiceContainer`] is the agent.
//!
//! | file | what |
//! |---|---|
//! | `clustered_service`, `cluster`, `session` | what an application sees |
//! | `container`, `running`, `burst` | the agent: its stages until it runs, its turns from then on, and how much a turn may take |
//! | `log`, `missed`, `commit`, `dispatch` | joining a log, what went by meanwhile, how far it may be read, what its events do |
//! | `answers` | what all it sends comes to, which members compare |
//! | `module`, `recovery` | the consensus module's streams and counters |
//! | `snapshot/` | taking and loading the service's state |
//! | `node` | what callbacks and container share |
//! | `counters` | what tools see of it, beside its mark file ([`crate::mark`]) |
//!
//! A service that takes no snapshots has the request answered with Aeron's "failed", after which the cluster goes on without one.
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod answers;
mod burst;
mod cluster;
mod clustered_service;
mod commit;
mod container;
mod context;
mod counters;
mod dispatch;
mod error;
mod failure;
mod log;
mod missed;
mod module;
mod node;
mod recovery;
mod rejection;
mod running;
mod session;
mod snapshot;

pub use cluster::Cluster;
pub use clustered_service::{ClusteredService, Role, ServiceError};
pub use container::ServiceContainer;
pub use context::ServiceContext;
pub use error::{ContainerError, NotSent};
pub(crate) use failure::ServiceFailure;
pub(crate) use module::joined_log;
pub use rejection::Rejection;
pub use session::{ClientSession, MOCKED_OFFER};
pub use snapshot::{Snapshot, SnapshotReader, SnapshotWriter};
