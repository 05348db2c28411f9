//! The blocking `Disk` interface to a simulated host's files, for start-up code. Its calls take no
//! virtual time.

use std::{io, ops::Range, path::Path};

use super::{
    HostId,
    disk::{Moment, SimFile, Tree},
    world::World,
};
use crate::io::{Disk, Entry, IoFailure, Opening};

/// A simulated host's disk as a starting process sees it, including the effects of an earlier kill
/// or power failure.
pub(super) struct HostDisk {
    world: World,
    host: HostId,
}

impl HostDisk {
    pub(super) fn new(world: World, host: HostId) -> Self {
        Self { world, host }
    }

    fn with<R>(&self, use_it: impl FnOnce(&mut Tree) -> Result<R, IoFailure>) -> io::Result<R> {
        let done = self
            .world
            .with(|world| use_it(&mut world.host_mut(self.host).tree));
        done.map_err(io::Error::from)
    }

    fn moment(&self) -> Moment {
        self.world
            .with(|world| world.host(self.host).tree.moment(world.now_ns))
    }

    fn file(&self, path: &Path) -> io::Result<SimFile> {
        self.with(|tree| tree.open_file(path, Opening::Existing, 0))
    }
}

impl Disk for HostDisk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        Ok(self.file(path)?.with(|inode| {
            let mut bytes = vec![0; usize::try_from(inode.len()).unwrap_or(usize::MAX)];
            inode.read(0, &mut bytes);
            inode.check_read(0, bytes.len()).map(|()| bytes)
        })?)
    }

    fn read_at(&self, path: &Path, at: u64, into: &mut [u8]) -> io::Result<usize> {
        Ok(self.file(path)?.with(|inode| {
            inode
                .check_read(at, into.len())
                .map(|()| inode.read(at, into))
        })?)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        self.with(|tree| tree.list(directory))
    }

    fn create_directory(&mut self, path: &Path) -> io::Result<()> {
        self.with(|tree| tree.create_directory(path))
    }

    fn create(&mut self, path: &Path, bytes: &[u8], len: u64) -> io::Result<()> {
        let room = self.world.with(|world| world.room(self.host));
        let file = self.with(|tree| tree.open_file(path, Opening::New { len }, room))?;
        file.with(|inode| inode.write_through(0, bytes));
        Ok(())
    }

    fn write_at(&mut self, path: &Path, at: u64, bytes: &[u8]) -> io::Result<()> {
        let moment = self.moment();
        self.file(path)?.with(|inode| {
            inode
                .prepare_write(at, bytes.len())
                .map(|()| inode.write(at, bytes, moment))
        })?;
        Ok(())
    }

    fn zero_from(&mut self, path: &Path, at: u64) -> io::Result<()> {
        let moment = self.moment();
        self.file(path)?.with(|inode| inode.zero_from(at, moment));
        Ok(())
    }

    fn next_unwritten(&self, path: &Path, at: u64) -> io::Result<Option<Range<u64>>> {
        Ok(self.file(path)?.with(|inode| inode.unwritten(at)))
    }

    fn sync(&mut self, path: &Path) -> io::Result<()> {
        self.file(path)?.with(|inode| {
            let (dirty, len) = (inode.dirty(), inode.len());
            inode.synced(&dirty, len);
        });
        Ok(())
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.with(|tree| tree.rename(from, to))
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        match self.with(|tree| tree.unlink(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn overwrites_in_place(&self, _directory: &Path) -> bool {
        true
    }

    /// The boot id changes with each power cut, but not when a file system fails.
    fn boot_id(&self) -> Option<u128> {
        let boots = self.world.with(|world| {
            let host = world.host(self.host);
            host.boots - host.remounts
        });
        Some(u128::from(self.host.0) << 64 | u128::from(boots))
    }

    /// Returns an id that changes whenever unsynced writes may have been lost: with each power cut
    /// and each file system failure. Older releases stored the boot id where this id is stored now,
    /// so like a real page cache id it never equals a boot id.
    fn page_cache_id(&self, _directory: &Path) -> io::Result<u128> {
        let losses = self.world.with(|world| world.host(self.host).boots);
        Ok(!(u128::from(self.host.0) << 64 | u128::from(losses)))
    }
}
