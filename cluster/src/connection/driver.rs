//! The media driver that a client runs in its own process if it finds none.

use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    process,
};

use taranis_runtime::{
    clock::Now,
    mem::{
        RegionMapper,
        dir_lock::{DirectoryLock, Owner},
    },
};
use taranis_transport::{
    client::{ClientError, Context, DriverState, driver_state},
    cnc::CNC_FILE,
};
use tempfile::TempDir;

use crate::{
    node::{NodeBuilder, NodeError, NodeSettings, Running},
    storage::temporary::temporary_directory,
};

/// The settings of a driver in this process, which variables override. Its log buffers fit into a
/// container's shared memory, and it notices the end of a stream soon.
const OWN_DRIVER: [&str; 5] = [
    "process.threading_mode=SHARED",
    "driver.term_buffer_length=4m",
    "driver.ipc_term_buffer_length=4m",
    "driver.counters_buffer_length=1m",
    "driver.timer_interval=50ms",
];

/// The beginning of a private directory's name, and the name of the driver's directory in it.
const PREFIX: &str = "taranis-client-";
const DRIVER: &str = "driver";

/// A driver in this process. Drop its clients first.
pub(crate) struct OwnDriver {
    running: Option<Running>,
    _private: Option<TempDir>,
}

/// Returns whether a driver runs or starts in the context's directory.
pub(crate) fn has_driver(context: &Context) -> Result<bool, ClientError> {
    let (names, timeout_ns) = (RegionMapper::of_files(), context.driver_timeout.as_ns());
    let state = driver_state(&names, &context.aeron_dir, timeout_ns, Now::read())?;
    Ok(matches!(state, DriverState::Active | DriverState::Starting))
}

/// Like [`has_driver`], for a client that can use a private driver if it may not use that one.
pub(crate) fn has_usable_driver(context: &Context) -> Result<bool, ClientError> {
    match has_driver(context) {
        Err(ClientError::Attach(error)) if error.is_denied() => {
            tracing::warn!("{error}. A private driver is used instead");
            Ok(false)
        }
        found => found,
    }
}

impl OwnDriver {
    /// Starts a driver in `dir` if it `is_shared`, and otherwise in a private directory that it stores
    /// there. Returns `None` if another process was quicker to start a driver in `dir`.
    pub(crate) fn start(
        dir: &mut PathBuf,
        is_shared: bool,
        adjust: impl FnOnce(&mut NodeSettings) -> Result<(), NodeError>,
    ) -> Result<Option<Self>, NodeError> {
        let mut private = None;
        if !is_shared {
            let made = temporary_directory(PREFIX, Path::new("/dev/shm"))
                .or_else(|_| temporary_directory(PREFIX, &std::env::temp_dir()));
            let made = made.map_err(|cause| NodeError::system("/dev/shm", cause))?;
            remove_abandoned(made.path());
            *dir = private.insert(made).path().join(DRIVER);
        }
        let mut settings = NodeSettings::from_env(&OWN_DRIVER)?;
        adjust(&mut settings)?;
        settings.driver.dir = Some(dir.clone());
        // A directory that was there before may hold the user's files.
        settings.driver.dir_delete_on_shutdown = !dir.exists();
        // These variables are meant for a node, which may have the port and the core.
        settings.process.metrics_endpoint = None;
        settings.process.data_path_core = -1;
        let mut builder = NodeBuilder::without_signals();
        match builder.add_driver(&settings) {
            Err(NodeError::InUse { .. }) => return Ok(None),
            added => added?,
        }
        Ok(Some(Self {
            running: Some(builder.run(&settings.process)?),
            _private: private,
        }))
    }
}

impl Drop for OwnDriver {
    fn drop(&mut self) {
        // The driver first sends what its clients have offered. Only `stop` removes the driver's files.
        if let Some(Err(error)) = self.running.take().map(Running::stop) {
            tracing::warn!("{error}");
        }
    }
}

/// Removes the private directories beside `own` that this user's killed clients have left. A driver
/// locks its directory before it creates the CnC file, and the lock ends with its process.
fn remove_abandoned(own: &Path) {
    let (Ok(metadata), Some(Ok(entries))) = (own.metadata(), own.parent().map(fs::read_dir)) else {
        return;
    };
    let owner = Owner {
        pid: process::id(),
        start_ms: Now::read().epoch_ms(),
    };
    for entry in entries.flatten() {
        let driver = entry.path().join(DRIVER);
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && (entry.metadata()).is_ok_and(|it| it.is_dir() && it.uid() == metadata.uid())
            && driver.join(CNC_FILE).exists()
            && let Ok(_lock) = DirectoryLock::acquire(&driver, owner)
        {
            // Another client may be removing it too.
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;

    use super::*;

    #[test]
    fn only_the_directory_of_a_client_that_has_ended_is_removed() {
        let parent = FreshDir::on_disk("abandoned");
        let names = [
            "taranis-client-dead",
            "taranis-client-live",
            "taranis-client-new",
            "other",
        ];
        let [dead, live, new, other] = names.map(|name| parent.join(name).join(DRIVER));
        for dir in [&dead, &live, &other] {
            fs::create_dir_all(dir).unwrap();
            fs::write(dir.join(CNC_FILE), "").unwrap();
        }
        fs::create_dir_all(&new).unwrap();
        std::os::unix::fs::symlink(parent.join("other"), parent.join("taranis-client-link"))
            .unwrap();
        let _lock = DirectoryLock::acquire(
            &live,
            Owner {
                pid: 1,
                start_ms: 1,
            },
        )
        .unwrap();
        remove_abandoned(&parent.join(names[2]));
        assert_eq!([dead, live, new].map(|it| it.exists()), [false, true, true]);
        assert_eq!(fs::read_dir(other).unwrap().count(), 1);
    }
}
