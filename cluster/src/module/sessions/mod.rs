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

mod admin;
mod admission;
mod backups;
mod check;
mod egress;
mod fault;
mod ids;
mod ingress;
mod log_publisher;
mod node_request;
mod pending;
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
pub use fault::SessionFault;
pub(super) use ids::Entropy;
pub use ingress::Ingress;
pub use log_publisher::{LogPublisher, NotAppended, TermBeginning};
pub(super) use node_request::{NodeRequest, RequestKind};
pub use session::{ClusterSession, SessionState};
pub use settings::SessionSettings;
pub use table::{SessionRole, Sessions, Time};
