//! The entropy and the key files of a simulated process.

use std::{io, path::Path};

use fastrand::Rng;

use super::{host_disk::HostDisk, one_thread::OneThread};
use crate::io::{Disk as _, SecretSource};

/// The `SecretSource` of one run of a simulated process. Simulated files have no permissions.
pub(super) struct ProcessSecrets {
    disk: HostDisk,
    entropy: OneThread<Rng>,
}

impl ProcessSecrets {
    pub(super) fn new(disk: HostDisk, entropy: Rng) -> Self {
        let entropy = OneThread::new(entropy);
        Self { disk, entropy }
    }
}

impl SecretSource for ProcessSecrets {
    fn fill_random(&self, into: &mut [u8]) -> io::Result<()> {
        self.entropy.with(|entropy| entropy.fill(into));
        Ok(())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.disk.read(path)
    }

    fn read_private(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.disk.read(path)
    }
}
