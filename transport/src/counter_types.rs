//! The table of counter types, which [`crate::counters`] exports (spec 02 §7.2).

macro_rules! counter_types {
    ($($(#[doc = $doc:literal])* $name:ident = $id:literal, $label:literal;)*) => {
        /// Counter type ids (spec 02 §7.2).
        pub mod type_id {
            $($(#[doc = $doc])* pub const $name: i32 = $id;)*
        }

        /// All known counter types. Each entry is a type id with the prefix of its labels, or with
        /// a description if the labels have no common prefix.
        pub const COUNTER_TYPES: &[(i32, &str)] = &[$(($id, $label),)*];

        /// The description of each entry of [`COUNTER_TYPES`].
        pub(crate) const COUNTER_DESCRIPTIONS: &[&str] = &[$(concat!($($doc),*),)*];
    };
}

counter_types! {
    /// One of the driver-wide counters, such as bytes sent or errors, which
    /// [`SystemCounter`](crate::counters::SystemCounter) lists.
    SYSTEM = 0, "system counter";
    /// The position up to which a publisher may offer.
    PUBLISHER_LIMIT = 1, "pub-lmt";
    /// The position up to which the sender has sent.
    SENDER_POSITION = 2, "snd-pos";
    /// The highest position received.
    RECEIVER_HWM = 3, "rcv-hwm";
    /// The position up to which a subscriber has consumed.
    SUBSCRIBER_POSITION = 4, "sub-pos";
    /// The position up to which data has been received without gaps.
    RECEIVER_POSITION = 5, "rcv-pos";
    /// The status of a send channel.
    SEND_CHANNEL_STATUS = 6, "snd-channel";
    /// The status of a receive channel.
    RECEIVE_CHANNEL_STATUS = 7, "rcv-channel";
    /// The position up to which flow control allows the sender to send.
    SENDER_LIMIT = 9, "snd-lmt";
    /// A congestion control value of an image.
    PER_IMAGE = 10, "rcv-cc-cubic";
    /// The time of a client's last heartbeat, in epoch milliseconds.
    CLIENT_HEARTBEAT = 11, "client-heartbeat";
    /// The position up to which publishers have offered.
    PUBLISHER_POSITION = 12, "pub-pos";
    /// The number of back-pressure events, in which the sender reached its limit.
    SENDER_BPE = 13, "snd-bpe";
    /// The address that a socket is bound to.
    LOCAL_SOCKET_ADDRESS = 14, "local-sockaddr";
    /// The number of neighbours of the name resolver.
    RESOLVER_NEIGHBORS = 15, "Resolver neighbors";
    /// The number of entries in the name resolver's cache.
    RESOLVER_CACHE = 16, "Resolver cache entries";
    /// The number of receivers that flow control counts.
    FLOW_CONTROL_RECEIVERS = 17, "fc-receivers";
    /// The number of destinations of a publication.
    MDC_DESTINATIONS = 18, "mdc-num-dest";
    /// The number of NAKs that a publication received.
    SENDER_NAKS_RECEIVED = 19, "snd-naks-received";
    /// The number of NAKs that an image sent.
    RECEIVER_NAKS_SENT = 20, "rcv-naks-sent";
    /// A bootstrap neighbour of the name resolver.
    RESOLVER_BOOTSTRAP = 21, "Bootstrap neighbor";
    /// The number of sockets whose datagrams are encrypted.
    ENCRYPTED_SOCKETS = 65, "Encrypted sockets";
    /// The number of unencrypted datagrams dropped on channels that require encryption.
    PLAIN_DATAGRAMS_DROPPED = 66, "Plain datagrams dropped";
    /// The number of bytes of frames that were encrypted.
    BYTES_ENCRYPTED = 67, "Bytes encrypted";
    /// The number of bytes of frames that were decrypted.
    BYTES_DECRYPTED = 68, "Bytes decrypted";
    /// The number of datagrams on encrypted sockets that were malformed or not authentic.
    AUTHENTICATION_FAILURES = 69, "Datagram authentication failures";
    /// The position up to which a recording is written.
    RECORDING_POSITION = 100, "rec-pos";
    /// The number of errors of an archive.
    ARCHIVE_ERRORS = 101, "Archive Errors";
    /// The number of control sessions of an archive.
    ARCHIVE_CONTROL_SESSIONS = 102, "Archive Control Sessions";
    /// The longest duty cycle of an archive.
    ARCHIVE_MAX_CYCLE_TIME = 103, "archive max cycle time in ns";
    /// The number of duty cycles of an archive over the threshold.
    ARCHIVE_CYCLE_TIME_EXCEEDED = 104, "archive work cycle time exceeded count";
    /// The longest write of a recorder.
    RECORDER_MAX_WRITE_TIME = 105, "archive-recorder max write time in ns";
    /// The number of bytes written by a recorder.
    RECORDER_TOTAL_WRITE_BYTES = 106, "archive-recorder total write bytes";
    /// The total time that a recorder has spent writing.
    RECORDER_TOTAL_WRITE_TIME = 107, "archive-recorder total write time in ns";
    /// The longest read of a replayer.
    REPLAYER_MAX_READ_TIME = 108, "archive-replayer max read time in ns";
    /// The number of bytes read by a replayer.
    REPLAYER_TOTAL_READ_BYTES = 109, "archive-replayer total read bytes";
    /// The total time that a replayer has spent reading.
    REPLAYER_TOTAL_READ_TIME = 110, "archive-replayer total read time in ns";
    /// The number of active recordings.
    RECORDING_SESSIONS = 111, "Archive Recording Sessions";
    /// The number of active replays.
    REPLAY_SESSIONS = 112, "Archive Replay Sessions";
    /// A control session of an archive.
    ARCHIVE_CONTROL_SESSION = 113, "control-session";
    /// The state of a persistent subscription.
    PERSISTENT_SUBSCRIPTION_STATE = 114, "persistent subscription state";
    /// The distance of a persistent subscription from the live stream when it joins.
    PERSISTENT_SUBSCRIPTION_JOIN_DIFFERENCE = 115, "persistent subscription join difference";
    /// How often a persistent subscription left the live stream.
    PERSISTENT_SUBSCRIPTION_LIVE_LEFT = 116, "persistent subscription live left count";
    /// How often a persistent subscription joined the live stream.
    PERSISTENT_SUBSCRIPTION_LIVE_JOINED = 117, "persistent subscription live joined count";
    /// The state of a consensus module.
    CONSENSUS_MODULE_STATE = 200, "Consensus Module state";
    /// The role of a cluster member.
    CLUSTER_NODE_ROLE = 201, "Cluster node role";
    /// The toggle by which an operator controls a cluster.
    CLUSTER_CONTROL_TOGGLE = 202, "Cluster control toggle";
    /// The cluster's commit position.
    COMMIT_POSITION = 203, "Cluster commit-pos";
    /// The state from which clustered services recover at startup.
    RECOVERY_STATE = 204, "Cluster recovery";
    /// The number of snapshots taken.
    SNAPSHOT_COUNT = 205, "Cluster snapshot count";
    /// The state of an election.
    ELECTION_STATE = 207, "Cluster election state";
    /// The state of a backup.
    BACKUP_STATE = 208, "Cluster backup state";
    /// The live log position of a backup.
    BACKUP_LIVE_LOG_POSITION = 209, "Cluster backup live log position";
    /// The deadline of a cluster backup's next query.
    BACKUP_QUERY_DEADLINE = 210, "Cluster backup next query deadline";
    /// The number of errors of a backup.
    BACKUP_ERRORS = 211, "Cluster backup errors";
    /// The number of errors of a consensus module.
    CONSENSUS_MODULE_ERRORS = 212, "Cluster Errors";
    /// The number of clients of a cluster that timed out.
    CLUSTER_CLIENT_TIMEOUTS = 213, "Cluster timed out client count";
    /// The number of invalid requests of a cluster.
    CLUSTER_INVALID_REQUESTS = 214, "Cluster invalid request count";
    /// The number of errors of a clustered service.
    CLUSTERED_SERVICE_ERRORS = 215, "Cluster Container Errors";
    /// The longest duty cycle of a consensus module.
    CLUSTER_MAX_CYCLE_TIME = 216, "Cluster max cycle time in ns";
    /// The number of duty cycles of a consensus module over the threshold.
    CLUSTER_CYCLE_TIME_EXCEEDED = 217, "Cluster work cycle time exceeded count";
    /// The longest duty cycle of a service.
    SERVICE_MAX_CYCLE_TIME = 218, "Cluster container max cycle time in ns";
    /// The number of duty cycles of a service over the threshold.
    SERVICE_CYCLE_TIME_EXCEEDED = 219, "Cluster container work cycle time exceeded count";
    /// The toggle by which an operator controls one node.
    NODE_CONTROL_TOGGLE = 233, "Cluster node control toggle";
    /// The longest duration of a cluster snapshot.
    SNAPSHOT_MAX_DURATION = 234, "Total max snapshot duration";
    /// The number of cluster snapshots that took longer than the threshold.
    SNAPSHOT_DURATION_EXCEEDED = 235, "Total max snapshot duration exceeded count";
    /// The longest duration of a service's snapshot.
    SERVICE_SNAPSHOT_MAX_DURATION = 236, "Service max snapshot duration";
    /// The number of a service's snapshots that took longer than the threshold.
    SERVICE_SNAPSHOT_DURATION_EXCEEDED = 237, "Service max snapshot duration exceeded count";
    /// The number of elections held.
    ELECTION_COUNT = 238, "Cluster election count";
    /// The current leadership term id.
    LEADERSHIP_TERM_ID = 239, "Cluster leadership term id";
    /// The number of snapshots that a backup retrieved.
    BACKUP_SNAPSHOT_RETRIEVE_COUNT = 240, "Cluster backup snapshot retrieve count";
    /// A client session of a cluster.
    CLUSTER_SESSION = 241, "cluster-session";
    /// The number of datagrams sent or accepted unencrypted because encryption is only preferred.
    PLAIN_DATAGRAMS_PASSED = 900, "Plain datagrams passed";
    /// The number of encrypted datagrams dropped as repeated or too old.
    REPLAYED_DATAGRAMS = 901, "Replayed datagrams";
    /// The number of encrypted datagrams for a link that this driver does not have.
    UNKNOWN_LINK_DATAGRAMS = 902, "Unknown link datagrams";
    /// The number of handshakes with a peer that is not trusted, or not among a channel's peers.
    REFUSED_KEYS = 903, "Refused keys";
    /// The number of datagrams from a trusted peer for a stream that belongs to another peer.
    WRONG_PEER_DATAGRAMS = 904, "Wrong peer datagrams";
    /// The number of completed encryption handshakes.
    HANDSHAKES = 905, "Handshakes completed";
    /// The number of handshake messages dropped because too many arrived.
    HANDSHAKES_DROPPED = 906, "Handshake messages dropped";
    /// The number of changes to the key file or the trust file that were invalid.
    REFUSED_KEY_FILES = 907, "Refused key files";
    /// The number of datagrams exchanged over the encrypted link with one socket of a peer.
    LINK_DATAGRAMS = 908, "link-datagrams";
    /// The number of datagrams for one encrypted link that were repeated or not authentic.
    LINK_FAILURES = 909, "link-failures";
    /// The sign that a driver stays on the loopback interface, or that its encryption is explicitly off.
    PLAIN_TRAFFIC = 910, "Plain traffic";
    /// The number of keys that the trust file revokes.
    REVOKED_KEYS = 911, "Revoked keys";
    /// An entry of a lookup table that resolves hostnames in place of DNS.
    NAME_ENTRY = 2001, "NameEntry";
}
