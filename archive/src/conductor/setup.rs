//! The archive's settings, and the blocking setup that opens and repairs the catalog before the
//! first duty cycle (07 §2, §9).

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use taranis_runtime::{
    clock::Now,
    config::{Bytes, Nanos},
    io::{Disk, Durability},
    mem::{
        RegionMapper, RegionSource,
        dir_lock::{Owner, Predecessors},
        mark_file::MarkRelay,
    },
    settings,
};
use taranis_transport::{
    client,
    security::AccessControl,
    uri::{ChannelUri, UdpNames, keys},
};

use super::{ArchiveThreadingMode, tokens};
use crate::{
    catalog::{
        self, Catalog, CatalogError,
        repair::{RepairError, Rules, repair},
    },
    context::{Context, TornTail},
    mark::{ArchiveMark, ArchiveMarkError},
    recorder::{Evidence, Progress, RecordingSession, progress},
    replayer::ReplaySession,
    worker::Link,
};

settings! {
    /// How an archive is reached, and how much it does at a time.
    pub struct ArchiveSettings {
        /// Channel of control requests from anywhere.
        pub control_channel: String = "", env "AERON_ARCHIVE_CONTROL_CHANNEL",
            allowed "a UDP channel with an endpoint, as aeron:udp?endpoint=localhost:8010"
            if |channel: &String| channel.is_empty() || is_udp_with_endpoint(channel);
        /// Whether requests from anywhere are taken; without, only those on the same machine are.
        pub control_channel_enabled: bool = "true", env "AERON_ARCHIVE_CONTROL_CHANNEL_ENABLED", allowed "true or false";
        /// Stream of control requests from anywhere.
        pub control_stream_id: i32 = "10", env "AERON_ARCHIVE_CONTROL_STREAM_ID", allowed "a 32-bit number";
        /// Channel of control requests on the same machine.
        pub local_control_channel: String = "aeron:ipc?term-length=64k", env "AERON_ARCHIVE_LOCAL_CONTROL_CHANNEL",
            allowed "an IPC channel";
        /// Stream of control requests on the same machine.
        pub local_control_stream_id: i32 = "10", env "AERON_ARCHIVE_LOCAL_CONTROL_STREAM_ID",
            allowed "a 32-bit number";
        /// Channel on which other archives answer this one's replications; empty: at the control channel's host.
        pub control_response_channel: String = "", env "AERON_ARCHIVE_CONTROL_RESPONSE_CHANNEL",
            allowed "a channel, or nothing";
        /// Stream on which other archives answer this one's replications.
        pub control_response_stream_id: i32 = "20", env "AERON_ARCHIVE_CONTROL_RESPONSE_STREAM_ID",
            allowed "a 32-bit number";
        /// For how long a single step of a replication, or reaching the other archive, may take.
        pub message_timeout: Nanos = "10s", env "AERON_ARCHIVE_MESSAGE_TIMEOUT",
            allowed "a duration from 1us" if |v: &Nanos| v.0 >= 1_000;
        /// Channel for replications from other archives.
        pub replication_channel: String = "aeron:udp?endpoint=localhost:0", env "AERON_ARCHIVE_REPLICATION_CHANNEL",
            allowed "a UDP channel";
        /// Id of the archive; empty: made of the driver's first correlation id.
        pub archive_id: Option<i64> = "", env "AERON_ARCHIVE_ID", allowed "a 64-bit number";
        /// Recordings at a time.
        pub max_concurrent_recordings: usize = "20", env "AERON_ARCHIVE_MAX_CONCURRENT_RECORDINGS",
            allowed "a number from 1" if |v: &usize| *v >= 1;
        /// Replays at a time.
        pub max_concurrent_replays: usize = "20", env "AERON_ARCHIVE_MAX_CONCURRENT_REPLAYS",
            allowed "a number from 1" if |v: &usize| *v >= 1;
        /// How long a client may take to connect, and to take its answers.
        pub connect_timeout: Nanos = "5s", env "AERON_ARCHIVE_CONNECT_TIMEOUT",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Between two pings, which tell whether a client still takes its answers.
        pub session_liveness_check_interval: Nanos = "1s", env "AERON_ARCHIVE_SESSION_LIVENESS_CHECK_INTERVAL",
            allowed "a duration from 1ms" if |v: &Nanos| v.0 >= 1_000_000;
        /// Whether the logs of answers are sparse files, where the client's channel does not say.
        pub control_term_buffer_sparse: bool = "true", env "AERON_ARCHIVE_CONTROL_TERM_BUFFER_SPARSE", allowed "true or false";
        /// Term length of answers, where the client's channel does not say.
        pub control_term_buffer_length: Bytes = "64k", env "AERON_ARCHIVE_CONTROL_TERM_BUFFER_LENGTH",
            allowed "a power of two from 64k to 1g" if |v: &Bytes| v.0.is_power_of_two() && (65_536..=1 << 30).contains(&v.0);
        /// MTU of answers, where the client's channel does not say.
        pub control_mtu_length: Bytes = "1408", env "AERON_ARCHIVE_CONTROL_MTU_LENGTH",
            allowed "a multiple of 32 from 64 to 65504" if |v: &Bytes| (64..=65_504).contains(&v.0) && v.0.is_multiple_of(32);
        /// How long a replay's publication stays after its end.
        pub replay_linger_timeout: Nanos = "5s", env "AERON_ARCHIVE_REPLAY_LINGER_TIMEOUT", allowed "a duration";
        /// No recording starts or is extended while the disk has no more room than this; 0: it is not looked at.
        pub low_storage_space_threshold: Bytes = "128m", env "AERON_ARCHIVE_LOW_STORAGE_SPACE_THRESHOLD", allowed "a size";
        /// Whether start, progress and stop of recordings are published.
        pub recording_events_enabled: bool = "false", env "AERON_ARCHIVE_RECORDING_EVENTS_ENABLED", allowed "true or false";
        /// Channel of recording events.
        pub recording_events_channel: String = "", env "AERON_ARCHIVE_RECORDING_EVENTS_CHANNEL",
            allowed "a channel, or nothing" if |channel: &String| channel.is_empty() || ChannelUri::parse(channel).is_ok();
        /// Stream of recording events.
        pub recording_events_stream_id: i32 = "30", env "AERON_ARCHIVE_RECORDING_EVENTS_STREAM_ID", allowed "a 32-bit number";
        /// Directory of the mark file; empty: the archive's.
        pub mark_file_dir: Option<PathBuf> = "", env "AERON_ARCHIVE_MARK_FILE_DIR", allowed "a path, or nothing";
        /// Length of the error log in the mark file.
        pub error_buffer_length: Bytes = "1m", env "AERON_ARCHIVE_ERROR_BUFFER_LENGTH",
            allowed "1m to 1g" if |v: &Bytes| (1 << 20..=1 << 30).contains(&v.0);
        /// Duty cycles that take longer are counted.
        pub conductor_cycle_threshold: Nanos = "100ms", env "AERON_ARCHIVE_CONDUCTOR_CYCLE_THRESHOLD", allowed "a duration";
        /// Whether recorder and replayer have their turns inside the conductor's, or threads of their own.
        pub threading_mode: ArchiveThreadingMode = "SHARED", env "AERON_ARCHIVE_THREADING_MODE", allowed "SHARED or DEDICATED";
        /// Duty cycles of a dedicated recorder that take longer are counted.
        pub recorder_cycle_threshold: Nanos = "100ms", env "AERON_ARCHIVE_RECORDER_CYCLE_THRESHOLD", allowed "a duration";
        /// Duty cycles of a dedicated replayer that take longer are counted.
        pub replayer_cycle_threshold: Nanos = "100ms", env "AERON_ARCHIVE_REPLAYER_CYCLE_THRESHOLD", allowed "a duration";
    }
}

/// An archive that was set up: what it found on disk, and how it is to run.
pub struct ArchiveSetup {
    pub(super) context: Context,
    pub(super) settings: ArchiveSettings,
    pub(super) client: client::Context,
    pub(super) catalog: Catalog,
    pub(super) progress: Progress,
    /// The ids of the recordings that recovery has stopped.
    pub(super) repaired: Vec<i64>,
    pub(super) mark: ArchiveMark,
    pub(super) guards: AccessControl,
    pub(super) names: RegionMapper,
    pub(super) recorder: Link<RecordingSession>,
    pub(super) replayer: Link<ReplaySession>,
    pub(super) token_key: Option<tokens::Key>,
}

/// An archive that can't be set up. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SetupError {
    /// The catalog.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// Another archive lives in the directory, or its mark file can't be used.
    #[error(transparent)]
    Mark(#[from] ArchiveMarkError),
    /// A recording that was cut off.
    #[error(transparent)]
    Repair(#[from] RepairError),
    /// Recording events have nowhere to go.
    #[error(
        "recording_events_enabled=true needs a recording_events_channel, as aeron:udp?control-mode=dynamic|control=localhost:8030"
    )]
    NoEventsChannel,
    /// What recorders leave behind for recovery.
    #[error("{}: {cause}", path.display())]
    Progress {
        /// The file.
        path: PathBuf,
        /// What the system said.
        cause: io::Error,
    },
}

impl ArchiveSetup {
    /// Takes the directory over, opens the catalog and gives every recording that was cut off its stop position. Blocks: before
    /// the first turn. `owners`: the process, and who held the directory's lock before it.
    ///
    /// # Errors
    /// [`SetupError`]. The directory is free again.
    pub fn open(
        (context, settings): (Context, ArchiveSettings),
        client: client::Context,
        disk: &mut dyn Disk,
        names: &Arc<dyn RegionSource>,
        now: Now,
        owners: (Owner, Predecessors),
    ) -> Result<Self, SetupError> {
        if settings.recording_events_enabled && settings.recording_events_channel.is_empty() {
            return Err(SetupError::NoEventsChannel);
        }
        let directory = &context.dir;
        disk.create_directory(directory)
            .map_err(|error| CatalogError::Io {
                path: directory.clone(),
                error,
            })?;
        // Before the mark file, whose refusal of an old format would not say what to do.
        catalog::setup::must_not_be_old(disk, directory)?;
        let described = (&settings, &*client.aeron_dir);
        let mark =
            ArchiveMark::activate((&mut *disk, names.as_ref()), directory, described, owners)?;
        match recover(&context, disk, names.as_ref(), now) {
            Ok((catalog, progress, repaired)) => Ok(Self {
                context,
                settings,
                client,
                catalog,
                progress,
                repaired,
                mark,
                guards: AccessControl::default(),
                names: RegionMapper::new(Arc::clone(names)),
                recorder: Link::shared(),
                replayer: Link::shared(),
                token_key: tokens::system_key(disk),
            }),
            Err(error) => {
                mark.signal_terminated();
                Err(error)
            }
        }
    }
}

impl ArchiveSetup {
    /// Has clients prove who they are, and looks at what they may do. Those in the same node, too, and other archives.
    #[must_use]
    pub fn guarded_by(mut self, guards: AccessControl) -> Self {
        self.guards = guards;
        self
    }

    /// Has the archive's thread store its signs of life into memory alone, where it waits for no disk: what comes out is for a
    /// [`MarkAgent`](taranis_runtime::mem::mark_file::MarkAgent), which copies them into the mark file.
    pub fn relay_mark(&mut self) -> MarkRelay {
        self.mark.relay()
    }
}

fn recover(
    context: &Context,
    disk: &mut dyn Disk,
    names: &dyn RegionSource,
    now: Now,
) -> Result<(Catalog, Progress, Vec<i64>), SetupError> {
    let (directory, checksum) = (context.dir.clone(), context.record_checksum);
    let mut catalog = catalog::open(disk, &directory, context.catalog_capacity.0, checksum)?;
    if context.catalog_durability() == Durability::OnDisk {
        catalog::setup::write_again(disk, &directory)?;
    }
    catalog::migration::finish_all(disk, &directory, &mut catalog).map_err(|error| {
        CatalogError::Io {
            path: directory.clone(),
            error,
        }
    })?;
    let path = progress_path(&directory);
    let at = |cause| SetupError::Progress {
        path: progress_path(&directory),
        cause,
    };
    let cache_id = disk.page_cache_id(&directory).ok();
    let evidence = Evidence::read_either(names, &path, cache_id, disk.boot_id()).map_err(at)?;
    let rules = Rules {
        torn_tail: match context.durability() {
            Durability::Taken => context.torn_tail,
            // What was acknowledged is on the disk: a frame that may be torn was not.
            Durability::OnDisk => TornTail::Cut,
        },
        checksum,
        now_ms: now.epoch_ms(),
    };
    let mut repaired = Vec::new();
    for repair in repair(disk, &directory, &mut catalog, &evidence, rules)? {
        tracing::info!(
            "recording {} was cut off; it stops at {}",
            repair.recording_id,
            repair.stop
        );
        repaired.push(repair.recording_id);
    }
    let progress = Progress::create(names, &path, cache_id).map_err(at)?;
    Ok((catalog, progress, repaired))
}

/// Beside the catalog: it outlives the process, and says nothing after a restart of the machine.
fn progress_path(directory: &Path) -> PathBuf {
    directory.join(progress::FILE_NAME)
}

fn is_udp_with_endpoint(channel: &str) -> bool {
    ChannelUri::parse(channel)
        .is_ok_and(|uri| uri.contains(keys::ENDPOINT) && UdpNames::of(&uri).is_ok())
}
