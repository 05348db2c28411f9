//! `member-ids.txt`, the ids of the static members with which the data in a cluster directory was
//! written (09 §19.4 A).
//!
//! ```text
//! members=0,1,2
//! crc32=1c291ca3
//! ```

use std::path::Path;

use taranis_runtime::io::Disk;

use super::{damage, error::StorageError, whole_file};
use crate::consensus::members::Members;

pub(crate) const FILE_NAME: &str = "member-ids.txt";

/// Returns the ids as the file has them.
pub(crate) fn text_of(members: &Members) -> String {
    let mut ids = members.ids();
    ids.sort_unstable();
    let texts: Vec<String> = ids.iter().map(i32::to_string).collect();
    texts.join(",")
}

/// Returns the stored ids, or `None` if the file is missing or damaged. This function blocks.
pub(crate) fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<String>, StorageError> {
    let path = directory.join(FILE_NAME);
    let Some(file) = damage::read(disk, &path).map_err(StorageError::at(&path))? else {
        return Ok(None);
    };
    let decode = |file: &[u8]| {
        let line = str::from_utf8(damage::before_line(file)?)
            .ok()?
            .lines()
            .next()?;
        Some(line.strip_prefix("members=")?.to_owned())
    };
    let ids = decode(&file).or_else(|| decode(&damage::corrected(&file)?));
    if ids.is_none() {
        damage::report(&path, "the ids in cluster.members are stored instead");
    }
    Ok(ids)
}

/// Stores the ids of `members`, or removes the file. This function blocks.
pub(crate) fn write(
    disk: &mut dyn Disk,
    directory: &Path,
    members: Option<&Members>,
) -> Result<(), StorageError> {
    let path = directory.join(FILE_NAME);
    let Some(members) = members else {
        return disk.remove(&path).map_err(StorageError::at(&path));
    };
    let file = damage::with_line(&format!("members={}\n", text_of(members)));
    // A node must be able to restart on a full disk.
    if whole_file::read_existing(disk, &path).is_ok_and(|it| it == file.as_bytes()) {
        return Ok(());
    }
    whole_file::replace(disk, directory, FILE_NAME, file.as_bytes())
}
