//! Aeron Transport, Archive and Cluster in Rust. This is the only crate that an application needs
//! to depend on.
//!
//! | Feature | Module | Contents | Start with |
//! |---|---|---|---|
//! | | [`client`], [`uri`] | Publications, subscriptions and counters, for any Aeron media driver | [`client::SharedClient`] |
//! | `driver` | `driver`, `node` | A media driver and other components, embedded in your process | `node::NodeBuilder` |
//! | `archive` | `archive` | A client for any Aeron archive | `archive::Archive` |
//! | `cluster` | `cluster` | Clustered services, and a client for any Aeron cluster. Enables `driver` and `archive`. | `cluster::ClusteredService` |
//! | `cluster` | `testing` | A test kit for your service | `testing::ServiceTest` |
//! | `cluster` | `replay` | Runs your service over a recorded log, without a cluster | `replay::RecordedLog` |
//! | `typed` | `typed` | Services and clients with your own types in place of bytes. Encoding, snapshots and digests follow from them. | `typed::Service` |
//! | `main` | | The whole command line of a member | `Program` |
//! | `cli` | `command_line` | Messages and exit statuses in the style of the `taranis` command. Depends on `clap`. | `command_line::CliOutput` |
//!
//! All features except `typed`, `main` and `cli` are enabled by default. With no features, or with only `archive`, none
//! of the cluster code is compiled. The `driver` feature compiles as much code as `cluster` does.
//!
//! The five programs below are complete and run without changes. Aeron's environment variables,
//! such as `AERON_DIR`, override their settings.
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
//! # A cluster client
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

#[cfg(feature = "typed")]
pub mod typed;

#[cfg(feature = "main")]
pub use taranis_cluster::Program;
#[cfg(feature = "cli")]
pub use taranis_cluster::command_line;
#[cfg(feature = "driver")]
pub use taranis_cluster::node;
#[cfg(feature = "cluster")]
pub use taranis_cluster::{replay, testing};
#[doc(hidden)]
pub use taranis_runtime::invoker::Cycled;
pub use taranis_runtime::{
    self as runtime,
    clock::Now,
    config::{self, Bytes, Nanos},
    cycle::Stopping,
    halt::{Halt, HaltReason},
    idle::IdleStrategy,
    idmap::IdMap,
    invoker::CycleStatus,
    pin, scheduler,
};
#[cfg(feature = "driver")]
pub use taranis_transport::driver;
pub use taranis_transport::{self as transport, client, security, uri};

/// Recording and replay of streams. Start with [`Archive`](archive::Archive).
#[cfg(feature = "archive")]
pub mod archive {
    #[doc(hidden)]
    pub use taranis_archive::codecs;
    pub use taranis_archive::{
        client::*,
        codecs::{ControlResponseCode, RecordingDescriptor, RecordingSignal, SourceLocation},
        context as storage,
        recorder::RecPos,
    };
}

/// Replicated services and their clients. Start with
/// [`ClusteredService`](cluster::ClusteredService) and
/// [`BlockingClient`](cluster::BlockingClient).
#[cfg(feature = "cluster")]
pub mod cluster {
    #[doc(hidden)]
    pub use taranis_cluster::codecs;
    pub use taranis_cluster::{
        backup,
        client::*,
        codecs::{
            AdminResponseCode, CloseReason, ClusterTimeUnit, EventCode, log::NewLeadershipTermEvent,
        },
        connection::*,
        diverged,
        members::Members,
        module, operator, rules,
        service::*,
    };
}
