//! Reserves free UDP ports for test processes that must be configured with a port in advance.

#![expect(unsafe_code, reason = "a lock on one byte of a file")]
#![expect(
    clippy::disallowed_types,
    reason = "threads and processes of tests share the ports"
)]

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::fd::AsRawFd as _,
    sync::{Mutex, PoisonError},
};

use crate::cycle::Rng;

/// The ports to choose from. They are below the kernel's ephemeral range, so they stay free while
/// unbound.
const RANGE: std::ops::Range<u16> = 20_000..32_000;

/// The file on which ports are reserved with byte locks. Every process may open it for writing, and
/// it needs no clean-up.
const LOCKED: &str = "/dev/zero";

/// Returns `count` distinct UDP ports that are unused on every address. They stay reserved until
/// this process exits, so a test may bind one late or close it for a while.
///
/// Ports are looked up in `/proc` instead of probed. A probe socket could outlive its `close`,
/// because a child that another thread is spawning holds a copy until it calls `exec`.
///
/// # Panics
/// If there are not enough free ports.
pub fn free_ports(count: usize) -> Vec<u16> {
    let found = reserve_ports(count);
    assert_eq!(found.len(), count, "free ports in {RANGE:?}");
    found
}

/// Like [`free_ports`], but returns fewer ports if there are not enough.
pub fn reserve_ports(count: usize) -> Vec<u16> {
    static RESERVATIONS: Mutex<Option<PortReservations>> = Mutex::new(None);
    let mut given = RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner);
    let mut ports: Vec<u16> = RANGE.collect();
    Rng::new().shuffle(&mut ports);
    given
        .get_or_insert_with(PortReservations::new)
        .take(ports, count)
}

/// The ports reserved by this process. Each is a lock on the byte of `LOCKED` at that offset.
struct PortReservations {
    ports: BTreeSet<u16>,
    locks: Option<File>,
}

impl PortReservations {
    fn new() -> Self {
        Self {
            ports: BTreeSet::new(),
            locks: File::options().write(true).open(LOCKED).ok(),
        }
    }

    fn take(&mut self, of: Vec<u16>, count: usize) -> Vec<u16> {
        let used = used_ports();
        let is_free = |port: &u16| !used.contains(port) && self.ports.insert(*port);
        let is_locked = |port: &u16| self.locks.as_ref().is_none_or(|file| lock(file, *port));
        let free = of.into_iter().filter(is_free).filter(is_locked);
        free.take(count).collect()
    }
}

/// Tries to reserve a port. Returns `false` only if another process has reserved it.
fn lock(file: &File, port: u16) -> bool {
    let byte = libc::flock {
        l_type: libc::F_WRLCK as i16,
        l_whence: libc::SEEK_SET as i16,
        l_start: port.into(),
        l_len: 1,
        l_pid: 0,
    };
    // SAFETY: the file is open, and the call only reads the `flock` structure.
    let locked = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const byte) };
    locked == 0 || io::Error::last_os_error().kind() != io::ErrorKind::WouldBlock
}

/// Returns the bound UDP ports, parsed from kernel lines such as `12: 0100007F:4E20 00000000:0000
/// 07 …`.
fn used_ports() -> BTreeSet<u16> {
    let mut ports = BTreeSet::new();
    for table in ["udp", "udp6"] {
        // Without IPv6 there is no such table.
        let sockets = fs::read_to_string(format!("/proc/thread-self/net/{table}"));
        ports.extend(sockets.unwrap_or_default().lines().filter_map(local_port));
    }
    ports
}

fn local_port(socket: &str) -> Option<u16> {
    let (_, port) = socket.split_whitespace().nth(1)?.rsplit_once(':')?;
    u16::from_str_radix(port, 16).ok()
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, net::UdpSocket};

    use super::{PortReservations, free_ports, used_ports};

    #[test]
    fn a_port_that_is_not_bound_yet_is_given_to_nobody_else() {
        let ports = [free_ports(400), free_ports(400)].concat();
        assert_eq!(BTreeSet::from_iter(&ports).len(), ports.len());
        let mut of_another_process = PortReservations::new();
        assert_eq!(of_another_process.take(ports, 1), []);
    }

    #[test]
    fn a_port_is_in_use_at_whatever_address() {
        for address in ["127.0.0.1:0", "0.0.0.0:0", "127.0.0.77:0"] {
            let socket = UdpSocket::bind(address).unwrap();
            let port = socket.local_addr().unwrap().port();
            assert!(used_ports().contains(&port), "{address}");
        }
    }
}
