//! A temporary directory for one test, which is removed when the test ends, even if it fails.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process,
    sync::atomic::{AtomicU32, Ordering},
};

use crate::mem::space::free_bytes;

/// The free space required in `/dev/shm`: enough for three nodes' drivers and log buffers.
const MIN_FREE_BYTES: u64 = 512 << 20;

/// A new, empty directory, which is removed with its content when dropped.
#[derive(Debug)]
pub struct FreshDir {
    path: PathBuf,
}

impl FreshDir {
    /// Creates a directory on the build directory's file system, for durable files.
    ///
    /// # Panics
    /// If the directory cannot be created.
    pub fn on_disk(test: &str) -> Self {
        let executable = env::current_exe().expect("a test has an executable");
        // The executable is `<target>/<profile>/deps/<binary>`, or one level up for an example.
        let parent = executable
            .parent()
            .expect("an executable is in a directory");
        Self::make(&parent.join("tmp"), test)
    }

    /// Creates a directory in `/dev/shm`, for shared memory. Falls back to the system's temporary
    /// directory if `/dev/shm` is missing or too small for a cluster, as in containers.
    ///
    /// # Panics
    /// If the directory cannot be created.
    pub fn in_shm(test: &str) -> Self {
        let shm = Path::new("/dev/shm");
        if free_bytes(shm).is_ok_and(|free| free >= MIN_FREE_BYTES) {
            Self::make(shm, test)
        } else {
            Self::make(&env::temp_dir(), test)
        }
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of `name` within the directory.
    pub fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        self.path.join(name)
    }

    fn make(parent: &Path, test: &str) -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        // Relaxed: the number only needs to be unique.
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = parent.join(format!("taranis-{test}-{}-{number}", process::id()));
        // Remove anything left by a killed process with the same id.
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path)
            .unwrap_or_else(|error| panic!("create {}: {error}", path.display()));
        Self { path }
    }
}

impl Drop for FreshDir {
    fn drop(&mut self) {
        // Errors are ignored, because the test may have removed or moved the directory.
        let _ = fs::remove_dir_all(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(miri, ignore = "creates directories")]
    fn is_removed_when_the_test_fails() {
        let path = std::panic::catch_unwind(|| {
            let directory = FreshDir::on_disk("removed");
            fs::write(directory.join("file"), b"content").unwrap();
            std::panic::panic_any(directory.path().to_owned());
        })
        .unwrap_err()
        .downcast::<PathBuf>()
        .unwrap();
        assert!(!path.exists());
    }

    #[test]
    #[cfg_attr(miri, ignore = "creates directories")]
    fn two_directories_with_the_same_name_have_different_paths() {
        let (first, second) = (FreshDir::in_shm("same"), FreshDir::in_shm("same"));
        assert_ne!(first.path(), second.path());
    }
}
