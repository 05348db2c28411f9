//! Decides whether a member may trust the data that it has not synced (09 §19.4 D).

use std::path::Path;

use taranis_runtime::io::{Disk, Durability};

/// The id of an unknown page cache. It never counts as a match.
const NO_EVIDENCE: u128 = 0;

/// The initial hash value, which keeps a page cache id of zero from hashing to `NO_EVIDENCE`.
const SEED: u128 = 1;

/// The identity of the page caches that hold a member's unsynced data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageCache {
    /// The kernel's boot id, which is all that older releases store and compare.
    pub(super) boot_id: Option<u128>,
    /// A hash of the page cache ids of the member's directories. Older releases do not store it.
    pub(super) id: Option<u128>,
}

impl PageCache {
    /// The value read from a file written by Java, which stores neither id.
    #[cfg(test)]
    pub(super) const UNNAMED: Self = Self {
        boot_id: None,
        id: None,
    };

    /// Identifies the page caches of the member's directories. Logs a warning if the member does
    /// not sync its writes and the system provides no page cache id.
    pub(crate) fn of(disk: &dyn Disk, directories: &[&Path], durability: Durability) -> Self {
        let id = directories.iter().try_fold(SEED, |hash, directory| {
            let id = disk.page_cache_id(directory).inspect_err(|cause| {
                if durability == Durability::Taken {
                    tracing::warn!(
                        "{}: a loss of unsynced data cannot be detected here: {cause}. This member \
                         treats every crash as a power failure, unless its process runs the archive \
                         with archive.file_sync_level 1 or 2",
                        directory.display()
                    );
                }
            });
            // An odd factor keeps two equal ids from cancelling each other.
            Some(
                hash.wrapping_mul(0x9e37_79b9_7f4a_7c15)
                    .wrapping_add(id.ok()?),
            )
        });
        Self {
            boot_id: disk.boot_id(),
            id: Some(id.unwrap_or(NO_EVIDENCE)),
        }
    }

    /// Returns the id, or `None` if the page cache is unknown.
    pub(crate) fn known_id(self) -> Option<u128> {
        self.id.filter(|id| *id != NO_EVIDENCE)
    }

    /// Returns the identity to store in `node-state.dat` while the member recovers from a possible
    /// loss of data. It keeps the old boot id for older releases, and has a page cache id that no
    /// later start will trust.
    pub(super) const fn into_lost(self) -> Self {
        Self {
            id: Some(NO_EVIDENCE),
            ..self
        }
    }

    /// Returns whether everything that was written through the `stored` page cache has survived.
    /// Logs the reason if it may not have.
    ///
    /// A `node-state.dat` without a page cache id is trusted on this one start if its boot id is
    /// unchanged (older releases) or absent (Java). Otherwise every member in a rolling upgrade
    /// would discard the end of its log and lose its vote.
    pub(super) fn is_trusted_after(self, stored: Self, directory: &Path) -> bool {
        let directory = directory.display();
        let is_other_boot = stored.boot_id.is_some() && stored.boot_id != self.boot_id;
        let cause = match (self.known_id(), stored.id) {
            (None, _) => "the system gives no evidence that its page cache has survived",
            _ if is_other_boot => "the machine has restarted",
            (Some(id), Some(stored)) if id == stored => return true,
            (Some(_), None) => {
                tracing::info!(
                    target: crate::NOTICE,
                    "{directory} was written by a program that did not record its mount, so this \
                     member assumes that the file system has not failed since"
                );
                return true;
            }
            (Some(_), Some(NO_EVIDENCE)) => "its page cache was lost or unknown at its last start",
            (Some(_), Some(_)) => {
                "its cluster or archive directory was mounted again, was moved to another file \
                 system, or has had a write-back error"
            }
        };
        tracing::info!(
            target: crate::NOTICE,
            "{directory}: this member does not trust its unsynced data, because {cause}. It votes \
             only after it has heard from all members, and copies the end of its log again"
        );
        false
    }
}
