//! Synchronous access to durable files (`Disk`) for start-up code.
//!
//! A component reads its files before its agents' first duty cycle, for example to load and repair
//! a catalog or to read a recording log. These calls may therefore block, and return their results
//! directly. From the first duty cycle on, all file I/O goes through [`FileOps`](super::FileOps).

pub(super) mod links;
pub mod whole_file;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, OpenOptions},
    io,
    ops::Range,
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, MetadataExt as _},
    },
    path::{Path, PathBuf},
    thread,
    time::{Duration, UNIX_EPOCH},
};

use super::{
    blocking::{Entry, read_directory, rename, sync_directory_of, unlink},
    probes::{
        data_ranges::{ZERO_BYTES, chunks_with_data, is_zero, read_range},
        extents::{next_hole, next_unwritten},
        statx::direct_alignments,
    },
};
use crate::mem::dir_lock::{LOCK_FILE_NAME, NESTED_NAME};
use crate::{
    io::permissions::{file_owner, file_refusals::explaining},
    mem::space::{allocate, copies_on_write, free_bytes, is_ext4_or_xfs, keep_in_place},
};

/// Synchronous access to durable files by path, for start-up code. It is implemented by the file
/// system ([`OsDisk`]), in memory ([`MemoryDisk`]) and by the simulator.
///
/// Every method may block, so never call one in a duty cycle.
pub trait Disk {
    /// Reads a whole file. The real file system refuses one of more than 2 GiB.
    ///
    /// # Errors
    /// Returns the underlying I/O error.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Reads a whole file of at most `limit` bytes.
    ///
    /// # Errors
    /// Any I/O error, and [`io::ErrorKind::FileTooLarge`] for a longer file.
    fn read_at_most(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        if matches!(self.read_at(path, limit, &mut [0]), Ok(1)) {
            return Err(whole_file::too_long(path, limit));
        }
        self.read(path)
    }

    /// Reads from offset `at` until the buffer is full or the file ends. Returns the number of
    /// bytes read.
    ///
    /// # Errors
    /// Returns the underlying I/O error.
    fn read_at(&self, path: &Path, at: u64, into: &mut [u8]) -> io::Result<usize>;

    /// Lists the files of a directory, sorted by name.
    ///
    /// # Errors
    /// Returns the underlying I/O error.
    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>>;

    /// Creates a directory and its parents. An existing directory is not an error.
    ///
    /// # Errors
    /// Returns the underlying I/O error.
    fn create_directory(&mut self, path: &Path) -> io::Result<()>;

    /// Creates a file of `len` bytes that holds `bytes` followed by zeros. Its blocks are
    /// allocated, and both the file and its directory are synced.
    ///
    /// # Errors
    /// [`io::ErrorKind::AlreadyExists`] if the file exists, or else the underlying I/O error.
    fn create(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()>;

    /// Like [`Self::create`], for a file that must be overwritten even on a full disk. A copy-on-write
    /// file system is asked to overwrite its blocks in place.
    ///
    /// # Errors
    /// As [`Self::create`].
    fn create_in_place(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        self.create(path, bytes, len)
    }

    /// Writes `bytes` at offset `at`, extending the file if necessary. The data is durable after
    /// [`Self::sync`].
    ///
    /// # Errors
    /// Returns the underlying I/O error.
    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()>;

    /// Zeroes a file from offset `at` to its end, keeping its length and its allocated blocks. The
    /// change is durable after [`Self::sync`].
    ///
    /// # Errors
    /// Returns the underlying I/O error.
    fn zero_from(&mut self, path: &Path, at: u64) -> io::Result<()>;

    /// Returns the first range at or after offset `at`, within the file, that has never been
    /// written. Such ranges read as zeros, and include any data that a new file lost in a power
    /// failure.
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] if the file system does not track this, or else the
    /// underlying I/O error.
    fn next_unwritten(&self, _path: &Path, _at: u64) -> io::Result<Option<Range<u64>>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Returns whether a file has holes. In such a file, [`Self::next_unwritten`] also reports
    /// zeros that were written once and then left out by a sparse copy.
    ///
    /// # Errors
    /// As [`Self::next_unwritten`].
    fn is_sparse(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }

    /// Syncs a file, so that its written data survives a power failure.
    ///
    /// # Errors
    /// Returns the underlying I/O error.
    fn sync(&mut self, path: &Path) -> io::Result<()>;

    /// Renames a file within its directory, replacing the target, and syncs the directory.
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] if the implementation cannot rename, or else the underlying
    /// I/O error.
    fn rename(&mut self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a file. A missing file is not an error.
    ///
    /// # Errors
    /// Returns the underlying I/O error.
    fn remove(&mut self, path: &Path) -> io::Result<()>;

    /// Returns an id that changes with each boot of the machine, or `None` if it is unavailable. A
    /// change shows that unsynced writes may have been lost.
    fn boot_id(&self) -> Option<u128>;

    /// Returns a number that stays the same only while unsynced writes to the files of a directory
    /// cannot have been lost. A reboot, a remount and a write-back error change it.
    ///
    /// # Errors
    /// Fails if the system cannot show this, for example because the boot id is unknown.
    fn page_cache_id(&self, _directory: &Path) -> io::Result<u128> {
        let unknown = || io::Error::new(io::ErrorKind::Unsupported, "the boot id is unknown");
        self.boot_id().ok_or_else(unknown)
    }

    /// Returns when a file was last written, in nanoseconds since the epoch, if that is known.
    ///
    /// # Errors
    /// Fails if the file's metadata cannot be read.
    fn modified_ns(&self, _path: &Path) -> io::Result<Option<u128>> {
        Ok(None)
    }

    /// Returns the alignment that direct I/O on a file needs, or 0 if that is unknown.
    fn direct_alignment(&self, _path: &Path) -> u32 {
        0
    }

    /// Writes a page with direct I/O to a temporary file in a directory.
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] if the file system refuses that. Any other error, as of a full
    /// disk, leaves the question open.
    fn try_direct_write(&self, _directory: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Returns whether the file system of a directory is known to overwrite a file's blocks without
    /// a change of its extents.
    fn overwrites_in_place(&self, _directory: &Path) -> bool {
        false
    }

    /// Makes releases before 0.3.0 refuse a directory before they change anything in it. The caller holds its
    /// [lock](crate::mem::dir_lock::DirectoryLock).
    ///
    /// # Errors
    /// Returns the underlying I/O error.
    fn exclude_older_releases(&mut self, _directory: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Waits until the direct writes to a file have ended that a killed process has left on its ring.
    ///
    /// # Errors
    /// Fails if they have not ended after a minute.
    fn await_writes(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }
}

/// One wait for an earlier process's writes, the number of them before a warning, and their limit.
const WRITE_WAIT: Duration = Duration::from_millis(10);
const WRITE_WAITS_QUIET: u32 = 100;
const WRITE_WAITS_MAX: u32 = 6_000;

/// The `Disk` implementation for the real file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsDisk;

impl Disk for OsDisk {
    fn exclude_older_releases(&mut self, directory: &Path) -> io::Result<()> {
        let lock = directory.join(LOCK_FILE_NAME);
        if lock.is_dir() {
            return Ok(());
        }
        // The lock moves with its file. If another process creates a new one in between, the last step fails.
        let folder = lock.with_extension("lock.new");
        self.create_directory(&folder)?;
        match fs::rename(&lock, folder.join(NESTED_NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            moved => moved.map_err(explaining(&lock))?,
        }
        self.rename(&folder, &lock)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.read_at_most(path, 2 << 30)
    }

    fn read_at_most(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        whole_file::read_at_most(path, limit).map_err(explaining(path))
    }

    fn read_at(&self, path: &Path, at: u64, into: &mut [u8]) -> io::Result<usize> {
        let file = open(OpenOptions::new().read(true), path)?;
        let mut done = 0;
        while done < into.len() {
            match file.read_at(&mut into[done..], at + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        read_directory(directory)
    }

    fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        file_owner::create_directories(path)
    }

    fn create(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        create_file(path, bytes, len, false)
    }

    fn create_in_place(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        create_file(path, bytes, len, true)
    }

    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        let file = open(OpenOptions::new().write(true), path)?;
        file.write_all_at(bytes, at)
    }

    fn zero_from(&mut self, path: &Path, at: u64) -> io::Result<()> {
        let file = open(OpenOptions::new().read(true).write(true), path)?;
        let len = file.metadata()?.len();
        if fill_holes(path, at).is_ok() && zero_range(&file, at, len).is_ok() {
            return Ok(());
        }
        // Zeroing a range fails on some file systems and on any full one. Overwrite only the
        // non-zero pages instead, which leaves allocated blocks and holes as they are.
        let mut buffer = Vec::new();
        for chunk in chunks_with_data(&file, at)? {
            let pages = read_range(&file, &chunk, &mut buffer)?.chunks(ZERO_BYTES);
            for (at, page) in chunk.step_by(ZERO_BYTES).zip(pages) {
                if !is_zero(page) {
                    file.write_all_at(&[0; ZERO_BYTES][..page.len()], at)?;
                }
            }
        }
        Ok(())
    }

    fn next_unwritten(&self, path: &Path, at: u64) -> io::Result<Option<Range<u64>>> {
        let file = open(OpenOptions::new().read(true), path)?;
        next_unwritten(&file, at, file.metadata()?.len())
    }

    fn is_sparse(&self, path: &Path) -> io::Result<bool> {
        let file = open(OpenOptions::new().read(true), path)?;
        Ok(next_hole(&file, 0, file.metadata()?.len())?.is_some())
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        open(OpenOptions::new().write(true), path)?.sync_all()
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        rename(from, to)
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        unlink(path)
    }

    fn boot_id(&self) -> Option<u128> {
        let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
    }

    fn page_cache_id(&self, directory: &Path) -> io::Result<u128> {
        super::probes::page_cache::id(self.boot_id(), directory)
    }

    fn modified_ns(&self, path: &Path) -> io::Result<Option<u128>> {
        let modified = fs::metadata(path).map_err(explaining(path))?.modified()?;
        let since_epoch = modified.duration_since(UNIX_EPOCH).ok();
        Ok(since_epoch.map(|it| it.as_nanos()))
    }

    fn direct_alignment(&self, path: &Path) -> u32 {
        let file = OpenOptions::new().read(true).open(path);
        let (memory, offset) = file.map_or((0, 0), |it| direct_alignments(&it));
        memory.max(offset)
    }

    fn try_direct_write(&self, directory: &Path) -> io::Result<()> {
        super::probes::direct_write::try_in(directory)
    }

    fn overwrites_in_place(&self, directory: &Path) -> bool {
        is_ext4_or_xfs(directory)
    }

    fn await_writes(&self, path: &Path) -> io::Result<()> {
        // Recovery itself deals with a file that it cannot open.
        let Ok(file) = open(OpenOptions::new().read(true), path) else {
            return Ok(());
        };
        for attempt in 0..WRITE_WAITS_MAX {
            if !matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock)) {
                return Ok(());
            }
            if attempt == WRITE_WAITS_QUIET {
                let path = path.display();
                tracing::warn!("{path}: waiting for the writes of an earlier process to end");
            }
            thread::park_timeout(WRITE_WAIT);
        }
        let text = "an earlier process still has it open for direct writes after a minute";
        Err(io::Error::new(io::ErrorKind::TimedOut, text))
    }
}

#[expect(clippy::disallowed_types, reason = "start-up code opens real files")]
fn open(options: &OpenOptions, path: &Path) -> io::Result<fs::File> {
    options.open(path).map_err(explaining(path))
}

fn create_file(path: &Path, bytes: &[u8], len: u64, is_in_place: bool) -> io::Result<()> {
    let file = file_owner::create_new(OpenOptions::new().write(true), path)?;
    if is_in_place && copies_on_write(path).unwrap_or(false) {
        keep_in_place(&file);
    }
    allocate(&file, len)
        .and_then(|()| file.write_all_at(bytes, 0))
        .and_then(|()| file.sync_all())
        .and_then(|()| sync_directory_of(path))
        .inspect_err(|_| {
            // Remove the file, so that it is not mistaken for a complete one. A failure to remove it
            // must not hide the original error.
            let _ = fs::remove_file(path);
        })
}

/// Writes zeros into a sparse file's holes before `end`, and then allocates all of its blocks.
///
/// Allocation alone would turn those holes into unwritten extents, which recovery would take for
/// writes that were lost in a power failure.
pub(super) fn fill_holes(path: &Path, end: u64) -> io::Result<()> {
    let file = open(OpenOptions::new().read(true).write(true), path)?;
    let len = file.metadata()?.len();
    let mut next = match next_hole(&file, 0, len) {
        Ok(None) => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::Unsupported => return Ok(()),
        found => found?,
    };
    let needs_sync = next.as_ref().is_some_and(|hole| hole.start < end);
    while let Some(hole) = next.filter(|hole| hole.start < end) {
        let hole_end = hole.end.min(end);
        for at in (hole.start..hole_end).step_by(ZERO_BYTES) {
            let length = (hole_end - at).min(ZERO_BYTES as u64) as usize;
            file.write_all_at(&[0; ZERO_BYTES][..length], at)?;
        }
        next = next_hole(&file, hole.end, len)?;
    }
    if needs_sync {
        file.sync_data()?;
    }
    // An allocation that fails keeps what it has got, and so would leave the disk full.
    let missing = len.saturating_sub(file.metadata()?.blocks() * 512);
    if free_bytes(path).is_ok_and(|free| free < missing) {
        return Err(io::Error::from_raw_os_error(libc::ENOSPC));
    }
    allocate(&file, len)
}

/// Zeroes a range with `fallocate`, without reading or writing its data.
fn zero_range(file: &impl AsRawFd, from: u64, to: u64) -> io::Result<()> {
    let Some(length) = to.checked_sub(from).filter(|length| *length > 0) else {
        return Ok(());
    };
    let [from, length] = [from, length].map(libc::off_t::try_from);
    let (Ok(from), Ok(length)) = (from, length) else {
        return Err(io::ErrorKind::FileTooLarge.into());
    };
    // SAFETY: a system call on an open descriptor, without pointers.
    match unsafe { libc::fallocate(file.as_raw_fd(), libc::FALLOC_FL_ZERO_RANGE, from, length) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// An in-memory `Disk` for tests, which never loses data.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    files: BTreeMap<PathBuf, Vec<u8>>,
    directories: BTreeSet<PathBuf>,
}

impl MemoryDisk {
    fn file(&self, path: &Path) -> io::Result<&Vec<u8>> {
        self.files
            .get(path)
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn file_mut(&mut self, path: &Path) -> io::Result<&mut Vec<u8>> {
        self.files
            .get_mut(path)
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Disk for MemoryDisk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.file(path).cloned()
    }

    fn read_at(&self, path: &Path, at: u64, into: &mut [u8]) -> io::Result<usize> {
        let file = self.file(path)?;
        let there = file.get(in_memory(at)?..).unwrap_or_default();
        let count = there.len().min(into.len());
        into[..count].copy_from_slice(&there[..count]);
        Ok(count)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        if !self.directories.contains(directory) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let inside = self.files.iter().filter_map(|(path, bytes)| {
            let name = path.file_name()?.to_str()?.to_owned();
            let len = bytes.len() as u64;
            (path.parent() == Some(directory)).then_some(Entry { name, len })
        });
        Ok(inside.collect())
    }

    fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        self.directories
            .extend(path.ancestors().map(Path::to_owned));
        Ok(())
    }

    fn create(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        if self.files.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let mut content = bytes.to_vec();
        content.resize(in_memory(len)?.max(bytes.len()), 0);
        self.files.insert(path.to_owned(), content);
        Ok(())
    }

    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        let at = in_memory(at)?;
        let file = self.file_mut(path)?;
        if file.len() < at + bytes.len() {
            file.resize(at + bytes.len(), 0);
        }
        file[at..at + bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn zero_from(&mut self, path: &Path, at: u64) -> io::Result<()> {
        let at = in_memory(at)?;
        if let Some(tail) = self.file_mut(path)?.get_mut(at..) {
            tail.fill(0);
        }
        Ok(())
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        self.file(path).map(|_| ())
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let content = self.files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        self.files.insert(to.to_owned(), content);
        Ok(())
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.files.remove(path);
        Ok(())
    }

    fn boot_id(&self) -> Option<u128> {
        None
    }
}

fn in_memory(at: u64) -> io::Result<usize> {
    usize::try_from(at).map_err(|_| io::ErrorKind::FileTooLarge.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        io::probes::data_ranges::{is_zero_from, seek},
        testing::{dir::FreshDir, refuse::refusing, skip::left_out},
    };

    /// Runs the conformance scenario that every `Disk` must pass.
    fn check_conformance(disk: &mut dyn Disk, root: &Path) {
        let (folder, path) = (root.join("a/b"), root.join("a/b/file"));
        assert!(disk.list(&folder).is_err());
        disk.create_directory(&folder).unwrap();
        disk.create_directory(&folder).unwrap();
        disk.create(&path, b"head", 8192).unwrap();
        let again = disk.create(&path, b"other", 8).unwrap_err();
        assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);

        disk.write_at(&path, 4096, &[7; 4100]).unwrap();
        disk.sync(&path).unwrap();
        let listed = disk.list(&folder).unwrap();
        let name = "file".to_owned();
        assert_eq!(listed, [Entry { name, len: 8196 }]);

        disk.zero_from(&path, 4100).unwrap();
        disk.zero_from(&path, 9000).unwrap();
        let all = disk.read(&path).unwrap();
        assert_eq!(all.len(), 8196);
        assert_eq!(all[..5], *b"head\0");
        assert_eq!(all[4096..4101], [7, 7, 7, 7, 0]);
        let mut part = [9; 16];
        assert_eq!(disk.read_at(&path, 8190, &mut part).unwrap(), 6);
        assert_eq!(disk.read_at(&path, 9000, &mut part).unwrap(), 0);

        // Write beyond the end of the file, leaving a hole.
        disk.write_at(&path, 3 << 20, &[7; 100]).unwrap();
        disk.zero_from(&path, 8192).unwrap();
        let all = disk.read(&path).unwrap();
        assert_eq!(all.len(), (3 << 20) + 100);
        assert!(all[8192..].iter().all(|byte| *byte == 0));

        disk.remove(&path).unwrap();
        disk.remove(&path).unwrap();
        let missing = disk.read(&path).unwrap_err();
        assert_eq!(missing.kind(), io::ErrorKind::NotFound);
        assert!(disk.write_at(&path, 0, b"x").is_err());
    }

    /// `is_zero_from` must not read blocks that were allocated but never written. Every election
    /// extends the log's recording and waits for this check, so it must be fast.
    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn is_zero_from_does_not_read_blocks_that_were_only_allocated() {
        const LENGTH: u64 = 64 << 20;
        let directory = FreshDir::on_disk("zero-from");
        let path = directory.join("segment");
        OsDisk.create(&path, &[7; 5_000], LENGTH).unwrap();
        let file = OpenOptions::new().read(true).open(&path).unwrap();
        let is_known = || seek(&file, LENGTH / 2, libc::SEEK_DATA).unwrap().is_some();
        if is_known() {
            return left_out("this file system does not tell what was written");
        }
        assert!(is_zero_from(&path, 5_000).unwrap());
        assert!(!is_known(), "the second half was read");
        OsDisk.read(&path).unwrap();
        assert!(is_zero_from(&path, 5_000).unwrap());
        assert!(!is_known(), "what another program has read was read again");
        assert!(!is_zero_from(&path, 4_999).unwrap());
        OsDisk.write_at(&path, LENGTH - 1, &[7]).unwrap();
        assert!(!is_zero_from(&path, 5_000).unwrap());
    }

    #[test]
    fn memory_behaves_as_the_file_system_does() {
        check_conformance(&mut MemoryDisk::default(), Path::new("/files"));
    }

    #[test]
    #[cfg_attr(miri, ignore = "creates directories")]
    fn the_file_system_behaves_as_described() {
        let directory = FreshDir::on_disk("setup");
        check_conformance(&mut OsDisk, directory.path());
        assert_eq!(OsDisk.boot_id(), OsDisk.boot_id());

        let plain = directory.join("plain");
        refusing(libc::SYS_fallocate, libc::EOPNOTSUPP, || {
            check_conformance(&mut OsDisk, &plain);
        });
    }

    /// `zero_from` must zero the rest of a file without reading it. The test makes every read fail.
    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn zero_from_does_not_read_the_file() {
        let directory = FreshDir::on_disk("zeros");
        let path = directory.join("file");
        OsDisk.create(&path, &[7; 3 << 12], 3 << 12).unwrap();
        let file = OpenOptions::new().write(true).open(&path).unwrap();
        if let Err(error) = zero_range(&file, 2 << 12, 3 << 12) {
            return left_out(&format!("this file system makes no range zero: {error}"));
        }
        let zeroed = refusing(libc::SYS_pread64, libc::EIO, || {
            OsDisk.zero_from(&path, 100)
        });
        zeroed.unwrap();
        let bytes = OsDisk.read(&path).unwrap();
        assert_eq!((&bytes[..100], bytes.len()), (&[7; 100][..], 3 << 12));
        assert!(bytes[100..].iter().all(|byte| *byte == 0));
    }
}
