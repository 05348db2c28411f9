//! Selection of free UDP ports on the loopback interface.

use std::{io, sync::atomic::Ordering};

use taranis_runtime::cycle::Rng;

/// The ports to choose from. They lie below the ephemeral range, so a port stays free while its
/// node is down.
const RANGE: std::ops::Range<u16> = 20_000..32_000;
/// The name of the resource, for error messages.
pub const PORTS_NAME: &str = "UDP ports from 20000 to 31999";
const TRIES: usize = 2_000;

/// Returns `count` distinct UDP ports that are currently free on the loopback interface. A process
/// goes through the range from a random start, so it does not choose a port of its own stopped nodes.
///
/// # Errors
/// Fails if too few ports are free.
#[expect(
    clippy::disallowed_types,
    reason = "a supervisor looks for ports before there is any agent"
)]
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    static NEXT: std::sync::LazyLock<std::sync::atomic::AtomicUsize> =
        std::sync::LazyLock::new(|| Rng::new().usize(..RANGE.len()).into());
    // Keep the sockets bound until all ports are found, so that no port is chosen twice.
    let mut held = Vec::new();
    for _ in 0..TRIES {
        if held.len() == count {
            break;
        }
        let port = RANGE.start + (NEXT.fetch_add(1, Ordering::Relaxed) % RANGE.len()) as u16;
        if let Ok(socket) = std::net::UdpSocket::bind(("127.0.0.1", port)) {
            held.push((port, socket));
        }
    }
    if held.len() < count {
        return Err(io::Error::other(format!(
            "only {} of {count} are free",
            held.len()
        )));
    }
    Ok(held.into_iter().map(|(port, _)| port).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_different_and_free() {
        let ports: std::collections::BTreeSet<_> = free_ports(15).unwrap().into_iter().collect();
        assert_eq!(ports.len(), 15);
        assert!(ports.iter().all(|port| RANGE.contains(port)));
        let later: Vec<_> = (0..200).flat_map(|_| free_ports(15).unwrap()).collect();
        assert!(!later.iter().any(|port| ports.contains(port)));
    }
}
