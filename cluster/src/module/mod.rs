//! The consensus module, which runs the consensus protocol and manages client sessions for one
//! cluster member (09 §2–§13).
//!
//! ```text
//!   members ◄─ 108 ─► Peers ──► election step ──► effects ──► tasks
//!                                 ▲    │                        ├─► archive: record, replay,
//!              recorded position ─┘    └─► commit counter       │            replicate, truncate
//!                      ▲                                        ├─► log: publish, subscribe,
//!                   archive ◄── log publication                 │        replay
//!                                     ▲                         └─► services: join the log (104)
//!   clients ◄─ 101/102 ─► Sessions ───┘                             services: acks (105)
//! ```
//!
//! The numbers are the default stream ids. Start with `ConsensusModule`, the agent. Then read
//! `member`, which contains the duty cycle and drives the election, and `components`, which lists
//! everything else that it runs. The state machine in `crate::consensus::protocol` makes every
//! decision on which safety depends. This module manages the streams, recordings and files.
//!
//! # Layers
//!
//! Each part uses only those before it in this table, which a test enforces. Shared state is thus
//! below the components that act on it, and knows none of them.
//!
//! | Layer | Parts | Contents |
//! |---|---|---|
//! | Basics | `error`, `faults` | The errors, and the queue of those that are only reported |
//! | | `context`, `channels`, `membership` | The settings, and the channels that follow from them |
//! | | `wake` | When the member needs a duty cycle, or a *slow tick*, which also does the housekeeping |
//! | | `commands`, `monitoring` | Counters, problems and log messages |
//! | Shared state | `control`, `member_list` | The module's state and its activities; the members |
//! | | `sessions` | The clients' sessions, messages and queries |
//! | | `timers`, `service_messages`, `service_requests` | What services add to the log |
//! | | `repair`, `events` | What the repairs know; how components inform each other |
//! | | `peers` | The streams to other members, and the cluster identity |
//! | | `log`, `election_state` | The log's streams, and the election that observes them |
//! | | `services` | The streams to this node's services, and what they have reported |
//! | | `snapshot_content`, `install_note`, `files` | What the module stores |
//! | Components | `component` | The interface of a component, and the resources that it can borrow |
//! | | `components` | Every concern that has a part in the duty cycle, and their one list |
//! | Agent | `member` | The duty cycle, the execution of the election's effects, and statistics |
//! | | `embedding`, `departure` | What the application sees of its member; how a member stops |
//! | | `startup`, `agent` | The steps to a running member, and the agent |
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

mod agent;
pub(crate) mod channels;
mod commands;
mod component;
mod components;
mod context;
mod control;
mod departure;
mod election_state;
mod embedding;
mod error;
mod events;
mod faults;
mod files;
mod install_note;
mod log;
mod member;
mod member_list;
pub mod membership;
pub mod monitoring;
mod peers;
mod repair;
pub mod service_messages;
mod service_requests;
mod services;
mod sessions;
mod snapshot_content;
mod startup;
#[cfg(test)]
mod tests;
pub mod timers;
mod wake;

pub use crate::storage::file_writer::WriteFailed;
pub(crate) use agent::ConsensusModule;
pub(crate) use agent::NEEDS_RESTART;
pub use commands::outcome::{COMMAND_OUTCOME, CommandOutcome, VALIDATION_OUTCOME};
pub(crate) use commands::toggles::NodeToggle;
pub use components::commands::activation::{ACTIVATION_REFUSAL, toggle_of as activation_toggle};
pub use context::ModuleContext;
pub use context::SERVICES_MAX;
pub(crate) use embedding::Embedding;
pub use error::ModuleError;
pub(crate) use startup::single_read::{NEEDS_CHECK, SingleRead};
pub(crate) use startup::stages::ModuleSetup;
pub(crate) use startup::{decision::Wanted, opening::Opening};

pub use components::leadership::transfer::toggle_of as transfer_toggle;
pub use departure::Departure;
pub use files::ModuleFiles;
pub(crate) use log::scan::first_of_term;
pub(crate) use membership::member_role::MemberRole;
