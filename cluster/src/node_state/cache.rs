//! Decides whether a member may trust the data that it has not synced (09 §19.4 D).

use std::path::Path;

use taranis_runtime::io::{Disk, Durability};

/// The id that stands for a page cache about which nothing is known. It matches no other id.
const NO_EVIDENCE: u128 = 0;

/// The start of the hash, which keeps a page cache id of zero from meaning no evidence.
const SEED: u128 = 1;

/// Names the page caches that hold a member's unsynced data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PageCache {
    /// The kernel's boot id, which is all that older releases store and compare.
    pub(super) boot_id: Option<u128>,
    /// A hash of the page cache ids of the member's directories. It is absent in their files.
    pub(super) id: Option<u128>,
}

impl PageCache {
    /// What a file of Java's names.
    #[cfg(test)]
    pub(super) const UNNAMED: Self = Self {
        boot_id: None,
        id: None,
    };

    /// Looks at the member's directories, and warns if it needs evidence that the system withholds.
    pub(crate) fn of(disk: &dyn Disk, directories: &[&Path], durability: Durability) -> Self {
        let id = directories.iter().try_fold(SEED, |hash, directory| {
            let id = disk.page_cache_id(directory).inspect_err(|cause| {
                if durability == Durability::Taken {
                    tracing::warn!(
                        "{}: a loss of unsynced data cannot be detected here: {cause}. This member \
                         treats every restart as a power failure, unless \
                         archive.file_sync_level is 1 or 2",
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

    /// The id, if there is evidence behind it.
    pub(crate) fn known_id(self) -> Option<u128> {
        self.id.filter(|id| *id != NO_EVIDENCE)
    }

    /// What stays in the file until the member has recovered: the old boot id for older releases,
    /// and an id that no later start will trust.
    pub(super) const fn into_lost(self) -> Self {
        Self {
            id: Some(NO_EVIDENCE),
            ..self
        }
    }

    /// Whether everything that was written through the `stored` page cache is still there. Logs the
    /// reason if it may not be.
    ///
    /// A file of an older release or of Java is judged once by that program's own rule. Otherwise
    /// every member of a rolling upgrade would discard the end of its log and lose its vote.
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
             only after it has heard all members, and copies the end of its log again"
        );
        false
    }
}
