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
//! environment, which is either the operating system or a simulated host (`sim`).

mod added_sections;
mod admin;
mod aeron_forms;
mod agents;
mod archive_settings;
mod builder;
#[cfg(test)]
mod builder_tests;
mod channel_check;
mod cluster_section;
mod cluster_settings;
pub(crate) mod directories;
pub(crate) mod encryption;
pub(crate) mod environment;
mod error;
mod event_log;
mod flag;
mod invoked;
mod listeners;
mod metrics;
mod mtu;
mod origins;
mod process;
mod properties;
mod renamed;
mod resolvers;
mod run;
#[cfg(test)]
mod run_tests;
mod security;
mod session_capacity;
mod setters;
mod settings;
mod shared_driver;
mod stat;
mod supervisor;
mod toml_text;
mod tuning;
mod variables;

pub use crate::compat::node::*;
pub use crate::members::{BadMembers, Member, Members};
#[doc(hidden)]
pub use added_sections::added_section_rows;
pub use aeron_forms::IdleArgs;
pub use archive_settings::{ArchiveAccess, ArchiveSection};
pub use builder::NodeBuilder;
#[doc(hidden)]
pub use cluster_section::cluster_section_rows;
pub use cluster_settings::{ClusterSettings, MemberComponents, ModuleChoice, ServiceChoice};
pub(crate) use encryption::{encrypt_for_members, of_driver as encryption_of_driver};
pub use error::NodeError;
pub use flag::Flag;
pub use invoked::Invoked;
#[doc(hidden)]
pub use metrics::metrics_of;
pub use process::{Io, Process, ThreadingMode};
pub use properties::Properties;
#[doc(hidden)]
pub use renamed::with_current_names;
pub use run::{Running, needs_restart};
pub use settings::{NodeSettings, ProcessRole};
pub use stat::{StatView, show_counters};
pub use supervisor::{Supervisor, run_member};
#[expect(deprecated, reason = "existing callers must keep compiling")]
pub use variables::ignored_variables;
pub use variables::{UnusedVariable, unused_variables};

pub use crate::login::Credentials;

/// Items for the `taranis` command. They are not part of the API.
#[doc(hidden)]
pub mod __private {
    pub use super::{mtu::MtuCheck, process::HELPERS};
}
