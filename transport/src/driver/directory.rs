//! The preparation of a driver's directory before startup, and its cleanup after shutdown
//! (spec 02 §1.4–§1.7, 04 §3.2).
//!
//! Only files that a driver creates are ever removed. Aeron, by contrast, removes the whole
//! directory with all of its contents.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    clock::Now,
    invoker::AGENT_TIMES_FILE,
    io::{Disk, creation_time_ns, permissions::explain},
    mem::{
        RegionMapper,
        dir_lock::{LOCK_FILE_NAME, Predecessors},
        error_log::ErrorLogReader,
    },
    wakers::GATE_FILES,
};

use super::{DriverSettings, error_file};
use crate::cnc::{
    AttachError, CNC_FILE, Cnc, CncProbe,
    attach::{is_stale, probe_cnc},
};

/// The subdirectories that hold log buffers.
pub const FOLDERS: [&str; 2] = ["publications", "images"];
/// The files that a Taranis or Aeron driver creates. The CnC file is removed first, so that no
/// client attaches while the others are being removed.
const FILES: [&str; 6] = [
    CNC_FILE,
    "cnc.dat.new",
    crate::loss_report::LOSS_REPORT_FILE,
    GATE_FILES[0],
    GATE_FILES[1],
    AGENT_TIMES_FILE,
];

/// An error in preparing or removing a driver's directory.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// Another driver is running in the directory.
    #[error(
        "{}: active media driver detected (pid {pid}): its last heartbeat is {age_ms} ms old; the directory can be used only after that driver has closed or has been silent for more than {timeout_ms} ms",
        directory.display()
    )]
    Active {
        /// The directory.
        directory: PathBuf,
        /// The process id that the running driver wrote to its CnC file.
        pid: i64,
        /// The age of that driver's last heartbeat. It is negative if the clock was set back since.
        age_ms: i64,
        /// The heartbeat age beyond which a driver counts as dead.
        timeout_ms: i64,
    },
    /// The CnC file cannot be read or interpreted, so its driver may still be running.
    #[error("{0}; it is removed only with dir_delete_on_start")]
    Foreign(#[from] AttachError),
    /// A file operation failed.
    #[error("{}: {cause}", path.display())]
    File {
        /// The path of the file or directory.
        path: PathBuf,
        /// The error from the OS.
        cause: io::Error,
    },
}

/// The process of taking over a directory that is new or whose driver is dead.
///
/// If another driver is still initialising its CnC file, the caller polls for up to the driver
/// timeout. Each poll performs blocking file operations, so this type is meant for startup code.
/// Drivers that take over the same directory at the same moment detect each other only through the
/// directory's lock ([`Self::locked`]).
#[derive(Debug)]
pub struct Takeover {
    directory: PathBuf,
    timeout_ns: i64,
    deletes: bool,
    deadline_ns: i64,
    dead: Predecessors,
}

/// A directory that is ready for a driver. It exists, has empty subdirectories for log buffers, and
/// has no CnC file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    /// The file to which the previous driver's errors were saved, if there were any.
    pub saved_errors: Option<PathBuf>,
}

impl Takeover {
    /// Starts a takeover of `directory`. The driver timeout is measured from `now`.
    pub fn new(directory: &Path, settings: &DriverSettings, now: Now) -> Self {
        let timeout_ns = settings.driver_timeout.as_ns();
        Self {
            directory: directory.to_owned(),
            timeout_ns,
            deletes: settings.dir_delete_on_start,
            deadline_ns: now.mono_ns.saturating_add(timeout_ns),
            dead: Predecessors::default(),
        }
    }

    /// Declares that the caller holds the directory's lock, and that `previous` held it before.
    ///
    /// A CnC file from one of those processes belongs to a dead driver, however fresh its heartbeat
    /// is, because the lock was released when its holder died. Drivers that do not use the lock are
    /// still judged by their heartbeat.
    #[must_use]
    pub fn locked(mut self, previous: Predecessors) -> Self {
        self.dead = previous;
        self
    }

    /// Checks the directory, and prepares it if no driver is running in it. Returns `None` if the
    /// caller should poll again in a millisecond.
    ///
    /// # Errors
    /// Returns a [`DirectoryError`]. After [`DirectoryError::Active`] and
    /// [`DirectoryError::Foreign`], the directory is unchanged.
    pub fn poll(
        &self,
        names: &RegionMapper,
        disk: &mut dyn Disk,
        now: Now,
    ) -> Result<Option<Prepared>, DirectoryError> {
        let path = self.directory.join(CNC_FILE);
        let probe = match probe_cnc(names, &path) {
            // Reading the file of another user's driver is enough to see whether that is alive.
            Err(error) if error.is_denied() => probe_cnc(&RegionMapper::of_files_to_read(), &path),
            probe => probe,
        };
        let saved_errors = match probe {
            Ok(CncProbe::Found(cnc)) => self.judge(&cnc, disk, now)?,
            Ok(CncProbe::Unversioned | CncProbe::Short) if now.mono_ns < self.deadline_ns => {
                return Ok(None);
            }
            Ok(CncProbe::Unversioned | CncProbe::Short | CncProbe::Missing) => None,
            Err(_) if self.deletes => None,
            Err(error) if error.is_denied() && self.was_created_under_lock(&path) => None,
            Err(error) => return Err(error.into()),
        };
        prepare(&self.directory, disk)?;
        Ok(Some(Prepared { saved_errors }))
    }

    /// Checks that the driver of a complete CnC file is dead, and saves its errors. Returns the
    /// file with the errors, if one was written.
    fn judge(
        &self,
        cnc: &Cnc,
        disk: &mut dyn Disk,
        now: Now,
    ) -> Result<Option<PathBuf>, DirectoryError> {
        let (beat_ms, now_ms) = (cnc.driver_heartbeat_ms(), now.epoch_ms());
        if !self.is_of_dead(cnc) && !is_stale(beat_ms, now_ms, self.timeout_ns) {
            return Err(DirectoryError::Active {
                directory: self.directory.clone(),
                pid: cnc.pid(),
                age_ms: now_ms.saturating_sub(beat_ms),
                timeout_ms: self.timeout_ns / 1_000_000,
            });
        }
        if self.deletes {
            return Ok(None);
        }
        let log = ErrorLogReader::new(cnc.error_log().clone());
        error_file::save(&self.directory, &log, disk, now_ms)
            .map_err(|(path, cause)| DirectoryError::File { path, cause })
    }

    /// Returns whether a previous holder of the lock created `cnc`. Process ids are reused,
    /// especially in containers, so the file must also be no older than that holder.
    fn is_of_dead(&self, cnc: &Cnc) -> bool {
        self.dead.iter().any(|owner| {
            i64::from(owner.pid) == cnc.pid() && owner.start_ms <= cnc.start_epoch_ms()
        })
    }

    /// Like [`Self::is_of_dead`], for a CnC file that cannot be read, such as one that root has left.
    /// Aeron's drivers delete the lock file when they start, so theirs is older than the present one.
    fn was_created_under_lock(&self, cnc: &Path) -> bool {
        let lock_ns = creation_time_ns(&self.directory.join(LOCK_FILE_NAME));
        let times_ns = lock_ns.zip(creation_time_ns(cnc));
        self.dead.iter().next().is_some() && times_ns.is_some_and(|(lock, cnc)| lock <= cnc)
    }
}

/// Removes a previous driver's files, and creates the subdirectories for log buffers.
fn prepare(directory: &Path, disk: &mut dyn Disk) -> Result<(), DirectoryError> {
    for file in FILES {
        let path = directory.join(file);
        disk.remove(&path).map_err(at(&path))?;
    }
    for folder in FOLDERS {
        let folder = directory.join(folder);
        disk.create_directory(&folder).map_err(at(&folder))?;
        for left in disk.list(&folder).map_err(at(&folder))? {
            let path = folder.join(left.name);
            disk.remove(&path).map_err(at(&path))?;
        }
    }
    Ok(())
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> DirectoryError {
    move |cause| DirectoryError::File {
        path: path.to_owned(),
        cause: explain(path, cause),
    }
}

/// Removes the log buffers of a driver whose agents have stopped, and the files through which
/// clients woke its threads. Aeron's conductor also removes its log buffers when it closes. Clients
/// that still map a buffer keep its memory.
///
/// # Errors
/// Returns [`DirectoryError::File`] if a file cannot be removed.
pub fn remove_log_buffers(directory: &Path) -> Result<(), DirectoryError> {
    for folder in FOLDERS {
        let path = directory.join(folder);
        unless_absent(fs::remove_dir_all(&path), &path)?;
    }
    for file in GATE_FILES.into_iter().chain([AGENT_TIMES_FILE]) {
        let path = directory.join(file);
        unless_absent(fs::remove_file(&path), &path)?;
    }
    Ok(())
}

/// Removes a driver's files from its directory, and the directory itself if it is then empty.
///
/// Missing files are ignored, and the lock file is removed last. Call this after the driver's
/// agents have stopped, while still holding the directory's lock if the driver has one.
///
/// # Errors
/// Returns [`DirectoryError::File`] if a file cannot be removed.
pub fn remove(directory: &Path) -> Result<(), DirectoryError> {
    /// The directory has files that are not the driver's, or it is a link or a mount point.
    const KEPT: [io::ErrorKind; 3] = [
        io::ErrorKind::DirectoryNotEmpty,
        io::ErrorKind::NotADirectory,
        io::ErrorKind::ResourceBusy,
    ];
    empty(directory)?;
    let lock = directory.join(LOCK_FILE_NAME);
    unless_absent(fs::remove_file(&lock), &lock)?;
    match fs::remove_dir(directory) {
        Err(error) if KEPT.contains(&error.kind()) => Ok(()),
        removed => unless_absent(removed, directory),
    }
}

fn empty(directory: &Path) -> Result<(), DirectoryError> {
    for file in FILES {
        let path = directory.join(file);
        unless_absent(fs::remove_file(&path), &path)?;
    }
    remove_log_buffers(directory)
}

fn unless_absent(removed: io::Result<()>, path: &Path) -> Result<(), DirectoryError> {
    match removed {
        Err(cause) if cause.kind() != io::ErrorKind::NotFound => Err(at(path)(cause)),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{
        io::OsDisk,
        mem::{FileRegions, dir_lock::Owner, error_log::DistinctErrorLog},
        testing::{FreshDir, refuse::refusing},
    };

    use super::*;
    use crate::cnc::{NewCnc, SemanticVersion, create::DriverIdentity};

    const NOW: Now = Now {
        mono_ns: 1_000,
        epoch_ns: 1_700_000_000_000_000_000,
    };

    fn left_behind(directory: &Path, heartbeat_ms: i64) -> NewCnc {
        fs::create_dir_all(directory.join("images")).unwrap();
        fs::write(directory.join("images/7.logbuffer"), b"old").unwrap();
        fs::write(directory.join("notes.txt"), b"mine").unwrap();
        let identity = DriverIdentity {
            client_liveness_timeout_ns: 1,
            start_epoch_ms: 0,
            pid: 77,
        };
        let lengths = DriverSettings::default().cnc_lengths();
        let cnc =
            NewCnc::create(&FileRegions, &directory.join(CNC_FILE), lengths, identity).unwrap();
        if heartbeat_ms != 0 {
            cnc.ready(heartbeat_ms);
        }
        cnc
    }

    fn takeover(directory: &Path, deletes: bool) -> Takeover {
        let settings = DriverSettings {
            dir_delete_on_start: deletes,
            ..DriverSettings::default()
        };
        Takeover::new(directory, &settings, NOW)
    }

    /// Polls a takeover `after_ns` after its start.
    fn poll(takeover: &Takeover, after_ns: i64) -> Result<Option<Prepared>, DirectoryError> {
        let mono_ns = NOW.mono_ns + after_ns;
        let now = Now { mono_ns, ..NOW };
        takeover.poll(&RegionMapper::of_files(), &mut OsDisk, now)
    }

    /// A driver is active if and only if its heartbeat is no older than the timeout, even with
    /// `dir_delete_on_start` (02 §1.5).
    #[test]
    fn a_living_drivers_directory_is_refused_and_left_alone() {
        let fresh = FreshDir::in_shm("takeover-active");
        let dir = fresh.join("driver");
        let cnc = left_behind(&dir, NOW.epoch_ms() - 10_000);
        for deletes in [false, true] {
            let error = poll(&takeover(&dir, deletes), 0).unwrap_err().to_string();
            assert!(error.starts_with(dir.to_str().unwrap()), "{error}");
            assert!(
                error.contains("pid 77") && error.contains("10000 ms old"),
                "{error}"
            );
            assert!(dir.join(CNC_FILE).exists() && dir.join("images/7.logbuffer").exists());
        }
        cnc.heartbeat(NOW.epoch_ms() - 10_001);
        poll(&takeover(&dir, false), 0).unwrap().unwrap();
        assert!(!dir.join(CNC_FILE).exists() && !dir.join("images/7.logbuffer").exists());
        assert!(dir.join("images").is_dir() && dir.join("publications").is_dir());
        assert!(dir.join("notes.txt").exists());
    }

    /// A CnC file from a previous holder of the lock is known to be dead. Any other process's file
    /// is judged by its heartbeat.
    #[test]
    fn a_cnc_file_of_a_previous_lock_holder_is_taken_over_at_once() {
        let fresh = FreshDir::in_shm("takeover-locked");
        let dir = fresh.join("driver");
        for (pid, start_ms, is_taken) in [(77, 0, true), (78, 0, false), (77, 1, false)] {
            for deletes in [false, true] {
                let _cnc = left_behind(&dir, NOW.epoch_ms());
                // The lock had two earlier holders: the process under test, and a later one that
                // died before it created a CnC file.
                let later = Owner {
                    pid: 79,
                    start_ms: 2,
                };
                let previous = [later, Owner { pid, start_ms }].into_iter().collect();
                let polled = poll(&takeover(&dir, deletes).locked(previous), 0);
                assert_eq!(polled.is_ok(), is_taken, "pid {pid} since {start_ms}");
            }
        }
    }

    /// A directory has no driver if its CnC file is missing or too short (02 §1.4).
    #[test]
    fn a_missing_or_short_cnc_file_means_that_no_driver_runs() {
        let fresh = FreshDir::in_shm("takeover-none");
        let dir = fresh.join("a/driver");
        poll(&takeover(&dir, false), 0).unwrap().unwrap();
        for bytes in [0, 64] {
            fs::write(dir.join(CNC_FILE), vec![1; bytes]).unwrap();
            poll(&takeover(&dir, false), 0).unwrap().unwrap();
            assert!(!dir.join(CNC_FILE).exists());
        }
    }

    /// A starting driver has until the driver timeout to complete its CnC file (02 §1.5).
    #[test]
    fn a_file_without_version_is_waited_for_until_the_driver_timeout() {
        let fresh = FreshDir::in_shm("takeover-starting");
        let dir = fresh.join("driver");
        let _cnc = left_behind(&dir, 0);
        let takeover = takeover(&dir, true);
        assert_eq!(poll(&takeover, 0).unwrap(), None);
        assert_eq!(poll(&takeover, 9_999_999_999).unwrap(), None);
        assert!(dir.join(CNC_FILE).exists());
        assert!(poll(&takeover, 10_000_000_000).unwrap().is_some());
    }

    /// A dead driver's errors are saved next to its directory, unless `dir_delete_on_start` is set
    /// (02 §1.6).
    #[test]
    fn errors_of_a_dead_driver_are_saved_beside_its_directory() {
        let fresh = FreshDir::in_shm("takeover-errors");
        let dir = fresh.join("driver");
        for deletes in [true, false] {
            let cnc = left_behind(&dir, -1);
            let mut log = DistinctErrorLog::new(cnc.cnc().error_log().clone()).unwrap();
            log.record(NOW.epoch_ms(), 1, "out of luck").unwrap();
            let prepared = poll(&takeover(&dir, deletes), 0).unwrap().unwrap();
            let Some(path) = prepared.saved_errors else {
                assert!(deletes);
                continue;
            };
            assert!(!deletes);
            let mut expected = dir.clone().into_os_string();
            expected.push("-2023-11-14 22-13-20.000+0000-error.log");
            assert_eq!(path, PathBuf::from(expected));
            let text = fs::read_to_string(path).unwrap();
            let lines: Vec<_> = text.lines().collect();
            let time = "2023-11-14 22:13:20.000+0000";
            assert_eq!(
                lines[1],
                format!("1 observations from {time} to {time} for:")
            );
            assert_eq!(
                (lines[2], lines[4]),
                (" out of luck", "1 distinct errors observed.")
            );
        }
    }

    #[test]
    fn warnings_alone_are_not_saved() {
        let fresh = FreshDir::in_shm("takeover-warnings");
        let dir = fresh.join("driver");
        let cnc = left_behind(&dir, -1);
        let mut log = DistinctErrorLog::new(cnc.cnc().error_log().clone()).unwrap();
        log.record(NOW.epoch_ms(), 0, "WARNING: no answer").unwrap();
        let prepared = poll(&takeover(&dir, false), 0).unwrap().unwrap();
        assert_eq!(prepared.saved_errors, None);
        assert_eq!(fs::read_dir(fresh.path()).unwrap().count(), 1);
    }

    /// A driver can restart even if the dead driver's errors cannot be saved to a file. A system
    /// call filter makes `pwrite` fail as it does on hugetlbfs.
    #[test]
    fn errors_that_hugetlbfs_cannot_store_do_not_prevent_a_restart() {
        const EINVAL: i32 = 22;
        const PWRITE64: i64 = if cfg!(target_arch = "x86_64") { 18 } else { 68 };
        let fresh = FreshDir::in_shm("takeover-huge");
        let dir = fresh.join("driver");
        let cnc = left_behind(&dir, -1);
        let mut log = DistinctErrorLog::new(cnc.cnc().error_log().clone()).unwrap();
        log.record(NOW.epoch_ms(), 1, "out of luck").unwrap();
        let prepared = refusing(PWRITE64, EINVAL, || poll(&takeover(&dir, false), 0));
        assert_eq!(prepared.unwrap().unwrap().saved_errors, None);
        assert_eq!(fs::read_dir(fresh.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_foreign_cnc_file_is_removed_only_if_deletion_on_start_is_set() {
        let fresh = FreshDir::in_shm("takeover-foreign");
        let dir = fresh.join("driver");
        fs::create_dir_all(&dir).unwrap();
        let mut bytes = vec![0; 4096];
        bytes[..4].copy_from_slice(&SemanticVersion::new(9, 0, 0).to_wire().to_le_bytes());
        fs::write(dir.join(CNC_FILE), bytes).unwrap();
        let error = poll(&takeover(&dir, false), 0).unwrap_err();
        assert!(matches!(error, DirectoryError::Foreign(_)), "{error}");
        assert!(poll(&takeover(&dir, true), 0).unwrap().is_some());
    }

    #[test]
    fn removal_spares_what_is_not_the_drivers() {
        let fresh = FreshDir::in_shm("takeover-remove");
        let dir = fresh.join("driver");
        let _cnc = left_behind(&dir, -1);
        remove(&dir).unwrap();
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
        fs::remove_file(dir.join("notes.txt")).unwrap();
        std::os::unix::fs::symlink(&dir, fresh.join("link")).unwrap();
        remove(&fresh.join("link")).unwrap();
        assert!(fresh.join("link").is_dir());
        remove(&dir).unwrap();
        remove(&dir).unwrap();
        assert!(!dir.exists());
    }
}
