//! The wakers of a node's threads, and the files through which its driver's clients reach them.

use std::path::Path;

use taranis_runtime::wakers::Wakers;

use super::settings::process::Process;

/// Wakers that are created before the driver accepts clients, because a client looks for their files
/// only when it connects.
pub(super) struct EarlyWakers {
    wakers: Wakers,
    /// The value of `process.named_waker` that they were created with.
    is_named: bool,
}

impl EarlyWakers {
    pub(super) fn new(process: &Process, driver_directory: &Path) -> Self {
        Self {
            wakers: create(process, Some(driver_directory)),
            is_named: process.named_waker,
        }
    }

    /// Returns the wakers, unless the node is started with other settings for them.
    pub(super) fn into_wakers(self, process: &Process) -> Option<Wakers> {
        (self.is_named == process.named_waker).then_some(self.wakers)
    }
}

/// Creates the wakers of a node, and their files if it has a driver.
pub(super) fn create(process: &Process, driver_directory: Option<&Path>) -> Wakers {
    let wakers = Wakers::new();
    if let Some(directory) = driver_directory
        && let Err(error) = wakers.open_gate(directory, process.named_waker)
    {
        tracing::warn!(
            "{}: {error}; clients in other processes cannot wake the driver, which adds latency",
            directory.display()
        );
    }
    wakers
}
