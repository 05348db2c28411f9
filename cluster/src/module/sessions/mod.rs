//! Client sessions, which connect the ingress, the egress and the log (08 §1.3, §1.4; 09 §6).
//!
//! ```text
//!   ingress images ──► Ingress ──► Sessions ──► LogPublisher ──► log ──► followers' Sessions
//!                                    │  ▲
//!   client ◄── egress publications ──┘  └── slow tick, close requests, commits, elections
//! ```
//!
//! Start with [`Sessions`], the session table, which the consensus module's agent drives. It never
//! blocks and reads no clock: each call passes in what it needs, including the [`Time`].
//!
//! `Sessions` only dispatches to these parts, each of which has its own state:
//!
//! | File | Part |
//! |---|---|
//! | `open`, `uncommitted` | The sessions whose open event is in the log |
//! | `image_index` | The sessions and connect requests of each ingress image |
//! | `check` | The leader's timeouts, closes and unsent events |
//! | `pending`, `admission`, `ids` | Connect requests, their authentication and their session ids |
//! | `answers` | Redirects and rejections |
//! | `admin`, `backups` | Admin requests of clients; requests of backup and standby nodes |
//! | `queries` | The queries that have arrived, and their refusal |
//! | `callers/` | The clients that use exactly-once requests |
//! | `transfer` | The messages to clients during a leadership transfer |
//! | `member_streams` | The streams that a response channel must not name |
//! | `messenger` | What all parts need to send an event or to report an error |

mod admin;
mod admission;
mod answers;
mod backups;
mod callers;
mod check;
mod dispatch;
mod egress;
mod fault;
mod ids;
mod image_index;
mod ingress;
mod log_publisher;
mod member_streams;
mod messenger;
mod node_request;
mod open;
mod pending;
mod queries;
mod requests;
mod resumption;
mod session;
mod settings;
mod table;
mod transfer;
mod uncommitted;

#[cfg(test)]
mod tests;

pub use crate::compat::sessions::*;
pub(super) use callers::CallerBinding;
pub use fault::SessionFault;
pub(super) use ids::Entropy;
pub use ingress::Ingress;
pub use log_publisher::{LogPublisher, NotAppended, TermBeginning};
pub(super) use node_request::{NodeRequest, RequestKind};
pub(super) use queries::{Batch, Intake, refuse_queries, review_early_queries};
pub use session::{ClusterSession, SessionState};
pub use settings::SessionSettings;
pub use table::{SessionRole, Sessions, Time};
