//! The file `archive-run.dat`, which holds the settings that the archive's last run has written with.
//! Recovery judges that run by them, whatever the settings are now (07 §9.2).
//!
//! ```text
//!   0 start time (i64)   8 file_io_max_length (u32)   12 synced (u8)   13 checksum (u8)   16 CRC-32
//! ```
//!
//! Aeron and earlier releases ignore the file, but every archive stores its start time in the mark
//! file. A later time there means that another program has run since. Without a mark file, so does an
//! interrupted recording that lacks the stamp of its checksums.

use std::{io, path::Path};

use taranis_runtime::io::{Disk, Durability};

use super::{
    Catalog, CatalogError,
    checked_end::Writes,
    setup::{at, remove_durably, sync_unsealed},
};
use crate::{
    checksum::Checksum,
    context::Context,
    io_failure::{is_damage, unless_full},
};

pub(crate) const FILE_NAME: &str = "archive-run.dat";
const LENGTH: usize = 20;
/// The checksums, each at the index that the file stores.
const CHECKSUMS: [Option<Checksum>; 3] = [None, Some(Checksum::Crc32), Some(Checksum::Crc32c)];

/// The settings of one run of an archive that its recovery depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) writes: Writes,
    pub(crate) checksum: Option<Checksum>,
}

impl Run {
    pub(crate) fn of(context: &Context) -> Self {
        Self {
            writes: Writes {
                durability: context.durability(),
                io_length_max: context.file_io_max_length.0 as usize,
            },
            checksum: context.record_checksum,
        }
    }

    /// Returns what recovery assumes of a run whose settings are unknown.
    pub(crate) fn unknown(context: &Context) -> Self {
        Self {
            writes: Writes::UNSYNCED,
            ..Self::of(context)
        }
    }

    fn encode(self, start_ms: i64) -> Vec<u8> {
        let is_synced = self.writes.durability == Durability::OnDisk;
        let checksum = CHECKSUMS.iter().position(|it| *it == self.checksum);
        let mut bytes = start_ms.to_le_bytes().to_vec();
        bytes.extend((self.writes.io_length_max as u32).to_le_bytes());
        bytes.extend([is_synced.into(), checksum.unwrap_or_default() as u8, 0, 0]);
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    /// Returns the run and its start time, unless the bytes are damaged.
    fn decode(bytes: &[u8; LENGTH]) -> Option<(Self, i64)> {
        let start_ms = i64::from_le_bytes(*bytes.first_chunk()?);
        let run = Self {
            writes: Writes {
                durability: match bytes[12] {
                    0 => Durability::Taken,
                    _ => Durability::OnDisk,
                },
                io_length_max: u32::from_le_bytes(*bytes[8..].first_chunk()?) as usize,
            },
            checksum: *CHECKSUMS.get(usize::from(bytes[13]))?,
        };
        (run.encode(start_ms) == bytes).then_some((run, start_ms))
    }
}

/// The file of an archive that is starting.
#[derive(Debug)]
pub(crate) struct LastRun {
    /// The settings of the last run, if they are known.
    pub(crate) run: Option<Run>,
    /// Whether the file still holds them.
    is_stored: bool,
    is_marked: bool,
    start_ms: i64,
}

impl LastRun {
    /// Reads the file, and gives it the time of this start, so that it still counts if this start
    /// fails. `marked_ms` is the start time that the mark file had before this start.
    pub(crate) fn take_over(
        disk: &mut dyn Disk,
        directory: &Path,
        marked_ms: Option<i64>,
        start_ms: i64,
    ) -> Result<Self, CatalogError> {
        let (path, mut bytes) = (directory.join(FILE_NAME), [0; LENGTH]);
        let found = match disk.read_at(&path, 0, &mut bytes) {
            Ok(_) => Run::decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound || is_damage(&error) => None,
            Err(error) => return Err(at(&path)(error)),
        };
        let run =
            found.and_then(|(run, its_ms)| marked_ms.is_none_or(|ms| ms <= its_ms).then_some(run));
        let is_stored = run.is_some_and(|it| overwrite(disk, &path, &it.encode(start_ms)).is_ok());
        if !is_stored {
            remove_durably(disk, &path).map_err(at(&path))?;
        }
        Ok(Self {
            run,
            is_stored,
            is_marked: marked_ms.is_some(),
            start_ms,
        })
    }

    /// Forgets the run if no mark file vouches for it, and the catalog shows another program's recording.
    pub(crate) fn check(
        &mut self,
        disk: &mut dyn Disk,
        directory: &Path,
        catalog: &Catalog,
    ) -> Result<(), CatalogError> {
        let mut interrupted = catalog.from(i64::MIN).filter(|it| it.stop.is_none());
        if self.is_marked || interrupted.all(|it| catalog.has_sums(it.id)) {
            return Ok(());
        }
        // An archive without sector checksums stamps nothing.
        let files = disk.list(directory).map_err(at(directory))?;
        if (files.iter()).any(|it| Path::new(&it.name).extension() == Some("sum".as_ref())) {
            (self.run, self.is_stored) = (None, false);
            let path = directory.join(FILE_NAME);
            remove_durably(disk, &path).map_err(at(&path))?;
        }
        Ok(())
    }

    /// Stores the settings of the run that begins. Call this after recovery and before anything is
    /// recorded. What earlier runs have left unsynced is synced first, because the next recovery will
    /// not know their settings.
    pub(crate) fn replace(
        self,
        disk: &mut dyn Disk,
        directory: &Path,
        catalog: &Catalog,
        run: Run,
    ) -> Result<(), CatalogError> {
        if self.is_stored && self.run == Some(run) {
            return Ok(());
        }
        sync_unsealed(disk, directory, catalog)?;
        let path = directory.join(FILE_NAME);
        remove_durably(disk, &path).map_err(at(&path))?;
        // The creation syncs the directory, and so the names of those files, before the content counts.
        let stored = disk
            .create_in_place(&path, &[], LENGTH as u64)
            .and_then(|()| overwrite(disk, &path, &run.encode(self.start_ms)));
        // An archive must be able to start on a full disk. Its run then counts as unsynced.
        unless_full(stored).map_err(at(&path))
    }
}

fn overwrite(disk: &mut dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    disk.write_at(path, 0, bytes)?;
    disk.sync(path)
}

#[cfg(test)]
mod tests {
    use taranis_runtime::io::MemoryDisk;

    use super::*;

    const DIRECTORY: &str = "/archive";

    /// Returns a disk on which an archive with the default settings has started at the time 100.
    fn after_a_run() -> (MemoryDisk, Run) {
        let (mut disk, run) = (MemoryDisk::default(), Run::of(&Context::default()));
        let catalog = super::super::open(&mut disk, DIRECTORY.as_ref(), 1024, None).unwrap();
        let last = LastRun::take_over(&mut disk, DIRECTORY.as_ref(), None, 100).unwrap();
        assert_eq!(last.run, None);
        last.replace(&mut disk, DIRECTORY.as_ref(), &catalog, run)
            .unwrap();
        (disk, run)
    }

    fn start(disk: &mut MemoryDisk, marked_ms: Option<i64>, start_ms: i64) -> Option<Run> {
        let last = LastRun::take_over(disk, DIRECTORY.as_ref(), marked_ms, start_ms);
        last.unwrap().run
    }

    #[test]
    fn the_run_is_known_after_failed_starts_and_with_a_lost_or_stale_mark_file() {
        let (mut disk, run) = after_a_run();
        for (marked_ms, start_ms) in [
            (Some(100), 200),
            (Some(200), 300),
            (Some(200), 400),
            (None, 500),
        ] {
            assert_eq!(start(&mut disk, marked_ms, start_ms), Some(run));
        }
    }

    #[test]
    fn the_run_is_unknown_for_good_once_another_program_has_started() {
        let (mut disk, _) = after_a_run();
        assert_eq!(start(&mut disk, Some(150), 200), None);
        assert_eq!(start(&mut disk, None, 300), None);
    }

    #[test]
    fn a_damaged_file_says_nothing() {
        for bit in 0..LENGTH * 8 {
            let (mut disk, run) = after_a_run();
            let mut bytes = run.encode(100);
            bytes[bit / 8] ^= 1 << (bit % 8);
            let path = Path::new(DIRECTORY).join(FILE_NAME);
            disk.write_at(&path, 0, &bytes).unwrap();
            assert_eq!(start(&mut disk, None, 200), None, "bit {bit}");
        }
    }
}
