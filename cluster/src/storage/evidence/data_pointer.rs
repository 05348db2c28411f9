//! A file in the user's state directory that says where a member has kept its data (09 §19.4 A).
//!
//! It outlasts what hides both the data and the identity record, such as a new copy of the settings. It counts
//! only while that data may still exist, so whoever has deleted a cluster can found it again.
//!
//! ```text
//! /var/lib/orders/cluster    the cluster directory
//! /var/lib/orders            the mount point of its file system
//! ```

use std::{
    ffi::OsStr,
    fs, io,
    os::unix::{ffi::OsStrExt as _, fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use taranis_runtime::io::{Disk as _, OsDisk};

use crate::storage::{record, whole_file};

const EXTENSION: &str = "identity";

/// The pointer of one member with one set of settings.
#[derive(Clone, Debug)]
pub(crate) struct DataPointer {
    path: PathBuf,
    cluster_dir: PathBuf,
}

impl DataPointer {
    /// `fingerprint` is the same for all copies of the member's settings, and differs for any others.
    pub(crate) fn new(
        state_dir: &Path,
        member_id: i32,
        fingerprint: u32,
        cluster_dir: &Path,
    ) -> Self {
        Self {
            path: state_dir.join(format!("member-{member_id}-{fingerprint:08x}.{EXTENSION}")),
            cluster_dir: std::path::absolute(cluster_dir).unwrap_or_default(),
        }
    }

    /// Returns the file if it points to data in another directory, or on a volume that is not mounted. This
    /// function blocks.
    pub(crate) fn find(&self) -> Option<&Path> {
        let (directory, mount) = read(&self.path)?;
        let is_hidden = match directory == self.cluster_dir {
            true => mount_of(&directory) != mount,
            false => has_cluster(&directory),
        };
        is_hidden.then_some(&self.path)
    }

    /// Returns whether the file can be written. This function blocks.
    pub(crate) fn prepare(&self) -> bool {
        super::can_write(&mut OsDisk, &self.path)
    }

    /// Points to the member's directory, and removes the pointers to deleted data. This function blocks.
    pub(crate) fn write(&self) -> io::Result<()> {
        let state_dir = self.path.parent().unwrap_or(&self.path);
        OsDisk.create_directory(state_dir)?;
        for path in fs::read_dir(state_dir)?.flatten().map(|it| it.path()) {
            let is_deleted = |(directory, mount): (PathBuf, PathBuf)| {
                !directory.join(record::FILE_NAME).exists() && mount_of(&directory) == mount
            };
            if path.extension() == Some(EXTENSION.as_ref()) && read(&path).is_some_and(is_deleted) {
                OsDisk.remove(&path)?;
            }
        }
        let content = (self.cluster_dir.clone(), mount_of(&self.cluster_dir));
        if read(&self.path).as_ref() == Some(&content) {
            return Ok(());
        }
        let lines = [content.0, content.1].map(|it| [it.as_os_str().as_bytes(), b"\n"].concat());
        whole_file::replace_at(&mut OsDisk, &self.path, &lines.concat())
    }
}

fn read(path: &Path) -> Option<(PathBuf, PathBuf)> {
    let file = whole_file::read_existing(&OsDisk, path).ok()?;
    let mut lines = file.split(|it| *it == b'\n').map(OsStr::from_bytes);
    Some((lines.next()?.into(), lines.next()?.into()))
}

fn has_cluster(directory: &Path) -> bool {
    record::read_in(&OsDisk, directory).is_ok_and(|it| it.ownership.claim.confirmed().is_some())
}

/// Returns the first directory on the way to `path` that is on the file system of its nearest existing part.
fn mount_of(path: &Path) -> PathBuf {
    let existing = path
        .ancestors()
        .filter_map(|it| Some((it, fs::metadata(it).ok()?.dev())));
    let existing = Vec::from_iter(existing);
    let same = existing.iter().take_while(|it| it.1 == existing[0].1);
    same.last().map_or(path, |it| it.0).to_owned()
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;

    use super::*;
    use crate::consensus::identity::{Claim, Identity};

    #[test]
    fn a_pointer_counts_only_while_its_data_may_exist() {
        let (fresh, volume) = (FreshDir::on_disk("pointer"), FreshDir::in_shm("pointer"));
        let (state, mount) = (fresh.join("state"), fresh.join("mount"));
        let pointer = |fingerprint, dir: &Path| DataPointer::new(&state, 0, fingerprint, dir);
        let (first, second) = (mount.join("cluster"), fresh.join("other"));
        std::os::unix::fs::symlink(volume.path(), &mount).unwrap();
        let confirm =
            |it: &mut record::Record| it.ownership.claim = Claim::Confirmed(Identity::drawn(1));
        record::edit(&mut OsDisk, record::Directories::new(&first, None), confirm).unwrap();
        pointer(1, &first).write().unwrap();
        let counts = || {
            [(1, &first), (1, &second), (2, &second)].map(|it| pointer(it.0, it.1).find().is_some())
        };
        assert_eq!(counts(), [false, true, false]);

        fs::remove_file(&mount).unwrap();
        pointer(2, &second).write().unwrap();
        assert_eq!(counts(), [true, false, false]);

        std::os::unix::fs::symlink(volume.path(), &mount).unwrap();
        fs::remove_dir_all(&first).unwrap();
        assert_eq!(counts(), [false; 3]);
        pointer(2, &second).write().unwrap();
        assert_eq!(fs::read_dir(&state).unwrap().count(), 1);
    }
}
