//! Converts an archive directory from format 2, which has fixed-length catalog entries, to format 3
//! (07 §10.2). Segment files are the same in both formats.

use std::{io, path::Path};

use taranis_runtime::{
    io::Disk,
    mem::{
        RegionSource,
        dir_lock::{Owner, Predecessors},
    },
    sbe::Decode as _,
};

use super::{ToolError, at, replace_catalog};
use crate::{
    catalog::{
        Catalog, CatalogError,
        layout::{
            self, ALIGNMENT, BadCatalog, ENTRY_HEADER_LENGTH, ENTRY_SEAL, FILE_NAME, RawEntry,
            VERSION,
        },
    },
    codecs::mark::MarkFileHeader,
    mark::{self, check_not_running},
};

/// The length of the catalog's header and of each entry in format 2.
const SLOT_LENGTH: u32 = 1024;
/// The temporary name of the converted catalog, as in Aeron.
const UPDATED_NAME: &str = "archive.catalog.updated";

/// Converts a directory from format 2, and returns whether it had that format. `owners`
/// identifies the caller, which must hold the directory's lock, and the lock's previous
/// holders. `None` makes this a dry run. An interrupted conversion can be repeated.
///
/// # Errors
/// [`ToolError::File`] for a format other than 2 or 3, or a corrupt catalog.
/// [`ToolError::Live`] if an archive is running.
pub fn migrate(
    disk: &mut dyn Disk,
    names: &dyn RegionSource,
    directory: &Path,
    owners: Option<(Owner, Predecessors)>,
) -> Result<bool, ToolError> {
    let path = directory.join(FILE_NAME);
    let old = disk.read(&path).map_err(at(&path))?;
    let new = match layout::decode_header(&old) {
        Ok(_) => return Ok(false),
        Err(BadCatalog::Version { version }) if version >> 16 == 2 => converted(&old),
        Err(problem) => Err(problem),
    };
    let new = new.map_err(|problem| CatalogError::Bad { path, problem })?;
    if let Some((owner, previous)) = owners {
        check_not_running(disk, names, directory, owner, previous)?;
        let mark = mark::path_of(disk, directory).map_err(at(directory))?;
        set_version(disk, &mark).map_err(at(&mark))?;
        // Replace the catalog last, because its version shows whether the conversion is
        // complete.
        replace_catalog(disk, directory, UPDATED_NAME, &new)?;
    }
    Ok(true)
}

fn converted(old: &[u8]) -> Result<Vec<u8>, BadCatalog> {
    let (mut entries, mut next_id, mut at) = (Vec::new(), 0, u64::from(SLOT_LENGTH));
    while let Some(entry) = RawEntry::decode(old, at, SLOT_LENGTH)? {
        let descriptor = entry
            .descriptor()
            .map_err(|problem| BadCatalog::Entry { at, problem })?;
        let mut body = layout::encode_descriptor(&descriptor, 0);
        let length = (ENTRY_HEADER_LENGTH + body.len()).next_multiple_of(ALIGNMENT as usize);
        body.resize(length - ENTRY_HEADER_LENGTH, 0);
        let mut header = layout::encode_entry_header(length, entry.state, entry.checksum);
        header[ENTRY_SEAL].copy_from_slice(&entry.frame[ENTRY_SEAL]);
        entries.extend(header);
        entries.extend(body);
        next_id = descriptor.recording_id.saturating_add(1);
        at += u64::from(SLOT_LENGTH);
    }
    let new = [layout::encode_header(next_id), entries].concat();
    // Check that the other commands can open the new catalog before it replaces the old one.
    Catalog::decode_damaged(new.clone())?;
    Ok(new)
}

/// Updates the version in the mark file, if there is one. The version is the first field, after the
/// message header in newer files (06 §3.3).
fn set_version(disk: &mut dyn Disk, mark: &Path) -> io::Result<()> {
    let file = match disk.read(mark) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        read => read?,
    };
    let at = MarkFileHeader::decode(&file).map_or(0, |_| 8);
    disk.write_at(mark, at, &VERSION.to_le_bytes())?;
    disk.sync(mark)
}
