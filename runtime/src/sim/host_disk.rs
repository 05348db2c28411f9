//! The blocking interfaces to a simulated host's durable files (`Disk`) and to its shared memory
//! (`RegionSource`). Their calls take no virtual time.

use std::{io, ops::Range, path::Path};

use super::{
    HostId,
    disk::{Inode, Moment, SimFile, Tree},
    world::World,
};
use crate::{
    io::{Disk, Entry, IoFailure, Opening},
    mem::{Pages, Region, RegionSource},
};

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

    pub(super) fn with<R>(
        &self,
        use_it: impl FnOnce(&mut Tree) -> Result<R, IoFailure>,
    ) -> io::Result<R> {
        let done = self
            .world
            .with(|world| use_it(&mut world.host_mut(self.host).tree));
        done.map_err(io::Error::from)
    }

    fn moment(&self) -> Moment {
        self.world
            .with(|world| world.host(self.host).tree.moment(world.now_ns))
    }

    pub(super) fn file(&self, path: &Path) -> io::Result<SimFile> {
        self.with(|tree| tree.file(path))
    }
}

impl Disk for HostDisk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        Ok(self.file(path)?.with(|inode| {
            let bytes = inode.bytes();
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
        self.file(path)?.with(Inode::sync);
        Ok(())
    }

    fn rename(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        self.with(|tree| tree.rename(from, to))
    }

    fn remove(&mut self, path: &Path) -> io::Result<()> {
        self.with(|tree| tree.remove(path))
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

/// Shared-memory files are heap blocks. They outlive the process that created them, as in
/// `/dev/shm`.
impl RegionSource for HostDisk {
    fn open(&self, path: &Path) -> io::Result<Region> {
        self.with(|tree| tree.open_shared(path))
    }

    fn create(&self, path: &Path, len: usize, _pages: Pages) -> io::Result<Region> {
        let created = self
            .world
            .with(|world| world.create_shared(self.host, path, len));
        created.map_err(io::Error::from)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        self.with(|tree| tree.unlink(path))
    }
}
