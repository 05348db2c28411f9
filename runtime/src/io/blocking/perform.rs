//! Performs blocking operations with system calls on the calling thread.

use std::{
    fs::{self, OpenOptions},
    io,
    net::{IpAddr, ToSocketAddrs},
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::fs::OpenOptionsExt,
    },
    path::Path,
};

use super::{BlockingOp, Entry, Opening};
use crate::{
    io::{
        completions::Outcome,
        files::{Durability, FileAccess, FileSource, FileToken},
        permissions::{
            file_owner,
            file_refusals::{Explained, directory_of, explaining, explaining_entry},
        },
        plain::bind::bind,
        probes::{data_ranges::is_zero_from, interfaces, statx::direct_alignments},
        setup::{Disk, OsDisk, fill_holes},
        socket::IoFailure,
    },
    mem::{FileRegions, RegionSource, space::allocate},
};

/// Performs a blocking operation on the calling thread.
pub(crate) fn perform(blocking_op: BlockingOp) -> Outcome {
    let outcome = match blocking_op {
        BlockingOp::CreateShared { path, len, pages } => {
            FileRegions.create(&path, len, pages).map(Outcome::Region)
        }
        BlockingOp::OpenShared { path } => FileRegions.open(&path).map(Outcome::Region),
        BlockingOp::OpenFile {
            path,
            access,
            opening,
        } => open_file(&path, access, opening).map(Outcome::File),
        BlockingOp::Rename { from, to } => rename(&from, &to).map(|()| Outcome::Done),
        BlockingOp::Unlink { path } => unlink(&path).map(|()| Outcome::Done),
        BlockingOp::CreateDirectory { path } => {
            file_owner::create_directories(&path).map(|()| Outcome::Done)
        }
        BlockingOp::ZeroFrom {
            path,
            at,
            durability,
        } => zero_from(&path, at, durability).map(|()| Outcome::Done),
        BlockingOp::ReadDirectory { path } => read_directory(&path).map(Outcome::Entries),
        BlockingOp::Touch { region } => {
            region.prefault_for_others();
            Ok(Outcome::Done)
        }
        BlockingOp::Free { region } => {
            region.free_for_others();
            Ok(Outcome::Done)
        }
        BlockingOp::Bind { local, options } => bind(local, &options).map(Outcome::Socket),
        BlockingOp::Resolve { host } => resolve(&host).map(Outcome::Addresses),
        BlockingOp::ListInterfaces => interfaces::list().map(Outcome::Interfaces),
    };
    outcome.unwrap_or_else(|error| {
        // The agent gets only the error's number.
        if let Some(explained) = Explained::within(&error) {
            tracing::warn!("{}: {error}", explained.path.display());
        }
        Outcome::Failed(IoFailure::from(error))
    })
}

fn open_file(path: &Path, access: FileAccess, opening: Opening) -> io::Result<FileToken> {
    let mut options = OpenOptions::new();
    options.read(true).write(true);
    if access == FileAccess::Direct {
        options.custom_flags(libc::O_DIRECT);
    }
    let is_new = matches!(opening, Opening::New { .. } | Opening::NewUnsynced { .. });
    let opened = match opening {
        Opening::New { .. } | Opening::NewUnsynced { .. } => file_owner::create_new(&options, path),
        Opening::OrEmpty => file_owner::open_or_create(&options, path),
        Opening::Existing => options.open(path).map_err(explaining(path)),
    };
    let aligned = opened.and_then(|file| Ok((alignment_of(&file, access, opening)?, file)));
    let (alignment, file) = aligned.inspect_err(|error| {
        // A file system without direct I/O reports that only after it has created the file.
        if is_new && error.raw_os_error() == Some(libc::EINVAL) {
            let _ = fs::remove_file(path);
        }
    })?;
    if let Opening::New { len } | Opening::NewUnsynced { len } = opening {
        let named = || match opening {
            Opening::NewUnsynced { .. } => Ok(()),
            _ => sync_directory_of(path),
        };
        allocate(&file, len)
            .and_then(|()| named())
            .inspect_err(|_| {
                // Remove the file, so that it is not mistaken for a fully allocated one. A failure
                // to remove it must not hide the original error.
                let _ = fs::remove_file(path);
            })?;
    }
    if access == FileAccess::Direct {
        // A write on a ring outlives its process, and keeps this lock until it ends. See `Disk::await_writes`.
        let _ = file.try_lock_shared();
    }
    let len = file.metadata()?.len();
    if (access, opening) == (FileAccess::Direct, Opening::Existing) {
        prepare_direct_writes(&file, len)?;
    }
    Ok(FileToken {
        source: FileSource::Os(OwnedFd::from(file)),
        access,
        len,
        alignment,
        is_patient: false,
    })
}

/// Returns the alignment of a file's transfers, or `EINVAL` if its caller would not keep to it (see
/// [`FileAccess::Direct`]).
fn alignment_of(file: &impl AsRawFd, access: FileAccess, opening: Opening) -> io::Result<u32> {
    let usual = access.alignment();
    if access == FileAccess::Buffered {
        return Ok(usual);
    }
    let (memory, offset) = direct_alignments(file);
    let is_usable = offset <= usual || opening == Opening::OrEmpty && offset.is_power_of_two();
    if memory > usual || !is_usable {
        return Err(io::Error::from_raw_os_error(libc::EINVAL));
    }
    Ok(offset.max(usual))
}

/// Prepares a file for direct writes by allocating its holes and evicting its cached pages. A hole
/// or a cached page would make a direct write block.
#[expect(
    clippy::disallowed_types,
    reason = "blocking operations are what accesses real files"
)]
fn prepare_direct_writes(file: &fs::File, len: u64) -> io::Result<()> {
    allocate(file, len)?;
    file.sync_data()?;
    // SAFETY: a system call on an open descriptor, without pointers. If it fails, the cached pages
    // only slow down a write.
    unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) };
    Ok(())
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to).map_err(explaining_entry(to))?;
    sync_directory_of(to)
}

fn zero_from(path: &Path, at: u64, durability: Durability) -> io::Result<()> {
    // Allocate the file's holes, because the caller is about to append. An error is ignored: on a
    // full disk the file stays sparse, and the append fails.
    let _ = fill_holes(path, at);
    // Usually the file is already zero from `at` on. Skip the fsync then, because it would wait for
    // all data before `at` to reach the disk.
    if is_zero_from(path, at).unwrap_or(false) {
        return Ok(());
    }
    OsDisk.zero_from(path, at)?;
    match durability {
        Durability::Taken => Ok(()),
        Durability::OnDisk => OsDisk.sync(path),
    }
}

pub(crate) fn unlink(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done.map_err(explaining_entry(path)),
    }
}

#[expect(
    clippy::disallowed_types,
    reason = "blocking operations are what accesses real files"
)]
pub(crate) fn sync_directory_of(path: &Path) -> io::Result<()> {
    let directory = fs::File::open(directory_of(path));
    directory.map_err(explaining_entry(path))?.sync_all()
}

pub(crate) fn read_directory(path: &Path) -> io::Result<Vec<Entry>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(path).map_err(explaining(path))? {
        let entry = entry?;
        let len = match entry.metadata() {
            // Another process has removed the file since it was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            found => found.map_err(explaining(path))?.len(),
        };
        if let Ok(name) = entry.file_name().into_string() {
            entries.push(Entry { name, len });
        }
    }
    entries.sort();
    Ok(entries)
}

fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    let addresses: Vec<IpAddr> = (host, 0)
        .to_socket_addrs()?
        .map(|address| address.ip())
        .collect();
    if addresses.is_empty() {
        return Err(io::Error::from_raw_os_error(libc::EADDRNOTAVAIL));
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{dir::FreshDir, skip::left_out};

    /// Returns how many read calls this thread has made.
    fn reads() -> u64 {
        let text = fs::read_to_string("/proc/thread-self/io").unwrap();
        let count = text.lines().find_map(|it| it.strip_prefix("syscr: "));
        count.unwrap().parse().unwrap()
    }

    /// A restore copies a segment with its unused end. Every election extends the recording, and one
    /// that takes too long for that is followed by another.
    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn the_written_zeros_of_a_copied_file_are_not_read_page_by_page() {
        const LENGTH: usize = 16 << 20;
        for directory in [FreshDir::on_disk("copied"), FreshDir::in_shm("copied")] {
            let (path, mut expected) = (directory.join("segment"), vec![0; LENGTH]);
            expected[..100].fill(7);
            for stale in [None, Some(100), Some(LENGTH - 1)] {
                fs::write(&path, &expected).unwrap();
                if let Some(at) = stale {
                    OsDisk.write_at(&path, at as u64, &[7]).unwrap();
                }
                let before = reads();
                zero_from(&path, 100, Durability::OnDisk).unwrap();
                assert!(reads() - before < 32, "{path:?} {stale:?}");
                assert!(fs::read(&path).unwrap() == expected, "{path:?} {stale:?}");
            }
        }
    }

    /// Performs the blocking operations with which the archive extends a recording in direct I/O
    /// mode, on a sparse segment file.
    #[test]
    #[cfg_attr(miri, ignore = "creates files")]
    fn appending_to_a_sparse_file_leaves_no_unwritten_extent_before_its_end() {
        const END: u64 = 4 * 4096 + 32;
        let directory = FreshDir::on_disk("sparse-append");
        let path = directory.join("segment");
        fs::write(&path, [7; 32]).unwrap();
        OsDisk.write_at(&path, 2 * 4096, &[7; 32]).unwrap();
        let file = OpenOptions::new().write(true).open(&path).unwrap();
        file.set_len(16 * 4096).unwrap();
        if !OsDisk.is_sparse(&path).unwrap_or(false) {
            return left_out("this file system does not report holes");
        }
        let before = fs::read(&path).unwrap();
        zero_from(&path, END, Durability::OnDisk).unwrap();
        prepare_direct_writes(&file, 16 * 4096).unwrap();
        let unwritten = OsDisk.next_unwritten(&path, 0).unwrap();
        assert_eq!(unwritten, Some(5 * 4096..16 * 4096));
        assert!(fs::read(&path).unwrap() == before);
    }
}
