//! Selection of free UDP ports on the loopback interface.

use std::io;

use taranis_runtime::testing::ports::reserve_ports;

/// The name of the resource, for error messages.
pub const PORTS_NAME: &str = "UDP ports from 20000 to 31999";

/// Returns `count` distinct UDP ports that are free. They lie below the ephemeral range, and no other
/// process of Taranis chooses them while this one runs, so a port stays free while its node is down.
///
/// # Errors
/// Fails if too few ports are free.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    match reserve_ports(count) {
        ports if ports.len() == count => Ok(ports),
        ports => Err(io::Error::other(format!(
            "only {} of {count} are free",
            ports.len()
        ))),
    }
}
