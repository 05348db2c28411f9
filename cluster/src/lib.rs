//! An implementation of Aeron Cluster. It makes a service fault tolerant by having every member of
//! a cluster apply the same replicated log.
//!
//! **This crate is not for users, and changes freely in any release.** Applications depend on the crate `taranis`.
//!
//! ```text
//!   client ══ ingress ══► module ══ log ══╦══► archive, which writes it to disk
//!     ║                     │             ╠══► other members, which report their recorded position
//!     ║                     │             ╚══► service, up to the quorum's commit position
//!     ║                     ▼                     ║
//!     ║      protocol, quorum, rules: the         ║
//!     ║      core, without clock, socket or file  ║
//!     ╚◄═════════════════ egress ═════════════════╝
//! ```
//!
//! In the diagram, "module" is the consensus module. The folders are layers, and each uses only
//! those that stand before it in this table:
//!
//! | Folder | Purpose |
//! |---|---|
//! | `consensus` | The protocol's messages and state machines, without I/O. |
//! | `storage` | The files in a node's cluster directory. |
//! | `timings` | The slowest recent events and the stages of commits, in shared memory. |
//! | `archive_ops` | Records, copies and deletes through the local archive. |
//! | `client` | Opens sessions with a cluster. |
//! | `service` | Feeds the committed log to a service. |
//! | `module` | The consensus module, which runs the protocol on real streams and files. |
//! | `backup` | Copies a running cluster. Members can be started from the copy. |
//! | `admin` | Inspects and commands a member, for a caller on its machine or for the remote tool. |
//! | `node` | Runs a driver, an archive, a consensus module and services as agents of one process: on their own threads, in the caller's loop, or on a simulated machine. |
//! | `connection` | The media driver that a client or a tool runs in its own process, and the client that starts one if none runs. |
//! | `replay` | Reads a recorded log, and runs a service over it. |
//! | `testing` | The test kit for users' services. |
//! | `program` | The `main` of a program that runs a member. It needs the feature `main`. |
//! | `demo` | `taranis demo`, and the auction service. |
//! | `cli` | The command `taranis`. |
//!
//! The demo and the subcommands need the feature `cli`, which no application enables. The simulator and
//! the model test are the crate `taranis-sim`, in `sim/`.
//!
//! An application implements [`ClusteredService`](service::ClusteredService), so start there. The
//! function [`node::run_member`] runs the service as a cluster member, and [`client`] connects to
//! the cluster. To study the consensus protocol, read `rules`, `protocol` and `term_history` in
//! [`consensus`], and then [`module`].
//!
//! ```no_run
//! use taranis_cluster::{
//!     node::{NodeSettings, run_member},
//!     service::{ClientSession, Cluster, ClusteredService, ServiceError},
//! };
//! use taranis_runtime::config::system_environment;
//!
//! /// Tells each client how many messages there were.
//! struct Count(u64);
//!
//! impl ClusteredService for Count {
//!     fn on_session_message(
//!         &mut self,
//!         cluster: &mut Cluster<'_>,
//!         session: Option<ClientSession>,
//!         _timestamp: i64,
//!         _message: &[u8],
//!     ) -> Result<(), ServiceError> {
//!         self.0 += 1;
//!         if let Some(client) = session {
//!             client.send(cluster, &self.0.to_le_bytes())?;
//!         }
//!         Ok(())
//!     }
//! }
//!
//! // `taranis node --print-config` prints such a file.
//! let settings = NodeSettings::load(&["node.toml".into()], system_environment, &[])?;
//! run_member(&settings, || Count(0))?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The crate `taranis` has complete example programs. `src/demo/auction` is the service that is built
//! into the `taranis` command.
#![forbid(unsafe_code)]

pub mod admin;
pub mod archive_ops;
pub mod backup;
pub mod cli;
pub mod client;
pub mod connection;
pub mod consensus;
#[cfg(feature = "cli")]
pub mod demo;
pub mod module;
pub mod node;
#[cfg(feature = "main")]
pub mod program;
pub mod replay;
pub mod service;
pub mod storage;
#[cfg(test)]
mod test_driver;
pub mod testing;
pub mod timings;

/// The `tracing` target for events that are not errors but that an operator should see, such as a
/// change of leader, a wait for another member, or a retry. Its events have the level `info`.
pub(crate) const NOTICE: &str = "taranis_cluster::notice";
