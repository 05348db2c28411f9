//! Mappings for a test's client that stands for one in another process.

use std::{io, path::Path};

use crate::mem::{FileRegions, Pages, Region, RegionSource, mappings};

/// Opens a file as another process does, which shares no mapping with this one.
#[derive(Debug)]
pub struct OtherProcess;

impl RegionSource for OtherProcess {
    fn open(&self, path: &Path) -> io::Result<Region> {
        mappings::withdraw(&FileRegions.open(path)?);
        FileRegions.open(path)
    }

    fn create(&self, path: &Path, len: usize, pages: Pages) -> io::Result<Region> {
        FileRegions.create(path, len, pages)
    }

    fn unlink(&self, path: &Path) -> io::Result<()> {
        FileRegions.unlink(path)
    }
}
