//! The note in the member record that a member's votes and log were on disk when it stopped (09 §19.4 D).
//! The member then trusts them whatever has happened to the page cache.
//!
//! ```text
//!   modification time of recording.log (two words)
//!   per file in `CleanStop::files`, and for the mark file: CRC-32
//! ```
//!
//! Each start removes the note durably before the member changes anything. Aeron ignores it, so it also
//! describes the files that Aeron would change, and is valid only while these are the same.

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
        error::StorageError,
        record::{self, Directories},
        recording_log::layout,
        whole_file::{read, read_existing},
    },
};

/// The error for a file that can only be mapped, such as a simulated mark file.
const ENODEV: i32 = 19;

/// How a member's previous process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastStop {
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
    #[error("the member record cannot be written: {0}")]
    Record(#[from] StorageError),
}

/// The directories of a member whose archive runs in the same process.
#[derive(Clone, Debug)]
pub struct CleanStop {
    cluster: PathBuf,
    archive: PathBuf,
}

impl CleanStop {
    /// Returns `None` without the archive's directory, because an archive in another process may
    /// keep running.
    pub fn of(cluster: &Path, archive: Option<&Path>) -> Option<Self> {
        Some(Self {
            cluster: cluster.to_owned(),
            archive: archive?.to_owned(),
        })
    }

    /// Compares the note in a starting member's record with its files. This function blocks.
    ///
    /// # Errors
    /// An error that says nothing about the files, such as a missing permission or `EMFILE`.
    pub(crate) fn judge(
        disk: &dyn Disk,
        directories: Directories<'_>,
        noted: &[i64],
    ) -> io::Result<LastStop> {
        if noted.is_empty() {
            return Ok(LastStop::Unknown);
        }
        let this = Self::of(directories.cluster, directories.archive);
        match this.map(|it| it.fingerprint(disk)) {
            Some(Ok(found)) if found == noted => return Ok(LastStop::Clean),
            Some(Err(error)) if !damage::is_unreadable(&error) => return Err(error),
            _ => {}
        }
        let directory = directories.cluster.display();
        tracing::warn!("{directory}: the member's files have changed since its clean stop");
        Ok(LastStop::Unknown)
    }

    /// Records a clean stop if that is possible, and otherwise logs why not. Call it after all
    /// agents have closed, while the directories are still locked. This function blocks.
    pub fn record(&self, disk: &mut dyn Disk) {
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
        // From now on only the note vouches for the member, because another program may run next.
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
        // If the mark file is lost, the note merely does not count.
        let _ = disk.sync(&self.mark());
        let fingerprint = self.fingerprint(disk)?;
        let directories = Directories::both(&self.cluster, &self.archive);
        Ok(record::edit(disk, directories, |it| {
            it.clean_stop = fingerprint
        })?)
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

    /// Returns the note that is valid for the files as they are now.
    fn fingerprint(&self, disk: &dyn Disk) -> io::Result<Vec<i64>> {
        let modified_ns = disk.modified_ns(&self.cluster.join(layout::FILE_NAME));
        let modified_ns = default_if_lost(modified_ns)?.unwrap_or_default();
        let mut words = damage::decode_words(&modified_ns.to_le_bytes());
        for path in self.files() {
            let bytes = read(disk, &path)?.unwrap_or_default();
            words.push(crc32fast::hash(&bytes).into());
        }
        let mark = default_if_lost(read_existing(disk, &self.mark()))?;
        words.push(crc32fast::hash(&mark).into());
        Ok(words)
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
    use crate::storage::damage_tests::{FailingDisk, directory, disk_with};

    #[test]
    fn an_unreadable_file_ends_the_trust_and_any_other_error_ends_the_start() {
        let [eio, enomem, eacces, emfile, estale] = [5, 12, 13, 24, 116];
        let directories = Directories::both(directory(), directory());
        let clean_stop = CleanStop::of(directory(), Some(directory())).unwrap();
        let files = [&clean_stop.files()[..], &[clean_stop.mark()]].concat();
        for path in &files {
            for errno in [eio, enomem, eacces, emfile, estale] {
                let mut disk = disk_with("other", &[]);
                for file in &files {
                    disk.create(file, b"data", 0).unwrap();
                }
                let noted = clean_stop.fingerprint(&disk).unwrap();
                let sound = CleanStop::judge(&disk, directories, &noted).unwrap();
                let name = path.file_name().unwrap().to_str().unwrap();
                let failing = FailingDisk::unreadable(disk, name, 0).with_errno(errno);
                let judged = CleanStop::judge(&failing, directories, &noted);
                let expected = (errno == eio).then_some(LastStop::Unknown);
                assert_eq!(
                    (sound, judged.map_err(|error| error.raw_os_error())),
                    (LastStop::Clean, expected.ok_or(Some(errno))),
                    "{name}"
                );
            }
        }
    }
}
