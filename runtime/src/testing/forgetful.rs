//! A test disk that models a failed fsync, after which the file's pages count as clean although
//! they never reached the device.

use std::{
    io,
    path::{Path, PathBuf},
};

use crate::io::{Disk, Entry, MemoryDisk};

/// A disk whose page cache differs from its device, as after a failed fsync. A later fsync persists
/// only what was written since the failure.
#[derive(Clone, Debug, Default)]
pub struct ForgetfulDisk {
    /// The content that processes read (the page cache).
    pub(crate) seen: MemoryDisk,
    /// The content that survives a power failure.
    pub device: MemoryDisk,
    written: Vec<(PathBuf, u64, Vec<u8>)>,
}

impl ForgetfulDisk {
    /// Creates a disk from its page cache and device content, which must have the same files.
    pub fn new(seen: MemoryDisk, device: MemoryDisk) -> Self {
        Self {
            seen,
            device,
            written: Vec::new(),
        }
    }
}

impl Disk for ForgetfulDisk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.seen.read(path)
    }

    fn read_at(&self, path: &Path, at: u64, into: &mut [u8]) -> io::Result<usize> {
        self.seen.read_at(path, at, into)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        self.seen.list(directory)
    }

    fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        self.device.create_directory(path)?;
        self.seen.create_directory(path)
    }

    fn create(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        self.device.create(path, bytes, len)?;
        self.seen.create(path, bytes, len)
    }

    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.written.push((path.to_owned(), at, bytes.to_vec()));
        self.seen.write_at(path, at, bytes)
    }

    fn zero_from(&mut self, path: &Path, at: u64) -> io::Result<()> {
        self.device.zero_from(path, at)?;
        self.seen.zero_from(path, at)
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        for (_, at, bytes) in self.written.extract_if(.., |(of, ..)| of == path) {
            self.device.write_at(path, at, &bytes)?;
        }
        Ok(())
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.device.remove(path)?;
        self.seen.remove(path)
    }

    fn boot_id(&self) -> Option<u128> {
        self.seen.boot_id()
    }
}
