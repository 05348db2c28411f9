//! Clients' sessions: everything between ingress, egress and the log (08 §1.3, §1.4; 09 §6).
//!
//! ```text
//!   ingress images ──► Ingress ──► Sessions ──► LogPublisher ──► the log ──► followers: Sessions::on_session_…
//!                                    │  ▲
//!   client ◄── egress publications ──┘  └── the module's slow tick, services' close requests, commits, elections
//! ```
//!
//! [`Sessions`] is the table, driven by the consensus module's agent: it reads no clock, waits for nothing and takes what it
//! needs in each call ([`Time`]). Read it first.

mod admin;
mod admission;
mod backups;
mod check;
mod egress;
mod fault;
mod ids;
mod ingress;
mod log_publisher;
mod pending;
mod question;
mod requests;
mod session;
mod settings;
mod table;
mod transfer;
mod uncommitted;

#[cfg(test)]
mod tests;

pub use fault::SessionFault;
pub(super) use ids::Entropy;
pub use ingress::Ingress;
pub use log_publisher::{LogPublisher, NotAppended, TermBeginning};
pub(super) use question::{Question, Wish};
pub use session::{ClusterSession, SessionState};
pub use settings::SessionSettings;
pub use table::{Post, Sessions, Time};
