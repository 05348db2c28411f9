//! Creation and removal of the directories that the demo's processes use.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process,
};

use taranis_runtime::mem::space::free_bytes;

use super::error::DemoError;

/// What the Aeron directories of three nodes and a client may need.
const SHM_NEEDED: u64 = 512 << 20;
const SHM: &str = "/dev/shm";
/// Names that are tried.
const TRIES: usize = 1_000;

/// The directories of a run; removed when dropped, unless they are to be kept. Those in shared memory are always removed.
#[derive(Debug)]
pub(super) struct Places {
    root: PathBuf,
    aeron_root: PathBuf,
    is_kept: bool,
}

impl Places {
    /// Makes them: under `keep`, or under the system's temporary folder.
    pub(super) fn make(keep: Option<&Path>) -> Result<Self, DemoError> {
        let failed = |dir: &Path| DemoError::system(dir.display().to_string());
        let root = match keep {
            Some(dir) if fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_some()) => {
                return Err(DemoError::NotEmpty(dir.to_owned()));
            }
            Some(dir) => fs::create_dir_all(dir)
                .map(|()| dir.to_owned())
                .map_err(failed(dir))?,
            None => fresh_in(&env::temp_dir())?,
        };
        // Nodes are other processes, perhaps with another idea of where they are.
        let root = fs::canonicalize(&root).map_err(failed(&root))?;
        let mut places = Self {
            aeron_root: root.join("aeron"),
            root,
            is_kept: keep.is_some(),
        };
        if free_bytes(Path::new(SHM)).is_ok_and(|free| free >= SHM_NEEDED) {
            places.aeron_root = fresh_in(Path::new(SHM))?;
        }
        Ok(places)
    }

    /// What is the member's, but shared memory.
    pub(super) fn node(&self, member: usize) -> PathBuf {
        self.root.join(format!("node-{member}"))
    }

    /// The member's Aeron directory.
    pub(super) fn aeron(&self, member: usize) -> PathBuf {
        self.aeron_root.join(format!("node-{member}"))
    }

    /// The Aeron directory of the client.
    pub(super) fn client(&self) -> PathBuf {
        self.aeron_root.join("client")
    }

    /// Where everything is, and what becomes of it, in words.
    pub(super) fn describe(&self) -> String {
        let root = self.root.display();
        let aeron = self.aeron_root.display();
        let is_in_shm = !self.aeron_root.starts_with(&self.root);
        match (is_in_shm, self.is_kept) {
            (true, false) => format!("{root} and, for shared memory, {aeron}; removed at the end"),
            (true, true) => format!("{root}, kept; for shared memory {aeron}, removed at the end"),
            (false, is_kept) => {
                let end = if is_kept {
                    "kept"
                } else {
                    "removed at the end"
                };
                let needed = SHM_NEEDED >> 20;
                format!("{root}, {end}; with the shared memory, as {SHM} has no {needed} MiB free")
            }
        }
    }
}

impl Drop for Places {
    fn drop(&mut self) {
        // What is gone already is what is wanted.
        let _ = fs::remove_dir_all(&self.aeron_root);
        if !self.is_kept {
            let _ = fs::remove_dir_all(&self.root);
        }
    }
}

/// Makes a directory that was not there: process ids come back, and a process may run several demos.
fn fresh_in(parent: &Path) -> Result<PathBuf, DemoError> {
    let pid = process::id();
    for number in 0..TRIES {
        let dir = match number {
            0 => parent.join(format!("taranis-demo-{pid}")),
            _ => parent.join(format!("taranis-demo-{pid}-{number}")),
        };
        match fs::create_dir(&dir) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            made => {
                return made
                    .map(|()| dir.clone())
                    .map_err(DemoError::system(dir.display().to_string()));
            }
        }
    }
    let cause = io::Error::from(io::ErrorKind::AlreadyExists);
    Err(DemoError::system(format!(
        "{}/taranis-demo-{pid}",
        parent.display()
    ))(cause))
}

#[cfg(test)]
mod tests {
    use taranis_runtime::testing::FreshDir;

    use super::*;

    #[test]
    fn a_directory_that_is_kept_must_be_empty_and_stays() {
        let fresh = FreshDir::on_disk("demo-places");
        let dir = fresh.join("kept");
        let places = Places::make(Some(&dir)).unwrap();
        fs::create_dir(places.node(0)).unwrap();
        let aeron = places.aeron_root.clone();
        assert!(aeron.exists() && places.describe().contains("kept"));
        drop(places);
        assert!(dir.join("node-0").exists() && !aeron.exists());
        let (one, other) = (Places::make(None).unwrap(), Places::make(None).unwrap());
        assert!(one.root != other.root && one.aeron_root != other.aeron_root);
        let refused = Places::make(Some(&dir)).unwrap_err();
        assert!(refused.is_of_settings() && refused.to_string().contains("it is not empty"));
    }
}
