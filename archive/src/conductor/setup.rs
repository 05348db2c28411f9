//! The blocking setup that opens and repairs the catalog before the first duty cycle (07 §2, §9).

use std::{io, path::PathBuf, sync::Arc};

use taranis_runtime::{
    clock::Now,
    config::ConfigError,
    io::{Disk, Durability},
    mem::{
        RegionMapper, RegionSource,
        dir_lock::{Owner, Predecessors},
        mark_file::MarkRelay,
    },
};
use taranis_transport::{client, driver::SendHold, security::AccessControl};

use super::{
    inspector::{
        Integrity,
        link::{RepairLink, Report},
        place::Progress as ScrubProgress,
        scrub::ScrubSettings,
    },
    owner::OwnerName,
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
    settings::ArchiveSettings,
    worker::Link,
};

/// The whole configuration of an archive.
pub struct ArchiveConfig {
    /// How and where it stores recordings.
    pub storage: Context,
    /// Its channels, limits, timeouts and threading mode.
    pub server: ArchiveSettings,
    /// How it connects to its media driver.
    pub client: client::Context,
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
    pub(super) owner: OwnerName,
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
    /// `owner` identifies this process, and `previous` the previous holders of the directory's lock.
    ///
    /// # Errors
    /// [`SetupError`]. The directory is then released again.
    pub fn open(
        config: ArchiveConfig,
        disk: &mut dyn Disk,
        names: &Arc<dyn RegionSource>,
        now: Now,
        owner: Owner,
        previous: Predecessors,
    ) -> Result<Self, SetupError> {
        let ArchiveConfig {
            storage: context,
            server: settings,
            client,
        } = config;
        if settings.recording_events_enabled && settings.recording_events_channel.is_empty() {
            return Err(SetupError::NoEventsChannel);
        }
        let directory = &context.dir;
        disk.create_directory(directory).map_err(at(directory))?;
        // Check the catalog's format before opening the mark file. Both reject an old format, but
        // only the catalog's error says how to convert it.
        catalog::setup::must_not_be_old(disk, directory)?;
        let activation = mark::activation(owner, previous);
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
        let recovered = LastRun::take_over(disk, directory, marked_ms, owner.start_ms)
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
