//! Reads `node-state.dat` for tools, without changing it.

use std::{io, path::Path};

use taranis_runtime::io::Disk;

use super::{
    FILE_NAME, Format, NodeStateError,
    checksum::{Finding, check},
    decode, i32_at,
};
use crate::{consensus::protocol::NodeStateEntry, storage::whole_file::read_existing};

/// Returns the format and the Taranis entry of the file in a cluster directory, if there is one.
pub(crate) fn inspect(
    disk: &dyn Disk,
    directory: &Path,
) -> Result<Option<(Format, NodeStateEntry)>, NodeStateError> {
    let path = directory.join(FILE_NAME);
    let file = match read_existing(disk, &path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(NodeStateError::Io { path, error }),
    };
    let file = match check(disk, directory, &file) {
        Finding::Intact | Finding::OtherWriter => file,
        Finding::Repairable(sector) => sector,
        Finding::Lost => {
            let what = "the file is damaged. Start the node once, which moves it aside";
            return Err(NodeStateError::Bad { path, at: 0, what });
        }
    };
    let (_, entry) = decode(&file).map_err(|(at, what)| NodeStateError::Bad { path, at, what })?;
    let format = i32_at(&file, 0).and_then(Format::of);
    Ok(format.map(|format| (format, entry.unwrap_or(NodeStateEntry::ABSENT))))
}
