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
//! The guide `docs/clients.md` in the repository has a table of all clients, including those that
//! take bytes, for a service that has its own encoding or is written in Java.
//!
//! # Features and modules
//!
//! | Feature | Module | Contents | Start with |
//! |---|---|---|---|
//! | | [`client`], [`counters`], [`uri`] | Publications, subscriptions and counters, for any Aeron media driver | [`client::SharedClient`] |
//! | `driver` | `driver`, `node` | A media driver and other components, embedded in your process | `node::NodeBuilder` |
//! | | [`runtime`], [`scheduler`], [`pin`], [`security`] | Your own agents, schedulers and authenticators in such a node | [`runtime::agent::Agent`] |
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
pub use taranis_cluster::program::Program;
pub use taranis_runtime::{
    clock::Now,
    config::{Bytes, Nanos},
    cycle::Stopping,
    halt::{Halt, HaltReason},
    idle::{Backoff, IdleStrategy, Pause},
    idmap::IdMap,
    invoker::CycleStatus,
};

/// Publications, subscriptions and counters, for any Aeron media driver. Start with
/// [`SharedClient`](client::SharedClient).
pub mod client {
    pub use taranis_runtime::runner::ThreadPlan;
    pub use taranis_transport::client::{
        Action, Aeron, Assembler, AttachError, Block, ChannelStatus, Claim, Client, ClientError,
        ConfigError, Context, Counter, CounterEvent, CounterListener, ErrorCode, ErrorHandler,
        ExclusivePublication, Fragment, Frames, Handlers, Header, Image, ImageAssembler,
        ImageChange, ImageHandler, ImageHandlers, ImageInfo, Millis, Pending, PendingFrame,
        Publication, PublicationErrorFrame, PublicationErrorHandler, PublicationInfo, Refused,
        ReservedValueSupplier, SemanticVersion, Shape, SharedClient, Subscription,
    };
    pub use taranis_transport::{cnc::attach::WaitedFor, log::shape::BadTermLength};
}

/// The counters of a media driver and its clients, from [`Aeron::counters`](client::Aeron::counters).
pub mod counters {
    pub use taranis_runtime::mem::counters::{Counter, CountersReader, ReadableCounter, State};
}

/// Parsing and building of channel URIs.
pub mod uri {
    pub use taranis_transport::uri::{
        ChannelUri, ChannelUriBuilder, CongestionControl, ControlMode, FlowControl, GroupOptions,
        Inferable, Media, Remark, ResponseCorrelation, SessionId, TimestampOffset, UriError,
        quantity::NumberFault,
    };
}

/// Authentication and authorisation of the clients of an archive or a cluster.
pub mod security {
    pub use taranis_transport::security::{
        AccessControl, Authenticator, AuthorisationService, CredentialsSupplier, Secret, Verdict,
    };
}

/// Recording and replay of streams. Start with [`Archive`](archive::Archive).
#[cfg(feature = "archive")]
pub mod archive {
    pub use taranis_archive::{
        checksum::Checksum,
        client::{
            Archive, ArchiveContext, ArchiveError, Connect, Descriptor, Incoming, Merge,
            PersistentContext, PersistentError, PersistentEvent, PersistentSubscription, ReadError,
            Recording, RecordingCursor, RecordingReader, RecordingSubscription, Replay, ReplayFrom,
            ReplayLength, ReplayMerge, Replication, ReplicationOptions, Response, ResponseRoute,
            Session, Signal, StartFrom,
        },
        codecs::{ControlResponseCode, RecordingDescriptor, RecordingSignal, SourceLocation},
        recorder::{RecPos, Recorded},
    };

    /// The settings of an archive that runs in your process.
    pub mod settings {
        pub use taranis_archive::{
            conductor::{ArchiveSettings, ArchiveThreadingMode},
            context::{Context, WriteMode},
        };
    }
}

/// Replicated services and their clients. Start with
/// [`ClusteredService`](cluster::ClusteredService) and
/// [`BlockingClient`](cluster::BlockingClient).
#[cfg(feature = "cluster")]
pub mod cluster {
    pub use taranis_cluster::{
        client::{
            AdminResponse, BlockingClient, CallerId, ClientEvent, ClusterClient, ClusterContext,
            ClusterError, ClusterSession, Connect, Consumer, Cursor, Egress, Endpoints, Level,
            Queries, QueryAnswer, QueryOptions, Reconnection, ShutdownHold, State,
            endpoints_from_env,
        },
        connection::ClusterConnection,
        consensus::{
            codecs::{
                AdminResponseCode, CloseReason, ClusterTimeUnit, EventCode,
                log::NewLeadershipTermEvent,
            },
            members::{BadMembers, Member, Members},
        },
        service::{
            ClientSession, Cluster, ClusteredService, MOCKED_OFFER, NotSent, Output, Query,
            QueryError, Rejection, Role, ServiceContext, ServiceError, Snapshot, SnapshotReader,
            SnapshotWriter, typed::ServiceTypes,
        },
    };

    /// Changes to the files of a member that is not running.
    pub mod operator {
        pub use taranis_cluster::{admin::local::OperatorError, node::StoppedMember};
    }
}

/// A media driver, an archive and a member in your process. Start with
/// [`Supervisor`](node::Supervisor).
#[cfg(feature = "driver")]
pub mod node {
    pub use taranis_cluster::node::{
        AgentThread, ArchiveAccess, ArchiveSection, ClusterSettings, Credentials, Flag, IdleArgs,
        Invoked, Io, MemberComponents, MemberStatus, ModuleChoice, NodeBuilder, NodeError,
        NodeSettings, Process, ProcessRole, Running, ServiceChoice, Supervisor, ThreadingMode,
        run_member,
    };
    pub use taranis_cluster::{
        backup::{BackupContext, ReplayStart, SourceType},
        consensus::{diverged::StopDiverged, rules::Rules},
        module::ModuleContext,
    };
    pub use taranis_runtime::{
        invoker::WrongThread,
        io::BackendChoice,
        layout::{Layout, ThreadSpec},
    };
}

/// The settings of a media driver.
#[cfg(feature = "driver")]
pub mod driver {
    pub use taranis_transport::driver::{
        CongestionSupplier, DriverSettings, GroupFlowControl, NameResolver, PortRange,
        TerminationRule, Threshold,
    };

    /// The settings of encryption between drivers.
    pub mod encryption {
        pub use taranis_transport::driver::encryption::{
            Cipher, EncryptionMode, EncryptionSettings, Peers,
        };
    }
}

/// A test kit that runs your service on simulated members. Start with
/// [`ServiceTest`](testing::ServiceTest).
#[cfg(feature = "cluster")]
pub mod testing {
    pub use taranis_cluster::testing::{
        Failure, FailureKind, Rng, ServiceTest, TestClient, TestCluster,
    };
}

/// Runs your service over a recorded log, without a cluster. Start with
/// [`RecordedLog`](replay::RecordedLog).
#[cfg(feature = "cluster")]
pub mod replay {
    pub use taranis_cluster::replay::{
        Comparison, Difference, Event, EventKind, Events, RecordedLog, Replay, ReplayError, Step,
    };
}

/// Messages and exit statuses in the style of the `taranis` command.
#[cfg(feature = "cli")]
pub mod command_line {
    pub use taranis_cluster::{admin::output::OutputError, program::CliOutput};
}

/// The environment as a source of settings, and the errors of settings.
pub mod config {
    pub use taranis_runtime::config::{BadQuantity, ConfigError, system_environment};
}

/// The iterator of an [`IdMap`].
pub mod idmap {
    pub use taranis_runtime::idmap::Iter;
}

/// Pinning of threads to cores.
pub mod pin {
    pub use taranis_runtime::pin::{Core, CoreRefused, allowed_cores, pin_current_thread};
}

/// The choice of the agents that run in each duty cycle of a thread.
pub mod scheduler {
    pub use taranis_runtime::scheduler::{
        Agents, Depth, Probe, ReadyDriven, RoundRobin, Scheduler,
    };
}

/// What you need to write an agent. Start with [`Agent`](runtime::agent::Agent).
pub mod runtime {
    /// The trait of an agent, and what it reports.
    pub mod agent {
        pub use taranis_runtime::agent::{Agent, AgentProfile, Fault, FaultClass, WorkStatus};
    }

    /// What an agent gets in each duty cycle.
    pub mod cycle {
        pub use taranis_runtime::cycle::Cycle;
    }

    /// An agent's deadlines, and the descriptors that it waits for.
    pub mod io {
        pub use taranis_runtime::io::{CompletionQueue, NetOut, Ticket, Wake};
    }
}
