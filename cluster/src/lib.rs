//! An implementation of Aeron Cluster. It makes a service fault tolerant by having every member of
//! a cluster apply the same replicated log.
//!
//! ```text
//!   client ══ ingress ══► module ══ log ══╦══► archive, which writes it to disk
//!     ║                     │             ╠══► other members, which report their recorded position
//!     ║                     │             ╚══► service, up to the quorum's commit position
//!     ║                     ▼                     ║
//!     ║      election, quorum, rules: the         ║
//!     ║      core, without clock, socket or file  ║
//!     ╚◄═════════════════ egress ═════════════════╝
//! ```
//!
//! In the diagram, "module" is the consensus module. The folders are layers, and each uses only
//! those that stand before it in this table:
//!
//! | Folder | Purpose |
//! |---|---|
//! | `command_line` | Formats the output of commands. |
//! | `consensus` | The protocol's messages and state machines, without I/O. |
//! | `storage` | The files in a node's cluster directory. |
//! | `archive_ops` | Records, copies and deletes through the local archive. |
//! | `client` | Opens sessions with a cluster. |
//! | `service` | Feeds the committed log to a service. |
//! | `module` | The consensus module, which runs the protocol on real streams and files. |
//! | `backup` | Copies a running cluster. Members can be started from the copy. |
//! | `operator`, `admin` | Inspects and commands a local member; does that for remote tools. |
//! | `node` | Runs a driver, an archive, a consensus module and services as agents of one process, on their own threads or in the caller's loop. |
//! | `tools` | The remote tool, the reader of a recorded log, and the offline commands that read a node's settings. |
//! | `testkit` | [`testing`], [`replay`], the simulator, the model test and the demo. |
//! | `program` | The `main` of a program that runs a member, with the feature `main`. |
//!
//! An application implements [`ClusteredService`](service::ClusteredService), so start there. The
//! function [`node::run_member`] runs the service as a cluster member, and [`client`] connects to
//! the cluster. To study the consensus protocol, read [`rules`], then `election`,
//! `term_history` and [`module`].
//!
//! ```no_run
//! use taranis_cluster::{
//!     node::{NodeSettings, run_member},
//!     service::{ClientSession, Cluster, ClusteredService, ServiceError},
//! };
//! use taranis_runtime::config::system_environment;
//!
//! /// Tells each client how many messages there were.
//! struct Count(u64);
//!
//! impl ClusteredService for Count {
//!     fn on_session_message(
//!         &mut self,
//!         cluster: &mut Cluster<'_>,
//!         session: Option<ClientSession>,
//!         _timestamp: i64,
//!         _message: &[u8],
//!     ) -> Result<(), ServiceError> {
//!         self.0 += 1;
//!         if let Some(client) = session {
//!             client.send(cluster, &self.0.to_le_bytes())?;
//!         }
//!         Ok(())
//!     }
//! }
//!
//! // `taranis node --print-config` prints such a file.
//! let settings = NodeSettings::load(&["node.toml".into()], system_environment, &[])?;
//! run_member(&settings, || Count(0))?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The crate `taranis` has complete example programs. `src/testkit/auction` is the service that is built
//! into the `taranis` command.
#![forbid(unsafe_code)]

// Internal modules are hidden from the documentation. They stay visible to Clippy, because the lint
// `missing_docs` skips hidden items.
#[cfg_attr(not(clippy), doc(hidden))]
pub mod admin;
mod archive_ops;
pub mod backup;
pub mod client;
pub mod command_line;
mod consensus;
pub mod module;
pub mod node;
pub mod operator;
#[cfg(feature = "main")]
mod program;
pub mod service;
mod storage;
mod testkit;
mod tools;
#[cfg_attr(not(clippy), doc(hidden))]
pub use archive_ops::snapshot;
pub use consensus::codecs;
pub use consensus::diverged;
#[cfg_attr(not(clippy), doc(hidden))]
pub use consensus::election;
#[cfg_attr(not(clippy), doc(hidden))]
pub use consensus::evidence;
pub use consensus::members;
#[cfg_attr(not(clippy), doc(hidden))]
pub use consensus::proposed;
#[cfg_attr(not(clippy), doc(hidden))]
pub use consensus::quorum;
#[cfg_attr(not(clippy), doc(hidden))]
pub use consensus::recorded;
pub use consensus::rules;
#[cfg_attr(not(clippy), doc(hidden))]
pub use consensus::term_history;
#[cfg(feature = "main")]
pub use program::Program;
pub use storage::mark;
#[cfg_attr(not(clippy), doc(hidden))]
pub use storage::recording_log;
#[cfg_attr(not(clippy), doc(hidden))]
pub use testkit::auction;
#[cfg_attr(not(clippy), doc(hidden))]
pub use testkit::demo;
#[cfg_attr(not(clippy), doc(hidden))]
pub use testkit::model_test;
pub use testkit::replay;
#[cfg_attr(not(clippy), doc(hidden))]
pub use testkit::sim;
pub use testkit::testing;

/// Connects a client with one call, which starts a media driver if none runs.
pub mod connection {
    pub use crate::tools::connection::{ClientDriver, ClusterConnection, client_of};
}

/// The `tracing` target for events that are not errors but that an operator should see, such as a
/// change of leader, a wait for another member, or a retry. Its events have the level `info`.
pub const NOTICE: &str = "taranis_cluster::notice";

/// Items for the crate `taranis`, and for the commands `taranis` and `taranis-bench`. They may change in any release.
#[doc(hidden)]
pub mod __private {
    /// The most services that a member has.
    pub const SERVICES_MAX: usize = crate::module::SERVICES_MAX;

    pub use crate::client::typed::{
        client_of_consumer, cluster_of, declare_version, hold_messages, non_blocking,
        renew_if_forgotten, request_guarded, request_timeout, session_count, take_replies,
    };
    pub use crate::consensus::output::{hash, mix};
    pub use crate::module::monitoring::statistics::IMPAIRED;
    pub use crate::node::metrics::agents::{AgentTable, AgentTimes};
    pub use crate::node::metrics::stages::{StageId, StageTimes};
    pub use crate::node::{
        checks::{example::check_example_service, listeners::host_of, space::SpaceNeeds},
        encryption::check_driver_against_variables,
        founding::why_init_is_not_needed,
        invoked::invoker_of,
        low_latency::low_latency_buffer_length,
        secret_ids::{SECRET_SESSION_IDS, hide_session_ids},
        settings::config_dir::{
            BACKUP_FILE, CONFIG_DIR, NODE_FILE, PACKAGED_SETTINGS, has_key_in_config_dir,
            settings_file,
        },
        settings::production::ProductionNode,
    };
    pub use crate::operator::plan::loss_by_seeding;
    #[cfg(feature = "main")]
    pub use crate::program::{
        dev::{Dev, DevProgram},
        log::begin as begin_logging,
        member_files,
        node::NodeFlags,
        settings::SettingsFlags,
    };
    pub use crate::service::{
        cluster::{declared_version, has_exact_coding, prepare_snapshot},
        safeguards::note_typed_digest,
        typed::{
            EVENT_TYPES_QUERY, Exchange, Hashing, Job, MessageKind, SMALL_STATE, StateHash,
            TYPES_QUERY, TypedService, Verdict, Work, is_for_other_types,
        },
    };
    pub use crate::testkit::sim::{
        coverage::Coverage,
        plan::{Constraints, Plan, shrink_plan},
        scenario::run_plan,
    };
    pub use crate::testkit::testing::cluster::{connect_typed, refuse_client};
    pub use crate::testkit::{auction::rounds::bid_through, echo::Echo, local_node::LocalNode};
    #[cfg(feature = "cli")]
    pub use crate::tools::client::*;
    pub use crate::tools::recorded::snapshot::{
        describe_snapshot, time_unit_of, visit_service_pieces,
    };
    pub use crate::tools::restore::{Restore, RestorePoint};
    pub use crate::tools::{remote::scrub::scrub_members, scrub::scrub_node};
}
