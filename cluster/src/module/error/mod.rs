//! The errors of the consensus module. Some of them stop the module, and the others are only
//! reported.

pub(super) mod category;
mod conversions;
mod text;

use std::path::PathBuf;

use taranis_archive::client::ArchiveError;
use taranis_runtime::sbe::Malformed;
use taranis_transport::{
    client::{ClientError, Refused},
    uri::UriError,
};

use self::text::{DISPUTE_REMEDIES, REMEDIES, ids, of_file, whom};
use crate::{
    archive_ops::snapshot::SnapshotError, consensus::protocol::Fatal,
    storage::file_writer::WriteFailed,
};

const SERVICE_FAILED: &str = "failed to start clustered service";

/// A failure of the consensus module.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ModuleError {
    /// A setting has an invalid value.
    #[error("{key}=`{value}` is invalid; expected {allowed}")]
    Setting {
        /// The key of the setting.
        key: &'static str,
        /// The invalid value.
        value: String,
        /// A description of the allowed values.
        allowed: &'static str,
    },
    /// Settings conflict with each other.
    #[error("{0}")]
    Contradiction(String),
    /// The module's Aeron client failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A channel URI is invalid.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// A request to the archive failed.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// A file in the cluster directory could not be used.
    #[error("{}", of_file(path, cause.as_ref()))]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The underlying error.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The module's Aeron client was closed while the module was running.
    #[error("unexpected Aeron close")]
    AeronClosed,
    /// A leadership transfer failed, and the leader keeps its role.
    #[error("the leadership was not transferred to {}: {why}", whom(*to))]
    NotHandedOver {
        /// The intended successor, if one was named.
        to: Option<i32>,
        /// The reason for the failure.
        why: String,
    },
    /// The connection to the local archive was lost.
    #[error("local archive is not connected")]
    ArchiveGone,
    /// Another consensus module with the same cluster id uses this driver.
    #[error("existing consensus module detected for clusterId={cluster_id}")]
    Existing {
        /// The cluster id.
        cluster_id: i32,
    },
    /// A service reported that it failed to start.
    #[error("service={service_id} {SERVICE_FAILED}")]
    ServiceFailed {
        /// The id of the service.
        service_id: i32,
    },
    /// A service has stopped and reported an error.
    #[error(
        "service={service_id} {}: {cause}",
        if *has_started { "has stopped with an error" } else { SERVICE_FAILED }
    )]
    #[non_exhaustive]
    ServiceStopped {
        /// The id of the service.
        service_id: i32,
        /// Whether it failed after its start.
        has_started: bool,
        /// The error that the service reported.
        cause: String,
    },
    /// A second service has started with the same id. It lacks the state of the first.
    #[error(
        "serviceId={service_id} has started twice: two containers have this id, or one was started again without its consensus module"
    )]
    ServiceTwice {
        /// The id of the service.
        service_id: i32,
    },
    /// The node has been waiting for services for a long time, and is still waiting.
    #[error(
        "this node waits for serviceId={} to {what} at log position {log_position} ({waited_ms} ms so far)",
        ids(services)
    )]
    ServicesAwaited {
        /// The ids of the late services.
        services: Vec<i32>,
        /// The step that they have to complete.
        what: &'static str,
        /// The log position of that step.
        log_position: i64,
        /// The time waited so far, in milliseconds.
        waited_ms: i64,
    },
    /// A snapshot was abandoned because services were late until its timeout or the next snapshot.
    #[error(
        "the snapshot at log position {log_position} was abandoned after waiting for serviceId={} for {waited_ms} ms",
        ids(services)
    )]
    SnapshotGivenUp {
        /// The ids of the late services.
        services: Vec<i32>,
        /// The log position of the snapshot.
        log_position: i64,
        /// The time since the snapshot began, in milliseconds.
        waited_ms: i64,
    },
    /// The leader has not started a snapshot in place of one that this member has abandoned.
    #[error(
        "the snapshot at log position {log_position} was abandoned, and the leader has not started another; it may be suspended, still write its own, or run Java. `taranis cluster snapshot` starts one"
    )]
    #[non_exhaustive]
    SnapshotNotRetaken {
        /// The log position of the snapshot.
        log_position: i64,
    },
    /// A member's service has diverged from the same service on a majority of members.
    #[error(
        "service {service_id} of member {member_id} differs from a majority between log positions {from} and {to}: the digest of its {what} is {digest:016x}, and theirs is \
         {agreed:016x}{}",
        if *stops { ". This member stops. Keep its directories, because the majority may be wrong, above all if it runs another build. Run the same build on all members, and restart this one: it then checks its replay against the recorded history" } else { "" }
    )]
    ServiceDiffers {
        /// The id of the diverged member.
        member_id: i32,
        /// The id of the service.
        service_id: i32,
        /// The start of the log range that was compared.
        from: i64,
        /// The end of the log range that was compared.
        to: i64,
        /// What differs: the service's responses or its state.
        what: &'static str,
        /// The diverged service's digest: a hash of its responses or its state.
        digest: i64,
        /// The digest on which the majority agrees.
        agreed: i64,
        /// Whether this member is the diverged one and stops.
        stops: bool,
    },
    /// A service's responses or state differ between members, and no majority agrees on their
    /// digest (hash).
    #[error(
        "service {service_id} is not the same on any majority of members between log positions {from} and {to}: two of them have digests {:016x} and {:016x} of their \
         {what}",
        digests.0,
        digests.1
    )]
    ServicesDiffer {
        /// The id of the service.
        service_id: i32,
        /// The start of the log range that was compared.
        from: i64,
        /// The end of the log range that was compared.
        to: i64,
        /// What differs: the service's responses or its state.
        what: &'static str,
        /// Two of the differing digests.
        digests: (i64, i64),
    },
    /// No majority of the voters agrees with a service of this member.
    #[error(
        "this member does not lead, answer queries or take snapshots, because no majority agrees with the {} of its \
         service {service_id} before log position {log_position}. {DISPUTE_REMEDIES}{}",
        if *is_of_state { "state" } else { "output" },
        if *is_of_state { "" } else { ". If the output may differ between members, as a local time does, implement digest()" }
    )]
    #[non_exhaustive]
    ServiceDisputed {
        /// The id of the service.
        service_id: i32,
        /// The end of the log range that was compared.
        log_position: i64,
        /// Whether the state differs. Otherwise the output does, and there is no digest of the state.
        is_of_state: bool,
    },
    /// A service has replayed the log differently than when its entries were first applied.
    #[error(
        "this build treats the old log differently: the {what} of service {service_id} between log positions {from} and {to} is not what {whose} \
         recorded at first. {}{REMEDIES}",
        if *is_unfit { "This member is not ready, and does not lead, answer queries or take snapshots. " } else { "" }
    )]
    #[non_exhaustive]
    HistoryDiffers {
        /// The id of the service.
        service_id: i32,
        /// The start of the log range that was compared.
        from: i64,
        /// The end of the log range that was compared.
        to: i64,
        /// What differs: the service's output or its state.
        what: &'static str,
        /// Who has recorded the history: this member or the leader.
        whose: &'static str,
        /// Whether `stop_diverged` covers the difference.
        is_unfit: bool,
    },
    /// A snapshot was not taken, because it would hold a state that differs from the history.
    #[error(
        "no snapshot is taken at log position {log_position}: a service differs from the history or from other members"
    )]
    #[non_exhaustive]
    SnapshotWithheld {
        /// The log position of the snapshot.
        log_position: i64,
    },
    /// A service of this leader has stalled, so the leadership goes to another member.
    #[error(
        "this leader's log has waited {waited_ms} ms: serviceId={service_id} stands still at log position {log_position}. Transferring the leadership"
    )]
    LogHeld {
        /// The id of the service.
        service_id: i32,
        /// The log position at which the service has stalled.
        log_position: i64,
        /// How long the log has waited, in milliseconds.
        waited_ms: i64,
    },
    /// The leader steps down because its services have not joined the log to answer clients.
    #[error("this member steps down as leader: its services have not joined the log")]
    LeadsWithoutServices,
    /// The leader steps down because it makes no progress, while a majority of the others keeps up.
    #[error("this member steps down as leader: it could not {what} for {waited_ms} ms")]
    #[non_exhaustive]
    LeaderStalled {
        /// The work that has waited.
        what: &'static str,
        /// How long it has waited, in milliseconds.
        waited_ms: i64,
    },
    /// The Aeron client of a service has closed.
    #[error("Aeron client in service closed unexpectedly: serviceId={service_id}")]
    ServiceGone {
        /// The id of the service.
        service_id: i32,
    },
    /// Services are stuck waiting for an abandoned log, and do not join the newer one.
    #[error(
        "serviceId={} has not joined or read a log for {waited_ms} ms, although it was asked to join a newer one: it is waiting for a closed log. Restart this \
         node and its service",
        ids(services)
    )]
    ServiceWaits {
        /// The ids of the stuck services.
        services: Vec<i32>,
        /// The time without progress, in milliseconds.
        waited_ms: i64,
    },
    /// A service sent an ack with an unexpected id or log position.
    #[error(
        "ack out of sequence: expected [ackId={ack_id}, logPosition={log_position}] vs received [ackId={received_ack_id}, \
         logPosition={received_log_position}] of serviceId={service_id}"
    )]
    AckOutOfSequence {
        /// The id of the service.
        service_id: i32,
        /// The expected ack id.
        ack_id: i64,
        /// The expected log position.
        log_position: i64,
        /// The received ack id.
        received_ack_id: i64,
        /// The received log position.
        received_log_position: i64,
    },
    /// An ack or message came from a service id that this node does not have.
    #[error("ack of serviceId={service_id}: this node has services 0 to {last}")]
    UnknownService {
        /// The unknown service id.
        service_id: i32,
        /// The highest service id on this node.
        last: usize,
    },
    /// A message from a service, member or client could not be decoded, and was dropped.
    #[error("{stream}: {malformed}")]
    Malformed {
        /// The name of the stream that carried the message.
        stream: &'static str,
        /// The decoding error.
        malformed: Malformed,
    },
    /// A log event could not be decoded. Skipping it would make the member diverge silently.
    #[error("event of the log at position {log_position}: {malformed}")]
    Log {
        /// The log position after the event.
        log_position: i64,
        /// The decoding error.
        malformed: Malformed,
    },
    /// The log or the leader has an application version that this node does not accept.
    #[error("incompatible version: {ours} log={theirs}")]
    AppVersion {
        /// This node's packed version.
        ours: i32,
        /// The packed version of the log or the leader.
        theirs: i32,
    },
    /// The log uses a different time unit than this node.
    #[error(
        "incompatible timeUnit: log has {theirs}, which differs from this node's cluster.time_unit"
    )]
    TimeUnit {
        /// The time unit of the log.
        theirs: String,
    },
    /// A publication no longer accepts messages.
    #[error("{stream} no longer accepts messages: {cause}")]
    Stream {
        /// The name of the stream.
        stream: &'static str,
        /// The reason why the message was refused.
        cause: Refused,
    },
    /// An image was joined at an unexpected position.
    #[error("joinPosition={join} expected startPosition={expected}")]
    JoinedElsewhere {
        /// The actual join position.
        join: i64,
        /// The expected join position.
        expected: i64,
    },
    /// A replay of the log ended early.
    #[error("the replay of the log ended at position {position}, before {end}")]
    ReplayEnded {
        /// The position at which the replay ended.
        position: i64,
        /// The position at which it should have ended.
        end: i64,
    },
    /// The archive lacks this node's log recording, because it was replaced or its files were lost.
    /// The node continues, and must copy the log from the other members.
    #[error(
        "this node has lost its log: {} names recording {recording_id} of another archive than that in {}. It will not vote or follow a leader until it has heard \
         from all members, and will copy the log from the leader. To keep its data, stop it, check archive.dir and its \
         mount, and otherwise restore the archive's directory",
        recording_log.display(), archive.display()
    )]
    ArchiveLost {
        /// The path of the recording log.
        recording_log: PathBuf,
        /// The archive's directory.
        archive: PathBuf,
        /// The id of the missing recording.
        recording_id: i64,
    },
    /// The archive has a log recording that the node's recording log does not list. The node
    /// continues, and must copy the log from the other members.
    #[error(
        "this node has lost its own files, or never had any: the archive in {} has recording {recording_id} of a log, which {} does not name. That recording is not \
         used; the node copies the log from the leader. To keep its data, stop it, check cluster.dir and its \
         mount, and otherwise restore the cluster directory",
        archive.display(), recording_log.display()
    )]
    FilesLost {
        /// The path of the recording log.
        recording_log: PathBuf,
        /// The archive's directory.
        archive: PathBuf,
        /// The id of the unlisted recording.
        recording_id: i64,
    },
    /// The two directories of a node belong to different clusters or members.
    #[error(
        "cluster.dir {cluster_dir}, but archive.dir {archive_dir}. Check both settings and their mounts: the two \
         must have been written together. If one is lost, check the other members and then move both aside"
    )]
    #[non_exhaustive]
    ForeignArchive {
        /// A description of the cluster directory and its owner.
        cluster_dir: String,
        /// A description of the archive's directory and its owner.
        archive_dir: String,
    },
    /// Another member runs on directories that belong to a different cluster.
    #[error(
        "member {member_id} belongs to cluster {theirs:016x}, but this member's directory {} \
         belongs to cluster {ours:016x}, so its messages are dropped. Check the addresses in \
         cluster.members. If they are right, start the member that has the wrong directories on the right \
         ones, or stop it and run `taranis cluster set-aside` there",
        cluster_dir.display()
    )]
    #[non_exhaustive]
    OtherCluster {
        /// The id of the member that sent the message.
        member_id: i32,
        /// The identity of the sender's cluster.
        theirs: u64,
        /// The identity of this member's cluster.
        ours: u64,
        /// This member's cluster directory.
        cluster_dir: PathBuf,
    },
    /// The member's log has activated a version that its services lack.
    #[error(
        "service version {version} is in force, but this build supports {supported}. Run a build that \
         supports version {version}, and keep the directories"
    )]
    #[non_exhaustive]
    OldBuild {
        /// The version that is in force.
        version: u16,
        /// The versions that all services support.
        supported: String,
    },
    /// This member has no cluster identity yet, and other members claim two different ones.
    #[error(
        "member {member_id} belongs to cluster {theirs:016x}, but another member belongs to \
         cluster {other:016x}. This member has no identity yet, and ignores both until a majority \
         agrees or one of them stops"
    )]
    #[non_exhaustive]
    TwoClusters {
        /// The id of the member that sent the message.
        member_id: i32,
        /// The identity of the sender's cluster.
        theirs: u64,
        /// The identity that another member claims.
        other: u64,
    },
    /// Two nodes have different member lists, so each might form a quorum without the other.
    #[error(
        "the settings of two nodes do not match: member {member_id} has the ids {theirs} in \
         cluster.members, and this member {own_id} has {ours}. All members need the same ids \
         there, and each a cluster.member_id of its own"
    )]
    #[non_exhaustive]
    MembersDiffer {
        /// The id of the member that sent the message.
        member_id: i32,
        /// The member ids that the sender lists.
        theirs: String,
        /// The id of this member.
        own_id: i32,
        /// The ids that this member lists.
        ours: String,
    },
    /// Another node has sent an invalid roster, or invalid endpoints of its own.
    #[error("a membership message is dropped: {}", fault.escape_debug())]
    #[non_exhaustive]
    BadRoster {
        /// What is wrong with the message.
        fault: String,
    },
    /// The recording log names a recording that the archive does not have.
    #[error("unknown recording id: {recording_id}")]
    UnknownRecording {
        /// The id of the missing recording.
        recording_id: i64,
    },
    /// The start of the log is missing, and there is no valid snapshot to start from instead.
    #[error(
        "the log begins at position {position} in leadershipTermId={term}, and no valid snapshot is there to start from: restore one, or check that the other members \
         are healthy and then move the directories of only this node aside, so that it copies their state"
    )]
    SnapshotNeeded {
        /// The last term of the log.
        term: i64,
        /// The position at which the log begins.
        position: i64,
    },
    /// A part of the log is damaged, and no other member has supplied it so far.
    #[error(
        "the log is damaged from position {from} to {to}, and no other member supplies that range. \
         It is not used. If a member is down, start it. Keep all directories"
    )]
    #[non_exhaustive]
    LogDamaged {
        /// The first damaged position.
        from: i64,
        /// The position after the damage.
        to: i64,
    },
    /// The leader has purged log data that this member lacks, and provides no usable snapshot.
    #[error(
        "no snapshot is taken from member {leader}, which has purged what this node lacks: {what}"
    )]
    SnapshotNotTaken {
        /// The member id of the leader.
        leader: i32,
        /// The reason why no snapshot was installed.
        what: &'static str,
    },
    /// A recording of a snapshot is missing from the archive, or is truncated.
    #[error(
        "the snapshot at logPosition={log_position} is marked as invalid: its recording {recording_id} is gone, or shorter than it was"
    )]
    SnapshotLost {
        /// The log position of the snapshot.
        log_position: i64,
        /// The id of the missing or truncated recording.
        recording_id: i64,
    },
    /// A snapshot could not be copied from a standby node's archive.
    #[error("the standby snapshot at {endpoint} is not copied: {why}")]
    StandbySnapshotNotCopied {
        /// The endpoint of the standby node's archive.
        endpoint: String,
        /// The reason for the failure.
        why: String,
    },
    /// A recording could not be copied from another member's archive.
    #[error("the copy of recording {recording_id} of member {leader} {what}")]
    NotCopied {
        /// The id of the source member, usually the leader.
        leader: i32,
        /// The id of the recording in the source archive.
        recording_id: i64,
        /// A description of the failure.
        what: &'static str,
    },
    /// A snapshot is damaged or missing, so recovery uses an older one or the whole log.
    #[error("the snapshot at log position {log_position} is passed over: {source}")]
    SnapshotPassedOver {
        /// The log position of the snapshot.
        log_position: i64,
        /// The reason why the snapshot cannot be loaded.
        source: SnapshotError,
    },
    /// A snapshot covers too few services, so recovery uses an older one or the whole log.
    #[error(
        "the snapshot at log position {log_position} is passed over: it does not have all of service_count={service_count} services"
    )]
    SnapshotLacksService {
        /// The log position of the snapshot.
        log_position: i64,
        /// The number of services on this node.
        service_count: usize,
    },
    /// A service failed to take its part of a snapshot.
    #[error("service={service_id} failed to take snapshot at log position {log_position}")]
    SnapshotFailed {
        /// The id of the service.
        service_id: i32,
        /// The log position of the snapshot.
        log_position: i64,
    },
    /// A snapshot could not be taken or loaded.
    #[error("snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    /// A service made an unsupported request, which was dropped.
    #[error("a service requested {what}, which is not supported")]
    ServiceAsks {
        /// A description of the request.
        what: &'static str,
    },
    /// The log can never accept a service's message, so all members omit it.
    #[error("message of service={service_id} to its cluster: {refused}")]
    ServiceMessage {
        /// The id of the service.
        service_id: i32,
        /// The reason why the log refused the message.
        refused: Refused,
    },
    /// A service has too many messages to its own cluster that are not committed yet. It outpaces
    /// the cluster, or has diverged.
    #[error(
        "service={service_id} has {messages} messages to its cluster pending, and the limit is {max} bytes. It sends faster than the cluster commits, or \
         sends messages that no other member's service sends"
    )]
    PendingMessagesFull {
        /// The id of the service.
        service_id: i32,
        /// The number of pending messages.
        messages: usize,
        /// The limit on pending messages, in bytes.
        max: usize,
    },
    /// The log contains service messages that this member's service should also have sent.
    #[error(
        "service={service_id} has not sent {messages} messages to its cluster that another member's service sent: a service must send the same messages on every member"
    )]
    MissedMessages {
        /// The id of the service.
        service_id: i32,
        /// The number of messages that were not sent.
        messages: i64,
    },
    /// The pending messages of a service in a snapshot are not consecutive.
    #[error(
        "pending messages of service={service_id} in the snapshot: {what}={value}, expected {expected}"
    )]
    PendingMessages {
        /// The id of the service.
        service_id: i32,
        /// The name of the inconsistent value.
        what: &'static str,
        /// The value in the snapshot.
        value: i64,
        /// The expected value.
        expected: i64,
    },
    /// The archive stopped recording the log. The member cannot count towards a quorum or lead.
    #[error("the archive has stopped recording the log, although the log has not ended")]
    RecordingStopped,
    /// The archive did not start to record the log in time.
    #[error("the archive has not begun to record the log within {waited_ms} ms")]
    NotRecording {
        /// The time waited, in milliseconds.
        waited_ms: i64,
    },
    /// The log publication is closed or has reached its maximum position.
    #[error("the log publication is closed or at its end")]
    LogEnded,
    /// One of the module's own files could not be written.
    #[error(transparent)]
    Write(#[from] WriteFailed),
    /// The consensus rules do not allow the member to continue.
    #[error(transparent)]
    Fatal(#[from] Fatal),
}
