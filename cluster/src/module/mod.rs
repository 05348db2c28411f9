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
//! The numbers are the default stream ids. Start with [`ConsensusModule`], the agent. Then read
//! `member`, which contains the duty cycle and drives the election, and `components`, which lists
//! everything else that it runs. The state machine in `crate::election` makes every decision on
//! which safety depends. This module manages the streams, recordings and files.
//!
//! | File | Contents |
//! |---|---|
//! | `agent`, `start`, `lost_log` | The agent; its startup stages; recovery from a lost log |
//! | `member`, `perform`, `votes` | The duty cycle of a running member; execution of the election's effects |
//! | `component`, `components`, `events`, `control` | The interface of a component; their one list; how they inform each other |
//! | `election_state`, `wake`, `running_clock` | When the election needs a tick; when the member needs a duty cycle; its clock |
//! | `term_history_check` | The check of the term history against the log |
//! | `node` | The resources that tasks use: the archive, the services and the log |
//! | `tasks/` | Effects that take more than one duty cycle, one per file |
//! | `log`, `log_reader`, `destinations` | Reading the log and applying its events; the destinations of the leader's log |
//! | `sessions/`, `clients`, `ingress` | Client sessions; their housekeeping; the ingress subscriptions |
//! | `toggles`, `snapshot/` | Admin commands and the actions that all members perform at one log position; snapshots |
//! | `node_control`, `standby` | Admin commands for one node; snapshots from standby nodes |
//! | `retention`, `snapshot_install/`, `backups` | Log and snapshot retention; snapshot install; responses to backup queries |
//! | `purge_hold`, `orphans` | Members for which a leader delays a purge; recordings of interrupted snapshots |
//! | `garbage/` | The durable list of recordings that are to be deleted |
//! | `replication`, `copying`, `purging` | Copying recordings from another archive, and deleting recordings |
//! | `termination`, `transfer`, `succession`, `held_log` | Cluster shutdown; leadership transfer, on the leader and on its successor; transfer because a service blocks the log |
//! | `service_requests`, `service_appends`, `service_closings`, `timers/`, `service_messages/` | Timers, messages and session closes that services add to the log |
//! | `digests/` | Detection of services that diverge between members |
//! | `reads/` | Queries, which are answered without a write to the log |
//! | `statistics` | The counters for monitoring: heartbeat, lag, snapshot age and commit latency |
//! | `peers`, `peer_messages`, `services`, `acks`, `tools` | Communication with other members, services and Aeron's tools |
//! | `connections`, `service_watch`, `lag` | Upkeep of the streams to other members; liveness of services; a follower's lag |
//! | `introductions`, `identity_filter` | The cluster identity, and filtering of messages from other clusters |
//! | `roster`, `change_requests` | Membership changes: the roster, and operators' requests |
//! | `replays`, `unjoined`, `awaited` | Replays kept for late services; services that wait for a closed log; reports of long waits |
//! | `snapshot_requests` | Timers and service messages as of a snapshot position that a service has not reached |
//! | `archive_link`, `orders` | The archive control session; archive operations that must be stopped again |
//! | `channels`, `counters`, `recording`, `files` | Channel URIs; counters; the recorded log position; the module's files |
#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

mod acks;
mod agent;
mod alarm;
pub(crate) mod archive_link;
mod awaited;
mod backups;
mod category;
mod change_requests;
pub(crate) mod channels;
mod clients;
mod cluster_clock;
mod commit_watch;
mod component;
mod components;
mod connections;
mod context;
mod control;
pub(crate) mod copying;
pub(crate) mod counters;
mod departure;
mod destinations;
mod digests;
mod duplicates;
mod election_state;
mod error;
mod events;
mod files;
pub(crate) mod garbage;
mod held_log;
mod identity_filter;
mod ingress;
mod introductions;
mod lag;
mod log;
mod log_positions;
mod log_reader;
mod lost_log;
mod member;
mod member_role;
mod node;
mod node_control;
mod notices;
mod order_outcome;
pub(crate) mod orders;
mod orphans;
mod peer_messages;
mod peers;
mod perform;
pub(crate) mod problem;
mod purge_hold;
mod purging;
mod reads;
pub(crate) mod recording;
mod replays;
pub(crate) mod replication;
pub(crate) mod retention;
mod retry;
mod roster;
mod running_clock;
mod service_appends;
mod service_closings;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod service_messages;
mod service_requests;
mod service_watch;
mod services;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod sessions;
mod slot;
mod snapshot;
mod snapshot_ages;
mod snapshot_install;
mod snapshot_requests;
mod standby;
mod start;
pub(crate) mod statistics;
mod succession;
mod tail_probe;
mod tasks;
mod term_history_check;
mod termination;
#[cfg(test)]
mod tests;
#[cfg_attr(not(clippy), doc(hidden))]
pub mod timers;
mod toggles;
mod tools;
mod transfer;
mod unjoined;
mod votes;
mod wake;

pub use crate::file_writer::WriteFailed;
pub use agent::ConsensusModule;
pub(crate) use agent::NEEDS_RESTART;
pub use context::ModuleContext;
pub(crate) use context::SERVICES_MAX;
pub(crate) use departure::Departure;
pub use error::ModuleError;
pub(crate) use error::is_loss_of_service;
pub use files::ModuleFiles;
pub(crate) use member_role::MemberRole;
pub(crate) use node_control::NodeToggle;
pub(crate) use order_outcome::{ORDER_OUTCOME, OrderOutcome, VALIDATION_OUTCOME};
pub(crate) use snapshot_install::{BackupInfo, Offer};
pub(crate) use tasks::first_of_term;
pub(crate) use transfer::toggle_of as transfer_toggle;
