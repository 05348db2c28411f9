//! The archive's mark file, which identifies the process that uses the directory and holds its
//! heartbeat (06 §3.3). Aeron's archive and tools rely on it.
//!
//! An existing file is reused in place, as in Aeron, because a full disk would have no space for a
//! new one. The file is memory-mapped only where a store cannot fault on a full disk. Elsewhere,
//! the archive updates a copy in memory and writes it out ([`RegionSource::open_own`]).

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
        },
    },
};

use taranis_transport::driver::save_errors;

use crate::conductor::ArchiveSettings;

const FILE_NAME: &str = "archive-mark.dat";
/// Names the directory of a mark file that is not in the archive's.
const LINK_NAME: &str = "archive-mark.lnk";
/// Between two signs of life.
const BEAT_NS: i64 = 1_000_000_000;
/// Age from which an activity timestamp is stale.
pub(crate) const LIVENESS_MS: i64 = 10_000;

/// Begins an entry of the error log that is only a warning, as in Aeron.
pub(crate) const WARNING_PREFIX: &str = "WARN - ";

const PAGE_LENGTH: usize = 4096;

/// An archive's mark file in the hands of its owner.
#[derive(Debug)]
pub(crate) struct ArchiveMark {
    file: MarkFile,
    next_beat_ns: i64,
    errors: DistinctErrorLog,
}

/// Why an archive can't have its mark file.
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
    #[error("headerLength={length}: channels and directory must leave it at most {max}")]
    TooLong { length: usize, max: usize },
}

impl ArchiveMark {
    /// Takes the directory's mark file over, or makes one. It is not ready until [`Self::signal_ready`].
    ///
    /// # Errors
    /// [`ArchiveMarkError`]: another archive lives there, or what the system reports.
    pub(crate) fn activate(
        (disk, names): (&mut dyn Disk, &dyn RegionSource),
        directory: &Path,
        (settings, aeron_directory): (&ArchiveSettings, &Path),
        (owner, previous): (Owner, Predecessors),
    ) -> Result<Self, ArchiveMarkError> {
        let activation = Activation {
            owner,
            timeout_ms: LIVENESS_MS,
            previous,
        };
        let home = settings.mark_file_dir.as_deref().unwrap_or(directory);
        let path = home.join(FILE_NAME);
        must_not_live(disk, names, directory, (owner, previous))?;
        let mut activate = || {
            disk.create_directory(home)?;
            // In range by the setting's rule.
            let log_length = settings.error_buffer_length.0 as usize;
            let file = take_over((disk, names), &path, activation, log_length)?;
            let mark = Self::describe(file, settings, &texts(settings, aeron_directory))?;
            link(disk, directory, home).inspect_err(|_| mark.signal_terminated())?;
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
        let log = file.error_log().expect("a file without one is made anew");
        Ok(Self {
            file,
            errors: DistinctErrorLog::new(log)?,
            next_beat_ns: i64::MIN,
        })
    }

    /// Has its signs of life go by way of memory, for who must not wait for a disk; what comes out copies them.
    pub(crate) fn relay(&mut self) -> MarkRelay {
        self.file.relay()
    }

    /// Has them given while the archive's thread is held up, if they go that way.
    pub(crate) fn keep_up(&self, heartbeats: &Heartbeats) {
        if let Some(sign) = self.file.heartbeat_writer() {
            heartbeats.keep(sign);
        }
    }

    /// Says that the archive is at work.
    pub(crate) fn signal_ready(&self, archive_id: i64, now: Now) {
        // The field lies in every file that could be taken over.
        let _ = self.file.set64(archive::ARCHIVE_ID, archive_id);
        self.file.signal_ready(now.epoch_ms());
    }

    /// Puts an error into the log. One that finds it full is counted all the same.
    pub(crate) fn record(&mut self, text: &str, now: Now) {
        // With its line's end, or it would be taken for an error whose text it begins with.
        let _ = self.errors.record(now.epoch_ms(), 0, &format!("{text}\n"));
    }

    /// Says that the archive lives, when it is time to.
    pub(crate) fn beat(&mut self, now: Now) {
        if now.mono_ns >= self.next_beat_ns {
            self.file.set_activity_ms(now.epoch_ms());
            self.next_beat_ns = now.mono_ns.saturating_add(BEAT_NS);
        }
    }

    /// Says that the archive has ended, or could not start: the next one need not wait.
    pub(crate) fn signal_terminated(&self) {
        // With the version: Aeron's archive takes over no file that has none.
        self.file.signal_ready(ENDED_MS);
        self.file.signal_terminated();
    }
}

/// Activity timestamp of an owner that ended.
const ENDED_MS: i64 = -1;

/// The mark file of an archive's directory, wherever it is.
pub(crate) fn path_of(disk: &dyn Disk, directory: &Path) -> io::Result<PathBuf> {
    match disk.read(&directory.join(LINK_NAME)) {
        Ok(text) => Ok(Path::new(String::from_utf8_lossy(&text).trim()).join(FILE_NAME)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(directory.join(FILE_NAME)),
        Err(error) => Err(error),
    }
}

/// No archive is at work in the directory, as far as its mark file tells. Those who held its lock before are not.
pub(crate) fn must_not_live(
    disk: &dyn Disk,
    names: &dyn RegionSource,
    directory: &Path,
    (me, previous): (Owner, Predecessors),
) -> Result<(), ArchiveMarkError> {
    let path = path_of(disk, directory).map_err(|error| ArchiveMarkError {
        path: directory.join(LINK_NAME),
        cause: error.into(),
    })?;
    let Ok(Ok(mark)) = names
        .open(&path)
        .map(|region| MarkFileReader::open(region, Kind::Archive))
    else {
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
    if age_ms < LIVENESS_MS && !is_left {
        let cause = MarkFileError::Active { pid, age_ms }.into();
        return Err(ArchiveMarkError { path, cause });
    }
    Ok(())
}

/// Leaves word in the archive's directory of a mark file that is elsewhere.
fn link(disk: &mut dyn Disk, directory: &Path, home: &Path) -> io::Result<()> {
    let (link, home) = (directory.join(LINK_NAME), std::path::absolute(home)?);
    if home == std::path::absolute(directory)? {
        return disk.remove(&link);
    }
    let text = home.as_os_str().as_encoded_bytes();
    // On a full disk there would be no room for another.
    if disk.read(&link).is_ok_and(|there| there == text) {
        return Ok(());
    }
    disk.remove(&link)?;
    disk.create(&link, text, text.len() as u64)
}

fn take_over(
    (disk, names): (&mut dyn Disk, &dyn RegionSource),
    path: &Path,
    activation: Activation,
    log_length: usize,
) -> Result<MarkFile, Cause> {
    let anew = || create(names, path, activation.owner, log_length);
    let region = match names.open_own(path) {
        Ok(region) => region,
        Err(error) if is_none(error.kind()) => return anew(),
        Err(error) => return Err(error.into()),
    };
    let file = MarkFile::activate(region, Kind::Archive, activation)?;
    let Some(log) = file.error_log() else {
        return anew();
    };
    let errors = ErrorLogReader::new(log.clone());
    if errors.has_errors() {
        let (prefix, now_ms) = (path.with_file_name("archive"), activation.owner.start_ms);
        if let Err((path, error)) = save_errors(&prefix, &errors, disk, now_ms) {
            tracing::warn!(
                "{}: the errors of the archive before are not kept: {error}",
                path.display()
            );
        }
        log.zero(0, log.len())?;
        // A full disk that refuses it shows old errors for longer.
        let _ = file.region().write_out();
    }
    if file.is_legacy() || log.len() < log_length {
        return anew();
    }
    Ok(file)
}

/// Missing, or cut short when it was made.
fn is_none(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::NotFound | io::ErrorKind::InvalidData)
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

/// The variable data of the header: channels of control requests and of recording events, and the driver's directory, each with
/// its length.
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
