//! Populates a large shared-memory file in chunks, so that other blocking operations can run in
//! between.

use std::{io, path::PathBuf};

use super::{BlockingOp, unlink};
use crate::mem::{FileRegions, Pages, Region, RegionSource};

/// The number of bytes populated in one step, which takes about a millisecond.
pub(super) const PIECE: usize = 1 << 20;

/// A shared-memory file that has been created at its full length and is partly populated.
#[derive(Debug)]
pub(super) struct PartialRegion {
    path: PathBuf,
    region: Region,
    filled: usize,
}

impl PartialRegion {
    /// Starts the operation if it creates a large, populated file, and returns `None` otherwise. It
    /// also returns `None` on an error, for example because Linux before 5.14 cannot populate a
    /// range. The caller then performs the operation in one step.
    pub(super) fn begin(blocking_op: &BlockingOp) -> Option<Self> {
        let BlockingOp::CreateShared { path, len, pages } = blocking_op else {
            return None;
        };
        if *pages == Pages::Sparse || *len <= PIECE {
            return None;
        }
        let mut filling = Self {
            region: FileRegions.create(path, *len, Pages::Sparse).ok()?,
            path: path.clone(),
            filled: 0,
        };
        filling.populate_next().is_ok().then_some(filling)
    }

    pub(super) fn left(&self) -> usize {
        self.region.len() - self.filled
    }

    /// Populates one more chunk, and returns the region once it is complete.
    pub(super) fn populate_next(&mut self) -> io::Result<Option<Region>> {
        let len = self.left().min(PIECE);
        self.region.populate(self.filled, len).inspect_err(|_| {
            // Remove the partly populated file. A failure to do so must not hide the original
            // error.
            let _ = unlink(&self.path);
        })?;
        self.filled += len;
        Ok((self.left() == 0).then(|| self.region.clone()))
    }
}
