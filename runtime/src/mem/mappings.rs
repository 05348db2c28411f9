//! The process's writable mappings of files. Each file is mapped once, because every further mapping would fault
//! in each page again.

#![expect(
    clippy::disallowed_types,
    reason = "only blocking operations and start-up code map files, and all threads of a process share its mappings"
)]

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    os::unix::fs::MetadataExt as _,
    sync::{Mutex, MutexGuard, PoisonError},
};

use memmap2::MmapRaw;

use super::region::{Region, WeakRegion};

struct Mappings {
    /// By device and inode. A mapping keeps its inode from being reused.
    all: BTreeMap<(u64, u64), WeakRegion>,
    /// The number of entries at which those without a mapping are removed.
    full_at: usize,
}

fn mappings() -> MutexGuard<'static, Mappings> {
    static MAPPINGS: Mutex<Mappings> = Mutex::new(Mappings {
        all: BTreeMap::new(),
        full_at: 0,
    });
    MAPPINGS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the mapping of a whole file.
pub(super) fn map(file: &File) -> io::Result<Region> {
    let metadata = file.metadata()?;
    let key = (metadata.dev(), metadata.ino());
    let known = mappings().all.get(&key).and_then(WeakRegion::upgrade);
    if let Some(region) = known.filter(|it| it.len() as u64 == metadata.len()) {
        return Ok(region);
    }
    // In a process with locked memory, this faults in the whole file, so it does not hold the lock.
    let region = Region::mapped(MmapRaw::map_raw(file)?);
    let mut mappings = mappings();
    if mappings.all.len() >= mappings.full_at {
        mappings.all.retain(|_, it| it.is_mapped());
        mappings.full_at = 2 * mappings.all.len();
    }
    mappings.all.insert(key, region.downgrade());
    Ok(region)
}

/// Keeps later callers of [`map`] from getting this mapping.
pub(crate) fn withdraw(region: &Region) {
    mappings().all.retain(|_, it| !it.is_of(region));
}
