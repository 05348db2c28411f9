//! Finds recordings that a member keeps in its archive although its recording log names none of
//! them, other than the one of its output stream.

use std::path::Path;

use taranis_archive::{
    catalog::{self, Catalog},
    checksum::Checksum,
};
use taranis_runtime::sim::{HostId, Simulation};

use crate::{consensus::output, storage::recording_log::layout, testkit::sim::configs::DATA_DIR};

/// Describes each leaked recording of the member on this host. A file that cannot be read counts
/// as a leak, so that the check cannot pass by accident.
pub(crate) fn leaked_recordings(
    simulation: &Simulation,
    host: HostId,
    checksum: Option<Checksum>,
) -> Vec<String> {
    find(simulation, host, checksum).unwrap_or_else(|error| vec![error.to_string()])
}

fn find(
    simulation: &Simulation,
    host: HostId,
    checksum: Option<Checksum>,
) -> Result<Vec<String>, Box<dyn std::error::Error>> {
    let read = |dir, name| simulation.read_file(host, &Path::new(DATA_DIR).join(dir).join(name));
    let catalog = Catalog::decode(&read("archive", catalog::layout::FILE_NAME)?, checksum)?;
    let entries = layout::entries(&read("cluster", layout::FILE_NAME)?)?;
    let is_named = |id| entries.iter().any(|entry| entry.recording_id == id);
    let output = catalog.from(0).find(|it| it.stream_id == output::STREAM_ID);
    let is_needed = |id| is_named(id) || output.is_some_and(|it| it.id == id);
    let leaked = catalog.from(0).filter(|recording| !is_needed(recording.id));
    let describe =
        |it: &catalog::Recording| format!("recording {} of stream {}", it.id, it.stream_id);
    Ok(leaked.map(describe).collect())
}
