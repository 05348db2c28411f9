//! A backup of a running cluster, ours or Aeron's: its snapshots and its log, from which a member starts (09 §18).
//!
//! ```text
//!   any member ◄── BackupQuery, BackupResponse ──► Sources ──► what there is: a snapshot, and the log
//!   its archive ══ the snapshot's recordings ════════════════► own archive: copies
//!               ══ the log as far as it is committed, live ══► own archive: one recording that grows ──► Live: its terms
//!                                                              recording.log names what is whole, and nothing else
//! ```
//!
//! Read [`ClusterBackup`] first, the agent. It never waits: each step is a state that is polled once a turn. Whatever ends a step leaves what was whole before, and
//! a process that dies in the middle finds that again.
//!
//! | file | what |
//! |---|---|
//! | `agent`, `start` | the agent; its streams, until they are there |
//! | `running` | what it does by turns: ask, copy, follow, name |
//! | `sources`, `told` | who is asked; what to make of the answer |
//! | `live` | the log that grows |
//! | `context`, `counters`, `error` | settings; what tools see; what goes wrong |

mod agent;
mod context;
mod counters;
mod error;
mod identity;
mod live;
mod running;
mod sources;
mod start;
mod told;

pub use agent::ClusterBackup;
pub use context::{BackupContext, ReplayStart, SourceType};
pub(crate) use counters::BackupState;
pub use error::BackupError;
