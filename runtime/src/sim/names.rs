//! The shared-memory files of a simulated host, which are heap blocks looked up by path.

use std::{io, path::Path};

use super::{HostId, world::World};
use crate::mem::{Pages, Region, RegionSource};

/// The shared-memory files of one host. They outlive the process that created them, as in
/// `/dev/shm`.
pub(super) struct HostRegions {
    world: World,
    host: HostId,
}

impl HostRegions {
    pub(super) fn new(world: World, host: HostId) -> Self {
        Self { world, host }
    }
}

impl RegionSource for HostRegions {
    fn open(&self, path: &Path) -> io::Result<Region> {
        let opened = self
            .world
            .with(|world| world.host(self.host).tree.open_shared(path));
        opened.map_err(io::Error::from)
    }

    fn create(&self, path: &Path, len: usize, _pages: Pages) -> io::Result<Region> {
        let created = self
            .world
            .with(|world| world.create_shared(self.host, path, len));
        created.map_err(io::Error::from)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        let unlinked = self
            .world
            .with(|world| world.host_mut(self.host).tree.unlink(path));
        unlinked.map_err(io::Error::from)
    }
}
