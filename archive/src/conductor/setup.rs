//! The archive's settings, and the blocking setup that opens and repairs the catalog before the
//! first duty cycle (07 §2, §9).

use std::{io, path::PathBuf, sync::Arc};

use taranis_runtime::{
    clock::Now,
    config::{Bytes, ConfigError, Nanos},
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
    driver::SendHold,
    security::AccessControl,
    uri::{ChannelUri, UdpNames, keys},
};

use super::{
    ArchiveThreadingMode,
    inspector::{
        Integrity,
        link::{RepairLink, Report},
        place::Progress as ScrubProgress,
        scrub::ScrubSettings,
    },
    replays::tokens,
};
use crate::{
    catalog::{
        self, Catalog, CatalogError,
        last_run::{LastRun, Run},
        mapped_note,
        repair::{Recovered, Rules, TornTail, repair_at},
        setup::at,
    },
    context::{Context, WriteMode},
    mark::{self, ArchiveMark, ArchiveMarkError},
    recorder::{
        Evidence, Mapping, Progress, RecordingSession, progress,
        zeros::{Zeroing, obstacle_to_zeros},
    },
    replayer::ReplaySession,
    worker::Link,
};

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

/// An archive that is ready to start, with its settings and the state recovered from disk.
pub struct ArchiveSetup {
    pub(super) context: Context,
    pub(super) settings: ArchiveSettings,
    pub(super) client: client::Context,
    pub(super) catalog: Catalog,
    pub(super) progress: Progress,
    pub(super) recovered: Recovered,
    pub(super) mark: ArchiveMark,
    pub(super) access_control: AccessControl,
    pub(super) owner: super::owner::OwnerName,
    pub(super) names: RegionMapper,
    pub(super) recorder: Link<RecordingSession>,
    pub(super) replayer: Link<ReplaySession>,
    /// Whether small writes go through mappings of the segment files.
    pub(super) mapping: Mapping,
    pub(super) zeroing: Zeroing,
    pub(super) integrity: Option<Integrity>,
    pub(super) send_hold: Option<SendHold>,
    scrub_progress: ScrubProgress,
    pub(super) token_key: Option<tokens::Key>,
}

/// The reason why an archive could not be set up.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SetupError {
    /// The catalog could not be opened, or a recording that a crash has interrupted could not be
    /// repaired.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// Another archive is running in the directory, or the mark file cannot be used.
    #[error(transparent)]
    Mark(#[from] ArchiveMarkError),
    /// Recording events are enabled, but no channel is configured for them.
    #[error(
        "recording_events_enabled=true needs a recording_events_channel, such as aeron:udp?control-mode=dynamic|control=localhost:8030"
    )]
    NoEventsChannel,
    /// Mapped recording conflicts with another setting.
    #[error(transparent)]
    MappedRecording(ConfigError),
    /// `write_mode` is direct, but the sectors of the directory's device are too large for it.
    #[error(
        "write_mode=direct is invalid for {}, where direct I/O must be aligned to {alignment} bytes and not to 4096; expected buffered",
        directory.display()
    )]
    #[non_exhaustive]
    DirectAlignment {
        /// The archive's directory.
        directory: PathBuf,
        /// The alignment that the kernel reports.
        alignment: u32,
    },
    /// `write_mode` is direct, but the directory's file system refuses direct writes.
    #[error("write_mode=direct is invalid for {}, where {cause}; expected buffered", directory.display())]
    #[non_exhaustive]
    DirectWrites {
        /// The archive's directory.
        directory: PathBuf,
        /// The file system's refusal.
        cause: io::Error,
    },
    /// The progress file, in which recorders save positions for recovery, could not be used.
    #[error("{}: {cause}", path.display())]
    Progress {
        /// The path of the progress file.
        path: PathBuf,
        /// The I/O error.
        cause: io::Error,
    },
}

impl ArchiveSetup {
    /// Takes over the archive directory, opens the catalog and gives every interrupted recording a
    /// stop position. This blocks, so call it before the first duty cycle.
    ///
    /// `owners` identifies this process and the previous holders of the directory's lock.
    ///
    /// # Errors
    /// [`SetupError`]. The directory is then released again.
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
        disk.create_directory(directory).map_err(at(directory))?;
        // Check the catalog's format before opening the mark file. Both reject an old format, but
        // only the catalog's error says how to convert it.
        catalog::setup::must_not_be_old(disk, directory)?;
        let activation = mark::activation(owners);
        let marked_ms = mark::last_start_ms(disk, names.as_ref(), directory);
        let mark = ArchiveMark::activate(
            disk,
            names.as_ref(),
            directory,
            &settings,
            &client.aeron_dir,
            activation,
        )?;
        let scrub_progress = ScrubProgress::load(disk, directory);
        let recovered = LastRun::take_over(disk, directory, marked_ms, owners.0.start_ms)
            .map_err(SetupError::from)
            .and_then(|last| recover(&context, last, disk, names.as_ref(), now));
        match recovered {
            Ok((catalog, progress, recovered)) => Ok(Self {
                context,
                settings,
                client,
                catalog,
                progress,
                recovered,
                mark,
                access_control: AccessControl::default(),
                owner: Box::new(|| None),
                names: RegionMapper::new(Arc::clone(names)),
                recorder: Link::shared(),
                replayer: Link::shared(),
                mapping: Mapping::None,
                zeroing: Zeroing::None,
                integrity: None,
                send_hold: None,
                scrub_progress,
                token_key: tokens::system_key(disk),
            }),
            Err(error) => {
                mark.signal_terminated();
                Err(error)
            }
        }
    }

    /// Enables authentication and authorisation of clients. This also applies to clients in the
    /// same node and to other archives.
    #[must_use]
    pub fn with_access_control(mut self, access_control: AccessControl) -> Self {
        self.access_control = access_control;
        self
    }

    /// Makes the recorder copy small writes into a mapping of the segment file, which saves a
    /// system call for each. The files have the same bytes. `disk` is the one that was passed to
    /// [`Self::open`].
    ///
    /// This leaves a note in the archive directory, with which recovery allows for the pages that
    /// are made writable ahead. If that fails, as on a full disk, the archive logs a warning and
    /// uses ordinary writes.
    ///
    /// # Errors
    /// [`SetupError::MappedRecording`] if [`Context::check_mapped_recording`] fails. The directory
    /// is then released again.
    pub fn with_mapped_recording(mut self, disk: &mut dyn Disk) -> Result<Self, SetupError> {
        if let Err(conflict) = self.context.check_mapped_recording() {
            self.mark.signal_terminated();
            return Err(SetupError::MappedRecording(conflict));
        }
        let directory = &self.context.dir;
        match mapped_note::create(disk, directory) {
            Ok(()) => self.mapping = Mapping::All,
            Err(error) => {
                let path = directory.join(mapped_note::FILE_NAME);
                tracing::warn!("mapped recording is off: {}: {error}", path.display());
            }
        }
        Ok(self)
    }

    /// Turns on mapped recording if the settings allow it, for the recordings that lose no safety by it.
    ///
    /// # Errors
    /// Fails like [`Self::with_mapped_recording`].
    pub fn mapping_where_safe(self, disk: &mut dyn Disk) -> Result<Self, SetupError> {
        if self.context.check_mapped_recording().is_err() {
            return Ok(self);
        }
        let mut setup = self.with_mapped_recording(disk)?;
        if setup.mapping == Mapping::All {
            setup.mapping = Mapping::WhereSafe;
        }
        Ok(setup)
    }

    /// Makes an archive that syncs write directly into zeroed blocks, if recovery loses no safety by it.
    pub fn zero_where_safe(&mut self, disk: &mut dyn Disk, has_sums: bool) {
        let (context, directory) = (&self.context, &self.context.dir);
        let (zeroing, fallback) = match (context.durability(), context.write_mode) {
            (Durability::OnDisk, WriteMode::Direct) => (Zeroing::All, "without zeros ahead"),
            (Durability::OnDisk, WriteMode::Auto) => (Zeroing::Auto, "through the page cache"),
            _ => return,
        };
        let obstacle = obstacle_to_zeros(context, has_sums, disk, directory).or_else(|| {
            let error = mapped_note::create(disk, directory).err()?;
            let path = directory.join(mapped_note::FILE_NAME);
            Some(format!("{} cannot be created: {error}", path.display()))
        });
        match obstacle {
            Some(reason) => tracing::info!("synced writes go {fallback}, because {reason}"),
            None => self.zeroing = zeroing,
        }
    }

    /// Tells the archive that its driver stops together with it. Its shutdown then holds that driver's
    /// sender for good, so that the recordings contain all that was sent.
    pub fn stop_with_driver(&mut self, hold: SendHold) {
        self.send_hold = Some(hold);
    }

    /// Makes the archive record sector checksums, and scrub its recordings. While the returned link
    /// exists, a replay that meets damage waits briefly for its repair.
    pub fn enable_checksums(&mut self, scrub: ScrubSettings) -> RepairLink {
        let (theirs, link) = RepairLink::pair();
        self.catalog.record_sums();
        link.send(Report::Recovered(self.recovered.ends.clone()));
        self.integrity = Some(Integrity {
            scrub,
            progress: self.scrub_progress,
            link,
        });
        theirs
    }

    /// Gives the archive an owner's name, which tells it apart from other archives that use the
    /// same address. The archive then refuses a replication that [expects](super::expect_owner)
    /// another owner. It calls `owner` for each connect request, because the name may change.
    #[must_use]
    pub fn owned_by(mut self, owner: impl Fn() -> Option<String> + Send + 'static) -> Self {
        self.owner = Box::new(owner);
        self
    }

    /// Makes the archive's thread write its heartbeat only to memory, so that it never blocks on
    /// the disk. Pass the result to a `MarkAgent`,
    /// which copies the heartbeat to the mark file.
    pub fn relay_mark(&mut self) -> MarkRelay {
        self.mark.relay()
    }
}

fn recover(
    context: &Context,
    mut last: LastRun,
    disk: &mut dyn Disk,
    names: &dyn RegionSource,
    now: Now,
) -> Result<(Catalog, Progress, Recovered), SetupError> {
    let (directory, capacity) = (&context.dir, context.catalog_capacity.0);
    let mut catalog = catalog::open(disk, directory, capacity, context.record_checksum)?;
    last.check(disk, directory, &catalog)?;
    if context.write_mode == WriteMode::Direct {
        let alignment = disk.direct_alignment(&directory.join(catalog::layout::FILE_NAME));
        if i64::from(alignment) > crate::sums::PAGE {
            let directory = directory.clone();
            return Err(SetupError::DirectAlignment {
                directory,
                alignment,
            });
        }
        // After any other error, a recording finds out for itself.
        if let Err(cause) = disk.try_direct_write(directory)
            && cause.kind() == io::ErrorKind::Unsupported
        {
            let directory = directory.clone();
            return Err(SetupError::DirectWrites { directory, cause });
        }
    }
    if context.catalog_durability() == Durability::OnDisk {
        catalog::setup::write_again(disk, directory)?;
    }
    catalog::migration::finish_all(disk, directory, &mut catalog).map_err(at(directory))?;
    // The progress file's contents survive a process crash, but are ignored after a reboot.
    let path = directory.join(progress::FILE_NAME);
    let failed = |cause| SetupError::Progress {
        path: path.clone(),
        cause,
    };
    let cache_id = disk.page_cache_id(directory).ok();
    let evidence = Evidence::read_either(names, &path, cache_id, disk.boot_id()).map_err(failed)?;
    let Run { writes, checksum } = last.run.unwrap_or_else(|| Run::unknown(context));
    let rules = Rules {
        torn_tail: match writes.durability {
            Durability::Taken => TornTail::Refuse,
            // All acknowledged data was synced, so a possibly torn frame was never acknowledged.
            Durability::OnDisk => TornTail::Cut,
        },
        checksum,
        now_ms: now.epoch_ms(),
    };
    let recovered = repair_at(writes, disk, directory, &mut catalog, &evidence, rules)?;
    for repair in &recovered.repairs {
        tracing::info!(
            "recovered interrupted recording {} with stop position {}",
            repair.recording_id,
            repair.stop
        );
    }
    mapped_note::retire(disk, directory, &catalog)?;
    last.replace(disk, directory, &catalog, Run::of(context))?;
    let progress = Progress::create(names, &path, cache_id).map_err(failed)?;
    Ok((catalog, progress, recovered))
}

fn is_udp_with_endpoint(channel: &str) -> bool {
    ChannelUri::parse(channel)
        .is_ok_and(|uri| uri.contains(keys::ENDPOINT) && UdpNames::of(&uri).is_ok())
}
