//! The small media driver that a client or a tool runs in its own process.
//!
//! | | A client's, if it finds none | A tool's |
//! |---|---|---|
//! | Environment variables | apply | are ignored |
//! | Directory | in `/dev/shm` if possible | in the system's temporary directory if possible |
//! | A drop | stops it in order | does not wait for what it has yet to send |

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
    process,
};

use taranis_runtime::{
    clock::Now,
    config::Bytes,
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
    node::{NodeBuilder, NodeError, NodeSettings, Running, ThreadingMode},
    storage::temporary::temporary_directory,
};

/// The settings of a client's driver, which variables override. Its log buffers fit into a
/// container's shared memory, and it notices the end of a stream soon.
const CLIENT_SETTINGS: [&str; 5] = [
    "process.threading_mode=SHARED",
    "driver.term_buffer_length=4m",
    "driver.ipc_term_buffer_length=4m",
    "driver.counters_buffer_length=1m",
    "driver.timer_interval=50ms",
];

/// The beginning of the name of a client's private directory.
const PREFIX: &str = "taranis-client-";
/// The name of the driver's directory in a private one.
const DRIVER: &str = "driver";

/// A driver in this process. Drop its clients first.
pub(crate) struct OwnDriver {
    running: Option<Running>,
    /// `None` if the driver's directory is one in which other programs find it.
    private: Option<PrivateDirectory>,
}

/// A directory that is closed to other users, and that is deleted on drop.
enum PrivateDirectory {
    OfClient(TempDir),
    OfTool(PathBuf),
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
    /// Starts a client's driver in `dir` if it `is_shared`, and otherwise in a private directory that it stores
    /// there. Returns `None` if another process was quicker to start a driver in `dir`.
    pub(crate) fn for_client(
        dir: &mut PathBuf,
        is_shared: bool,
        adjust: impl FnOnce(&mut NodeSettings) -> Result<(), NodeError>,
    ) -> Result<Option<Self>, NodeError> {
        let mut private = None;
        if !is_shared {
            *dir = private.insert(PrivateDirectory::of_client()?).driver_dir();
        }
        let mut settings = NodeSettings::from_env(&CLIENT_SETTINGS)?;
        adjust(&mut settings)?;
        settings.driver.dir = Some(dir.clone());
        // A directory that was there before may hold the user's files.
        settings.driver.dir_delete_on_shutdown = !dir.exists();
        // These variables are meant for a node, which may have the port and the core.
        settings.process.metrics_endpoint = None;
        settings.process.data_path_core = -1;
        match Self::launch(&settings, private, |_, _| Ok(())) {
            Err(NodeError::InUse { .. }) => Ok(None),
            launched => launched.map(Some),
        }
    }

    /// Starts a tool's driver in a private directory with this `name`, together with the components that `add`
    /// adds. It completes `settings`, which then lead a client to the driver.
    ///
    /// It ignores the environment, whose variables may describe a node on the same machine, with ports and cores
    /// that are taken.
    pub(crate) fn for_tool(
        name: &str,
        settings: &mut NodeSettings,
        add: impl FnOnce(&mut NodeBuilder, &NodeSettings) -> Result<(), NodeError>,
    ) -> Result<Self, NodeError> {
        let private = PrivateDirectory::of_tool(name)?;
        settings.process.threading_mode = ThreadingMode::Shared;
        settings.driver.dir = Some(private.driver_dir());
        settings.driver.counters_buffer_length = Bytes(1 << 20);
        settings.driver.low_file_store_warning_threshold = Bytes(0);
        Self::launch(settings, Some(private), add)
    }

    fn launch(
        settings: &NodeSettings,
        private: Option<PrivateDirectory>,
        add: impl FnOnce(&mut NodeBuilder, &NodeSettings) -> Result<(), NodeError>,
    ) -> Result<Self, NodeError> {
        let mut builder = NodeBuilder::without_signals();
        builder.add_driver(settings)?;
        add(&mut builder, settings)?;
        Ok(Self {
            running: Some(builder.run(&settings.process)?),
            private,
        })
    }

    /// Stops the driver and the components beside it in order, and reports their errors.
    pub(crate) fn stop(&mut self) -> Result<(), NodeError> {
        self.running.take().map_or(Ok(()), Running::stop)
    }
}

impl Drop for OwnDriver {
    fn drop(&mut self) {
        if matches!(self.private, Some(PrivateDirectory::OfTool(_))) {
            return;
        }
        // The driver first sends what its clients have offered. Only `stop` removes the driver's files.
        if let Err(error) = self.stop() {
            tracing::warn!("{error}");
        }
    }
}

impl PrivateDirectory {
    /// Creates a client's directory, and removes those of killed clients beside it.
    fn of_client() -> Result<Self, NodeError> {
        let made = temporary_directory(PREFIX, Path::new("/dev/shm"))
            .or_else(|_| temporary_directory(PREFIX, &std::env::temp_dir()));
        let made = made.map_err(|cause| NodeError::system("/dev/shm", cause))?;
        remove_abandoned(made.path());
        Ok(Self::OfClient(made))
    }

    /// Creates a tool's directory, which only its owner can enter. A container's `/dev/shm` is often
    /// small, and its node needs the space, so that is only the second choice.
    fn of_tool(name: &str) -> Result<Self, NodeError> {
        let create_in = |parent: &Path| {
            let path = parent.join(name);
            let created = DirBuilder::new().mode(0o700).create(&path);
            created.map(|()| Self::OfTool(path))
        };
        let parent = std::env::temp_dir();
        create_in(&parent).or_else(|cause| {
            create_in(Path::new("/dev/shm")).map_err(|_| NodeError::System {
                what: format!("a temporary directory in {}", parent.display()),
                cause,
            })
        })
    }

    fn driver_dir(&self) -> PathBuf {
        match self {
            Self::OfClient(directory) => directory.path().join(DRIVER),
            Self::OfTool(path) => path.join(DRIVER),
        }
    }
}

impl Drop for PrivateDirectory {
    fn drop(&mut self) {
        // A `TempDir` deletes itself.
        if let Self::OfTool(path) = self
            && let Err(error) = fs::remove_dir_all(&*path)
        {
            tracing::warn!("{}: {error}", path.display());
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
