//! The locks by which a driver learns at once that a client's process has ended.
//!
//! A client that wants this locks a byte of `cnc.dat`, beyond the end of the file, before it sends
//! its first command. The kernel releases the lock with the process, in whichever PID namespace that
//! runs. Aeron's drivers ignore the lock, and a client without one has only its heartbeat.

use std::path::Path;

use taranis_runtime::mem::{ByteLocks, Sharing};

use super::Cnc;

/// The offset of the byte for the client id 0. Nodes use the bytes below for their streams.
const FIRST_BYTE: i64 = 1 << 32;

/// A handle on the clients' locks in one `cnc.dat`.
#[derive(Debug)]
pub(crate) struct Presence(ByteLocks);

impl Presence {
    /// Opens the file at `path`, which is mapped as `cnc`. Returns `None` for a simulated file.
    pub(crate) fn open(cnc: &Cnc, path: &Path) -> Option<Self> {
        let is_real = cnc.to_driver().is_mapped();
        is_real.then(|| ByteLocks::open(path).ok().map(Self))?
    }

    /// Takes a client's lock, which lasts until the returned handle is dropped.
    pub(crate) fn announce(self, client_id: i64) -> Option<Self> {
        let is_locked = self.0.try_lock(byte_of(client_id)?, Sharing::Exclusive);
        is_locked.ok()?.then_some(self)
    }

    /// Returns whether a client holds its lock, or `None` if the kernel cannot tell.
    pub(crate) fn is_present(&self, client_id: i64) -> Option<bool> {
        self.0.is_locked(byte_of(client_id)?).ok()
    }
}

fn byte_of(client_id: i64) -> Option<i64> {
    FIRST_BYTE.checked_add(client_id).filter(|_| client_id >= 0)
}
