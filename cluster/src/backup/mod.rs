//! Cluster backup, which copies the snapshots and the log of a running Taranis or Aeron cluster. A
//! member can be started from the copy (09 §18).
//!
//! ```text
//!   any member ◄── BackupQuery, BackupResponse ──► Sources: finds the snapshot and log to copy
//!   its archive ══ snapshot recordings ══════════► local archive: copies
//!               ══ committed log, live ══════════► local archive: one growing recording
//!                                                    └─► Live: finds the leadership terms
//! ```
//!
//! Start reading at the agent, `ClusterBackup`. It never blocks: each step is a state that is
//! polled once per duty cycle. `recording.log` lists only snapshots that have been copied
//! completely and terms whose first event has been recorded. A failed step or a crash therefore
//! leaves the earlier copy usable, and a restarted process resumes from it. Only retention deletes
//! what has been listed.
//!
//! | Module | Contents |
//! |---|---|
//! | `agent`, `start` | The agent, and its startup sequence |
//! | `running` | The main state machine: query, follow the log, copy a snapshot |
//! | `sources`, `response` | Backup queries to members, and validation of their responses |
//! | `retrieval`, `output` | The copy of a snapshot, and of the output streams before it |
//! | `live` | The live copy of the log |
//! | `seam`, `continuity` | The check that a member's log continues that copy, and its results |
//! | `stored`, `former` | The recording log and retention, and the copies from before a missed purge |
//! | `watch` | The comparison of that copy with what the members have committed |
//! | `identity` | The check that responses come from the same cluster |
//! | `known_members` | The members that the node has learned of |
//! | `context`, `counters`, `error` | Settings, counters and errors |

mod agent;
mod context;
mod continuity;
mod counters;
mod error;
pub mod former;
mod identity;
pub(crate) mod known_members;
mod live;
mod output;
mod response;
mod retrieval;
mod running;
mod schedule;
mod seam;
mod sources;
mod start;
mod stored;
mod watch;

pub(crate) use agent::ClusterBackup;
pub use context::{BackupContext, ReplayStart, SourceType};
pub(crate) use counters::{BACKUP_DIVERGED, BACKUP_LAG, BackupState};
pub use error::BackupError;
pub(crate) use start::Contexts;
