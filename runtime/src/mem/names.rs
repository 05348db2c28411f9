//! Opens and creates shared-memory files by path.
//!
//! An agent opens a file through the [`RegionMapper`] in its duty cycle context. Creating a file may
//! block, so an agent requests that as a blocking operation (`BlockingOp`). Start-up code may do both
//! directly. The simulator maps the same paths to heap blocks.

pub use crate::compat::names::*;
use std::{
    fmt,
    fs::{self, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    path::Path,
    sync::Arc,
};

use memmap2::{MmapOptions, MmapRaw};

use super::{
    region::Region,
    space::{allocate, copies_on_write, free_bytes, huge_page_size, keep_in_place},
};

/// Where names of shared memory lead: the file system, or a simulated one.
///
/// Creating replaces the name: holders of the old object keep their memory, and nobody who opens the name later sees it.
pub trait RegionSource: Send + Sync {
    /// Maps the whole object `path`, for reading and writing.
    ///
    /// # Errors
    /// As the system reports it; [`io::ErrorKind::InvalidData`] when the object is empty.
    fn open(&self, path: &Path) -> io::Result<Region>;

    /// Creates a zeroed object of `len` bytes, in place of one of that name.
    ///
    /// # Errors
    /// As the system reports it; a full file system is an error here, not a fault at the first touch, unless `sparse`.
    fn create(&self, path: &Path, len: usize, pages: Pages) -> io::Result<Region>;

    /// Opens a file whose owner alone changes it, for that owner: a mark file, on any disk. It is mapped, unless a store could need room
    /// then that the disk lacks, which is a fatal signal. There the region is a copy, which [`Region::write_out`] brings to the file.
    ///
    /// # Errors
    /// As [`Self::open`].
    fn open_own(&self, path: &Path) -> io::Result<Region> {
        self.open(path)
    }

    /// Creates such a file of zeros, with all its pages, in place of one of that name.
    ///
    /// # Errors
    /// As [`Self::create`].
    fn create_own(&self, path: &Path, len: usize) -> io::Result<Region> {
        self.create(path, len, Pages::Populated)
    }

    /// Removes the name. The memory stays with its holders.
    ///
    /// # Errors
    /// As the system reports it.
    fn unlink(&self, path: &Path) -> io::Result<()>;

    /// Bytes that are free where `directory` is; memory of a world of its own has no bound, unless it says so.
    ///
    /// # Errors
    /// As the system reports it.
    fn free_bytes(&self, _directory: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }

    /// Returns the size of a huge page if `directory` is on hugetlbfs. The length of each object
    /// there must be a multiple of that size.
    fn huge_page_size(&self, _directory: &Path) -> Option<u64> {
        None
    }
}

/// Whether the pages of a new object are there from the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pages {
    /// Allocated at their first touch: creating is quick, but a touch on a full file system is a fatal signal.
    Sparse,
    /// Allocated and mapped now, so that no later touch can fail or stall.
    Populated,
}

/// The names an agent may open (see [`RegionSource`]).
#[derive(Clone)]
pub struct RegionMapper {
    source: Arc<dyn RegionSource>,
}

impl RegionMapper {
    /// Names that lead where `source` says.
    pub fn new(source: Arc<dyn RegionSource>) -> Self {
        Self { source }
    }

    /// The names of the file system.
    pub fn of_files() -> Self {
        Self::new(Arc::new(FileRegions))
    }

    /// The same for who only looks: files of other users, too. A write into a region from here is a fatal signal.
    pub fn of_files_to_read() -> Self {
        Self::new(Arc::new(FilesToRead))
    }

    /// Maps the whole existing object `path`, for reading and writing.
    ///
    /// # Errors
    /// As [`RegionSource::open`].
    pub fn open(&self, path: &Path) -> io::Result<Region> {
        self.source.open(path)
    }

    /// Bytes that are free where `directory` is. Asks the system, and waits for nothing.
    ///
    /// # Errors
    /// As [`RegionSource::free_bytes`].
    pub fn free_bytes(&self, directory: &Path) -> io::Result<u64> {
        self.source.free_bytes(directory)
    }
}

impl fmt::Debug for RegionMapper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Names")
    }
}

/// The names of the file system: `/dev/shm`, usually.
#[derive(Clone, Copy, Debug, Default)]
pub struct FileRegions;

impl RegionSource for FileRegions {
    fn open(&self, path: &Path) -> io::Result<Region> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        refuse_empty(&file.metadata()?)?;
        Ok(Region::mapped(MmapRaw::map_raw(&file)?))
    }

    fn create(&self, path: &Path, len: usize, pages: Pages) -> io::Result<Region> {
        replace(path, |staging| create_at(staging, len, pages))
    }

    fn open_own(&self, path: &Path) -> io::Result<Region> {
        if !copies_on_write(path)? {
            return self.open(path);
        }
        open_copy(path)
    }

    fn create_own(&self, path: &Path, len: usize) -> io::Result<Region> {
        let directory = match path.parent() {
            Some(parent) if parent != Path::new("") => parent,
            _ => Path::new("."),
        };
        if !copies_on_write(directory)? {
            return self.create(path, len, Pages::Populated);
        }
        replace(path, |staging| create_copy(staging, len))
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn free_bytes(&self, directory: &Path) -> io::Result<u64> {
        free_bytes(directory)
    }

    fn huge_page_size(&self, directory: &Path) -> Option<u64> {
        huge_page_size(directory)
    }
}

/// The names of the file system, for reading alone.
#[derive(Clone, Copy, Debug)]
struct FilesToRead;

impl RegionSource for FilesToRead {
    fn open(&self, path: &Path) -> io::Result<Region> {
        let file = OpenOptions::new().read(true).open(path)?;
        refuse_empty(&file.metadata()?)?;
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

fn refuse_empty(found: &fs::Metadata) -> io::Result<()> {
    if found.len() > 0 {
        return Ok(());
    }
    let why = "the file is empty, so it can't be mapped";
    Err(io::Error::new(io::ErrorKind::InvalidData, why))
}

/// Creates under another name and renames, so that nobody ever opens the object at length 0, and so that a mapping of the old one by
/// another process stays whole.
fn replace(path: &Path, create: impl FnOnce(&Path) -> io::Result<Region>) -> io::Result<Region> {
    let staging = staging_name(path);
    let made = create(&staging).and_then(|region| fs::rename(&staging, path).map(|()| region));
    if made.is_err() {
        // The first error is the one to report; the staging file may not exist at all.
        let _ = fs::remove_file(&staging);
    }
    made
}

#[expect(
    clippy::disallowed_types,
    reason = "for chores and start-up, which open files of the system"
)]
fn create_new(path: &Path) -> io::Result<fs::File> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    OpenOptions::new()
        .read(true)
        .write(true)
        .create_new(true)
        .mode(0o666)
        .open(path)
}

pub(super) fn open_copy(path: &Path) -> io::Result<Region> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let found = file.metadata()?;
    refuse_empty(&found)?;
    let len = usize::try_from(found.len()).map_err(|_| io::ErrorKind::FileTooLarge)?;
    Region::copy_of(file, len)
}

pub(super) fn create_copy(path: &Path, len: usize) -> io::Result<Region> {
    let file = create_new(path)?;
    keep_in_place(&file);
    allocate(&file, len as u64)?;
    Region::copy_of(file, len)
}

fn create_at(path: &Path, len: usize, pages: Pages) -> io::Result<Region> {
    let file = create_new(path)?;
    file.set_len(len as u64)?;
    let region = Region::mapped(MmapRaw::map_raw(&file)?);
    if pages == Pages::Populated {
        match region.populate(0, len) {
            // Linux before 5.14. Allocating reports it, too, and leaves the mapping to the first touch.
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {
                allocate(&file, len as u64)?;
            }
            done => done?,
        }
    }
    Ok(region)
}

fn staging_name(path: &Path) -> std::path::PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    name.into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;
    use crate::testing::{dir::FreshDir, refuse::refusing};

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
    fn a_copy_shows_what_was_written_out_and_where_it_was() {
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
        copy.flush().unwrap();
        let next = open_copy(&path).unwrap();
        assert_eq!(next.word64(0).unwrap().load_acquire(), 7);
    }

    /// As on Linux before 5.14.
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

    /// The kernel says EFAULT: the address could not be filled.
    #[test]
    #[cfg_attr(miri, ignore = "maps files")]
    fn a_full_file_system_is_no_bad_address() {
        let directory = FreshDir::in_shm("full");
        let path = directory.join("object");
        let create = || FileRegions.create(&path, 4096, Pages::Populated);
        let full = refusing(libc::SYS_madvise, libc::EFAULT, create).unwrap_err();
        assert_eq!(full.raw_os_error(), Some(libc::ENOSPC));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
