//! Opens and creates shared-memory files by path.
//!
//! An agent opens a file through the [`RegionMapper`] in its duty cycle context. Creating a file
//! may block, so an agent requests that as a blocking operation (`BlockingOp`). Start-up code may
//! do both directly. The simulator maps the same paths to heap blocks.

use std::{
    fmt,
    fs::{self, OpenOptions},
    io,
    path::Path,
    sync::Arc,
};

use memmap2::MmapOptions;

use super::{
    mappings,
    region::Region,
    space::{allocate, copies_on_write, free_bytes, huge_page_size, keep_in_place},
};
use crate::io::{
    blocking::unlink,
    permissions::{
        FILE_MODE, file_owner,
        file_refusals::{directory_of, explaining, explaining_entry},
    },
};

/// A provider of shared-memory files: the real file system, or a simulated one.
///
/// Creating a file replaces any existing file at that path. Existing mappings keep the old memory,
/// and later opens see only the new file.
pub trait RegionSource: Send + Sync {
    /// Maps the whole file at `path`, for reading and writing.
    ///
    /// # Errors
    /// Any I/O error, or [`io::ErrorKind::InvalidData`] when the file is empty.
    fn open(&self, path: &Path) -> io::Result<Region>;

    /// Creates a zeroed file of `len` bytes, replacing any existing file at `path`.
    ///
    /// # Errors
    /// Any I/O error from the operating system. Unless `pages` is `Sparse`, a full file system is
    /// reported here instead of causing SIGBUS at the first access.
    fn create(&self, path: &Path, len: usize, pages: Pages) -> io::Result<Region>;

    /// Opens a file that only the caller modifies, such as a mark file, on any file system.
    ///
    /// The file is mapped, except on a copy-on-write file system, where a store could raise SIGBUS
    /// when the disk is full. There the region is an in-memory copy, which [`Region::write_out`]
    /// writes to the file.
    ///
    /// # Errors
    /// Any I/O error from the operating system, or `InvalidData` if the file is empty.
    fn open_own(&self, path: &Path) -> io::Result<Region> {
        self.open(path)
    }

    /// Creates a zeroed, fully allocated file that only the caller modifies (see `open_own`),
    /// replacing any existing file at `path`.
    ///
    /// # Errors
    /// Any I/O error from the operating system, such as a full file system.
    fn create_own(&self, path: &Path, len: usize) -> io::Result<Region> {
        self.create(path, len, Pages::Populated)
    }

    /// Removes the file. Existing mappings remain valid.
    ///
    /// # Errors
    /// Any I/O error from the operating system.
    fn unlink(&self, path: &Path) -> io::Result<()>;

    /// Returns the free bytes on the file system of `directory`. The default implementation reports
    /// no limit.
    ///
    /// # Errors
    /// Any I/O error from the operating system.
    fn free_bytes(&self, _directory: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    /// Returns the size of a huge page if `directory` is on hugetlbfs. The length of each file
    /// there must be a multiple of that size.
    fn huge_page_size(&self, _directory: &Path) -> Option<u64> {
        None
    }
}

/// When the pages of a new shared-memory file are allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pages {
    /// Pages are allocated on first access. Creation is fast, but an access raises SIGBUS if the
    /// file system is full.
    Sparse,
    /// Pages are allocated and mapped at creation, so that no later access can fail or stall.
    Populated,
}

/// The handle through which an agent maps shared-memory files (see [`RegionSource`]).
#[derive(Clone)]
pub struct RegionMapper {
    source: Arc<dyn RegionSource>,
}

impl RegionMapper {
    /// Creates a mapper that opens files through `source`.
    pub fn new(source: Arc<dyn RegionSource>) -> Self {
        Self { source }
    }

    /// Creates a mapper for the real file system.
    pub fn of_files() -> Self {
        Self::new(Arc::new(FileRegions))
    }

    /// Creates a read-only mapper for the real file system, which can also open other users' files.
    /// Writing to one of its regions raises a fatal signal.
    pub fn of_files_to_read() -> Self {
        Self::new(Arc::new(ReadOnlyFileRegions))
    }

    /// Maps the whole existing file at `path`, for reading and writing.
    ///
    /// # Errors
    /// Any I/O error from the operating system, or `InvalidData` if the file is empty.
    pub fn open(&self, path: &Path) -> io::Result<Region> {
        self.source.open(path)
    }

    /// Returns the free bytes on the file system of `directory`. This makes a system call but does
    /// not wait for I/O.
    ///
    /// # Errors
    /// Any I/O error from the operating system.
    pub fn free_bytes(&self, directory: &Path) -> io::Result<u64> {
        self.source.free_bytes(directory)
    }
}

impl fmt::Debug for RegionMapper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Names")
    }
}

/// The `RegionSource` for the real file system, usually `/dev/shm`.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileRegions;

impl RegionSource for FileRegions {
    fn open(&self, path: &Path) -> io::Result<Region> {
        let (file, _) = open_to_map(path, true)?;
        mappings::map(&file)
    }

    fn create(&self, path: &Path, len: usize, pages: Pages) -> io::Result<Region> {
        replace(path, |staging| {
            create_at(staging, len, pages, |options, path| {
                file_owner::create_guarded(options, FILE_MODE, path)
            })
        })
    }

    fn open_own(&self, path: &Path) -> io::Result<Region> {
        if !copies_on_write(path).map_err(explaining(path))? {
            return self.open(path);
        }
        open_copy(path)
    }

    fn create_own(&self, path: &Path, len: usize) -> io::Result<Region> {
        let directory = directory_of(path);
        if !copies_on_write(directory).map_err(explaining(directory))? {
            return replace(path, |staging| {
                create_at(staging, len, Pages::Populated, file_owner::create_new)
            });
        }
        replace(path, |staging| create_copy(staging, len))
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path).map_err(explaining_entry(path))
    }

    fn free_bytes(&self, directory: &Path) -> io::Result<u64> {
        free_bytes(directory)
    }

    fn huge_page_size(&self, directory: &Path) -> Option<u64> {
        huge_page_size(directory)
    }
}

/// A read-only `RegionSource` for the real file system.
#[derive(Clone, Copy, Debug)]
struct ReadOnlyFileRegions;

impl RegionSource for ReadOnlyFileRegions {
    fn open(&self, path: &Path) -> io::Result<Region> {
        let (file, _) = open_to_map(path, false)?;
        let map = MmapOptions::new().map_raw_read_only(&file)?;
        Ok(Region::mapped(map))
    }

    fn create(&self, _: &Path, _: usize, _: Pages) -> io::Result<Region> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn unlink(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}

/// Opens a file, and returns it with its length, unless it is empty.
fn open_to_map(path: &Path, is_writable: bool) -> io::Result<(File, u64)> {
    let file = OpenOptions::new().read(true).write(is_writable).open(path);
    let file = file.map_err(explaining(path))?;
    let len = file.metadata()?.len();
    if len > 0 {
        return Ok((file, len));
    }
    let why = "the file is empty, so it can't be mapped";
    Err(io::Error::new(io::ErrorKind::InvalidData, why))
}

/// Creates the file under a temporary name and renames it. No process can then open it at length 0,
/// and other processes' mappings of the old file stay intact.
fn replace(path: &Path, create: impl FnOnce(&Path) -> io::Result<Region>) -> io::Result<Region> {
    let mut staging = path.as_os_str().to_owned();
    staging.push(".new");
    let made =
        create(staging.as_ref()).and_then(|region| fs::rename(&staging, path).map(|()| region));
    if made.is_err() {
        // Ignore a failure to remove the temporary file, which may not exist. The original error is
        // the one to report.
        let _ = fs::remove_file(&staging);
    }
    made
}

#[expect(
    clippy::disallowed_types,
    reason = "blocking operations and start-up code open real files"
)]
type File = fs::File;
/// A function that creates a file, and decides on its owner.
type Create = fn(&OpenOptions, &Path) -> io::Result<File>;

fn create_new(path: &Path, create: Create) -> io::Result<File> {
    unlink(path)?;
    create(OpenOptions::new().read(true).write(true), path)
}

pub(super) fn open_copy(path: &Path) -> io::Result<Region> {
    let (file, len) = open_to_map(path, true)?;
    let len = usize::try_from(len).map_err(|_| io::ErrorKind::FileTooLarge)?;
    Region::copy_of(file, len)
}

pub(super) fn create_copy(path: &Path, len: usize) -> io::Result<Region> {
    let file = create_new(path, file_owner::create_new)?;
    keep_in_place(&file);
    allocate(&file, len as u64)?;
    Region::copy_of(file, len)
}

fn create_at(path: &Path, len: usize, pages: Pages, create: Create) -> io::Result<Region> {
    let file = create_new(path, create)?;
    file.set_len(len as u64)?;
    let region = mappings::map(&file)?;
    if pages == Pages::Populated {
        match region.populate(0, len) {
            // Linux before 5.14 cannot populate a mapping. `fallocate` also detects a full file
            // system, but pages are then mapped on first access.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                allocate(&file, len as u64)?;
            }
            done => done?,
        }
    }
    Ok(region)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;
    use crate::testing::{dir::FreshDir, refuse::refusing};

    #[test]
    #[cfg_attr(miri, ignore = "maps files")]
    fn a_file_is_mapped_once_unless_its_length_changes_or_its_faults_are_handled() {
        let directory = FreshDir::in_shm("names");
        let path = directory.path().join("log");
        let created = FileRegions.create(&path, 4096, Pages::Sparse).unwrap();
        assert!(FileRegions.open(&path).unwrap().is_same(&created));
        open_to_map(&path, true).unwrap().0.set_len(8192).unwrap();
        let longer = FileRegions.open(&path).unwrap();
        assert_eq!(longer.len(), 8192);
        let guarded = crate::bus_error::WriteMapping::new(longer).unwrap();
        assert!(!FileRegions.open(&path).unwrap().is_same(guarded.region()));
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps files")]
    fn two_openers_share_and_a_replaced_object_stays_with_its_holders() {
        let directory = FreshDir::in_shm("names");
        let path = directory.join("object");
        let first = FileRegions.create(&path, 4096, Pages::Populated).unwrap();
        let opened = FileRegions.open(&path).unwrap();
        first.word64(8).unwrap().store_release(42);
        assert_eq!(opened.word64(8).unwrap().load_acquire(), 42);

        let second = FileRegions.create(&path, 8192, Pages::Sparse).unwrap();
        assert_eq!(second.word64(8).unwrap().load_acquire(), 0);
        assert_eq!(opened.word64(8).unwrap().load_acquire(), 42);
        assert_eq!(FileRegions.open(&path).unwrap().len(), 8192);
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps files")]
    fn an_empty_or_absent_file_is_an_error() {
        let directory = FreshDir::in_shm("no-name");
        let path = directory.join("object");
        assert_eq!(
            FileRegions.open(&path).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
        fs::write(&path, b"").unwrap();
        assert_eq!(
            FileRegions.open(&path).unwrap_err().kind(),
            io::ErrorKind::InvalidData
        );
    }

    #[test]
    #[cfg_attr(miri, ignore = "maps files")]
    fn a_copy_reaches_its_file_only_when_written_out_and_at_the_same_offset() {
        let directory = FreshDir::on_disk("copy");
        let path = directory.join("object");
        let copy = create_copy(&path, 8192).unwrap();
        let seen = FileRegions.open(&path).unwrap();
        copy.word64(4104).unwrap().store_release(42);
        copy.word64(0).unwrap().store_release(7);
        assert_eq!(seen.word64(4104).unwrap().load_acquire(), 0);
        copy.part(4096, 64).unwrap().write_out().unwrap();
        assert_eq!(seen.word64(4104).unwrap().load_acquire(), 42);
        assert_eq!(seen.word64(0).unwrap().load_acquire(), 0);
        copy.write_out().unwrap();
        let next = open_copy(&path).unwrap();
        assert_eq!(next.word64(0).unwrap().load_acquire(), 7);
    }

    /// Simulates Linux before 5.14, which lacks `MADV_POPULATE_WRITE`.
    #[test]
    #[cfg_attr(miri, ignore = "maps files")]
    fn a_kernel_that_populates_no_mappings_allocates_the_file() {
        let directory = FreshDir::in_shm("old-kernel");
        let path = directory.join("object");
        let len = 1 << 20;
        let create = || FileRegions.create(&path, len, Pages::Populated);
        let region = refusing(libc::SYS_madvise, libc::EINVAL, create).unwrap();
        assert_eq!(region.len(), len);
        assert!(fs::metadata(&path).unwrap().blocks() * 512 >= len as u64);
        let full = refusing(libc::SYS_madvise, libc::ENOMEM, create).unwrap_err();
        assert_eq!(full.raw_os_error(), Some(libc::ENOMEM));
    }

    /// The kernel reports a full file system as EFAULT when it populates a mapping.
    #[test]
    #[cfg_attr(miri, ignore = "maps files")]
    fn a_full_file_system_is_reported_as_enospc_instead_of_efault() {
        let directory = FreshDir::in_shm("full");
        let path = directory.join("object");
        let create = || FileRegions.create(&path, 4096, Pages::Populated);
        let full = refusing(libc::SYS_madvise, libc::EFAULT, create).unwrap_err();
        assert_eq!(full.raw_os_error(), Some(libc::ENOSPC));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
