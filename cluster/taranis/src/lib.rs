//! Replicated services on Aeron Cluster, with Aeron Transport and Archive, in Rust. This is the only
//! crate that an application needs to depend on.
//!
//! # A typed service
//!
//! You write the state, the types of the messages, and the functions that apply and answer them, as a
//! `typed::Service`. Taranis replicates the requests with Raft, encodes the messages, takes the
//! snapshots, and checks that the members agree. `Program` supplies the command line of a member.
//!
//! This program is a replicated key-value store and its client. It needs the features `typed`,
//! `main` and `imbl`, which are not enabled by default, and the crate `imbl`.
//!
#![doc = concat!("```no_run\n", include_str!("../examples/tutorial/main.rs"), "```")]
//!
//! `cargo run -- dev` starts three members on this machine. In another terminal,
//! `cargo run -- set colour red` sends a request, and `cargo run -- get colour` sends a query.
//!
#![cfg_attr(
    all(feature = "typed", feature = "main"),
    doc = "Continue with [`typed::Service`] and [`Program`]."
)]
//!
//! # A member in your own loop
//!
//! Your thread can run a member's whole data path, and submit requests to it through shared memory. This
//! program spins on a pinned core. The example `own_loop` waits in `epoll` instead.
//!
//! `cargo run -p taranis --example pinned_loop`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/pinned_loop.rs"), "```")]
//!
//! # Which client to choose
//!
//! Start with `typed::Client`. It waits for each response, so use a `typed::Gateway` when one request
//! at a time is too slow, or when your thread must not block.
//!
//! | You want to | Client | Blocks |
//! |---|---|---|
//! | Send one request or query at a time | `typed::Client` | Yes |
//! | Keep many requests in flight, and send queries beside them | `typed::Gateway` | No |
//! | Read the events that the service publishes, and resume from a cursor | `typed::Consumer` | Unless it is polled |
//!
//! A request from a `typed::Client` or from a `typed::Gateway` is applied exactly once, even if
//! the leader fails.
//!
//! The untyped clients take bytes. Use them if the service has its own encoding, or is written in Java.
//! Their requests are applied exactly once too. With Java members, which answer no queries either, a
//! request that loses its leader ends with an error.
//!
//! | You want to | Client | Blocks |
//! |---|---|---|
//! | Send requests and queries, and have a media driver started if none runs | `cluster::ClusterConnection` | Yes |
//! | Do the same through a media driver that you run | `cluster::BlockingClient` | Yes |
//! | Poll the client in your own loop, or keep many messages in flight | `cluster::ClusterClient` | No |
//! | Read the output stream of a Taranis service | `cluster::Consumer` | No |
//!
//! # Features and modules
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
//! | `imbl`, `uuid` and others | | `typed::Data` for the types of that crate. Enables `typed`. | |
//! | `main` | | The whole command line of a member | `Program` |
//! | `cli` | `command_line` | Messages and exit statuses in the style of the `taranis` command. Depends on `clap`. | `command_line::CliOutput` |
//!
//! The features `driver`, `archive`, `cluster` and `encryption` are enabled by default. With no features, or with only `archive`, none
//! of the cluster code is compiled. The `driver` feature compiles as much code as `cluster` does.
//!
//! # Programs that use bytes
//!
//! The four programs below are complete and run without changes. Aeron's environment variables,
//! such as `AERON_DIR`, override their settings.
//!
//! ## Publish and subscribe
//!
//! `cargo run -p taranis --example publish_subscribe`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/publish_subscribe.rs"), "```")]
//!
//! ## Record and replay
//!
//! `cargo run -p taranis --example record_replay`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/record_replay.rs"), "```")]
//!
//! ## A clustered service
//!
//! `cargo run -p taranis --example service`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/service.rs"), "```")]
//!
//! ## A cluster client
//!
//! `cargo run -p taranis --example client`
//!
#![doc = concat!("```no_run\n", include_str!("../examples/client.rs"), "```")]
#![warn(missing_docs)]

// The derived code names this crate, also where it is used here.
#[cfg(feature = "typed")]
extern crate self as taranis;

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
        client::{
            AdminResponse, BlockingClient, CallerId, ClientEvent, ClusterClient, ClusterContext,
            ClusterError, ClusterSession, Connect, Consumer, Cursor, Egress, Endpoints, Level,
            Queries, QueryAnswer, QueryOptions, Reconnection, ShutdownHold, State,
        },
        codecs::{
            AdminResponseCode, CloseReason, ClusterTimeUnit, EventCode, log::NewLeadershipTermEvent,
        },
        connection::*,
        diverged,
        members::Members,
        module, operator, rules,
        service::{
            ClientSession, Cluster, ClusteredService, ContainerError, MOCKED_OFFER, NotSent,
            Output, Query, QueryError, Rejection, Role, ServiceContainer, ServiceContext,
            ServiceError, Snapshot, SnapshotReader, SnapshotWriter,
        },
    };
}
