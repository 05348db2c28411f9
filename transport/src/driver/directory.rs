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
    io::{Disk, OsDisk},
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

/// Folders of log buffers.
pub const FOLDERS: [&str; 2] = ["publications", "images"];
/// Files that a driver makes, ours and Aeron's; the CnC file first, so that nobody attaches while the rest goes.
const FILES: [&str; 5] = [
    CNC_FILE,
    "cnc.dat.new",
    crate::loss_report::LOSS_REPORT_FILE,
    GATE_FILES[0],
    GATE_FILES[1],
];

/// A directory that a driver can't have.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// Another driver runs in it.
    #[error(
        "{}: active media driver detected (pid {pid}): its last heartbeat is {age_ms} ms old; allowed is a directory whose driver has closed or has been silent for more than {timeout_ms} ms",
        directory.display()
    )]
    Active {
        /// The directory.
        directory: PathBuf,
        /// The process that uses it, as it says.
        pid: i64,
        /// Age of its last heartbeat; negative when the clock was set back since.
        age_ms: i64,
        /// From which age on it counts as dead.
        timeout_ms: i64,
    },
    /// A CnC file that can't be judged, so its driver may live.
    #[error("{0}; it is only removed with dir_delete_on_start")]
    Foreign(#[from] AttachError),
    /// The system refuses.
    #[error("{}: {cause}", path.display())]
    File {
        /// What it is about.
        path: PathBuf,
        /// What it says.
        cause: io::Error,
    },
}

/// Taking a directory over from a driver that is dead, or was never there.
///
/// A driver that is about to finish its file is given the driver timeout to do so; meanwhile this is polled. Every poll
/// blocks as file operations do: for start-up code. Drivers that take the same directory over at the same moment see each
/// other by the directory's lock ([`Self::locked`]) and not otherwise.
#[derive(Debug)]
pub struct Takeover {
    directory: PathBuf,
    timeout_ns: i64,
    deletes: bool,
    deadline_ns: i64,
    dead: Predecessors,
}

/// A directory that is the driver's to use: it exists, with empty folders for log buffers and no CnC file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    /// The file that the errors of the driver before were saved to, if it left any.
    pub saved_errors: Option<PathBuf>,
}

impl Takeover {
    /// Begins now.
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

    /// For whoever holds the directory's lock: `previous` held it before. What they left is a dead driver's, however fresh
    /// its heartbeat is: the lock died with its holder. The heartbeat decides about drivers that know nothing of the lock.
    #[must_use]
    pub fn locked(mut self, previous: Predecessors) -> Self {
        self.dead = previous;
        self
    }

    /// Looks, and makes the directory the driver's if nobody lives in it; `None`: look again in a millisecond.
    ///
    /// # Errors
    /// [`DirectoryError`]. Nothing was changed for [`DirectoryError::Active`] and [`DirectoryError::Foreign`].
    pub fn poll(&self, now: Now) -> Result<Option<Prepared>, DirectoryError> {
        self.poll_on(&RegionMapper::of_files(), &mut OsDisk, now)
    }

    /// As [`Self::poll`], where the directory is on: the system, or a simulated host.
    ///
    /// # Errors
    /// As [`Self::poll`].
    pub fn poll_on(
        &self,
        names: &RegionMapper,
        disk: &mut dyn Disk,
        now: Now,
    ) -> Result<Option<Prepared>, DirectoryError> {
        let saved_errors = match probe_cnc(names, &self.directory.join(CNC_FILE)) {
            Ok(CncProbe::Found(cnc)) => self.judge(&cnc, disk, now)?,
            Ok(CncProbe::Unversioned | CncProbe::Short) if now.mono_ns < self.deadline_ns => {
                return Ok(None);
            }
            Ok(CncProbe::Unversioned | CncProbe::Short | CncProbe::Missing) => None,
            Err(_) if self.deletes => None,
            Err(error) => return Err(error.into()),
        };
        prepare(&self.directory, disk)?;
        Ok(Some(Prepared { saved_errors }))
    }

    /// Whether the driver of a whole file is dead, and where its errors are now.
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

    /// A driver makes its file after it got the lock; process ids come back, in containers all the time.
    fn is_of_dead(&self, cnc: &Cnc) -> bool {
        self.dead.iter().any(|owner| {
            i64::from(owner.pid) == cnc.pid() && owner.start_ms <= cnc.start_epoch_ms()
        })
    }
}

/// Removes what a driver has left, and makes the folders that the next one needs.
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
        cause,
    }
}

/// Removes the log buffers of a driver whose agents are at their end, as Aeron's conductor does when it closes, and what wakes them.
/// Clients that still have one keep its memory.
///
/// # Errors
/// [`DirectoryError::File`].
pub fn remove_log_buffers(directory: &Path) -> Result<(), DirectoryError> {
    for folder in FOLDERS {
        let path = directory.join(folder);
        unless_absent(fs::remove_dir_all(&path), &path)?;
    }
    for file in GATE_FILES {
        let path = directory.join(file);
        unless_absent(fs::remove_file(&path), &path)?;
    }
    Ok(())
}

/// Removes a driver's files from its directory, and the directory if nothing else is in it. What is not there counts as
/// removed, and so is the directory's lock file, last: for a driver whose agents are at their end, with the lock still held if
/// it has one.
///
/// # Errors
/// [`DirectoryError::File`].
pub fn remove(directory: &Path) -> Result<(), DirectoryError> {
    empty(directory)?;
    let lock = directory.join(LOCK_FILE_NAME);
    unless_absent(fs::remove_file(&lock), &lock)?;
    match fs::remove_dir(directory) {
        // Somebody else's files are in it.
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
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
        Err(cause) if cause.kind() != io::ErrorKind::NotFound => Err(DirectoryError::File {
            path: path.to_owned(),
            cause,
        }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::{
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

    /// 02 §1.5: active iff its age is at most the timeout, also when all is to be deleted.
    #[test]
    fn a_living_drivers_directory_is_refused_and_left_alone() {
        let fresh = FreshDir::in_shm("takeover-active");
        let dir = fresh.join("driver");
        let cnc = left_behind(&dir, NOW.epoch_ms() - 10_000);
        for deletes in [false, true] {
            let error = takeover(&dir, deletes).poll(NOW).unwrap_err().to_string();
            assert!(error.starts_with(dir.to_str().unwrap()), "{error}");
            assert!(
                error.contains("pid 77") && error.contains("10000 ms old"),
                "{error}"
            );
            assert!(dir.join(CNC_FILE).exists() && dir.join("images/7.logbuffer").exists());
        }
        cnc.heartbeat(NOW.epoch_ms() - 10_001);
        takeover(&dir, false).poll(NOW).unwrap().unwrap();
        assert!(!dir.join(CNC_FILE).exists() && !dir.join("images/7.logbuffer").exists());
        assert!(dir.join("images").is_dir() && dir.join("publications").is_dir());
        assert!(dir.join("notes.txt").exists());
    }

    /// The lock of whoever made the file died with it; another process's file is judged by its heartbeat.
    #[test]
    fn what_a_dead_holder_of_the_lock_left_is_taken_over_at_once() {
        let fresh = FreshDir::in_shm("takeover-locked");
        let dir = fresh.join("driver");
        for (pid, start_ms, is_taken) in [(77, 0, true), (78, 0, false), (77, 1, false)] {
            for deletes in [false, true] {
                let _cnc = left_behind(&dir, NOW.epoch_ms());
                // It held the lock, and so did one that died before it made a file.
                let later = Owner {
                    pid: 79,
                    start_ms: 2,
                };
                let previous = [later, Owner { pid, start_ms }].into_iter().collect();
                let polled = takeover(&dir, deletes).locked(previous).poll(NOW);
                assert_eq!(polled.is_ok(), is_taken, "pid {pid} since {start_ms}");
            }
        }
    }

    /// 02 §1.4: a directory without a CnC file, or with one too short to be one, has no driver.
    #[test]
    fn what_is_no_cnc_file_is_no_driver() {
        let fresh = FreshDir::in_shm("takeover-none");
        let dir = fresh.join("a/driver");
        takeover(&dir, false).poll(NOW).unwrap().unwrap();
        for bytes in [0, 64] {
            fs::write(dir.join(CNC_FILE), vec![1; bytes]).unwrap();
            takeover(&dir, false).poll(NOW).unwrap().unwrap();
            assert!(!dir.join(CNC_FILE).exists());
        }
    }

    /// 02 §1.5: a driver that is starting has the driver timeout for it.
    #[test]
    fn a_file_without_version_is_waited_for_until_the_driver_timeout() {
        let fresh = FreshDir::in_shm("takeover-starting");
        let dir = fresh.join("driver");
        let _cnc = left_behind(&dir, 0);
        let takeover = takeover(&dir, true);
        let after = |ns| Now {
            mono_ns: NOW.mono_ns + ns,
            ..NOW
        };
        assert_eq!(takeover.poll(NOW).unwrap(), None);
        assert_eq!(takeover.poll(after(9_999_999_999)).unwrap(), None);
        assert!(dir.join(CNC_FILE).exists());
        assert!(takeover.poll(after(10_000_000_000)).unwrap().is_some());
    }

    /// 02 §1.6: the errors of a dead driver are kept beside its directory, unless it is to be deleted.
    #[test]
    fn errors_of_a_dead_driver_are_saved_beside_its_directory() {
        let fresh = FreshDir::in_shm("takeover-errors");
        let dir = fresh.join("driver");
        for deletes in [true, false] {
            let cnc = left_behind(&dir, -1);
            let mut log = DistinctErrorLog::new(cnc.cnc().error_log().clone()).unwrap();
            log.record(NOW.epoch_ms(), 1, "out of luck").unwrap();
            let prepared = takeover(&dir, deletes).poll(NOW).unwrap().unwrap();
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

    /// The filter refuses `pwrite` as hugetlbfs does.
    #[test]
    fn errors_that_hugetlbfs_cannot_store_do_not_prevent_a_restart() {
        const EINVAL: i32 = 22;
        const PWRITE64: i64 = if cfg!(target_arch = "x86_64") { 18 } else { 68 };
        let fresh = FreshDir::in_shm("takeover-huge");
        let dir = fresh.join("driver");
        let cnc = left_behind(&dir, -1);
        let mut log = DistinctErrorLog::new(cnc.cnc().error_log().clone()).unwrap();
        log.record(NOW.epoch_ms(), 1, "out of luck").unwrap();
        let prepared = refusing(PWRITE64, EINVAL, || takeover(&dir, false).poll(NOW));
        assert_eq!(prepared.unwrap().unwrap().saved_errors, None);
        assert_eq!(fs::read_dir(fresh.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_foreign_cnc_file_is_removed_only_when_asked() {
        let fresh = FreshDir::in_shm("takeover-foreign");
        let dir = fresh.join("driver");
        fs::create_dir_all(&dir).unwrap();
        let mut bytes = vec![0; 4096];
        bytes[..4].copy_from_slice(&SemanticVersion::new(9, 0, 0).to_wire().to_le_bytes());
        fs::write(dir.join(CNC_FILE), bytes).unwrap();
        let error = takeover(&dir, false).poll(NOW).unwrap_err();
        assert!(matches!(error, DirectoryError::Foreign(_)), "{error}");
        assert!(takeover(&dir, true).poll(NOW).unwrap().is_some());
    }

    #[test]
    fn removal_spares_what_is_not_the_drivers() {
        let fresh = FreshDir::in_shm("takeover-remove");
        let dir = fresh.join("driver");
        let _cnc = left_behind(&dir, -1);
        remove(&dir).unwrap();
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
        fs::remove_file(dir.join("notes.txt")).unwrap();
        remove(&dir).unwrap();
        remove(&dir).unwrap();
        assert!(!dir.exists());
    }
}
