//! Finds recordings that a member keeps in its archive although its recording log names none of
//! them, other than the one of its output stream.

use std::path::Path;

use taranis_archive::{
    catalog::{self, Catalog, Recording},
    checksum::Checksum,
};
use taranis_runtime::sim::{HostId, Simulation};

use crate::configs::DATA_DIR;
use taranis_cluster::{
    backup::former::FORMER_LOG, consensus::output, storage::recording_log::layout,
};

/// Describes each leaked recording of the member on this host. A file that cannot be read counts
/// as a leak, so that the check cannot pass by accident.
pub(crate) fn leaked_recordings(
    simulation: &Simulation,
    host: HostId,
    checksum: Option<Checksum>,
) -> Vec<String> {
    let read =
        |dir, name: &str| simulation.read_file(host, &Path::new(DATA_DIR).join(dir).join(name));
    let find = || -> Result<_, Box<dyn std::error::Error>> {
        let catalog = Catalog::decode(&read("archive", catalog::layout::FILE_NAME)?, checksum)?;
        let mut entries = layout::entries(&read("cluster", layout::FILE_NAME)?)?;
        let files = simulation.list(host, &Path::new(DATA_DIR).join("cluster"))?;
        for former in files.iter().filter(|it| it.name.starts_with(FORMER_LOG)) {
            entries.extend(layout::entries(&read("cluster", &former.name)?)?);
        }
        let all = || catalog.from(0).filter(|it| !has_lost_its_alias(it));
        let output = all().find(|it| it.stream_id == output::STREAM_ID);
        let is_named = |id| entries.iter().any(|entry| entry.recording_id == id);
        let leaked = all().filter(|it| !is_named(it.id) && Some(*it) != output);
        let describe = |it: &Recording| format!("recording {} of stream {}", it.id, it.stream_id);
        Ok(leaked.map(describe).collect())
    };
    find().unwrap_or_else(|error| vec![error.to_string()])
}

/// A member keeps an output recording whose alias is damaged in an id, or in both channels.
fn has_lost_its_alias(it: &Recording) -> bool {
    let lacks = |channel: &str| !channel.contains("cluster-0-service-0-output");
    let shape = it.original_channel.replace(char::is_numeric, "0");
    let is_beyond_repair = !lacks(&shape) || lacks(&it.stripped_channel);
    it.stream_id == output::STREAM_ID && lacks(&it.original_channel) && is_beyond_repair
}
