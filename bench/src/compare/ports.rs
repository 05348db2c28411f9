//! Finds free ports for the processes of a comparison.

use std::io;

use taranis_runtime::cycle::Rng;

use crate::error::BenchError;

/// The ports to choose from. They are below the ephemeral range, so that the kernel does not assign
/// one while its server is not running.
const RANGE: std::ops::Range<u16> = 20_000..32_000;
const TRIES: usize = 2_000;

/// Returns `count` distinct UDP ports that are currently free on the loopback interface.
#[expect(
    clippy::disallowed_types,
    reason = "ports are probed before any driver exists"
)]
pub(super) fn free_ports(count: usize) -> Result<Vec<u16>, BenchError> {
    let mut rng = Rng::new();
    // Keep the sockets bound until all ports are found, so that no port is chosen twice.
    let held: Vec<_> = (0..TRIES)
        .filter_map(|_| {
            let port = rng.u16(RANGE);
            let socket = std::net::UdpSocket::bind(("127.0.0.1", port)).ok()?;
            Some((port, socket))
        })
        .take(count)
        .collect();
    if held.len() < count {
        let cause = io::Error::from(io::ErrorKind::AddrInUse);
        return Err(BenchError::system("UDP ports from 20000 to 31999")(cause));
    }
    Ok(held.into_iter().map(|(port, _)| port).collect())
}
