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
//! | Files | Contents |
//! |---|---|
//! | `agent`, `startup/` | The agent, and its startup |
//! | `member`, `election_state`, `perform`, `votes` | The duty cycle, the election, and the execution of its effects |
//! | `tasks/` | Effects that take more than one duty cycle, one per file |
//! | `component`, `components`, `events`, `control` | The interface of a component; their one list; how they inform each other |
//! | `member_list`, `files`, `faults`, `channels` | Resources that components and tasks share |
//! | `wake` | When the member needs a duty cycle, or a *slow tick*, which also does the housekeeping |
//! | `log/` | The log's streams, reading it, a follower's lag, and retention |
//! | `peers/` | The streams to other members and backups, and the cluster identity |
//! | `sessions/`, `reads/` | Clients: their sessions, messages and queries |
//! | `services/`, `timers/`, `service_messages/` | This node's services, and what they add to the log |
//! | `snapshot/` | Taking, loading and installing snapshots |
//! | `membership/`, `leadership/` | Changes of the members, and transfers of the leadership |
//! | `commands/` | The commands and queries of operators |
//! | `monitoring/` | Counters, problems and log messages |
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

mod agent;
pub(crate) mod channels;
mod commands;
mod component;
mod components;
mod context;
mod control;
mod election_state;
mod embedding;
mod error;
mod events;
mod faults;
mod files;
mod leadership;
mod log;
mod member;
mod member_list;
pub mod membership;
pub mod monitoring;
mod peers;
mod perform;
mod reads;
mod repair;
pub mod service_messages;
mod services;
mod sessions;
mod snapshot;
mod startup;
mod tasks;
#[cfg(test)]
mod tests;
pub mod timers;
mod votes;
mod wake;

pub use crate::storage::file_writer::WriteFailed;
pub(crate) use agent::ConsensusModule;
pub(crate) use agent::NEEDS_RESTART;
pub use commands::activation::{ACTIVATION_REFUSAL, toggle_of as activation_toggle};
pub(crate) use commands::node_control::NodeToggle;
pub use commands::outcome::{COMMAND_OUTCOME, CommandOutcome, VALIDATION_OUTCOME};
pub use context::ModuleContext;
pub use context::SERVICES_MAX;
pub(crate) use embedding::Embedding;
pub use error::ModuleError;
pub(crate) use startup::single_read::{NEEDS_CHECK, SingleRead};
pub(crate) use startup::stages::ModuleSetup;
pub(crate) use startup::{decision::Wanted, opening::Opening};

pub use files::ModuleFiles;
pub use leadership::{departure::Departure, transfer::toggle_of as transfer_toggle};
pub(crate) use membership::member_role::MemberRole;
pub(crate) use tasks::first_of_term;
