//! Settings of a consensus module (08 §8.1).

use std::path::{Path, PathBuf};

use taranis_runtime::{
    config::{Bytes, Nanos, Settings as _},
    settings,
};
use taranis_transport::uri::ChannelUri;

use super::error::ModuleError;
use crate::{
    codecs::ClusterTimeUnit,
    codecs::mark::ClusterComponentType,
    diverged::StopDiverged,
    election,
    mark::{MarkSpec, NONE},
    members::Members,
    rules::Rules,
    snapshot::Owner,
    time_unit::LogCompatibility,
};

/// Services of a node at most, as in Aeron.
pub(crate) const SERVICES_MAX: usize = 10;
/// Parameters that only the consensus module may put into the log's channel.
const LOG_POSITIONS: [&str; 3] = ["init-term-id", "term-id", "term-offset"];

settings! {
    /// Settings of a consensus module; names and defaults are Aeron's, where Aeron has them.
    pub struct ModuleContext {
        /// Directory of the recording log, the node's state and the mark files.
        pub dir: PathBuf = "aeron-cluster", env "AERON_CLUSTER_DIR", allowed "a path";
        /// The cluster, where a driver serves several.
        pub cluster_id: i32 = "0", env "AERON_CLUSTER_ID", allowed "a 32-bit number";
        /// Which of the members this node is.
        pub member_id: i32 = "0", env "AERON_CLUSTER_MEMBER_ID",
            allowed "the id of one of the members, from 0" if |id: &i32| *id >= 0;
        /// All members, alike on all of them.
        pub members: Option<Members> = "", env "AERON_CLUSTER_MEMBERS",
            allowed "members `id,ingress,consensus,log,catchup,archive`, joined by `|`: ids from 0, none twice, endpoints host:port";
        /// The only member that stands for election; empty: any.
        pub appointed_leader_id: Option<i32> = "", env "AERON_CLUSTER_APPOINTED_LEADER_ID",
            allowed "the id of one of the members";
        /// Services of each node, alike on all members: ids from 0 on, with a container each.
        pub service_count: usize = "1", env "AERON_CLUSTER_SERVICE_COUNT",
            allowed "1 to 10" if |count: &usize| (1..=SERVICES_MAX).contains(count);
        /// Channel between consensus module and services.
        pub control_channel: String = "aeron:ipc?term-length=128k", env "AERON_CLUSTER_CONTROL_CHANNEL",
            allowed "a channel";
        /// Stream to the services.
        pub service_stream_id: i32 = "104", env "AERON_CLUSTER_SERVICE_STREAM_ID", allowed "a 32-bit number";
        /// Stream from the services.
        pub consensus_module_stream_id: i32 = "105", env "AERON_CLUSTER_CONSENSUS_MODULE_STREAM_ID",
            allowed "a 32-bit number";
        /// Channel of the clients' messages; the member's ingress endpoint is added when it has none.
        pub ingress_channel: String = "aeron:udp", env "AERON_CLUSTER_INGRESS_CHANNEL", allowed "a channel";
        /// Its stream.
        pub ingress_stream_id: i32 = "101", env "AERON_CLUSTER_INGRESS_STREAM_ID", allowed "a 32-bit number";
        /// Clients on the leader's own driver may come by shared memory, with `aeron:ipc` for ingress and egress.
        pub ingress_ipc_allowed: bool = "false", env "AERON_CLUSTER_INGRESS_IPC_ALLOWED", allowed "true or false";
        /// Fragments of clients taken in one turn.
        pub ingress_fragment_limit: usize = "2000", env "AERON_CLUSTER_INGRESS_FRAGMENT_LIMIT",
            allowed "at least 1" if |limit: &usize| *limit >= 1;
        /// What is put onto the channels on which clients are answered; empty: they are used as they come.
        pub egress_channel: String = "", env "AERON_CLUSTER_EGRESS_CHANNEL", allowed "a channel, or nothing";
        /// Channel of the log.
        pub log_channel: String = "aeron:udp?term-length=64m", env "AERON_CLUSTER_LOG_CHANNEL",
            allowed "a channel without init-term-id, term-id and term-offset"
            if |channel: &String| !LOG_POSITIONS.iter().any(|key| channel.contains(key));
        /// Its stream.
        pub log_stream_id: i32 = "100", env "AERON_CLUSTER_LOG_STREAM_ID", allowed "a 32-bit number";
        /// Fragments of the log taken in one turn.
        pub log_fragment_limit: usize = "2000", env "AERON_CLUSTER_LOG_FRAGMENT_LIMIT",
            allowed "at least 1" if |limit: &usize| *limit >= 1;
        /// Followers hear at most that often what is committed; their services are behind by as much. 0: each time, as with Aeron.
        pub commit_position_interval: Nanos = "1ms", env "TARANIS_CLUSTER_COMMIT_POSITION_INTERVAL",
            allowed "0 to 100ms" if |interval: &Nanos| (0..=100_000_000).contains(&interval.0);
        /// Channel of replays of the own log.
        pub replay_channel: String = "aeron:ipc", env "AERON_CLUSTER_REPLAY_CHANNEL", allowed "a channel";
        /// Its stream.
        pub replay_stream_id: i32 = "103", env "AERON_CLUSTER_REPLAY_STREAM_ID", allowed "a 32-bit number";
        /// Channel between members; their consensus endpoints are added.
        pub consensus_channel: String = "aeron:udp", env "AERON_CLUSTER_CONSENSUS_CHANNEL", allowed "a UDP channel";
        /// Its stream.
        pub consensus_stream_id: i32 = "108", env "AERON_CLUSTER_CONSENSUS_STREAM_ID", allowed "a 32-bit number";
        /// Channel on which the leader's archive sends earlier terms.
        pub replication_channel: String = "aeron:udp?endpoint=localhost:0", env "AERON_CLUSTER_REPLICATION_CHANNEL",
            allowed "a UDP channel with an endpoint";
        /// Channel on which a leader sends what a follower missed; the follower's endpoint is added.
        pub follower_catchup_channel: String = "aeron:udp", env "AERON_CLUSTER_FOLLOWER_CATCHUP_CHANNEL",
            allowed "a UDP channel";
        /// Media and interface by which the leader's archive is reached.
        pub leader_archive_control_channel: String = "aeron:udp?term-length=64k",
            env "AERON_CLUSTER_LEADER_ARCHIVE_CONTROL_CHANNEL", allowed "a UDP channel";
        /// Whether the log is sent from the address of this member's log endpoint, where each follower gets its own copy.
        pub log_control_enable: bool = "true", env "AERON_CLUSTER_LOG_CONTROL_ENABLE", allowed "true or false";
        /// The same for what it tells the other members, and its consensus endpoint.
        pub consensus_control_enable: bool = "true", env "AERON_CLUSTER_CONSENSUS_CONTROL_ENABLE", allowed "true or false";
        /// Channel of snapshots on their way into the archive; a piece may have an eighth of its term length.
        pub snapshot_channel: String = "aeron:ipc?alias=snapshot", env "AERON_CLUSTER_SNAPSHOT_CHANNEL",
            allowed "a channel" if |channel: &String| ChannelUri::parse(channel).is_ok();
        /// Its stream; empty: 107 for the consensus module, 106 for services.
        pub snapshot_stream_id: Option<i32> = "", env "AERON_CLUSTER_SNAPSHOT_STREAM_ID", allowed "a 32-bit number, or nothing";
        /// Unit of the log's timestamps and of timers' deadlines: alike on all members, and for as long as the cluster has a log or a snapshot.
        pub time_unit: ClusterTimeUnit = "ms", env "AERON_CLUSTER_CLOCK",
            allowed "ms, us, ns, or io.aeron.cluster.MillisecondClusterClock or NanosecondClusterClock";
        /// Clients at a time; also by Aeron's `AERON_CLUSTER_MAX_SESSIONS`.
        pub max_sessions: usize = "10", env "AERON_CLUSTER_MAX_CONCURRENT_SESSIONS",
            allowed "a number from 1" if |v: &usize| *v >= 1;
        /// How long a client may be silent.
        pub session_timeout: Nanos = "10s", env "AERON_CLUSTER_SESSION_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// How long a member may be silent.
        pub leader_heartbeat_timeout: Nanos = "10s", env "AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Between two signs of life of a leader.
        pub leader_heartbeat_interval: Nanos = "200ms", env "AERON_CLUSTER_LEADER_HEARTBEAT_INTERVAL",
            allowed "a duration from 1ms, less than leader_heartbeat_timeout" if |v: &Nanos| v.0 >= 1_000_000;
        /// How long the first canvass waits for all members.
        pub startup_canvass_timeout: Nanos = "60s", env "AERON_CLUSTER_STARTUP_CANVASS_TIMEOUT",
            allowed "a duration of at least two leader_heartbeat_timeout" if |v: &Nanos| v.0 >= 1_000_000;
        /// How long a ballot may take.
        pub election_timeout: Nanos = "1s", env "AERON_CLUSTER_ELECTION_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Between two messages of a member in an election.
        pub election_status_interval: Nanos = "100ms", env "AERON_CLUSTER_ELECTION_STATUS_INTERVAL",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// How long a leader that ends its cluster waits for members that say nothing, and they for its end.
        pub termination_timeout: Nanos = "10s", env "AERON_CLUSTER_TERMINATION_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Turns of the consensus module longer than this are counted.
        pub cycle_threshold: Nanos = "100ms", env "AERON_CLUSTER_CYCLE_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// Snapshots of a node longer than this are counted.
        pub total_snapshot_threshold: Nanos = "1s", env "AERON_CLUSTER_TOTAL_SNAPSHOT_THRESHOLD",
            allowed "a duration from 1ns" if |v: &Nanos| v.0 >= 1;
        /// The leader has a snapshot taken when the last one is so long ago and the log has grown since; 0: only when it is asked.
        pub snapshot_interval: Nanos = "0ns", env "TARANIS_CLUSTER_SNAPSHOT_INTERVAL",
            allowed "0, or a duration from 1s" if |v: &Nanos| v.0 == 0 || v.0 >= 1_000_000_000;
        /// The same when the log has grown by so much; 0: only when it is asked.
        pub snapshot_log_length: Bytes = "0", env "TARANIS_CLUSTER_SNAPSHOT_LOG_LENGTH",
            allowed "0, or a size from 64k" if |v: &Bytes| v.0 == 0 || v.0 >= 65_536;
        /// How long a snapshot may wait for a service; it is given up then, and the next one can be taken.
        pub snapshot_timeout: Nanos = "600s", env "TARANIS_CLUSTER_SNAPSHOT_TIMEOUT",
            allowed "a duration from 1s" if |v: &Nanos| v.0 >= 1_000_000_000;
        /// Whether a member ends whose services have made something else of the log than those of a majority: never, if their state differs, or
        /// always, if only what they send does, too. It is named in any case.
        pub stop_diverged: StopDiverged = "state", env "TARANIS_CLUSTER_STOP_DIVERGED", allowed "never, state or always";
        /// Snapshots that a member keeps, and its log from the oldest of them on; 0: all, and the log from its beginning.
        pub snapshots_kept: usize = "0", env "TARANIS_CLUSTER_SNAPSHOTS_KEPT",
            allowed "0, or a number from 2" if |v: &usize| *v != 1;
        /// What a snapshot replaces is deleted only once it is that old: at sync level 0 the system takes half a minute to have it on the disk.
        pub purge_delay: Nanos = "60s", env "TARANIS_CLUSTER_PURGE_DELAY",
            allowed "0 or more" if |v: &Nanos| v.0 >= 0;
        /// How long a leader delays a purge for a live member that lacks the data, or that is installing a snapshot. 0 means no delay.
        pub purge_patience: Nanos = "600s", env "TARANIS_CLUSTER_PURGE_PATIENCE",
            allowed "0 or more" if |v: &Nanos| v.0 >= 0;
        /// Standby nodes may tell this member of their snapshots; it copies the newest when it has started, and when it is asked to.
        pub accept_standby_snapshots: bool = "false", env "AERON_CLUSTER_ACCEPT_STANDBY_SNAPSHOTS", allowed "true or false";
        /// Such a snapshot is noted so long after its place in the log is committed.
        pub standby_snapshot_notification_processing_delay: Nanos = "0ns",
            env "AERON_CLUSTER_STANDBY_SNAPSHOT_NOTIFICATION_PROCESSING_DELAY", allowed "0 or more" if |v: &Nanos| v.0 >= 0;
        /// Room for errors in the mark file.
        pub error_buffer_length: Bytes = "1m", env "AERON_CLUSTER_ERROR_BUFFER_LENGTH",
            allowed "1m to 2g less 8k" if |v: &Bytes| (1 << 20..=(1 << 31) - 8193).contains(&v.0);
        /// The application's version, packed; a log of another major version stops the node.
        pub app_version: i32 = "1", env none,
            allowed "major << 16 | minor << 8 | patch, from 1" if |v: &i32| (1..=0xFF_FF_FF).contains(v);
        /// Rules of consensus, alike on all members: strict ones lose no answered data, mixed are for a cluster with members that run Java, Aeron's for comparison.
        pub rules: Rules = "strict", env "TARANIS_CLUSTER_RULES", allowed "strict, mixed or aeron";
        /// For one start without all members: this node is whole although it looks new. Never leave it set.
        pub bootstrap: bool = "false", env "TARANIS_CLUSTER_BOOTSTRAP", allowed "true or false";
    }
}

impl ModuleContext {
    /// All contradictions between these settings, each as text.
    pub fn contradictions(&self) -> Vec<String> {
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

    /// The members, of which this is one.
    ///
    /// # Errors
    /// [`ModuleError::Setting`] for the first setting that can't be used, [`ModuleError::Contradiction`] for those that can't be used together.
    pub fn check(&self) -> Result<Members, ModuleError> {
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

    /// What its mark file says, over a driver in that directory and with an archive on that stream.
    pub fn mark(&self, aeron_dir: &Path, archive_stream_id: i32) -> MarkSpec {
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

    /// Its name in the driver, its archive and its thread.
    pub fn name(&self) -> String {
        format!("consensus-module-{}-{}", self.cluster_id, self.member_id)
    }

    pub(super) const fn convention(&self) -> LogCompatibility {
        LogCompatibility {
            app_version: self.app_version,
            time_unit: self.time_unit,
        }
    }

    /// Cluster time before which a snapshot was taken that has reached the disk by now.
    pub(crate) const fn settled_before(&self, timestamp: i64) -> i64 {
        timestamp.saturating_sub(self.time_unit.of_nanos(self.purge_delay.0))
    }

    pub(super) const fn snapshot_owner(&self) -> Owner {
        Owner {
            cluster_id: self.cluster_id,
            member_id: self.member_id,
        }
    }

    pub(super) fn election(&self, members: &Members, live_join_window: i64) -> election::Settings {
        let mut settings = election::Settings::new(self.member_id, members.ids());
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
