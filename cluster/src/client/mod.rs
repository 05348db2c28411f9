//! The cluster client, which opens a session with any Aeron cluster, finds the leader and follows
//! leader changes (08 §4).
//!
//! ```text
//!   Connect ──poll──► ClusterSession ── ingress: header + message ──► leader
//!                     ClusterSession ◄─ egress: responses, events ─── leader
//!                          │  if the leader is lost, waits for a new leader event and continues
//! ```
//!
//! Start with [`ClusterSession`]. It never blocks, so an agent can poll it in its duty cycle.
//! [`AeronCluster`] is a blocking wrapper around it. A session that has ended stays closed, unless
//! the client is an exactly-once client, which opens a new one. [`Reconnector`] and its blocking
//! form [`ReconnectingCluster`] always open a new one.
//!
//! A successful offer does not mean that the message is committed. A message that has no response
//! when the leader changes may be lost. [`AeronCluster::request`] and [`Requester`] resend such a
//! message automatically. An application that calls `offer` must resend it itself, except after a
//! leadership transfer with [`ClusterContext::carry_over`] set.
//!
//! [`AeronCluster::query`] and [`Querier`] read a service's state without writing to the log.
//!
//! A resent request may be applied twice. [`Requester::exactly_once`] prevents that.

mod admin;
mod cluster;
mod connect;
mod context;
mod egress;
mod endpoints;
mod error;
mod event;
mod exact_requests;
mod pending_ingress;
mod poll_outcome;
mod queries;
mod reconnecting;
mod reconnector;
mod reopening;
mod requester;
mod session;
mod unreported;

pub use admin::AdminResponse;
pub use cluster::AeronCluster;
pub use connect::Connect;
pub(crate) use connect::PROTOCOL_VERSION;
pub use context::ClusterContext;
pub use egress::Egress;
pub use endpoints::Endpoints;
pub use error::ClusterError;
pub use event::{ClientEvent, Reconnection};
pub use queries::{Level, Querier, Queries, QueryAnswer, QueryOptions};
pub use reconnecting::ReconnectingCluster;
pub use reconnector::Reconnector;
pub use requester::Requester;
pub use session::{ClusterSession, State};
