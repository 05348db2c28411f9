//! Aeron Transport, Archive and Cluster in Rust: the one crate to depend on.
//!
//! | feature | module | what | read first |
//! |---|---|---|---|
//! | | [`client`], [`uri`] | publications, subscriptions and counters of any Aeron driver | [`client::SharedClient`] |
//! | `driver` | `driver`, `node` | a media driver, and other parts, in your process | `node::Parts` |
//! | `archive` | `archive` | the client of any Aeron archive | `archive::Archive` |
//! | `cluster` | `cluster` | services, and the client of any Aeron cluster; includes the two above | `cluster::ClusteredService` |
//! | `cli` | `command_line` | messages and exit statuses like those of the command `taranis`; brings `clap` | `command_line::Voice` |
//!
//! All but `cli` are on by default. A client alone, or with `archive`, builds nothing of the cluster; `driver` builds as much as `cluster`.
//!
//! The five programs below run as they stand. Aeron's variables (`AERON_DIR`, …) go over their settings.
//!
//! # Publish and subscribe
//!
//! `cargo run -p taranis --example publish_subscribe`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/publish_subscribe.rs"), "```")]
//!
//! # Record and replay
//!
//! `cargo run -p taranis --example record_replay`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/record_replay.rs"), "```")]
//!
//! # A clustered service
//!
//! `cargo run -p taranis --example service`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/service.rs"), "```")]
//!
//! # Its client
//!
//! `cargo run -p taranis --example client`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/client.rs"), "```")]
//!
//! # Consensus in your own loop
//!
//! `cargo run -p taranis --example own_loop`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/own_loop.rs"), "```")]
#![warn(missing_docs)]

#[cfg(feature = "cli")]
pub use taranis_cluster::command_line;
#[cfg(feature = "driver")]
pub use taranis_cluster::node;
pub use taranis_runtime::{
    self as runtime,
    clock::Now,
    config::{self, Bytes, Nanos},
    cycle::Stopping,
    halt::{Halt, HaltReason},
    idle::IdleStrategy,
    idmap::IdMap,
    invoker::Cycled,
    pin,
};
#[cfg(feature = "driver")]
pub use taranis_transport::driver;
pub use taranis_transport::{self as transport, client, security, uri};

/// Recording and replay: read [`Archive`](archive::Archive) first.
#[cfg(feature = "archive")]
pub mod archive {
    pub use taranis_archive::{
        client::*,
        codecs::{self, RecordingSignal, SourceLocation},
        context as storage,
        recorder::RecPos,
    };
}

/// Replicated services and their clients: read [`ClusteredService`](cluster::ClusteredService) and [`AeronCluster`](cluster::AeronCluster) first.
#[cfg(feature = "cluster")]
pub mod cluster {
    pub use taranis_cluster::{
        backup,
        client::*,
        codecs::{self, CloseReason, EventCode, log::NewLeadershipTermEvent},
        diverged,
        members::Members,
        module, operator, rules,
        service::*,
    };
}
