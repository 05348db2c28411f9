//! Aeron Cluster: a service that survives its machines, because all members of a cluster apply the same log.
//!
//! ```text
//!   client ══ ingress ══► module ══ log ══╦══► archive: on disk
//!     ║                     │             ╠══► the other members' modules, which say how far they have it on disk
//!     ║                     │             ╚══► service, as far as a majority has it: the commit position
//!     ║                     ▼                     ║
//!     ║      election, quorum, rules: the         ║
//!     ║      core, without clock, socket or file  ║
//!     ╚◄═════════════════ egress ═════════════════╝
//!
//!   node    driver, archive, module and service as agents of one process, on threads or in a loop of the caller's
//!   backup  driver, archive and who copies a running cluster: members start from what it has
//!   demo    three nodes as processes: kills one, and verifies that nothing was lost
//!   sim     three nodes on one thread in virtual time, from a seed: the same, and a failing seed tells its story again
//!   walk    members of the core alone, in a model world that finds what Aeron's rules lose
//! ```
//!
//! An application is a [`ClusteredService`](service::ClusteredService): read that first. [`node::Parts`] makes a member of it, and
//! [`client`] talks to it. Whoever comes for the consensus begins with [`rules`], then [`election`], [`term_ladder`] and [`module`].
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use taranis_cluster::{
//!     node::{NodeSettings, Parts},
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
//!             client.offer_within(cluster, Duration::from_secs(1), &self.0.to_le_bytes())?;
//!         }
//!         Ok(())
//!     }
//! }
//!
//! // `taranis node --print-config` prints such a file.
//! let settings = NodeSettings::load(&["node.toml".into()], system_environment, &[])?;
//! let mut parts = Parts::new()?;
//! parts.add_driver(&settings)?;
//! parts.add_archive(&settings)?;
//! parts.add_member(&settings, Some(Box::new(Count(0))))?;
//! parts.run(&settings.process)?.wait()?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! `examples/dictionary` is a whole program, with its client; `examples/auction` is the service that the command `taranis` has.
#![forbid(unsafe_code)]

mod adding;
pub mod backup;
pub mod client;
pub mod codecs;
pub mod command_line;
mod cycle_time;
pub mod demo;
pub mod diverged;
mod dropped;
pub mod election;
pub mod evidence;
mod file_writer;
mod identity;
mod login;
pub mod mark;
pub mod members;
pub mod module;
pub mod node;
mod node_state;
pub mod operator;
pub mod proposed;
pub mod quorum;
pub mod recorded;
pub mod recording_log;
pub mod rules;
pub mod service;
pub mod sim;
pub mod snapshot;
pub mod term_ladder;
#[cfg(test)]
mod test_driver;
mod time_unit;
pub mod walk;

/// The `tracing` target of what an operator must know although nothing is wrong: who leads, who is waited for, what is tried again.
/// Its events have the level `info`.
pub const NOTICE: &str = "taranis_cluster::notice";
