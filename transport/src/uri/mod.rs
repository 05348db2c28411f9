//! Channel URIs, which specify a stream's transport, addresses and options (04 §1, 05 §5, 03 §6.1).
//!
//! ```text
//!   text ──► ChannelUri ──┬─► PublicationParams, SubscriptionParams (defaults applied)
//!            (grammar)    ├─► UdpNames ──► caller resolves hostnames ──► UdpChannel
//!                         └─► individual typed parameters (params)
//!   ChannelUriBuilder ──► ChannelUri ──► text
//! ```
//!
//! Read [`ChannelUri`] first. This module does no I/O. It does not resolve hostnames, list
//! interfaces or open sockets, so the caller passes in addresses and interfaces as values.
//!
//! It accepts the URIs that Aeron's drivers accept, except for those that they accept by accident:
//! a different key with the same prefix, trailing text after a number, or an empty last value.
//! These are rejected with an error that gives the rule, the value and its location.

#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::expect_used,
    clippy::panic
)]

mod address;
mod builder;
mod canonical;
mod edit;
mod error;
mod flow_control;
mod grammar;
mod interface;
pub mod keys;
mod params;
pub(crate) mod protection;
mod publication;
pub mod quantity;
mod rules;
mod subscription;

pub use address::{Host, HostPort, Scope, multicast_control_address, replace_port_with_wildcard};
pub use builder::ChannelUriBuilder;
pub use canonical::{CanonicalSuffixes, ChannelKind, ChannelRole, Resolved, UdpChannel, UdpNames};
pub use error::UriError;
pub use flow_control::{FlowControl, GroupOptions};
pub use grammar::{ChannelUri, MAX_URI_LENGTH, Media, Remark, SPY_PREFIX};
pub use interface::{InterfaceAddress, InterfaceQuery, InterfaceSpec, LocalInterface, Wanted};
pub use params::{
    CongestionControl, ControlMode, Inferable, ResponseCorrelation, SessionId, TimestampOffset,
};
pub use protection::{response_channel, without_protection};
pub use publication::{
    InitialPosition, PublicationDefaults, PublicationParams, Setting, TaggedPublication,
    UntetheredTimeouts,
};
pub(crate) use rules::check_stream_id;
pub use rules::{
    check_destination, check_original_publication, check_publication, check_security,
    check_send_destination, check_subscription,
};
pub use subscription::{SubscriptionDefaults, SubscriptionParams};
