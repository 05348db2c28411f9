//! Settings of a consensus module (08 §8.1).

use std::path::{Path, PathBuf};

use super::error::ModuleError;
use crate::{
    archive_ops::{snapshot::Owner, snapshot_ages::MinimumAge},
    consensus::{
        codecs::{ClusterTimeUnit, mark::ClusterComponentType},
        diverged::StopDiverged,
        members::Members,
        protocol,
        rules::Rules,
        time_unit::LogCompatibility,
        versions::{LogFormat, Validator},
    },
    storage::mark::{MarkSpec, NONE},
};
use taranis_runtime::{
    clock::Now,
    config::{Bytes, Nanos, Settings as _},
    settings,
};
use taranis_transport::uri::ChannelUri;

/// The maximum number of services on a node, as in Aeron.
pub const SERVICES_MAX: usize = 10;
/// The log channel parameters that only the consensus module may set.
const LOG_POSITIONS: [&str; 3] = ["init-term-id", "term-id", "term-offset"];

settings! {
    /// The settings of a consensus module. Those that Aeron also has use its names and defaults.
    pub struct ModuleContext {
        /// The directory for the recording log, the node state and the mark files.
        pub dir: PathBuf = "aeron-cluster", env "AERON_CLUSTER_DIR", allowed "a path";
        /// The cluster id, which distinguishes clusters that share a media driver.
        pub cluster_id: i32 = "0", env "AERON_CLUSTER_ID", allowed "a 32-bit number";
        /// The member id of this node.
        pub member_id: i32 = "0", env "AERON_CLUSTER_MEMBER_ID",
            allowed "the id of one of the members, from 0" if |id: &i32| *id >= 0;
        /// The ids and endpoints of all members. Must be the same on every member.
        pub members: Option<Members> = "", env "AERON_CLUSTER_MEMBERS",
            allowed "members `id,ingress,consensus,log,catchup,archive`, joined by `|`: ids from 0, none twice, endpoints host:port";
        /// The only member that may become leader. If empty, any member may.
        pub appointed_leader_id: Option<i32> = "", env "AERON_CLUSTER_APPOINTED_LEADER_ID",
            allowed "the id of one of the members";
        /// The number of services on each node. Must be the same on every member. Service ids start
        /// at 0, and each service has its own container.
        pub service_count: usize = "1", env "AERON_CLUSTER_SERVICE_COUNT",
            allowed "1 to 10" if |count: &usize| (1..=SERVICES_MAX).contains(count);
        /// The channel between the consensus module and its services.
        pub control_channel: String = "aeron:ipc?term-length=128k", env "AERON_CLUSTER_CONTROL_CHANNEL",
            allowed "a channel";
        /// The stream id for messages from the consensus module to its services.
        pub service_stream_id: i32 = "104", env "AERON_CLUSTER_SERVICE_STREAM_ID", allowed "a 32-bit number";
        /// The stream id for messages from the services to the consensus module.
        pub consensus_module_stream_id: i32 = "105", env "AERON_CLUSTER_CONSENSUS_MODULE_STREAM_ID",
            allowed "a 32-bit number";
        /// The channel on which clients send messages. If it has no endpoint, the member's ingress
        /// endpoint is added.
        pub ingress_channel: String = "aeron:udp", env "AERON_CLUSTER_INGRESS_CHANNEL", allowed "a channel";
        /// The stream id of the ingress channel.
        pub ingress_stream_id: i32 = "101", env "AERON_CLUSTER_INGRESS_STREAM_ID", allowed "a 32-bit number";
        /// Whether clients on the leader's media driver may use `aeron:ipc` for ingress and egress.
        pub ingress_ipc_allowed: bool = "false", env "AERON_CLUSTER_INGRESS_IPC_ALLOWED", allowed "true or false";
        /// The maximum number of ingress fragments read in one duty cycle.
        pub ingress_fragment_limit: usize = "2000", env "AERON_CLUSTER_INGRESS_FRAGMENT_LIMIT",
            allowed "at least 1" if |limit: &usize| *limit >= 1;
        /// A channel whose parameters are applied to the response channels of clients. A client
        /// cannot choose `control`, `tags` or the encryption itself.
        pub egress_channel: String = "", env "AERON_CLUSTER_EGRESS_CHANNEL", allowed "a channel, or nothing";
        /// The channel on which the leader replicates the log.
        pub log_channel: String = "aeron:udp?term-length=64m", env "AERON_CLUSTER_LOG_CHANNEL",
            allowed "a channel without init-term-id, term-id and term-offset"
            if |channel: &String| !LOG_POSITIONS.iter().any(|key| channel.contains(key));
        /// The stream id of the log channel.
        pub log_stream_id: i32 = "100", env "AERON_CLUSTER_LOG_STREAM_ID", allowed "a 32-bit number";
        /// The maximum number of log fragments read in one duty cycle.
        pub log_fragment_limit: usize = "2000", env "AERON_CLUSTER_LOG_FRAGMENT_LIMIT",
            allowed "at least 1" if |limit: &usize| *limit >= 1;
        /// The longest time for which the leader holds back a commit position, so that it can send
        /// it with a later log entry. Followers' services lag by up to this time, and responses are
        /// not delayed. 0 sends every update at once, as Aeron does.
        pub commit_position_interval: Nanos = "10ms", env "TARANIS_CLUSTER_COMMIT_POSITION_INTERVAL",
            allowed "0 to 100ms" if |interval: &Nanos| (0..=100_000_000).contains(&interval.0);
        /// The channel for replays from the local archive.
        pub replay_channel: String = "aeron:ipc", env "AERON_CLUSTER_REPLAY_CHANNEL", allowed "a channel";
        /// The stream id of the replay channel.
        pub replay_stream_id: i32 = "103", env "AERON_CLUSTER_REPLAY_STREAM_ID", allowed "a 32-bit number";
        /// The channel for consensus messages between members. Their consensus endpoints are added.
        pub consensus_channel: String = "aeron:udp", env "AERON_CLUSTER_CONSENSUS_CHANNEL", allowed "a UDP channel";
        /// The stream id of the consensus channel.
        pub consensus_stream_id: i32 = "108", env "AERON_CLUSTER_CONSENSUS_STREAM_ID", allowed "a 32-bit number";
        /// The channel on which this member receives earlier terms from the leader's archive.
        pub replication_channel: String = "aeron:udp?endpoint=localhost:0", env "AERON_CLUSTER_REPLICATION_CHANNEL",
            allowed "a UDP channel with an endpoint";
        /// The channel on which a leader replays the log to a follower that catches up. The
        /// follower's endpoint is added.
        pub follower_catchup_channel: String = "aeron:udp", env "AERON_CLUSTER_FOLLOWER_CATCHUP_CHANNEL",
            allowed "a UDP channel";
        /// The channel whose media and interface are used to reach the leader's archive.
        pub leader_archive_control_channel: String = "aeron:udp?term-length=64k",
            env "AERON_CLUSTER_LEADER_ARCHIVE_CONTROL_CHANNEL", allowed "a UDP channel";
        /// Whether the log is sent from the host of this member's log endpoint. Applies only if the
        /// log uses multi-destination-cast.
        pub log_control_enable: bool = "true", env "AERON_CLUSTER_LOG_CONTROL_ENABLE", allowed "true or false";
        /// Whether consensus messages are sent from the host of this member's consensus endpoint.
        pub consensus_control_enable: bool = "true", env "AERON_CLUSTER_CONSENSUS_CONTROL_ENABLE", allowed "true or false";
        /// The channel on which snapshots are recorded. One snapshot message may be up to an eighth
        /// of its term length.
        pub snapshot_channel: String = "aeron:ipc?alias=snapshot", env "AERON_CLUSTER_SNAPSHOT_CHANNEL",
            allowed "a channel" if |channel: &String| ChannelUri::parse(channel).is_ok();
        /// The stream id of the snapshot channel. If empty, the consensus module uses 107 and
        /// services use 106.
        pub snapshot_stream_id: Option<i32> = "", env "AERON_CLUSTER_SNAPSHOT_STREAM_ID", allowed "a 32-bit number, or nothing";
        /// The unit of log timestamps and timer deadlines. Must be the same on every member, and
        /// must not change while the cluster has a log or a snapshot.
        pub time_unit: ClusterTimeUnit = "ms", env "AERON_CLUSTER_CLOCK",
            allowed "ms, us, ns, or io.aeron.cluster.MillisecondClusterClock or NanosecondClusterClock";
        /// The maximum number of concurrent client sessions, beside those of the members' own clients.
        /// Aeron's `AERON_CLUSTER_MAX_SESSIONS` also sets it.
        pub max_sessions: usize = "10", env "AERON_CLUSTER_MAX_CONCURRENT_SESSIONS",
            allowed "a number from 1" if |v: &usize| *v >= 1;
        /// How long a client may be silent before its session is closed.
        pub session_timeout: Nanos = "10s", env "AERON_CLUSTER_SESSION_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// How long a leader or follower may be silent before it is considered lost.
        pub leader_heartbeat_timeout: Nanos = "10s", env "AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// The interval between the leader's heartbeats.
        pub leader_heartbeat_interval: Nanos = "200ms", env "AERON_CLUSTER_LEADER_HEARTBEAT_INTERVAL",
            allowed "a duration from 1ms, less than leader_heartbeat_timeout" if |v: &Nanos| v.0 >= 1_000_000;
        /// How long the first canvass after startup waits for all members.
        pub startup_canvass_timeout: Nanos = "60s", env "AERON_CLUSTER_STARTUP_CANVASS_TIMEOUT",
            allowed "a duration of at least two leader_heartbeat_timeout" if |v: &Nanos| v.0 >= 1_000_000;
        /// How long a ballot in an election may take.
        pub election_timeout: Nanos = "1s", env "AERON_CLUSTER_ELECTION_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// The interval between a member's status messages during an election.
        pub election_status_interval: Nanos = "100ms", env "AERON_CLUSTER_ELECTION_STATUS_INTERVAL",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// How long a leader that shuts the cluster down waits for silent members, and how long
        /// they wait for the leader to finish. A member waits half as long for a hung service.
        pub termination_timeout: Nanos = "10s", env "AERON_CLUSTER_TERMINATION_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Duty cycles of the consensus module that take longer than this are counted.
        pub cycle_threshold: Nanos = "100ms", env "AERON_CLUSTER_CYCLE_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// Snapshots that take the node longer than this are counted.
        pub total_snapshot_threshold: Nanos = "1s", env "AERON_CLUSTER_TOTAL_SNAPSHOT_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// The leader starts a snapshot when the last one is this old and the log has grown since.
        /// 0 disables this trigger.
        pub snapshot_interval: Nanos = "0ns", env "TARANIS_CLUSTER_SNAPSHOT_INTERVAL",
            allowed "0, or a duration from 1s" if |v: &Nanos| v.0 == 0 || v.0 >= 1_000_000_000;
        /// The leader starts a snapshot when the log has grown by this many bytes since the last
        /// one. 0 disables this trigger.
        pub snapshot_log_length: Bytes = "0", env "TARANIS_CLUSTER_SNAPSHOT_LOG_LENGTH",
            allowed "0, or a size from 64k" if |v: &Bytes| v.0 == 0 || v.0 >= 65_536;
        /// How long a snapshot may wait for a service. It is then abandoned, so that the next one
        /// can be taken.
        pub snapshot_timeout: Nanos = "600s", env "TARANIS_CLUSTER_SNAPSHOT_TIMEOUT",
            allowed "a duration from 1s" if |v: &Nanos| v.0 >= 1_000_000_000;
        /// When a member stops because its services diverge from the majority's: `never`, `state`
        /// (if their state differs, or their output if they have no digest) or `always` (also if only
        /// their output differs). It also decides which differences keep a member from serving after a
        /// replay, or without a majority. All are reported.
        pub stop_diverged: StopDiverged = "state", env "TARANIS_CLUSTER_STOP_DIVERGED", allowed "never, state or always";
        /// The number of snapshots that a member keeps, together with the log from the oldest of
        /// them. 0 keeps all snapshots and the whole log.
        pub snapshots_kept: usize = "0", env "TARANIS_CLUSTER_SNAPSHOTS_KEPT",
            allowed "0, or a number from 2" if |v: &usize| *v != 1;
        /// How old a snapshot must be before the data that it replaces is deleted. At sync level 0,
        /// the operating system can take half a minute to write the snapshot to disk.
        pub purge_delay: Nanos = "60s", env "TARANIS_CLUSTER_PURGE_DELAY",
            allowed "0 or more" if |v: &Nanos| v.0 >= 0;
        /// How long a leader delays a purge for a live member that lacks the data, or that is
        /// installing a snapshot. 0 means no delay.
        pub purge_wait_timeout: Nanos = "600s", env "TARANIS_CLUSTER_PURGE_WAIT_TIMEOUT",
            allowed "0 or more" if |v: &Nanos| v.0 >= 0;
        /// Whether standby nodes may notify this member of their snapshots. The member copies the
        /// newest one at startup and on request.
        pub accept_standby_snapshots: bool = "false", env "AERON_CLUSTER_ACCEPT_STANDBY_SNAPSHOTS", allowed "true or false";
        /// The delay between the commit of a standby snapshot's log position and the processing of
        /// its notification.
        pub standby_snapshot_notification_processing_delay: Nanos = "0ns",
            env "AERON_CLUSTER_STANDBY_SNAPSHOT_NOTIFICATION_PROCESSING_DELAY", allowed "0 or more" if |v: &Nanos| v.0 >= 0;
        /// The length of the error log in the mark file.
        pub error_buffer_length: Bytes = "1m", env "AERON_CLUSTER_ERROR_BUFFER_LENGTH",
            allowed "1m to 2g less 8k" if |v: &Bytes| (1 << 20..=(1 << 31) - 8193).contains(&v.0);
        /// The application's semantic version, which is stored as major << 16 | minor << 8 | patch.
        /// By default, a log with a different major version stops the node.
        pub app_version: i32 = "1" via crate::consensus::versions::packed, env none,
            allowed "MAJOR.MINOR.PATCH with numbers up to 255, or the packed number; not 0" if |v: &i32| (1..=0xFF_FF_FF).contains(v);
        /// The consensus rules, which must be the same on every member. `strict` loses no
        /// acknowledged data, and `mixed` is for a cluster that includes Java members.
        pub rules: Rules = "strict", env "TARANIS_CLUSTER_RULES",
            allowed "strict or mixed" if |v: &Rules| v.is_strict_or_mixed();
        /// Treats this node's state as complete although the node looks new, so that the cluster
        /// can start without all members. Use it for one start only, and never leave it set.
        pub bootstrap: bool = "false", env "TARANIS_CLUSTER_BOOTSTRAP", allowed "true or false";
        /// How long the cluster remembers an exactly-once client that has no session. A client that
        /// returns later cannot learn whether its last request was applied.
        pub caller_timeout: Nanos = "600s", env "TARANIS_CLUSTER_CALLER_TIMEOUT",
            allowed "a duration from 1s" if |v: &Nanos| v.0 >= 1_000_000_000;
        /// The maximum number of exactly-once clients that the cluster remembers, beside the members' own.
        /// Further ones are refused. With 0, all are.
        pub max_callers: usize = "1024", env "TARANIS_CLUSTER_MAX_CALLERS",
            allowed "0 to 65536" if |v: &usize| *v <= 65_536;
    }
}

impl ModuleContext {
    /// Returns a message for each conflict between these settings.
    pub(crate) fn contradictions(&self) -> Vec<String> {
        let mut faults = Vec::new();
        match &self.members {
            None => faults.push(format!("members is not set; expected {}", Members::ALLOWED)),
            Some(members) => {
                let ids: Vec<_> = members.ids().iter().map(i32::to_string).collect();
                let ids = ids.join(", ");
                for (key, id) in [
                    ("member_id", Some(self.member_id)),
                    ("appointed_leader_id", self.appointed_leader_id),
                ] {
                    if let Some(id) = id.filter(|id| members.get(*id).is_none()) {
                        faults.push(format!(
                            "{key}=`{id}` is invalid; expected the id of one of members: {ids}"
                        ));
                    }
                }
            }
        }
        let (timeout, interval) = (
            self.leader_heartbeat_timeout,
            self.leader_heartbeat_interval,
        );
        if interval >= timeout {
            faults.push(format!(
                "leader_heartbeat_interval=`{interval}` is invalid; expected less than leader_heartbeat_timeout=`{timeout}`"
            ));
        }
        let canvass = self.startup_canvass_timeout;
        if canvass.0 / timeout.0.max(1) < 2 {
            faults.push(format!(
                "startup_canvass_timeout=`{canvass}` is invalid; expected at least twice leader_heartbeat_timeout=`{timeout}`"
            ));
        }
        faults
    }

    /// Validates the settings, and returns the cluster's members, including this one.
    ///
    /// # Errors
    /// [`ModuleError::Setting`] for the first invalid setting, or [`ModuleError::Contradiction`]
    /// for settings that conflict.
    pub(crate) fn check(&self) -> Result<Members, ModuleError> {
        let mut taken = self.clone();
        for row in Self::rows() {
            let value = self.get(row.key).unwrap_or_default();
            taken
                .set(row.key, &value)
                .map_err(|allowed| ModuleError::Setting {
                    key: row.key,
                    value,
                    allowed,
                })?;
        }
        match (&self.members, self.contradictions().into_iter().next()) {
            (Some(members), None) => Ok(members.clone()),
            (_, fault) => Err(ModuleError::Contradiction(fault.unwrap_or_default())),
        }
    }

    /// Returns the contents of the module's mark file, given the driver's directory and the
    /// archive's control stream id.
    pub(crate) fn mark(&self, aeron_dir: &Path, archive_stream_id: i32) -> MarkSpec {
        MarkSpec {
            path: self.dir.join("cluster-mark.dat"),
            component: ClusterComponentType::ConsensusModule,
            archive_stream_id,
            service_stream_id: self.service_stream_id,
            consensus_module_stream_id: self.consensus_module_stream_id,
            ingress_stream_id: self.ingress_stream_id,
            member_id: self.member_id,
            service_id: NONE,
            cluster_id: self.cluster_id,
            error_buffer_length: usize::try_from(self.error_buffer_length.0).unwrap_or(usize::MAX),
            texts: [
                aeron_dir.display().to_string(),
                self.control_channel.clone(),
                self.ingress_channel.clone(),
                String::new(),
                String::new(),
                self.dir.display().to_string(),
            ],
        }
    }

    /// Returns the name that identifies the module to its driver and archive, and names its thread.
    pub(crate) fn name(&self) -> String {
        format!("consensus-module-{}-{}", self.cluster_id, self.member_id)
    }

    /// Returns what a log must be compatible with, before any service version is activated.
    pub(super) const fn convention(&self, validator: Validator) -> LogCompatibility {
        LogCompatibility {
            app_version: self.app_version,
            validator,
            format: LogFormat::FIRST,
            time_unit: self.time_unit,
        }
    }

    /// Returns how old a snapshot must be `now`, so that a purge may rely on it. The log has reached the
    /// time `log_time`, which counts if the node's clock is behind it.
    pub(crate) fn minimum_age(&self, now: Now, log_time: i64) -> MinimumAge {
        MinimumAge {
            now_ns: now.mono_ns,
            delay_ns: self.purge_delay.0,
            timestamp: self.settled_before(self.time_unit.of_nanos(now.epoch_ns).max(log_time)),
        }
    }

    /// Returns `timestamp` minus `purge_delay`. A snapshot taken before that cluster time is
    /// assumed to have reached the disk.
    pub(crate) const fn settled_before(&self, timestamp: i64) -> i64 {
        timestamp.saturating_sub(self.time_unit.of_nanos(self.purge_delay.0))
    }

    pub(super) const fn snapshot_owner(&self) -> Owner {
        Owner {
            cluster_id: self.cluster_id,
            member_id: self.member_id,
        }
    }

    pub(super) fn election(&self, members: &Members, live_join_window: i64) -> protocol::Settings {
        let mut settings = protocol::Settings::new(self.member_id, members.ids());
        settings.rules = self.rules;
        settings.appointed_leader = self.appointed_leader_id;
        settings.bootstrap = self.bootstrap;
        settings.leader_heartbeat_timeout_ns = self.leader_heartbeat_timeout.0;
        settings.leader_heartbeat_interval_ns = self.leader_heartbeat_interval.0;
        settings.startup_canvass_timeout_ns = self.startup_canvass_timeout.0;
        settings.election_timeout_ns = self.election_timeout.0;
        settings.election_status_interval_ns = self.election_status_interval.0;
        settings.live_join_window = live_join_window;
        settings.app_version = self.app_version;
        settings
    }
}
