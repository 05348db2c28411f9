//! Client sessions, which connect the ingress, the egress and the log (08 §1.3, §1.4; 09 §6).
//!
//! ```text
//!   ingress images ──► Ingress ──► Sessions ──► LogPublisher ──► log ──► followers' Sessions
//!                                    │  ▲
//!   client ◄── egress publications ──┘  └── slow tick, close requests, commits, elections
//! ```
//!
//! Start with [`Sessions`], the session table, which the consensus module's agent drives. It never
//! blocks and reads no clock: each call passes in what it needs, including the `Time`. Only the code
//! in this folder can change it. [`access`] lists what the rest of the module may ask of it.
//!
//! `Sessions` only dispatches to these parts, each of which has its own state:
//!
//! | File | Part |
//! |---|---|
//! | `session/` | One session, and the ingress image that it belongs to |
//! | `open/` | The sessions whose open event is in the log, and the leader's timeouts and closes |
//! | `ingress/` | The ingress subscriptions, and the sessions and connect requests of each ingress image |
//! | `pending/` | Connect requests, their authentication and their session ids |
//! | `answers` | Redirects and rejections |
//! | `admin`, `backups` | Admin requests of clients; requests of backup and standby nodes |
//! | `queries` | The queries that have arrived, and their refusal |
//! | `packer` | Appending clients' requests, several in one entry |
//! | `callers/` | The clients that use exactly-once requests |
//! | `transfer` | The messages to clients during a leadership transfer |
//! | `messenger` | What all parts need to send an event or to report an error |

pub(super) mod access;
mod admin;
mod answers;
mod backups;
mod callers;
mod dispatch;
mod egress;
mod fault;
pub(super) mod ingress;
pub(super) mod limits;
mod log_publisher;
mod messenger;
mod open;
mod packer;
mod pending;
mod queries;
mod requests;

mod session;
mod table;
mod transfer;

#[cfg(test)]
mod tests;

pub(crate) use backups::node_request::{NodeRequest, RequestKind};
pub(crate) use callers::Binder;
pub(crate) use fault::SessionFault;
pub(crate) use ingress::Ingress;
pub(crate) use log_publisher::{LastMessage, LogPublisher, NotAppended, TermBeginning};
pub(crate) use pending::ids::Entropy;
pub(crate) use queries::Batch;
pub(crate) use session::SessionState;
pub(crate) use table::{SessionRole, Sessions, Time};
