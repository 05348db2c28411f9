//! What an archive in a comparison guarantees about its recordings.
//!
//! Taranis and Aeron have different defaults, and so have two releases. Every archive therefore gets
//! all of these settings.

use std::path::Path;

use taranis_cluster::node::checks::{
    file_systems::{IN_MEMORY, existing},
    host::Host,
};

use crate::error::BenchError;

/// The sync level and the checksums of a member.
///
/// A member of Taranis always has sector checksums, which Java lacks. Where the frames have checksums
/// too, Java verifies those in each replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Guarantees {
    /// Sync level 0 without frame checksums. These are Aeron's defaults.
    Unsynced,
    /// Sync level 1 with CRC-32C. These are the defaults of Taranis.
    Synced,
    /// Sync level 2 with CRC-32C.
    Level2,
}

impl Guarantees {
    /// Returns the guarantees for the sync level on a node's command line.
    pub(crate) fn parse(sync_level: &str) -> Option<Self> {
        let mut all = [Self::Unsynced, Self::Synced, Self::Level2].into_iter();
        all.find(|it| it.sync_level() == sync_level)
    }

    pub(crate) const fn sync_level(self) -> &'static str {
        match self {
            Self::Unsynced => "0",
            Self::Synced => "1",
            Self::Level2 => "2",
        }
    }

    pub(crate) const fn settings(self) -> &'static [&'static str] {
        match self {
            Self::Unsynced => &[
                "archive.file_sync_level=0",
                "archive.catalog_file_sync_level=0",
                "archive.record_checksum=",
                "integrity.checksums=true",
            ],
            Self::Synced => &[
                "archive.file_sync_level=1",
                "archive.catalog_file_sync_level=1",
                "archive.record_checksum=CRC-32C",
                "integrity.checksums=true",
            ],
            Self::Level2 => &[
                "archive.file_sync_level=2",
                "archive.catalog_file_sync_level=2",
                "archive.record_checksum=CRC-32C",
                "integrity.checksums=true",
            ],
        }
    }

    pub(crate) fn to_vec(self) -> Vec<String> {
        self.settings().iter().map(|it| (*it).to_owned()).collect()
    }
}

/// Fails if a directory is in memory, where a sync costs nothing. `who` names what syncs.
pub(crate) fn require_disk(directory: &Path, who: &str) -> Result<(), BenchError> {
    match Host::new("/").file_system(&existing(directory)) {
        Some(kind) if IN_MEMORY.contains(&kind.as_str()) => Err(BenchError::Settings(format!(
            "{who} syncs, but {} is on {kind}; expected a TMPDIR on a disk",
            directory.display()
        ))),
        _ => Ok(()),
    }
}
