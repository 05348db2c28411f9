//! Building and running a process from settings: its components, their threads, and its shutdown.
//!
//! ```text
//!   defaults < files < environment < flags
//!        │
//!        ▼
//!   NodeSettings ──► NodeBuilder (role, agent) ──layout──┬─► threads ──► Running
//!                                                        └─► the caller's loop ──► Invoked
//!
//!   SIGTERM, SIGINT, a client's request, a fault ──► Halt ──► orderly shutdown of either
//! ```
//!
//! Start with [`NodeSettings`] and [`run_member`], which runs a member until it is told to stop.
//! For other nodes, read [`Supervisor`] and the builder, [`NodeBuilder`]. [`NodeBuilder::run`]
//! runs all agents on threads that it starts, while [`NodeBuilder::invoke`] leaves some of them to
//! be driven by the caller's loop. The components reach the outside world only through an
//! environment, which is either the operating system or a simulated host (`simulated`).

mod admin;
mod agents;
mod application;
mod builder;
#[cfg(test)]
mod builder_tests;
pub mod checks;
pub(crate) mod directories;
pub mod encryption;
pub mod environment;
mod error;
mod event_log;
pub mod founding;
pub mod invoked;
mod launch;
pub mod low_latency;
pub mod metrics;
mod resolvers;
mod run;
#[cfg(test)]
mod run_tests;
pub(crate) mod secret_ids;
mod security;
pub mod settings;
pub mod simulated;
pub mod stopped_member;
mod supervisor;
mod wakers;

pub use crate::consensus::members::{BadMembers, Member, Members};
pub(crate) use agents::{archive_client, client_context};
pub use application::{AgentThread, MemberStatus};
pub use builder::NodeBuilder;
pub(crate) use encryption::{encrypt_for_members, of_driver as encryption_of_driver};
pub use error::NodeError;
pub use invoked::{Invoked, io_work};
pub use metrics::metrics_of;
pub(crate) use run::needs_restart;
pub use run::{Running, off_pinned_cores};
pub use settings::aeron_forms::IdleArgs;
pub use settings::archive::{ArchiveAccess, ArchiveSection};
pub use settings::cluster::{ClusterSettings, MemberComponents, ModuleChoice, ServiceChoice};
pub use settings::flag::Flag;
pub use settings::process::{Io, Process};
pub use settings::sections::section_rows;
pub use settings::threading_mode::ThreadingMode;
pub use settings::variables::{UnusedVariable, unused_variables};
pub use settings::{NodeSettings, ProcessRole};
pub use stopped_member::StoppedMember;
pub use supervisor::{Supervisor, run_member};

pub use crate::archive_ops::login::Credentials;
