//! Tests of damage to the files in our own formats, and fixtures for the other files' tests.

use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    io::{Disk, Durability, Entry, MemoryDisk, OsDisk},
    testing::{FreshDir, kept},
};

use super::{node_state, record, recording_log::RecordingLog};

pub(crate) fn directory() -> &'static Path {
    Path::new("/cluster")
}

pub(crate) fn disk_with(name: &str, file: &[u8]) -> MemoryDisk {
    let mut disk = MemoryDisk::default();
    disk.create_directory(directory()).unwrap();
    put(&mut disk, name, file);
    disk
}

pub(super) fn put(disk: &mut MemoryDisk, name: &str, file: &[u8]) {
    disk.remove(&directory().join(name)).unwrap();
    disk.create(&directory().join(name), file, 0).unwrap();
}

pub(super) fn get(disk: &MemoryDisk, name: &str) -> Vec<u8> {
    disk.read(&directory().join(name)).unwrap()
}

/// Returns the file with each mask applied to each byte in turn.
pub(super) fn flipped(file: &[u8], masks: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..file.len() * masks.len()).map(move |case| {
        let mut file = file.to_vec();
        file[case / masks.len()] ^= masks[case % masks.len()];
        file
    })
}

/// Returns the file with each sector overwritten, and cut to each length.
pub(super) fn destroyed(file: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let filled = (0..file.len()).step_by(512).flat_map(move |at| {
        [0, 0x55, 0xff].map(|byte| {
            let mut filled = file.to_vec();
            filled[at..file.len().min(at + 512)].fill(byte);
            filled
        })
    });
    filled.chain((0..file.len()).map(|length| file[..length].to_vec()))
}

pub(crate) fn damaged(file: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    flipped(file, &[1, 0x80, 0xff]).chain(destroyed(file))
}

/// A disk that fails to read one sector, or on which the process dies after some changes.
pub(crate) struct FailingDisk {
    pub(crate) disk: MemoryDisk,
    unreadable: Option<(PathBuf, u64)>,
    errno: i32,
    changes_left: usize,
}

impl FailingDisk {
    pub(super) fn unreadable(disk: MemoryDisk, name: &str, at: u64) -> Self {
        Self {
            unreadable: Some((directory().join(name), at)),
            ..Self::dying(disk, usize::MAX)
        }
    }

    pub(crate) const fn dying(disk: MemoryDisk, changes_left: usize) -> Self {
        Self {
            disk,
            unreadable: None,
            errno: 5,
            changes_left,
        }
    }

    /// Makes the unreadable file fail with this error instead of `EIO`.
    pub(super) fn with_errno(self, errno: i32) -> Self {
        Self { errno, ..self }
    }

    fn readable(&self, path: &Path, range: Range<u64>) -> io::Result<&MemoryDisk> {
        match &self.unreadable {
            Some((bad, at)) if bad == path && range.contains(at) => {
                Err(io::Error::from_raw_os_error(self.errno))
            }
            _ => Ok(&self.disk),
        }
    }

    fn change(&mut self) -> io::Result<&mut MemoryDisk> {
        self.changes_left = self
            .changes_left
            .checked_sub(1)
            .ok_or(io::ErrorKind::Other)?;
        Ok(&mut self.disk)
    }
}

impl Disk for FailingDisk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.readable(path, 0..u64::MAX)?.read(path)
    }

    fn read_at(&self, path: &Path, at: u64, into: &mut [u8]) -> io::Result<usize> {
        self.readable(path, at..at + into.len() as u64)?
            .read_at(path, at, into)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        self.disk.list(directory)
    }

    fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        self.change()?.create_directory(path)
    }

    fn create(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        self.change()?.create(path, bytes, len)
    }

    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        self.readable(path, at..at + bytes.len() as u64)?;
        self.change()?.write_at(path, at, bytes)
    }

    fn zero_from(&mut self, path: &Path, at: u64) -> io::Result<()> {
        self.change()?.zero_from(path, at)
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        self.change()?.sync(path)
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.unreadable.take_if(|(bad, _)| bad == from || bad == to);
        self.change()?.rename(from, to)
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.unreadable.take_if(|(bad, _)| bad == path);
        self.change()?.remove(path)
    }

    fn boot_id(&self) -> Option<u128> {
        None
    }
}

#[test]
fn the_files_of_each_release_show_no_damage() {
    let releases: [&[u8]; 3] = [
        include_bytes!("../../tests/kept/0.1.0-first.cluster"),
        include_bytes!("../../tests/kept/0.1.0-bb080b1.cluster"),
        include_bytes!("../../tests/kept/0.1.0-7131d61c.cluster"),
    ];
    for release in releases {
        let fresh = FreshDir::in_shm("released-small-files");
        kept::unpack(release, fresh.path()).unwrap();
        let (disk, directory) = (&mut OsDisk, &fresh.join("node0/cluster"));
        assert!(node_state::repair(disk, directory).unwrap());
        record::read_in(disk, directory).unwrap();
        let log = RecordingLog::open(disk, directory, Durability::OnDisk).unwrap();
        assert!(log.recording_id().is_some());
        let files = disk.list(directory).unwrap();
        assert!(files.iter().all(|it| !it.name.contains(".kept")));
    }
}
