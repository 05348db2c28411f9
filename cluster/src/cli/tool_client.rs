//! The Aeron client of a tool. It has a private media driver, so that the tool needs no running one.

use std::path::PathBuf;

use taranis_runtime::mem::{
    RegionMapper,
    error_log::{DRIVER_PREFIXES, ErrorLogReader},
};
use taranis_transport::{
    client::{Aeron, Client, Handlers},
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    driver::encryption::EncryptionSettings,
};

use super::remote::{link::printable, random};
use crate::{
    connection::driver::OwnDriver,
    node::{NodeBuilder, NodeError, NodeSettings, client_context, encrypt_for_members},
};

/// A private driver's only client, and that driver. The fields are dropped in the order in which they must end.
pub(super) struct ToolClient {
    client: Client,
    driver: OwnDriver,
    cnc_path: PathBuf,
}

impl ToolClient {
    /// Starts the driver, and connects to it.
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
        let name = format!("taranis-admin-{:016x}", random());
        let driver = OwnDriver::for_tool(&name, &mut settings, add)?;
        let context = client_context(&settings, "");
        let cnc_path = context.aeron_dir.join(CNC_FILE);
        Ok(Self {
            client: Client::launch(context, Handlers::default())?,
            driver,
            cnc_path,
        })
    }

    pub(super) fn aeron(&self) -> &Aeron {
        self.client.aeron()
    }

    pub(super) const fn client(&mut self) -> &mut Client {
        &mut self.client
    }

    /// Stops the driver and its archive in order, and reports their errors.
    pub(super) fn stop(mut self) -> Result<(), NodeError> {
        drop(self.client);
        self.driver.stop()
    }

    /// Returns the entries of the driver's error log, each as one printable line.
    pub(super) fn errors(&self) -> Vec<String> {
        let mut lines = Vec::new();
        if let Ok(CncProbe::Found(cnc)) = probe_cnc(&RegionMapper::of_files(), &self.cnc_path) {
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
