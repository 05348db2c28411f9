//! The archive's settings other than those for storage, which are in `context` (07 §1, §2).

use std::path::PathBuf;

use taranis_runtime::{
    config::{Bytes, Nanos, Setting},
    settings,
};
use taranis_transport::uri::{ChannelUri, UdpNames, keys};

settings! {
    /// The archive's channels, limits, timeouts and threading mode.
    pub struct ArchiveSettings {
        /// The UDP channel on which the archive receives control requests from remote clients.
        pub control_channel: String = "", env "AERON_ARCHIVE_CONTROL_CHANNEL",
            allowed "a UDP channel with an endpoint, such as aeron:udp?endpoint=localhost:8010"
            if |channel: &String| channel.is_empty() || is_udp_with_endpoint(channel);
        /// Whether the archive listens on `control_channel`. If not, it only accepts requests on
        /// the local control channel.
        pub control_channel_enabled: bool = "true", env "AERON_ARCHIVE_CONTROL_CHANNEL_ENABLED", allowed "true or false";
        /// The stream id for control requests from remote clients.
        pub control_stream_id: i32 = "10", env "AERON_ARCHIVE_CONTROL_STREAM_ID", allowed "a 32-bit number";
        /// The channel on which the archive receives control requests from local clients.
        pub local_control_channel: String = "aeron:ipc?term-length=64k", env "AERON_ARCHIVE_LOCAL_CONTROL_CHANNEL",
            allowed "an IPC channel";
        /// The stream id for control requests from local clients.
        pub local_control_stream_id: i32 = "10", env "AERON_ARCHIVE_LOCAL_CONTROL_STREAM_ID",
            allowed "a 32-bit number";
        /// The channel on which source archives respond during a replication. If empty, an
        /// ephemeral port on the control channel's host is used.
        pub control_response_channel: String = "", env "AERON_ARCHIVE_CONTROL_RESPONSE_CHANNEL",
            allowed "a channel, or nothing";
        /// The stream id on which source archives respond during a replication.
        pub control_response_stream_id: i32 = "20", env "AERON_ARCHIVE_CONTROL_RESPONSE_STREAM_ID",
            allowed "a 32-bit number";
        /// The timeout for connecting to a source archive, and for each step of a replication.
        pub message_timeout: Nanos = "10s", env "AERON_ARCHIVE_MESSAGE_TIMEOUT",
            allowed "a duration from 1us" if |v: &Nanos| v.0 >= 1_000;
        /// The default channel on which a replication receives the source archive's replay.
        pub replication_channel: String = "aeron:udp?endpoint=localhost:0", env "AERON_ARCHIVE_REPLICATION_CHANNEL",
            allowed "a UDP channel";
        /// The id of the archive. If empty, a correlation id from the media driver is used.
        pub archive_id: Option<i64> = "", env "AERON_ARCHIVE_ID", allowed "a 64-bit number";
        /// The maximum number of concurrent recordings.
        pub max_concurrent_recordings: usize = "20", env "AERON_ARCHIVE_MAX_CONCURRENT_RECORDINGS",
            allowed "a number from 1" if |v: &usize| *v >= 1;
        /// The maximum number of concurrent replays.
        pub max_concurrent_replays: usize = "20", env "AERON_ARCHIVE_MAX_CONCURRENT_REPLAYS",
            allowed "a number from 1" if |v: &usize| *v >= 1;
        /// The time that a client has to connect, to subscribe to a replay, and to accept a
        /// response.
        pub connect_timeout: Nanos = "5s", env "AERON_ARCHIVE_CONNECT_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// The interval between the pings that check whether a client still reads its responses.
        pub session_liveness_check_interval: Nanos = "1s", env "AERON_ARCHIVE_SESSION_LIVENESS_CHECK_INTERVAL",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Whether the log buffers of response streams are sparse files, unless the client's
        /// channel specifies it.
        pub control_term_buffer_sparse: bool = "true", env "AERON_ARCHIVE_CONTROL_TERM_BUFFER_SPARSE", allowed "true or false";
        /// The term length of response streams, unless the client's channel specifies it.
        pub control_term_buffer_length: Bytes = "64k", env "AERON_ARCHIVE_CONTROL_TERM_BUFFER_LENGTH",
            allowed "a power of two from 64k to 1g" if |v: &Bytes| v.0.is_power_of_two() && (65_536..=1 << 30).contains(&v.0);
        /// The MTU of response streams, unless the client's channel specifies it.
        pub control_mtu_length: Bytes = "1408", env "AERON_ARCHIVE_CONTROL_MTU_LENGTH",
            allowed "a multiple of 32 from 64 to 65504" if |v: &Bytes| (64..=65_504).contains(&v.0) && v.0.is_multiple_of(32);
        /// How long a replay's publication lingers after the replay has ended.
        pub replay_linger_timeout: Nanos = "5s", env "AERON_ARCHIVE_REPLAY_LINGER_TIMEOUT", allowed "a duration";
        /// Requests to start or extend a recording are rejected while free disk space is at or
        /// below this size. 0 disables the check.
        pub low_storage_space_threshold: Bytes = "128m", env "AERON_ARCHIVE_LOW_STORAGE_SPACE_THRESHOLD", allowed "a size";
        /// Whether the archive publishes an event when a recording starts, advances or stops.
        pub recording_events_enabled: bool = "false", env "AERON_ARCHIVE_RECORDING_EVENTS_ENABLED", allowed "true or false";
        /// The channel on which recording events are published.
        pub recording_events_channel: String = "", env "AERON_ARCHIVE_RECORDING_EVENTS_CHANNEL",
            allowed "a channel, or nothing" if |channel: &String| channel.is_empty() || ChannelUri::parse(channel).is_ok();
        /// The stream id on which recording events are published.
        pub recording_events_stream_id: i32 = "30", env "AERON_ARCHIVE_RECORDING_EVENTS_STREAM_ID", allowed "a 32-bit number";
        /// The directory of the mark file. If empty, the archive directory is used.
        pub mark_file_dir: Option<PathBuf> = "", env "AERON_ARCHIVE_MARK_FILE_DIR", allowed "a path, or nothing";
        /// The length of the error log in the mark file.
        pub error_buffer_length: Bytes = "1m", env "AERON_ARCHIVE_ERROR_BUFFER_LENGTH",
            allowed "1m to 1g" if |v: &Bytes| (1 << 20..=1 << 30).contains(&v.0);
        /// Conductor duty cycles that take longer than this are counted.
        pub conductor_cycle_threshold: Nanos = "100ms", env "AERON_ARCHIVE_CONDUCTOR_CYCLE_THRESHOLD", allowed "a duration";
        /// Whether the recorder and the replayer run inside the conductor's duty cycle (`SHARED`)
        /// or as separate agents (`DEDICATED`).
        pub threading_mode: ArchiveThreadingMode = "SHARED", env "AERON_ARCHIVE_THREADING_MODE", allowed "SHARED or DEDICATED";
        /// Duty cycles of a dedicated recorder that take longer than this are counted.
        pub recorder_cycle_threshold: Nanos = "100ms", env "AERON_ARCHIVE_RECORDER_CYCLE_THRESHOLD", allowed "a duration";
        /// Duty cycles of a dedicated replayer that take longer than this are counted.
        pub replayer_cycle_threshold: Nanos = "100ms", env "AERON_ARCHIVE_REPLAYER_CYCLE_THRESHOLD", allowed "a duration";
    }
}

/// The way in which the recorder and the replayer are run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ArchiveThreadingMode {
    /// The recorder and the replayer run inside the conductor's duty cycle. Aeron's `INVOKER` mode
    /// is the same, with the conductor run by an invoker.
    Shared,
    /// The recorder and the replayer each run as a separate agent.
    Dedicated,
}

impl Setting for ArchiveThreadingMode {
    fn parse(text: &str) -> Option<Self> {
        match text.trim().to_ascii_uppercase().as_str() {
            "SHARED" | "INVOKER" => Some(Self::Shared),
            "DEDICATED" => Some(Self::Dedicated),
            _ => None,
        }
    }

    fn show(&self) -> String {
        match self {
            Self::Shared => "SHARED",
            Self::Dedicated => "DEDICATED",
        }
        .to_owned()
    }
}

fn is_udp_with_endpoint(channel: &str) -> bool {
    ChannelUri::parse(channel)
        .is_ok_and(|uri| uri.contains(keys::ENDPOINT) && UdpNames::of(&uri).is_ok())
}
