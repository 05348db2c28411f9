//! Free ports on the loopback interface, and the member list of a cluster that uses them.

use std::cell::Cell;

use taranis_cluster::program::ports::{PORTS_NAME, free_ports};
use taranis_runtime::testing;

use crate::error::BenchError;

/// The number of ports per member: ingress, consensus, log, catch-up and archive.
const PORTS_PER_MEMBER: usize = 5;
/// The number of ports that a thread reserves against other processes. A reservation lasts until
/// the process exits, so a very long comparison goes on with ports that are merely free.
const RESERVED_MAX: usize = 1_000;

thread_local! {
    static HANDED_OUT: Cell<usize> = const { Cell::new(0) };
}

/// Returns `count` free endpoints of the form `127.0.0.1:PORT`.
pub(crate) fn free_endpoints(count: usize) -> Result<Vec<String>, BenchError> {
    HANDED_OUT.set(HANDED_OUT.get() + count);
    let ports = if HANDED_OUT.get() <= RESERVED_MAX {
        testing::free_ports(count)
    } else {
        free_ports(count).map_err(BenchError::system(PORTS_NAME))?
    };
    Ok(ports.iter().map(|it| format!("127.0.0.1:{it}")).collect())
}

/// Returns `channel` with `endpoint` in place of its wildcard endpoint.
pub(super) fn with_endpoint(channel: &str, endpoint: &str) -> String {
    channel.replacen("127.0.0.1:0", endpoint, 1)
}

/// The endpoints of a cluster on this machine.
pub(crate) struct ClusterEndpoints {
    /// The member list, in Aeron's format.
    pub(crate) members: String,
    /// Each member's ingress endpoint, as `id=host:port`.
    pub(crate) ingress: Vec<String>,
}

impl ClusterEndpoints {
    pub(crate) fn of(count: usize) -> Result<Self, BenchError> {
        let (mut members, mut ingress) = (Vec::new(), Vec::new());
        let endpoints = free_endpoints(count * PORTS_PER_MEMBER)?;
        for (member, endpoints) in endpoints.chunks(PORTS_PER_MEMBER).enumerate() {
            members.push(format!("{member},{}", endpoints.join(",")));
            ingress.push(format!("{member}={}", endpoints[0]));
        }
        let members = members.join("|");
        Ok(Self { members, ingress })
    }
}
