//! The errors of the consensus module. Some of them stop the module, and the others are only
//! reported.

use std::path::{Path, PathBuf};

use taranis_archive::client::ArchiveError;
use taranis_runtime::sbe::Malformed;
use taranis_transport::{
    client::{ClientError, Refused},
    uri::UriError,
};

use crate::{election::Fatal, file_writer::WriteFailed, snapshot::SnapshotError};

const SERVICE_FAILED: &str = "failed to start clustered service";
const SERVICE_STOPPED: &str = "has stopped with an error";
const SERVICE_GONE: &str = "Aeron client in service closed unexpectedly";

/// Whether the text of a fault says only that the consensus module has lost a service.
pub(crate) fn is_loss_of_service(fault: &str) -> bool {
    fault.starts_with(SERVICE_GONE)
        || fault.contains(SERVICE_FAILED)
        || fault.contains(SERVICE_STOPPED)
}

/// A failure of the consensus module.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ModuleError {
    /// A setting that can't be used.
    #[error("{key}={value}: expected {allowed}")]
    Setting {
        /// Which.
        key: &'static str,
        /// Its value.
        value: String,
        /// What it may be.
        allowed: &'static str,
    },
    /// Settings that can't be used together.
    #[error("{0}")]
    Contradiction(String),
    /// The Aeron client under it.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A channel that can't be used.
    #[error(transparent)]
    Channel(#[from] UriError),
    /// The archive.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// A file of the cluster directory.
    #[error("{}", of_file(path, cause.as_ref()))]
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The Aeron client was closed under the module.
    #[error("unexpected Aeron close")]
    AeronClosed,
    /// A leader leads on.
    #[error("the leadership is not handed over to {}: {why}", whom(*to))]
    NotHandedOver {
        /// To whom it was to be.
        to: Option<i32>,
        /// Why not.
        why: String,
    },
    /// The archive's answers have stopped.
    #[error("local archive is not connected")]
    ArchiveGone,
    /// Another module of the same cluster id runs on this driver.
    #[error("existing consensus module detected for clusterId={cluster_id}")]
    Existing {
        /// The cluster.
        cluster_id: i32,
    },
    /// A service said that it did not start.
    #[error("service={service_id} {SERVICE_FAILED}")]
    ServiceFailed {
        /// Which.
        service_id: i32,
    },
    /// A service has stopped, and has said why.
    #[error(
        "service={service_id} {}: {cause}",
        if *has_started { SERVICE_STOPPED } else { SERVICE_FAILED }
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
    /// A service has started although one with its id had already: what the first one has done is not what the second has.
    #[error(
        "serviceId={service_id} has started twice: two containers have this id, or one was started again without its consensus module"
    )]
    ServiceTwice {
        /// Which.
        service_id: i32,
    },
    /// Services that this node waits for, and nobody knows for how long still.
    #[error(
        "this node waits for serviceId={} to {what} at log position {log_position}, for {waited_ms} ms by now",
        ids(services)
    )]
    ServicesAwaited {
        /// Which.
        services: Vec<i32>,
        /// What they are to do.
        what: &'static str,
        /// Where.
        log_position: i64,
        /// For how long they have not.
        waited_ms: i64,
    },
    /// A snapshot that would wait for ever, or for longer than until the next one.
    #[error(
        "the snapshot at log position {log_position} is given up: it has waited for serviceId={} for {waited_ms} ms",
        ids(services)
    )]
    SnapshotGivenUp {
        /// Those that are missing.
        services: Vec<i32>,
        /// Where.
        log_position: i64,
        /// Since the log asked for it.
        waited_ms: i64,
    },
    /// A service of a member has made something else of the log than a majority's.
    #[error(
        "service {service_id} of member {member_id} differs from a majority between log positions {from} and {to}: its {what} have digest {digest:016x}, theirs \
         {agreed:016x}{}",
        if *stops { ". This member ends: its state and newest snapshots can not be relied on, so start it on empty directories" } else { "" }
    )]
    ServiceDiffers {
        /// Whose.
        member_id: i32,
        /// Which.
        service_id: i32,
        /// Where the stretch of the log begins.
        from: i64,
        /// Where it ends.
        to: i64,
        /// Answers or state.
        what: &'static str,
        /// Its digest.
        digest: i64,
        /// The majority's.
        agreed: i64,
        /// It is this member's, which ends.
        stops: bool,
    },
    /// Services of members differ, and there is no majority.
    #[error(
        "service {service_id} is not the same on any majority of members between log positions {from} and {to}: two of them have digests {:016x} and {:016x} of their \
         {what}",
        digests.0,
        digests.1
    )]
    ServicesDiffer {
        /// Which.
        service_id: i32,
        /// Where the stretch of the log begins.
        from: i64,
        /// Where it ends.
        to: i64,
        /// Answers or state.
        what: &'static str,
        /// Two of them.
        digests: (i64, i64),
    },
    /// Services that did not come to a log when it began.
    #[error(
        "this node goes on without serviceId={}, which has not come to log position {log_position}: it reads from the archive what it misses",
        ids(services)
    )]
    ServicesLate {
        /// Which.
        services: Vec<i32>,
        /// Where the log begins.
        log_position: i64,
    },
    /// A service that reads this leader's log, and stands still.
    #[error(
        "this leader's log has taken nothing for {waited_ms} ms: serviceId={service_id} stands still at log position {log_position}. Another member is to lead"
    )]
    LogHeld {
        /// Which.
        service_id: i32,
        /// Where.
        log_position: i64,
        /// For how long the log did not go on.
        waited_ms: i64,
    },
    /// A leader that can answer nobody.
    #[error("this member gives its leadership up: none of its services has come to the log")]
    LeadsWithoutServices,
    /// The Aeron client of a service is gone.
    #[error("{SERVICE_GONE}: serviceId={service_id}")]
    ServiceGone {
        /// Which.
        service_id: i32,
    },
    /// A service waits for a log that was given up, and hears of no other.
    #[error(
        "serviceId={} has joined no log and read none for {waited_ms} ms, although it was told of a newer one: it waits for one that is gone. Start this node and \
         its service again",
        ids(services)
    )]
    ServiceWaits {
        /// Which.
        services: Vec<i32>,
        /// For how long nothing has moved.
        waited_ms: i64,
    },
    /// An ack of a service that is not the next one.
    #[error(
        "ack out of sequence: expected [ackId={ack_id}, logPosition={log_position}] vs received [ackId={received_ack_id}, \
         logPosition={received_log_position}] of serviceId={service_id}"
    )]
    AckOutOfSequence {
        /// Whose.
        service_id: i32,
        /// The number it should have.
        ack_id: i64,
        /// The position it should be at.
        log_position: i64,
        /// The number it has.
        received_ack_id: i64,
        /// The position it is at.
        received_log_position: i64,
    },
    /// An ack of a service this node does not have.
    #[error("ack of serviceId={service_id}: this node has services 0 to {last}")]
    UnknownService {
        /// Whose.
        service_id: i32,
        /// The last one.
        last: usize,
    },
    /// A message of a service, member or client that can't be understood. It is dropped.
    #[error("{stream}: {malformed}")]
    Malformed {
        /// Where.
        stream: &'static str,
        /// What is wrong.
        malformed: Malformed,
    },
    /// An event of the log that can't be understood: skipping it would diverge silently.
    #[error("event of the log at position {log_position}: {malformed}")]
    Log {
        /// Position after it.
        log_position: i64,
        /// What is wrong.
        malformed: Malformed,
    },
    /// The log's application has another major version.
    #[error("incompatible version: {ours} log={theirs}")]
    AppVersion {
        /// This node's.
        ours: i32,
        /// The log's.
        theirs: i32,
    },
    /// The log counts time in another unit.
    #[error(
        "incompatible timeUnit: log has {theirs}, and cluster.time_unit of this node is another"
    )]
    TimeUnit {
        /// The log's.
        theirs: String,
    },
    /// A stream that can't be written to any more.
    #[error("{stream} does not take messages any more: {cause}")]
    Stream {
        /// Which.
        stream: &'static str,
        /// Why.
        cause: Refused,
    },
    /// An image that began elsewhere.
    #[error("joinPosition={join} expected startPosition={expected}")]
    JoinedElsewhere {
        /// Where it began.
        join: i64,
        /// Where it should have.
        expected: i64,
    },
    /// A replay of the log that ended before all was read.
    #[error("the replay of the log ended at position {position}, before {end}")]
    ReplayEnded {
        /// Where it ended.
        position: i64,
        /// Where it should have.
        end: i64,
    },
    /// The archive is another one than this node had, or its files are gone. The node goes on as one that has to get its log from the others.
    #[error(
        "this node has lost its log: {} names recording {recording_id}, which the archive in {} does not have. It elects nobody and follows no leader until it has heard \
         all members, and copies the log from the leader. To keep what it had, stop it and bring back the archive's directory",
        recording_log.display(), archive.display()
    )]
    ArchiveLost {
        /// The recording log.
        recording_log: PathBuf,
        /// The archive's directory.
        archive: PathBuf,
        /// Which recording.
        recording_id: i64,
    },
    /// The archive has a log, and the node no files that say so. The node goes on as one that has to get its log from the others.
    #[error(
        "this node has lost its own files, or never had any: the archive in {} has recording {recording_id} of a log, which {} does not name. That recording is not \
         used; the node copies the log from the leader. To keep what it had, stop it and bring back the directory of the second",
        archive.display(), recording_log.display()
    )]
    FilesLost {
        /// The recording log.
        recording_log: PathBuf,
        /// The archive's directory.
        archive: PathBuf,
        /// Which recording.
        recording_id: i64,
    },
    /// The two directories of a node belong to different clusters or members.
    #[error(
        "cluster.dir {cluster_dir}, but archive.dir {archive_dir}. Give this node two directories \
         that were written together, or empty both"
    )]
    #[non_exhaustive]
    ForeignArchive {
        /// The cluster directory and whom it belongs to, in words.
        cluster_dir: String,
        /// The same for the archive's directory.
        archive_dir: String,
    },
    /// A member runs on the directories of another cluster than this one does.
    #[error(
        "member {member_id} belongs to cluster {theirs:016x}, but this member's directory {} \
         belongs to cluster {ours:016x}, so its messages are dropped. Start the member that has \
         the wrong directories on its own or on empty ones",
        cluster_dir.display()
    )]
    #[non_exhaustive]
    OtherCluster {
        /// The sender.
        member_id: i32,
        /// The identity of its cluster.
        theirs: u64,
        /// The identity of this member's cluster.
        ours: u64,
        /// This member's cluster directory.
        cluster_dir: PathBuf,
    },
    /// A member that does not know its cluster's identity hears of two.
    #[error(
        "member {member_id} belongs to cluster {theirs:016x}, but another member belongs to \
         cluster {other:016x}. This member has no identity yet, and ignores both until a majority \
         agrees or one of them stops"
    )]
    #[non_exhaustive]
    TwoClusters {
        /// The sender.
        member_id: i32,
        /// The identity of its cluster.
        theirs: u64,
        /// The other identity.
        other: u64,
    },
    /// Two nodes count different members, so each may find a majority without the other.
    #[error(
        "the settings of two nodes do not match: member {member_id} has the ids {theirs} in \
         cluster.members, and this member {own_id} has {ours}. All members need the same ids \
         there, and each a cluster.member_id of its own"
    )]
    #[non_exhaustive]
    MembersDiffer {
        /// The sender.
        member_id: i32,
        /// The ids that it lists.
        theirs: String,
        /// This member.
        own_id: i32,
        /// The ids that this member lists.
        ours: String,
    },
    /// The recording log names a recording that the archive does not have.
    #[error("unknown recording id: {recording_id}")]
    UnknownRecording {
        /// Its id.
        recording_id: i64,
    },
    /// The log has no beginning, and there is nothing to start from instead.
    #[error(
        "the log begins at position {position} in leadershipTermId={term}, and no valid snapshot is there to start from: bring one back, or empty the directories of \
         this node alone to have it get what the others have"
    )]
    SnapshotNeeded {
        /// The last term of the log.
        term: i64,
        /// Its first position.
        position: i64,
    },
    /// A leader has purged what this member lacks, and has no snapshot for it.
    #[error(
        "no snapshot is taken from member {leader}, which has purged what this node lacks: {what}"
    )]
    SnapshotNotTaken {
        /// Who.
        leader: i32,
        /// Why.
        what: &'static str,
    },
    /// The archive does not have all of a snapshot.
    #[error(
        "the snapshot at logPosition={log_position} is marked as invalid: its recording {recording_id} is gone, or shorter than it was"
    )]
    SnapshotLost {
        /// Its place.
        log_position: i64,
        /// The part.
        recording_id: i64,
    },
    /// A standby node's archive has not given its snapshot.
    #[error("the standby snapshot at {endpoint} is not copied: {why}")]
    StandbySnapshotNotCopied {
        /// Of that archive.
        endpoint: String,
        /// How it went.
        why: String,
    },
    /// A recording of a leader's was not copied.
    #[error("the copy of recording {recording_id} of member {leader} {what}")]
    NotCopied {
        /// Whose.
        leader: i32,
        /// Its id there.
        recording_id: i64,
        /// How it went.
        what: &'static str,
    },
    /// A snapshot is torn or gone, and the one before does, or the log from its beginning.
    #[error("the snapshot at log position {log_position} is passed over: {source}")]
    SnapshotPassedOver {
        /// Where it was taken.
        log_position: i64,
        /// Why.
        source: SnapshotError,
    },
    /// A snapshot of fewer services is none to start from: the log from its beginning, or an older one, has what the others need.
    #[error(
        "the snapshot at log position {log_position} is passed over: it does not have all of service_count={service_count} services"
    )]
    SnapshotLacksService {
        /// Where it was taken.
        log_position: i64,
        /// How many services this node has.
        service_count: usize,
    },
    /// A service has not taken its part of a snapshot.
    #[error("service={service_id} failed to take snapshot at log position {log_position}")]
    SnapshotFailed {
        /// Which.
        service_id: i32,
        /// Where.
        log_position: i64,
    },
    /// A snapshot can't be taken, or not be loaded.
    #[error("snapshot: {0}")]
    Snapshot(#[from] SnapshotError),
    /// A service asks for something that there is not. It is dropped.
    #[error("a service asks for {what}, which is not supported")]
    ServiceAsks {
        /// What.
        what: &'static str,
    },
    /// The log can never take a service's message; it is left out, on all members.
    #[error("message of service={service_id} to its cluster: {refused}")]
    ServiceMessage {
        /// Which service.
        service_id: i32,
        /// Why.
        refused: Refused,
    },
    /// Messages of a service that the log does not take, or that only this member's service sends.
    #[error(
        "service={service_id} has {messages} messages to its cluster that wait for the log: no more than {max} bytes may. It sends faster than the cluster commits, or          what no other member's service sends"
    )]
    PendingMessagesFull {
        /// Which service.
        service_id: i32,
        /// How many wait.
        messages: usize,
        /// Bytes that may.
        max: usize,
    },
    /// The log has messages that this member's service should have sent, too.
    #[error(
        "service={service_id} has not sent {messages} messages to its cluster that another member's has: it has to do the same on all members, whoever leads"
    )]
    MissedMessages {
        /// Which service.
        service_id: i32,
        /// How many.
        messages: i64,
    },
    /// A snapshot whose messages of a service don't follow one another.
    #[error(
        "pending messages of service={service_id} in the snapshot: {what}={value}, expected {expected}"
    )]
    PendingMessages {
        /// Which service.
        service_id: i32,
        /// What.
        what: &'static str,
        /// As it is in the snapshot.
        value: i64,
        /// As it should be.
        expected: i64,
    },
    /// Something the log holds that is not supported.
    #[error("{what} at log position {log_position} is not supported yet")]
    NotSupported {
        /// What.
        what: &'static str,
        /// Position after it.
        log_position: i64,
    },
    /// A member whose archive does not record counts for nothing, and must not lead.
    #[error("the archive does not record the log any more, although it goes on")]
    RecordingStopped,
    /// The archive does not begin to record the log.
    #[error("the archive has not begun to record the log within {waited_ms} ms")]
    NotRecording {
        /// How long it was waited for.
        waited_ms: i64,
    },
    /// The log's stream takes nothing more.
    #[error("the log publication is closed or at its end")]
    LogEnded,
    /// One of the module's own files.
    #[error(transparent)]
    Write(#[from] WriteFailed),
    /// The rules of consensus forbid to go on.
    #[error(transparent)]
    Fatal(#[from] Fatal),
}

impl ModuleError {
    /// Whether a task that fails so would fail again and again.
    pub(super) const fn ends_node(&self) -> bool {
        matches!(
            self,
            Self::AckOutOfSequence { .. }
                | Self::ServiceTwice { .. }
                | Self::PendingMessagesFull { .. }
                | Self::ServiceDiffers { stops: true, .. }
        )
    }
}

/// Most causes begin with their file's name.
fn of_file(path: &Path, cause: &dyn std::error::Error) -> String {
    let (name, cause) = (format!("{}: ", path.display()), cause.to_string());
    format!("{name}{}", cause.strip_prefix(&name).unwrap_or(&cause))
}

fn whom(to: Option<i32>) -> String {
    to.map_or_else(|| "another member".to_owned(), |id| format!("member {id}"))
}

fn ids(services: &[i32]) -> String {
    let ids: Vec<String> = services.iter().map(i32::to_string).collect();
    ids.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_named_once() {
        for cause in ["dir/recording.log: no room", "no room"] {
            let (path, cause) = ("dir/recording.log".into(), cause.into());
            let error = ModuleError::File { path, cause };
            assert_eq!(error.to_string(), "dir/recording.log: no room");
        }
    }
}
