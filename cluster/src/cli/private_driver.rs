//! A small media driver in a private temporary directory, so that a tool needs no running driver.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
};

use taranis_runtime::{
    config::Bytes,
    mem::{
        RegionMapper,
        error_log::{DRIVER_PREFIXES, ErrorLogReader},
    },
};
use taranis_transport::{
    client::{Aeron, Client, Handlers},
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    driver::encryption::EncryptionSettings,
};

use super::remote::{link::printable, random};
use crate::node::{
    NodeBuilder, NodeError, NodeSettings, Running, ThreadingMode, client_context,
    encrypt_for_members,
};

/// The name of the driver's own directory, inside the private one.
const DRIVER: &str = "driver";

/// A driver and its only client. The fields are dropped in the order in which they must end.
pub(super) struct PrivateDriver {
    client: Client,
    running: Running,
    directory: Directory,
}

/// A directory that only its owner can enter, and that is deleted on drop.
struct Directory(PathBuf);

impl PrivateDriver {
    /// Starts the driver. It ignores the environment, whose variables may describe a node on the
    /// same machine, with ports and cores that are taken.
    pub(super) fn start(encryption: Option<&EncryptionSettings>) -> Result<Self, NodeError> {
        let mut settings = NodeSettings::default();
        if let Some(encryption) = encryption {
            encrypt_for_members(&mut settings, encryption);
        }
        Self::launch(settings, |_, _| Ok(()))
    }

    /// Starts the driver together with the archive that `settings` describes.
    pub(super) fn with_archive(settings: NodeSettings) -> Result<Self, NodeError> {
        Self::launch(settings, NodeBuilder::add_archive)
    }

    fn launch(
        mut settings: NodeSettings,
        add: impl FnOnce(&mut NodeBuilder, &NodeSettings) -> Result<(), NodeError>,
    ) -> Result<Self, NodeError> {
        let directory = Directory::create()?;
        settings.process.threading_mode = ThreadingMode::Shared;
        settings.driver.dir = Some(directory.0.join(DRIVER));
        settings.driver.counters_buffer_length = Bytes(1 << 20);
        settings.driver.low_file_store_warning_threshold = Bytes(0);
        let mut builder = NodeBuilder::without_signals();
        builder.add_driver(&settings)?;
        add(&mut builder, &settings)?;
        let running = builder.run(&settings.process)?;
        Ok(Self {
            client: Client::launch(client_context(&settings, ""), Handlers::default())?,
            running,
            directory,
        })
    }

    pub(super) fn aeron(&self) -> &Aeron {
        self.client.aeron()
    }

    pub(super) const fn client(&mut self) -> &mut Client {
        &mut self.client
    }

    /// Stops the driver and its archive in order, and reports their errors.
    pub(super) fn stop(self) -> Result<(), NodeError> {
        drop(self.client);
        self.running.stop()
    }

    /// Returns the entries of the driver's error log, each as one printable line.
    pub(super) fn errors(&self) -> Vec<String> {
        let (path, mut lines) = (self.directory.0.join(DRIVER).join(CNC_FILE), Vec::new());
        if let Ok(CncProbe::Found(cnc)) = probe_cnc(&RegionMapper::of_files(), &path) {
            ErrorLogReader::new(cnc.error_log().clone()).read(0, |entry| {
                // The lines before the last hold only Aeron's error code.
                let text = entry.lossy_text();
                let message = text.trim().lines().next_back().unwrap_or_default();
                let bare = DRIVER_PREFIXES
                    .iter()
                    .find_map(|it| message.strip_prefix(it));
                lines.push(printable(bare.unwrap_or(message).as_bytes()));
            });
        }
        lines
    }
}

impl Directory {
    /// Creates the directory in the system's temporary directory. A container's `/dev/shm` is often
    /// small, and its node needs the space, so that is only the second choice.
    fn create() -> Result<Self, NodeError> {
        let create_in = |parent: PathBuf| {
            let path = parent.join(format!("taranis-admin-{:016x}", random()));
            let created = DirBuilder::new().mode(0o700).create(&path);
            created.map(|()| Self(path))
        };
        let parent = std::env::temp_dir();
        create_in(parent.clone()).or_else(|cause| {
            create_in("/dev/shm".into()).map_err(|_| NodeError::System {
                what: format!("a temporary directory in {}", parent.display()),
                cause,
            })
        })
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!("{}: {error}", self.0.display());
        }
    }
}
