//! The archive's mark file, which identifies the process that uses the directory and holds its
//! heartbeat (06 §3.3). Aeron's archive and tools rely on it.
//!
//! An existing file is reused in place, as in Aeron, because a full disk would have no space for a
//! new one. The file is memory-mapped only where a store cannot fault on a full disk. On other file
//! systems, the archive updates a copy in memory and writes it out ([`RegionSource::open_own`]).

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    clock::Now,
    heartbeat::Heartbeats,
    io::Disk,
    mem::{
        OutOfRegion, RegionSource,
        dir_lock::{Owner, Predecessors},
        error_log::{DistinctErrorLog, ErrorLogReader},
        mark_file::{
            Activation, Kind, MarkFile, MarkFileError, MarkFileReader, MarkRelay, Readiness,
            layout::{self, archive},
            link,
        },
    },
};

use taranis_transport::driver::save_errors;

use crate::{io_failure::is_absent, settings::ArchiveSettings, timers::next_period_ns};

const FILE_NAME: &str = "archive-mark.dat";
/// The interval between heartbeats.
const BEAT_NS: i64 = 1_000_000_000;
/// The age at which an activity timestamp is considered stale.
pub(crate) const LIVENESS_MS: i64 = 10_000;

const PAGE_LENGTH: usize = 4096;
/// The maximum length of a link file, which holds a path.
const LINK_LENGTH_MAX: u64 = 64 << 10;

/// The mark file of a running archive, open for writing.
#[derive(Debug)]
pub(crate) struct ArchiveMark {
    file: MarkFile,
    next_beat_ns: i64,
    errors: DistinctErrorLog,
}

/// The reason why an archive cannot take over or create its mark file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
pub struct ArchiveMarkError {
    path: PathBuf,
    #[source]
    cause: Cause,
}

#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Mark(#[from] MarkFileError),
    #[error(transparent)]
    Region(#[from] OutOfRegion),
    #[error(
        "headerLength={length}: the channels and the driver directory are too long; the maximum is {max}"
    )]
    TooLong { length: usize, max: usize },
}

/// Returns how `owner` takes over a mark file that `previous` may have held.
pub(crate) const fn activation(owner: Owner, previous: Predecessors) -> Activation {
    Activation {
        owner,
        timeout_ms: LIVENESS_MS,
        previous,
    }
}

impl ArchiveMark {
    /// Takes over the directory's mark file, or creates one. The file is not marked as ready until
    /// [`Self::signal_ready`] is called.
    ///
    /// # Errors
    /// [`ArchiveMarkError`] if another archive is running in the directory, or on an I/O error.
    pub(crate) fn activate(
        disk: &mut dyn Disk,
        names: &dyn RegionSource,
        directory: &Path,
        settings: &ArchiveSettings,
        aeron_directory: &Path,
        activation: Activation,
    ) -> Result<Self, ArchiveMarkError> {
        let home = settings.mark_file_dir.as_deref().unwrap_or(directory);
        let path = home.join(FILE_NAME);
        check_not_running(
            disk,
            names,
            directory,
            activation.owner,
            activation.previous,
        )?;
        let mut activate = || {
            disk.create_directory(home)?;
            // The setting is validated to be at most 1 GiB, so the cast cannot truncate.
            let log_length = settings.error_buffer_length.0 as usize;
            let file = take_over(disk, names, &path, activation, log_length)?;
            let mark = Self::describe(file, settings, &texts(settings, aeron_directory))?;
            link::write(disk, &directory.join(FILE_NAME), home)
                .inspect_err(|_| mark.signal_terminated())?;
            Ok(mark)
        };
        activate().map_err(|cause| ArchiveMarkError { path, cause })
    }

    fn describe(file: MarkFile, settings: &ArchiveSettings, texts: &[u8]) -> Result<Self, Cause> {
        for (field, value) in [
            (archive::CONTROL_STREAM_ID, settings.control_stream_id),
            (
                archive::LOCAL_CONTROL_STREAM_ID,
                settings.local_control_stream_id,
            ),
            (
                archive::EVENTS_STREAM_ID,
                settings.recording_events_stream_id,
            ),
        ] {
            file.set32(field, value)?;
        }
        let length = layout::VARIABLE_DATA_OFFSET + texts.len();
        if length > layout::HEADER_LEN {
            file.signal_ready(ENDED_MS);
            let max = layout::HEADER_LEN;
            return Err(Cause::TooLong { length, max });
        }
        file.region().write(layout::VARIABLE_DATA_OFFSET, texts)?;
        let log = file
            .error_log()
            .expect("a mark file without an error log is recreated");
        Ok(Self {
            file,
            errors: DistinctErrorLog::new(log)?,
            next_beat_ns: i64::MIN,
        })
    }

    /// Redirects heartbeats to memory, for a thread that must not block on the disk. The returned
    /// relay copies them to the file.
    pub(crate) fn relay(&mut self) -> MarkRelay {
        self.file.relay()
    }

    /// Registers with the heartbeat thread, which keeps the heartbeat going while the archive's own
    /// thread is stalled. This only works if heartbeats are relayed through memory.
    pub(crate) fn register_heartbeat(&self, heartbeats: &Heartbeats) {
        if let Some(sign) = self.file.heartbeat_writer() {
            heartbeats.keep(sign);
        }
    }

    /// Marks the archive as running, and stores its id.
    pub(crate) fn signal_ready(&self, archive_id: i64, now: Now) {
        // This cannot fail, because every mark file that the archive accepts has an archive id
        // field.
        let _ = self.file.set64(archive::ARCHIVE_ID, archive_id);
        self.file.signal_ready(now.epoch_ms());
    }

    /// Adds an error to the error log. If the log is full, the entry is dropped, but the caller
    /// still counts the error.
    pub(crate) fn record(&mut self, text: &str, now: Now) {
        // End the text with a newline, or it could match an existing entry that is a prefix of it.
        let _ = self.errors.record(now.epoch_ms(), 0, &format!("{text}\n"));
    }

    /// Updates the activity timestamp if a heartbeat is due, and returns whether it was.
    pub(crate) fn beat(&mut self, now: Now) -> bool {
        let is_due = now.mono_ns >= self.next_beat_ns;
        if is_due {
            self.file.set_activity_ms(now.epoch_ms());
            self.next_beat_ns = next_period_ns(now.mono_ns, BEAT_NS);
        }
        is_due
    }

    pub(crate) fn next_beat_ns(&self) -> i64 {
        self.next_beat_ns
    }

    /// Marks the archive as stopped or failed to start, so that the next archive need not wait for
    /// the heartbeat to become stale.
    pub(crate) fn signal_terminated(&self) {
        // `signal_ready` writes the file's version field. It is needed even after a failed start,
        // because Aeron's archive does not take over a file without one.
        self.file.signal_ready(ENDED_MS);
        self.file.signal_terminated();
    }
}

/// The activity timestamp of an archive that has terminated.
const ENDED_MS: i64 = -1;

/// Returns the path of an archive's mark file, which is in another directory if a link file
/// (`archive-mark.lnk`) points there.
pub(crate) fn path_of(disk: &dyn Disk, directory: &Path) -> io::Result<PathBuf> {
    let mark = directory.join(FILE_NAME);
    match disk.read_at_most(&link::path_of(&mark), LINK_LENGTH_MAX) {
        Ok(text) => Ok(link::target(&mark, &text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(mark),
        Err(error) => Err(error),
    }
}

/// Returns the time at which the last archive in a directory has started, if its mark file says so.
pub(crate) fn last_start_ms(
    disk: &dyn Disk,
    names: &dyn RegionSource,
    directory: &Path,
) -> Option<i64> {
    let region = names.open(&path_of(disk, directory).ok()?).ok()?;
    let mark = MarkFileReader::open(region, Kind::Archive).ok()?;
    mark.get64(layout::START_TIMESTAMP)
}

/// Fails if the mark file shows a running archive. A previous holder of the directory's lock is
/// known to have ended, even if its timestamp is recent.
pub(crate) fn check_not_running(
    disk: &dyn Disk,
    names: &dyn RegionSource,
    directory: &Path,
    me: Owner,
    previous: Predecessors,
) -> Result<(), ArchiveMarkError> {
    let path = path_of(disk, directory).map_err(|error| ArchiveMarkError {
        path: link::path_of(&directory.join(FILE_NAME)),
        cause: error.into(),
    })?;
    let mark = match names.open(&path) {
        // The file may show a running archive.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            let cause = error.into();
            return Err(ArchiveMarkError { path, cause });
        }
        opened => opened.map(|region| MarkFileReader::open(region, Kind::Archive)),
    };
    let Ok(Ok(mark)) = mark else {
        return Ok(());
    };
    let Readiness::Ready { activity_ms, .. } = mark.readiness() else {
        return Ok(());
    };
    let [pid, start_ms] =
        [layout::PID, layout::START_TIMESTAMP].map(|field| mark.get64(field).unwrap_or_default());
    let age_ms = me.start_ms.wrapping_sub(activity_ms);
    let is_left = previous
        .iter()
        .any(|owner| (owner.pid.into(), owner.start_ms) == (pid, start_ms));
    if age_ms < LIVENESS_MS && !is_left && activity_ms != layout::ACTIVATING {
        let cause = MarkFileError::Active { pid, age_ms }.into();
        return Err(ArchiveMarkError { path, cause });
    }
    Ok(())
}

fn take_over(
    disk: &mut dyn Disk,
    names: &dyn RegionSource,
    path: &Path,
    activation: Activation,
    log_length: usize,
) -> Result<MarkFile, Cause> {
    let create_new = || create(names, path, activation.owner, log_length);
    let region = match names.open_own(path) {
        Ok(region) => region,
        Err(error) if is_absent(error.kind()) => return create_new(),
        Err(error) => return Err(error.into()),
    };
    let file = MarkFile::activate(region, Kind::Archive, activation)?;
    let Some(log) = file.error_log() else {
        return create_new();
    };
    let errors = ErrorLogReader::new(log.clone());
    if errors.has_errors() {
        let (prefix, now_ms) = (path.with_file_name("archive"), activation.owner.start_ms);
        if let Err((path, error)) = save_errors(&prefix, &errors, disk, now_ms) {
            tracing::warn!(
                "{}: could not save the previous archive's error log: {error}",
                path.display()
            );
        }
        log.zero(0, log.len())?;
        // If this fails on a full disk, the old errors merely stay visible for longer.
        let _ = file.region().write_out();
    }
    if file.is_legacy() || log.len() < log_length {
        return create_new();
    }
    Ok(file)
}

fn create(
    names: &dyn RegionSource,
    path: &Path,
    owner: Owner,
    log_length: usize,
) -> Result<MarkFile, Cause> {
    let length = layout::file_len(log_length, PAGE_LENGTH);
    let region = names.create_own(path, length)?;
    Ok(MarkFile::create(region, Kind::Archive, owner, log_length)?)
}

/// Encodes the header's length-prefixed strings: the two control channels, the recording events
/// channel and the driver's directory.
fn texts(settings: &ArchiveSettings, aeron_directory: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    for text in [
        &settings.control_channel,
        &settings.local_control_channel,
        settings.recording_events_channel.as_str(),
        &aeron_directory.to_string_lossy(),
    ] {
        let length = u32::try_from(text.len()).unwrap_or(u32::MAX);
        bytes.extend(length.to_le_bytes());
        bytes.extend(text.as_bytes());
    }
    bytes
}
