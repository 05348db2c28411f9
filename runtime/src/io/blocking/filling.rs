//! Populates a large shared-memory file in chunks, so that other blocking operations can run in
//! between.

use std::{io, path::PathBuf};

use super::{BlockingOp, unlink};
use crate::mem::{FileRegions, Pages, Region, RegionSource};

/// Bytes that get their pages at once: about a millisecond's work.
pub(super) const PIECE: usize = 1 << 20;

/// An object that has its name and length, and some of its pages.
#[derive(Debug)]
pub(super) struct Filling {
    path: PathBuf,
    region: Region,
    filled: usize,
}

impl Filling {
    /// Begins a chore, if it is such a one. What can't be begun (Linux before 5.14 fills no pieces) is left to be done, or to fail, at
    /// one stroke.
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
        filling.go_on().is_ok().then_some(filling)
    }

    pub(super) fn left(&self) -> usize {
        self.region.len() - self.filled
    }

    /// One piece more; the region, once it is whole.
    pub(super) fn go_on(&mut self) -> io::Result<Option<Region>> {
        let len = self.left().min(PIECE);
        self.region.populate(self.filled, len).inspect_err(|_| {
            // The first error is the one to report.
            let _ = unlink(&self.path);
        })?;
        self.filled += len;
        Ok((self.left() == 0).then(|| self.region.clone()))
    }
}
