//! Creation and removal of the directories that the demo's processes use.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use taranis_runtime::{io::permissions::create_directories, mem::space::free_bytes};
use tempfile::TempDir;

use crate::{
    demo::error::DemoError, node::checks::file_systems::has_files,
    storage::temporary::temporary_directory,
};

/// The shared memory that the Aeron directories of three nodes and a client may need.
const SHM_NEEDED: u64 = 512 << 20;
const SHM: &str = "/dev/shm";

/// The directories of a run. They are removed on drop unless they are to be kept. The Aeron
/// directories are always removed.
#[derive(Debug)]
pub(crate) struct Directories {
    root: PathBuf,
    aeron_root: PathBuf,
    is_kept: bool,
    /// The directories that are removed on drop.
    _temporary: Vec<TempDir>,
}

impl Directories {
    /// Creates the directories under `keep`, or under the system's temporary directory if it is
    /// `None`.
    pub(crate) fn make(keep: Option<&Path>) -> Result<Self, DemoError> {
        let failed = |dir: &Path| DemoError::system(dir.display().to_string());
        let mut temporary = Vec::new();
        let mut fresh_in = |parent: &Path| {
            let made = temporary_directory("taranis-demo-", parent).map_err(failed(parent))?;
            let path = made.path().to_owned();
            temporary.push(made);
            Ok::<_, DemoError>(path)
        };
        let root = match keep {
            Some(dir) if has_files(dir) => {
                return Err(DemoError::NotEmpty(dir.to_owned()));
            }
            Some(dir) => create_directories(dir)
                .map(|()| dir.to_owned())
                .map_err(failed(dir))?,
            None => fresh_in(&env::temp_dir())?,
        };
        // Use an absolute path, because the nodes may have a different working directory.
        let root = fs::canonicalize(&root).map_err(failed(&root))?;
        let has_room = free_bytes(Path::new(SHM)).is_ok_and(|free| free >= SHM_NEEDED);
        let aeron_root = fresh_in(if has_room { Path::new(SHM) } else { &root })?;
        Ok(Self {
            root,
            aeron_root,
            is_kept: keep.is_some(),
            _temporary: temporary,
        })
    }

    /// Returns the directory for all of a member's files except its Aeron directory.
    pub(crate) fn node(&self, member: usize) -> PathBuf {
        self.root.join(format!("node-{member}"))
    }

    /// Returns a member's Aeron directory.
    pub(crate) fn aeron(&self, member: usize) -> PathBuf {
        self.aeron_root.join(format!("node-{member}"))
    }

    /// Returns the client's Aeron directory.
    pub(crate) fn client(&self) -> PathBuf {
        self.aeron_root.join("client")
    }

    /// Describes for the user where the directories are and whether they will be kept.
    pub(crate) fn describe(&self) -> String {
        let root = self.root.display();
        let aeron = self.aeron_root.display();
        let is_in_shm = !self.aeron_root.starts_with(&self.root);
        match (is_in_shm, self.is_kept) {
            (true, false) => format!("{root} and, for shared memory, {aeron}; removed at the end"),
            (true, true) => {
                format!("{root} (kept) and {aeron} (shared memory, removed at the end)")
            }
            (false, is_kept) => {
                let end = if is_kept {
                    "kept"
                } else {
                    "removed at the end"
                };
                let needed = SHM_NEEDED >> 20;
                format!(
                    "{root} ({end}); also used for shared memory, as {SHM} has under {needed} MiB free"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;

    use super::*;

    #[test]
    fn a_directory_that_is_kept_must_be_empty_and_stays() {
        let fresh = FreshDir::on_disk("demo-places");
        let dir = fresh.join("kept");
        let directories = Directories::make(Some(&dir)).unwrap();
        fs::create_dir(directories.node(0)).unwrap();
        let aeron = directories.aeron_root.clone();
        assert!(aeron.exists() && directories.describe().contains("kept"));
        drop(directories);
        assert!(dir.join("node-0").exists() && !aeron.exists());
        let (one, other) = (
            Directories::make(None).unwrap(),
            Directories::make(None).unwrap(),
        );
        assert!(one.root != other.root && one.aeron_root != other.aeron_root);
        let refused = Directories::make(Some(&dir)).unwrap_err();
        assert!(refused.is_config_error() && refused.to_string().contains("it is not empty"));
    }
}
