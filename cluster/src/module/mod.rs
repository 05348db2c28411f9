//! The consensus module: what makes a node a member of its cluster (09 §2–§13).
//!
//! ```text
//!   members ◄─ 108 ─► Peers ────────► election::step ──► effects ──► tasks ──► archive: record, replay, copy, cut
//!   clients ◄─ 101/102 ─► Sessions      ▲    │                        ├──────► log: publish, subscribe, replay
//!      │                                │    └── commit counter ──►   └──────► services: join this log (104)
//!      └──► log publication ──► archive: rec-pos ──► Recorded               services: acks (105)
//! ```
//!
//! Read [`ConsensusModule`] first, the agent, then `member`: what a turn does and how the effects of the election's core are performed. The core
//! decides everything that safety hangs on ([`crate::election`]); here is no decision, only streams, recordings and files.
//!
//! | file | what |
//! |---|---|
//! | `agent`, `start`, `lost_log` | the agent; its stages until it is a member; a node whose log is gone |
//! | `member`, `perform` | a running member's turn; its election's effects |
//! | `ladder_check` | whether the recording log's terms are those of the log |
//! | `node` | what tasks work on: the archive, the services, the log |
//! | `tasks/` | effects that take longer than a turn, one file each |
//! | `log`, `destinations` | the log as it is read, and what its events do; where a leader's goes |
//! | `sessions/`, `ingress` | clients; where they are heard |
//! | `toggles`, `control`, `snapshot/` | what operators want; what all members do at one place of the log; snapshots |
//! | `node_control`, `standby` | what operators want of one node; snapshots of standby nodes |
//! | `retention`, `healing/`, `backups` | how much of its past a member keeps; a member that lacks what its leader has purged; what others are told to copy |
//! | `purge_hold`, `orphans` | members for which a leader delays a purge; recordings of interrupted snapshots |
//! | `replication`, `copying`, `purging` | recordings that come from another archive, and that go |
//! | `termination`, `transfer`, `held_log` | the end of all members; a leader that hands over, perhaps because a service holds up its log |
//! | `asked`, `timers/`, `service_messages/` | what services ask of the log |
//! | `digests/` | whether they are the same on all members |
//! | `peers`, `services`, `acks`, `tools` | the other members, the services, Aeron's tools |
//! | `introductions` | the identity of the cluster, and messages of other clusters |
//! | `replays`, `unjoined`, `awaited` | what is kept for services that come late to a log; services that wait for one that is gone, or are waited for |
//! | `kept` | what services have asked for up to a snapshot's place, while one of them is still before it |
//! | `archive_link`, `orders` | the archive; what it was asked to start, which must end |
//! | `channels`, `counters`, `recording`, `files` | channels' parameters; counters; how far the log is recorded; the module's own files |
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

mod acks;
mod agent;
pub(crate) mod archive_link;
mod asked;
mod awaited;
mod backups;
mod category;
pub(crate) mod channels;
mod context;
mod control;
pub(crate) mod copying;
pub(crate) mod counters;
mod departure;
mod destinations;
mod digests;
mod error;
mod files;
mod healing;
mod held_log;
mod ingress;
mod introductions;
mod kept;
mod ladder_check;
mod lag;
mod log;
mod lost_log;
mod member;
mod node;
mod node_control;
mod notices;
mod order_outcome;
pub(crate) mod orders;
mod orphans;
mod peers;
mod perform;
mod purge_hold;
pub(crate) mod purging;
pub(crate) mod recording;
mod replays;
pub(crate) mod replication;
pub(crate) mod retention;
mod retry;
mod running_clock;
pub mod service_messages;
mod services;
pub mod sessions;
mod snapshot;
mod standby;
mod start;
mod tasks;
mod termination;
#[cfg(test)]
mod tests;
pub mod timers;
mod toggles;
mod tools;
mod transfer;
mod unjoined;
mod wake;

pub use crate::file_writer::WriteFailed;
pub(crate) use agent::BEGINS_ANEW;
pub use agent::ConsensusModule;
pub use context::ModuleContext;
pub(crate) use context::SERVICES_MAX;
pub(crate) use departure::Departure;
pub use error::ModuleError;
pub(crate) use error::is_loss_of_service;
pub use files::ModuleFiles;
pub(crate) use healing::{Offer, Told};
pub(crate) use node_control::NodeToggle;
pub(crate) use order_outcome::{ORDER_OUTCOME, OrderOutcome, VALIDATION_OUTCOME};
pub(crate) use tasks::first_of_term;
pub(crate) use transfer::toggle_of as transfer_toggle;
