//! What shows outside a member's directories that it has had data (09 §19.4 A).

mod data_pointer;
mod identity_record;

use std::path::{Path, PathBuf};

use taranis_runtime::io::Disk;

use super::whole_file;

pub use self::identity_record::RecordPlace;
pub(crate) use self::{data_pointer::DataPointer, identity_record::IdentityRecord};

/// Why a member with empty directories may not be a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// This file shows that it has had a cluster.
    File(PathBuf),
    /// Its earlier runs may have left no such file, for this reason.
    Unavailable(&'static str),
}

/// Creates the directory of `path` if necessary, and returns whether a file can be written there. This function
/// blocks.
fn can_write(disk: &mut dyn Disk, path: &Path) -> bool {
    let probe = whole_file::suffixed(path, ".tmp");
    (path.parent()).is_some_and(|it| disk.create_directory(it).is_ok())
        && (disk.remove(&probe))
            .and_then(|()| disk.create(&probe, &[], 0))
            .and_then(|()| disk.remove(&probe))
            .is_ok()
}
