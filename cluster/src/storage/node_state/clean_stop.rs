//! The file `clean-stop.dat`, which states that a member's votes and log were on disk when it
//! stopped (09 §19.4 D). The member then trusts them whatever has happened to the page cache.
//!
//! ```text
//!   version (u32), modification time of recording.log (u128)
//!   per file in `CleanStop::files`, and for the mark file: CRC-32 (u32)
//! ```
//!
//! Each start destroys the record durably before the member changes anything. Aeron and older
//! releases ignore it, so it also describes the files that they would change, and is valid only
//! while these are the same. An older release may lose all of its changes in a power failure, but
//! it writes `recording.log` again and syncs it at every start, which changes that file's time.

use std::{
    io,
    path::{Path, PathBuf},
};

use taranis_archive::catalog::{self, is_sealed};
use taranis_runtime::io::{Disk, Durability};

use super::{
    OURS_AT, PageCache, cache_of,
    checksum::{Finding, check},
    decode, encode_ours, sector_with, with_sync_flag,
};
use crate::{
    consensus::protocol::NodeStateEntry,
    storage::{
        damage,
        recording_log::layout,
        whole_file::{read, read_existing, replace_at},
    },
};

const FILE_NAME: &str = "clean-stop.dat";
const VERSION: u32 = 1;
/// The error for a file that can only be mapped, such as a simulated mark file.
const ENODEV: i32 = 19;

/// How a member's previous process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastStop {
    /// Its votes and its log were on disk, and nothing has changed them since.
    Clean,
    /// It may have left unsynced data.
    Unknown,
}

/// The reason why a stop was not recorded as clean.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotClean {
    #[error("the member is new, or has not yet recovered from a possible loss of data")]
    Impaired,
    #[error("the archive could not confirm that the log is on disk")]
    Unsealed,
    #[error("a file system has had a write-back error")]
    WriteBack,
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The directories of a member whose archive runs in the same process.
#[derive(Clone, Debug)]
pub(crate) struct CleanStop {
    cluster: PathBuf,
    archive: PathBuf,
}

impl CleanStop {
    /// Returns `None` without the archive's directory, because an archive in another process may
    /// keep running.
    pub(crate) fn of(cluster: &Path, archive: Option<&Path>) -> Option<Self> {
        Some(Self {
            cluster: cluster.to_owned(),
            archive: archive?.to_owned(),
        })
    }

    /// Reads the record at startup and destroys it durably, whether it is valid or not. After an error
    /// that says nothing about the files, such as a missing permission or `EMFILE`, it stays for the
    /// next start.
    pub(crate) fn take(
        disk: &mut dyn Disk,
        cluster: &Path,
        archive: Option<&Path>,
    ) -> io::Result<LastStop> {
        let path = cluster.join(FILE_NAME);
        let Some(found) = damage::read(disk, &path)? else {
            return Ok(LastStop::Unknown);
        };
        let expected = match Self::of(cluster, archive).map(|this| this.encode(disk)) {
            Some(Err(error)) if !damage::is_unreadable(&error) => return Err(error),
            expected => expected,
        };
        let is_valid = expected.and_then(Result::ok).as_ref() == Some(&found);
        if !is_valid {
            let path = path.display();
            tracing::warn!("{path} is ignored: it is damaged, or the member's files have changed");
        }
        // A removal alone is not durable.
        if found.is_empty() {
            // An unreadable sector cannot be overwritten in part.
            replace_at(disk, &path, &[])?;
        } else {
            disk.write_at(&path, 0, &vec![0; found.len()])?;
            disk.sync(&path)?;
        }
        disk.remove(&path)?;
        Ok(if is_valid {
            LastStop::Clean
        } else {
            LastStop::Unknown
        })
    }

    /// Records a clean stop if that is possible, and otherwise logs why not. Call it after all
    /// agents have closed, while the directories are still locked. This function blocks.
    pub(crate) fn record(&self, disk: &mut dyn Disk) {
        if let Err(cause) = self.try_record(disk) {
            let directory = self.cluster.display();
            tracing::info!(
                target: crate::NOTICE,
                "{directory}: this stop is not recorded as clean: {cause}"
            );
        }
    }

    fn try_record(&self, disk: &mut dyn Disk) -> Result<(), NotClean> {
        let files = self.files();
        let [node_state, recording_log, catalog] = &files;
        let state = read(disk, node_state)?.ok_or(NotClean::Impaired)?;
        if check(disk, &self.cluster, &state) != Finding::Intact {
            return Err(io::Error::other("node-state.dat is damaged").into());
        }
        let (_, entry) = decode(&state).map_err(|(_, what)| io::Error::other(what))?;
        let entry = entry.unwrap_or(NodeStateEntry::ABSENT);
        if entry.impaired {
            return Err(NotClean::Impaired);
        }
        let entries =
            layout::entries(&read_existing(disk, recording_log)?).map_err(io::Error::other)?;
        let log = entries.iter().find(|it| it.is_valid_term());
        let log = log.ok_or(NotClean::Impaired)?.recording_id;
        if !is_sealed(&disk.read(catalog)?, log) {
            return Err(NotClean::Unsealed);
        }
        let cache = PageCache::of(disk, &[&self.cluster, &self.archive], Durability::OnDisk);
        if cache != cache_of(&state) {
            return Err(NotClean::WriteBack);
        }
        // From now on only the record vouches for the member, because another program may run next.
        let unflagged = with_sync_flag(&state, Durability::Taken, None);
        disk.write_at(node_state, 0, &unflagged)?;
        for path in &files {
            if let Err(error) = disk.sync(path)
                && error.kind() != io::ErrorKind::NotFound
            {
                // The kernel reports this error only once, so the next start would not find it.
                let lost = encode_ours(Some(&entry), cache.into_lost());
                disk.write_at(node_state, 0, &sector_with(&state, OURS_AT, &lost))?;
                return Err(error.into());
            }
        }
        // If the mark file is lost, the record merely does not count.
        let _ = disk.sync(&self.mark());
        let record = self.encode(disk)?;
        Ok(disk.create(&self.cluster.join(FILE_NAME), &record, record.len() as u64)?)
    }

    /// Returns the files that hold the votes and describe the log.
    fn files(&self) -> [PathBuf; 3] {
        [
            self.cluster.join(super::FILE_NAME),
            self.cluster.join(layout::FILE_NAME),
            self.archive.join(catalog::layout::FILE_NAME),
        ]
    }

    /// Returns the mark file, which Aeron changes at every start. It holds no data of the member.
    fn mark(&self) -> PathBuf {
        self.cluster.join("cluster-mark.dat")
    }

    /// Returns the record that is valid for the files as they are now.
    fn encode(&self, disk: &dyn Disk) -> io::Result<Vec<u8>> {
        let modified_ns = disk.modified_ns(&self.cluster.join(layout::FILE_NAME));
        let modified_ns = default_if_lost(modified_ns)?;
        let mut record = VERSION.to_le_bytes().to_vec();
        record.extend(modified_ns.unwrap_or_default().to_le_bytes());
        for path in self.files() {
            let bytes = read(disk, &path)?.unwrap_or_default();
            record.extend(crc32fast::hash(&bytes).to_le_bytes());
        }
        let mark = default_if_lost(read_existing(disk, &self.mark()))?;
        record.extend(crc32fast::hash(&mark).to_le_bytes());
        Ok(record)
    }
}

/// Replaces the error for a file that is missing or unreadable with the default value.
fn default_if_lost<T: Default>(result: io::Result<T>) -> io::Result<T> {
    result.or_else(|error| {
        let is_lost = error.kind() == io::ErrorKind::NotFound
            || error.raw_os_error() == Some(ENODEV)
            || damage::is_unreadable(&error);
        is_lost.then(T::default).ok_or(error)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::damage_tests::{FailingDisk, damaged, directory, disk_with};

    #[test]
    fn a_damaged_record_does_not_count() {
        let (cluster, archive) = (directory(), Some(directory()));
        let take = |file: &[u8]| CleanStop::take(&mut disk_with(FILE_NAME, file), cluster, archive);
        let clean_stop = CleanStop::of(cluster, archive).unwrap();
        let record = clean_stop.encode(&disk_with(FILE_NAME, &[])).unwrap();
        assert_eq!(take(&record).unwrap(), LastStop::Clean);
        assert!(damaged(&record).all(|it| take(&it).unwrap() == LastStop::Unknown));
    }

    #[test]
    fn the_record_survives_an_error_that_says_nothing_about_a_file() {
        let [eio, enomem, eacces, emfile, estale] = [5, 12, 13, 24, 116];
        let (cluster, archive) = (directory(), Some(directory()));
        let clean_stop = CleanStop::of(cluster, archive).unwrap();
        let files = [&clean_stop.files()[..], &[clean_stop.mark()]].concat();
        let own = cluster.join(FILE_NAME);
        for path in files.iter().chain([&own]) {
            for errno in [eio, enomem, eacces, emfile, estale] {
                let mut disk = disk_with("other", &[]);
                for file in &files {
                    disk.create(file, b"data", 0).unwrap();
                }
                let record = clean_stop.encode(&disk).unwrap();
                disk.create(&own, &record, 0).unwrap();
                let name = path.file_name().unwrap().to_str().unwrap();
                let mut failing = FailingDisk::unreadable(disk, name, 0).with_errno(errno);
                let first = CleanStop::take(&mut failing, cluster, archive);
                let second = CleanStop::take(&mut failing.disk, cluster, archive).unwrap();
                let expected = if errno == eio {
                    (Ok(LastStop::Unknown), LastStop::Unknown)
                } else {
                    (Err(Some(errno)), LastStop::Clean)
                };
                let first = first.map_err(|error| error.raw_os_error());
                assert_eq!((first, second), expected, "{name}");
            }
        }
    }
}
