//! Restarts a node whose driver directory has been removed, as `systemd-logind` does when the node's user
//! logs out. The driver's streams go on, but no stream or client can be added, and no tool finds it.

use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    halt::Halt,
    scheduler::Probe,
};
use taranis_transport::{cnc::CNC_FILE, driver::directory::FOLDERS};

/// Why such a node stops. See [`needs_restart`](super::needs_restart).
pub(in crate::node) const NEEDS_DIRECTORY: &str = "has lost its directory, and needs a restart";
pub(super) const INTERVAL_NS: i64 = 1_000_000_000;

/// The device and the inode of a file.
pub(super) type FileId = (u64, u64);

/// The files that a driver needs under their names.
pub(in crate::node) struct DriverFiles(Vec<(PathBuf, FileId)>);

impl DriverFiles {
    pub(in crate::node) fn of(directory: &Path) -> Self {
        let names = [CNC_FILE].into_iter().chain(FOLDERS);
        let paths = names.filter_map(|it| std::path::absolute(directory.join(it)).ok());
        Self(Vec::from_iter(paths.filter_map(|path| {
            let identity = identity_of(&path).ok()?;
            Some((path, identity))
        })))
    }

    /// Returns a file that has been removed or replaced. Any other error may pass, and does not count.
    pub(in crate::node) fn lost(&self) -> Option<&Path> {
        let is_lost = |(path, identity): &&(PathBuf, _)| match identity_of(path) {
            Ok(found) => found != *identity,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        self.0.iter().find(is_lost).map(|(path, _)| &**path)
    }
}

pub(super) fn identity_of(path: &Path) -> io::Result<FileId> {
    fs::metadata(path).map(|it| (it.dev(), it.ino()))
}

/// The agent that looks at those files once a second. It belongs on a thread that may block.
pub(in crate::node) struct DirectoryWatch {
    files: DriverFiles,
    halt: Halt,
    due_ns: i64,
}

impl DirectoryWatch {
    pub(in crate::node) fn new(directory: &Path, halt: Halt) -> Self {
        Self {
            files: DriverFiles::of(directory),
            halt,
            due_ns: i64::MIN,
        }
    }
}

impl Agent for DirectoryWatch {
    fn name(&self) -> &str {
        "directory-watch"
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES
    }

    fn has_work(&mut self, _: Probe) -> bool {
        false
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if cycle.now.mono_ns >= self.due_ns {
            self.due_ns = cycle.now.mono_ns + INTERVAL_NS;
            if let Some(path) = self.files.lost().filter(|_| !self.halt.is_requested()) {
                tracing::error!(
                    "{} has been removed or replaced, so the driver can add no stream. If its user \
                     has logged out, set RemoveIPC=no in logind.conf, or use a system user",
                    path.display()
                );
                self.halt.request("driver", NEEDS_DIRECTORY);
            }
        }
        cycle.wake.at(self.due_ns);
        Ok(WorkStatus::Worked(0))
    }
}
