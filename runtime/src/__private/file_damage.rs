//! Damage to the files of a simulated host.

use std::{io, path::Path};

use crate::sim::{HostId, Simulation};

/// What a simulated disk does to a place in a file, also while processes have it open.
#[derive(Clone, Copy, Debug)]
pub enum FileDamage<'a> {
    /// Reads return these bytes.
    Bytes(&'a [u8]),
    /// Reads of the page fail with `EIO` until it is written whole.
    Unreadable,
}

impl FileDamage<'_> {
    /// Damages a file at offset `at`.
    ///
    /// # Errors
    /// The error of opening the file.
    pub fn apply(
        self,
        simulation: &mut Simulation,
        host: HostId,
        path: &Path,
        at: u64,
    ) -> io::Result<()> {
        simulation.damage(host, path, at, self)
    }
}
