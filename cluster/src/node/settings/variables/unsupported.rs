//! The properties of Aeron 1.54 that are no settings of a Taranis process, each with the reason or what to use instead.
//!
//! Each name is that of the environment variable, without `AERON_`. One that ends in `_` stands for all that begin so.

use taranis_archive::client::ArchiveContext;
use taranis_runtime::config::Settings;
use taranis_transport::client::Context;

use crate::client::ClusterContext;

type Table = &'static [(&'static str, &'static [&'static str])];

const OF_CLIENTS: &str = "it configures clients, not this process";

/// These can be ignored safely, and scripts that were written for Aeron set many of them.
const NEEDLESS: Table = &[
    (
        OF_CLIENTS,
        &[
            "ARCHIVE_MESSAGE_RETRY_ATTEMPTS",
            "CLIENT_CLOSE_LINGER_DURATION",
            "CLIENT_IDLE_SLEEP_DURATION",
            "CLIENT_NAME",
            "CLIENT_PRE_TOUCH_MAPPED_MEMORY",
            "CLIENT_RESOURCE_LINGER_DURATION",
            "PRE_TOUCH_MAPPED_MEMORY",
        ],
    ),
    (
        "a member takes its endpoints from cluster.members",
        &["CLUSTER_MEMBER_ENDPOINTS"],
    ),
    (
        "timers are always kept in a heap",
        &[
            "CLUSTER_TICKS_PER_WHEEL",
            "CLUSTER_TIMER_SERVICE_SUPPLIER",
            "CLUSTER_WHEEL_TICK_RESOLUTION",
        ],
    ),
    (
        "the driver manages its sockets and their batches itself",
        &[
            "CONDUCTOR_UDP_CHANNEL_TRANSPORT_BINDINGS_MEDIA",
            "DRIVER_CONNECT",
            "NETWORK_PUBLICATION_MAX_MESSAGES_PER_SEND",
            "RECEIVER_IO_VECTOR_CAPACITY",
            "RECEIVER_POLL_TO_SLOW_WORK_RATIO",
            "SENDER_IO_VECTOR_CAPACITY",
            "SEND_TO_STATUS_POLL_RATIO",
            "UDP_CHANNEL_TRANSPORT_BINDINGS_MEDIA",
            "UDP_CHANNEL_TRANSPORT_POLLER_ITERATION_THRESHOLD",
            "UDP_CHANNEL_TRANSPORT_POLLER_SOCKET_POLL_LIMIT",
        ],
    ),
    (
        "helper threads do the blocking work, and sleep while they have none",
        &[
            "DRIVER_ASYNC_EXECUTOR_ENABLED",
            "DRIVER_ASYNC_EXECUTOR_IDLE_STRATEGY",
            "DRIVER_ASYNC_EXECUTOR_IDLE_STRATEGY_INIT_ARGS",
            "DRIVER_NATIVE_RESOURCE_AGENT_IDLE_STRATEGY",
            "DRIVER_NATIVE_RESOURCE_AGENT_IDLE_STRATEGY_INIT_ARGS",
            "DRIVER_RESOURCE_FREE_LIMIT",
            "NATIVE_RESOURCE_AGENT_IDLE_STRATEGY",
            "NATIVE_RESOURCE_AGENT_IDLE_STRATEGY_INIT_ARGS",
        ],
    ),
    (
        "use `taranis doctor --strict` to check the cores",
        &[
            "DRIVER_CPUSET_WARNINGS_AS_ERRORS",
            "THREAD_AFFINITY_FAIL_ON_VALIDATION_ERRORS",
        ],
    ),
    (
        "a directory is refused while its driver runs, and taken over afterwards",
        &["DIR_WARN_IF_EXISTS"],
    ),
    (
        "no feature needs to be enabled",
        &["ENABLE_EXPERIMENTAL_FEATURES"],
    ),
    ("threads have fixed names", &["THREAD_NAMING"]),
    (
        "unicast channels always have Aeron's default flow control",
        &["UNICAST_FLOWCONTROL_SUPPLIER"],
    ),
    (
        "the catalog grows by itself, from archive.catalog_capacity",
        &["ARCHIVE_MAX_CATALOG_ENTRIES"],
    ),
    (
        "only a JVM needs it",
        &["SECURE_RANDOM_ALGORITHM", "USE_WINDOWS_HIGH_RES_TIMER"],
    ),
];

/// These cause a warning, because a user who sets one expects an effect.
const MISSED: Table = &[
    (
        "a node restarts its archive, and would then lose data; remove the directory before the start",
        &["ARCHIVE_DIR_DELETE_ON_START"],
    ),
    (
        "use process.archive_core",
        &["ARCHIVE_CONDUCTOR_CPU_AFFINITY"],
    ),
    (
        "use process.recorder_core",
        &["ARCHIVE_RECORDER_CPU_AFFINITY"],
    ),
    (
        "use process.replayer_core",
        &["ARCHIVE_REPLAYER_CPU_AFFINITY"],
    ),
    ("use process.consensus_core", &["CLUSTER_CPU_AFFINITY"]),
    (
        "use process.service_core",
        &["CLUSTER_SERVICE_CPU_AFFINITY"],
    ),
    (
        "use archive.file_sync_level, which Aeron's consensus module also reads in its place",
        &["CLUSTER_FILE_SYNC_LEVEL"],
    ),
    (
        "mark files are always in cluster.dir",
        &["CLUSTER_MARK_FILE_DIR", "CLUSTER_SERVICES_DIR"],
    ),
    (
        "agents have fixed names",
        &["CLUSTER_CONSENSUS_MODULE_AGENT_ROLE_NAME"],
    ),
    (
        "a backup uses backup.progress_timeout for all replication",
        &["CLUSTER_REPLICATION_PROGRESS_"],
    ),
    (
        "it configures Java's ClusterTool; see `taranis cluster --help`",
        &["CLUSTER_TOOL_"],
    ),
    (
        "Taranis loads no Java classes and no C libraries",
        &[
            "AGENT_ON_START_FUNCTION",
            "CLUSTER_CONSENSUS_MODULE_EXTENSION",
            "CLUSTER_SERVICE_CLASS_NAME",
            "CLUSTER_SERVICE_DELEGATING_ERROR_HANDLER",
            "DRIVER_DYNAMIC_LIBRARIES",
            "EVENT_LOG_READER_CLASSNAME",
            "FLOW_CONTROL_SM_APPLICATIONSPECIFICFEEDBACK",
            "RECEIVECHANNELENDPOINT_SUPPLIER",
            "SENDCHANNELENDPOINT_SUPPLIER",
            "UDP_CHANNEL_OUTGOING_INTERCEPTORS",
            "UNICAST_FLOW_CONTROL_STRATEGY",
        ],
    ),
    (
        "use driver.multicast_flow_control",
        &["MULTICAST_FLOW_CONTROL_STRATEGY"],
    ),
    (
        "use the channel parameter `gtag`",
        &["PREFERREDMULTICASTFLOWCONTROL_ASF"],
    ),
    (
        "only the channel parameter `fc` can set `rrwm`",
        &["MULTICAST_FLOW_CONTROL_RRWM", "UNICAST_FLOW_CONTROL_RRWM"],
    ),
    ("use the channel parameter `so-tos`", &["SOCKET_TOS"]),
    (
        "use driver.name_resolver_init_args",
        &["NAME_RESOLVER_CSV_LOOKUP_TABLE_ARGS"],
    ),
    (
        "use driver.name_resolver_threshold",
        &["NAME_RESOLVER_THRESHOLD"],
    ),
    (
        "use Linux's netem to drop datagrams",
        &["DEBUG_RECEIVE_", "DEBUG_SEND_"],
    ),
    (
        "raise the timeouts themselves for a debugger",
        &["DEBUG_TIMEOUT"],
    ),
    (
        "only the driver has an event log, and all else goes to the process's own log",
        &[
            "EVENT_ARCHIVE_LOG",
            "EVENT_ARCHIVE_LOG_DISABLE",
            "EVENT_CLUSTER_LOG",
            "EVENT_CLUSTER_LOG_DISABLE",
            "FALLBACK_LOGGER",
        ],
    ),
    (
        "the event log has a fixed format and buffer",
        &["EVENT_BUFFER_LENGTH", "EVENT_LOG_RENDER_DATA"],
    ),
];

/// Returns why a variable that is no setting has no effect, if Aeron or a client knows it.
pub(super) fn reason(variable: &str) -> Option<&'static str> {
    let clients = [
        Context::rows(),
        ArchiveContext::rows(),
        ClusterContext::rows(),
    ];
    let is_of_clients = clients.concat().iter().any(|it| it.env == Some(variable));
    let listed = find(NEEDLESS, variable).or_else(|| find(MISSED, variable));
    listed.or_else(|| is_of_clients.then_some(OF_CLIENTS))
}

pub(super) fn is_needless(variable: &str) -> bool {
    find(NEEDLESS, variable).is_some()
}

fn find(table: Table, variable: &str) -> Option<&'static str> {
    let name = variable.strip_prefix("AERON_")?;
    let matches = |it: &&str| *it == name || it.ends_with('_') && name.starts_with(it);
    let row = table.iter().find(|(_, names)| names.iter().any(matches));
    row.map(|(reason, _)| *reason)
}

#[cfg(test)]
pub(super) fn is_listed(variable: &str) -> bool {
    is_needless(variable) || find(MISSED, variable).is_some()
}
