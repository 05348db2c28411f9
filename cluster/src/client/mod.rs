//! The cluster client, which opens a session with any Aeron cluster, finds the leader and follows
//! leader changes (08 §4).
//!
//! ```text
//!   Connect ──poll──► ClusterSession ── ingress: header + message ──► leader
//!                     ClusterSession ◄─ egress: responses, events ─── leader
//!                          │  if the leader is lost, waits for a new leader event and continues
//! ```
//!
//! Start with [`ClusterClient`]. It never blocks, so an agent can poll it in its duty cycle. It
//! takes credentials, a window and the reconnection as options. [`BlockingClient`]
//! wraps it in calls that wait. Both replace a [`ClusterSession`] that has ended.
//!
//! No client sends a request of unknown fate again, unless it is [asked to](ClusterClient::at_least_once).
//! A Taranis cluster tells it what became of the request, so that it is applied exactly once.
//!
//! A successful offer does not mean that the message is committed. A message that has no response
//! when the leader changes may be lost. An application that calls `offer` must resend the message itself,
//! unless the client [has a window](ClusterClient::with_window).
//!
//! A [query](BlockingClient::query) reads a service's state without writing to the log. A
//! [`Consumer`] reads its output stream.
//!
//! The layer [`connection`](crate::connection) adds a client that starts a media driver if none runs.

mod absence;
mod admin;
mod affiliation;
mod backlog;
mod blocking;
mod connect;
mod consumer;
mod context;
mod egress;
mod endpoints;
mod error;
mod event;
pub mod id_record;
pub mod local;
mod machine;
mod non_blocking;
mod pending_ingress;
mod poll_outcome;
mod protection;
mod queries;
mod session;
mod shutdown;
mod texts;
pub mod typed;
mod waiting;

pub use crate::consensus::{codecs::callers::CallerId, output::Cursor};
pub use admin::AdminResponse;
pub use blocking::BlockingClient;
pub use connect::Connect;
pub use connect::PROTOCOL_VERSION;
pub use consumer::Consumer;
pub(crate) use context::ENDPOINTS_VARIABLE;
pub use context::{ClusterContext, endpoints_from_env};
pub(crate) use context::{EGRESS_TERM_LENGTH, INGRESS};
pub use egress::Egress;
pub use endpoints::Endpoints;
pub(crate) use endpoints::following_name;
#[cfg(feature = "cli")]
pub(crate) use error::AWAITING_MEMBER;
pub use error::ClusterError;
pub(crate) use error::password_hint;
pub use event::{ClientEvent, Reconnection};
pub use non_blocking::ClusterClient;
pub use queries::{Level, Queries, QueryAnswer, QueryOptions};
pub use session::{ClusterSession, State};
pub(crate) use shutdown::Drain;
pub use shutdown::ShutdownHold;
