//! An implementation of Aeron Cluster. It makes a service fault tolerant by having every member of
//! a cluster apply the same replicated log.
//!
//! ```text
//!   client ══ ingress ══► module ══ log ══╦══► archive, which writes it to disk
//!     ║                     │             ╠══► other members, which report their recorded position
//!     ║                     │             ╚══► service, up to the quorum's commit position
//!     ║                     ▼                     ║
//!     ║      election, quorum, rules: the         ║
//!     ║      core, without clock, socket or file  ║
//!     ╚◄═════════════════ egress ═════════════════╝
//! ```
//!
//! In the diagram, "module" is the consensus module. These Rust modules assemble the components:
//!
//! | Module | Purpose |
//! |---|---|
//! | `node` | Runs a driver, an archive, a consensus module and services as agents of one process, on their own threads or in the caller's loop. |
//! | `backup` | Copies a running cluster, using its own driver and archive. Members can be started from the copy. |
//! | `testing` | Tests an application's service on three simulated members. |
//! | `demo` | Runs three nodes as processes, kills one, and verifies that nothing was lost. |
//! | `sim` | Does the same on one thread in virtual time. A seed determines the run, so a failure can be reproduced. |
//! | `model_test` | Tests the consensus core alone against a randomised model, which finds the cases where Aeron's rules lose data. |
//!
//! An application implements [`ClusteredService`](service::ClusteredService), so start there. The
//! function [`node::run_member`] runs the service as a cluster member, and [`client`] connects to
//! the cluster. To study the consensus protocol, read [`rules`], then `election`,
//! `term_history` and [`module`].
//!
//! ```no_run
//! use std::time::Duration;
//!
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
//!             client.offer_within(cluster, Duration::from_secs(1), &self.0.to_le_bytes())?;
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
//! The crate `taranis` has complete example programs. `src/auction` is the service that is built
//! into the `taranis` command.
#![forbid(unsafe_code)]

// Internal modules are hidden from the documentation. They stay visible to Clippy, because the lint
// `missing_docs` skips hidden items.
#[cfg_attr(not(clippy), doc(hidden))]
pub mod admin;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod auction;
pub mod backup;
mod buffer_pool;
pub mod client;
pub mod codecs;
pub mod command_line;
mod compat;
mod cycle_time;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod demo;
pub mod diverged;
mod dropped;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod election;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod evidence;
mod exactly_once;
mod file_writer;
mod identity;
mod login;
pub mod mark;
pub mod members;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod model_test;
pub mod module;
pub mod node;
mod node_state;
pub mod operator;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod proposed;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod quorum;
mod read_index;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod recorded;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod recording_log;
mod roster;
pub mod rules;
mod secret_ids;
pub mod service;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod sim;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod snapshot;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod term_history;
#[cfg(test)]
mod test_driver;
pub mod testing;
mod time_unit;

pub use compat::root::*;

/// The `tracing` target for events that are not errors but that an operator should see, such as a
/// change of leader, a wait for another member, or a retry. Its events have the level `info`.
pub const NOTICE: &str = "taranis_cluster::notice";

/// Items for the `taranis` command. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::{
        node::encryption::check_driver_against_variables,
        secret_ids::{SECRET_SESSION_IDS, hide_session_ids},
    };
}
