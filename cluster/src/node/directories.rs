//! Locks that give one process exclusive use of a directory.

use std::{fs, io, os::unix::fs::MetadataExt as _, path::Path, thread, time::Duration};

use taranis_archive::catalog;
use taranis_runtime::{
    clock::Now,
    io::{
        Disk,
        permissions::{close_directory, refuse_strangers},
    },
    mem::dir_lock::{DirectoryLock, LockError, Owner, Predecessors},
};
use taranis_transport::driver::directory::FOLDERS;

use super::{
    NodeSettings,
    environment::{Environment, Network},
    error::{NodeError, advised},
};
use crate::storage::recording_log;

const LOCK_RELEASE_TIMEOUT_NS: i64 = 1_000_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A directory that this process owns until the lock is dropped or the process exits.
pub(crate) struct LockedDirectory {
    /// The lock, or `None` if the file system does not support locks. In that case only timestamps
    /// show whether an owner is alive.
    pub(crate) lock: Option<DirectoryLock>,
    /// The previous holders of the lock.
    pub(crate) before: Predecessors,
}

/// The purpose of a directory.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    Archive,
    Cluster,
}

impl Role {
    /// Fails if an archive's directory is given as the cluster directory, or the reverse. A node
    /// with `archive.dir` and `cluster.dir` swapped would find neither its catalog nor its
    /// recording log, and would start empty.
    pub(super) fn check(self, disk: &dyn Disk, directory: &Path) -> Result<(), NodeError> {
        let archive = ("archive.dir", catalog::layout::FILE_NAME);
        let cluster = ("cluster.dir", recording_log::layout::FILE_NAME);
        let ((key, expected), (other_key, found)) = match self {
            Self::Archive => (archive, cluster),
            Self::Cluster => (cluster, archive),
        };
        let has = |name| disk.read_at(&directory.join(name), 0, &mut []).is_ok();
        if has(expected) || !has(found) {
            return Ok(());
        }
        Err(NodeError::contradiction(format!(
            "{key}=`{}` is refused: it holds {found} and no {expected}, so it was used as \
             {other_key}. Check whether the two settings are swapped",
            directory.display()
        )))
    }
}

/// Creates the directory if necessary, and locks it with the lock file `lock_name`. An error
/// names `key`, the setting that the directory comes from.
pub(super) fn hold(
    key: &str,
    directory: &Path,
    lock_name: &str,
    environment: &mut Environment,
) -> Result<LockedDirectory, NodeError> {
    let refused = |cause| unusable(key, directory, &cause);
    let made = environment.disk.create_directory(directory);
    made.map_err(refused)?;
    match (environment.lock)(directory, lock_name, environment.me) {
        Err(NodeError::Lock(cause)) => match cause.downcast_ref() {
            Some(LockError::Io { source, .. }) => Err(unusable(key, directory, source)),
            _ => Err(NodeError::Lock(cause)),
        },
        locked => locked,
    }
}

/// Refuses a driver's directory that a stranger has made. The owner of the node's data is no stranger, so that root
/// can run a service's node.
pub(super) fn check_owner_of_driver_dir(
    settings: &NodeSettings,
    environment: &Environment,
) -> Result<(), NodeError> {
    if environment.network == Network::Simulated {
        return Ok(());
    }
    let data = [&settings.archive.storage.dir, &settings.cluster.context.dir];
    let owners = data.map(|it| fs::metadata(it).map_or(0, |found| found.uid()));
    let directory = settings.aeron_dir();
    refuse_strangers(&directory, &owners)
        .map_err(|cause| NodeError::system(format!("driver.dir=`{}`", directory.display()), cause))
}

/// Returns the error for a directory in which no file can be created.
pub(super) fn unusable(key: &str, directory: &Path, cause: &io::Error) -> NodeError {
    let cause = advised(cause, "expected a directory that this user can write to");
    NodeError::system(format!("{key}=`{}`", directory.display()), cause)
}

/// Locks a directory in the real file system, and closes it to other users. It retries for up to a
/// second, because the lock of a killed process is released only after the kernel has cleaned up.
pub(super) fn lock(directory: &Path, name: &str, me: Owner) -> Result<LockedDirectory, NodeError> {
    let deadline_ns = Now::read().mono_ns + LOCK_RELEASE_TIMEOUT_NS;
    let mut locked = DirectoryLock::acquire_named(directory, name, me);
    while matches!(locked, Err(LockError::Held { .. })) && Now::read().mono_ns < deadline_ns {
        thread::park_timeout(POLL_INTERVAL);
        locked = DirectoryLock::acquire_named(directory, name, me);
    }
    if matches!(locked, Ok(_) | Err(LockError::Unsupported { .. }))
        && let Err(error) = close_directory(directory, &FOLDERS)
    {
        let directory = directory.display();
        tracing::warn!("{directory} stays open to other users, unlike new files in it: {error}");
    }
    match locked {
        Ok(lock) => Ok(LockedDirectory {
            before: lock.previous(),
            lock: Some(lock),
        }),
        Err(LockError::Unsupported { path, source }) => {
            tracing::warn!("{}: the file system has no locks: {source}", path.display());
            Ok(LockedDirectory {
                lock: None,
                before: Predecessors::default(),
            })
        }
        Err(LockError::Held { path: _, holder }) => Err(NodeError::InUse {
            directory: directory.to_owned(),
            by: holder.map_or_else(
                || "a process that has not yet written its id".to_owned(),
                |holder| format!("pid {}", holder.pid),
            ),
        }),
        Err(source) => Err(NodeError::Lock(source.into())),
    }
}
