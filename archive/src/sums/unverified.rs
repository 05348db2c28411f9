//! The notes that a recording ends in data whose checksums were computed after a crash (07 §9.1).
//! Such checksums do not show damage that happened before.
//!
//! A note is an empty file named `unverified-<recording id>-<run>-<position>`, so it has no bytes
//! that could be damaged. It counts until the recording is extended. A cluster member does that only
//! after it has compared the data with other copies.

use std::{collections::BTreeMap, io, path::Path};

use taranis_runtime::io::Disk;

use crate::catalog::{Catalog, Recording, recover::run_tag};

const PREFIX: &str = "unverified-";

/// Durably notes that a recording is unverified from `position` on.
pub(super) fn note(
    disk: &mut dyn Disk,
    directory: &Path,
    recording: &Recording,
    position: i64,
) -> io::Result<()> {
    let (id, run) = (recording.id, run_tag(recording).cast_unsigned());
    let path = directory.join(format!("{PREFIX}{id}-{run}-{position}"));
    match disk.create(&path, &[], 0) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        created => created,
    }
}

/// Returns the first unverified position by recording id, and deletes the notes that no longer count.
pub(crate) fn collect(
    disk: &mut dyn Disk,
    directory: &Path,
    catalog: &Catalog,
) -> io::Result<BTreeMap<i64, i64>> {
    let mut positions = BTreeMap::new();
    for entry in disk.list(directory)? {
        let Some((id, run, position)) = parse(&entry.name) else {
            continue;
        };
        if catalog.has_sums(id) && catalog.get(id).map(run_tag) == Some(run.cast_signed()) {
            let first = positions.entry(id).or_insert(position);
            *first = position.min(*first);
        } else {
            disk.remove(&directory.join(&entry.name))?;
        }
    }
    Ok(positions)
}

fn parse(name: &str) -> Option<(i64, u64, i64)> {
    let (id, rest) = name.strip_prefix(PREFIX)?.split_once('-')?;
    let (run, position) = rest.split_once('-')?;
    Some((id.parse().ok()?, run.parse().ok()?, position.parse().ok()?))
}
