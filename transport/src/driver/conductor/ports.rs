//! Port allocation for channels that specify port 0. Ports come from a configured range, such as
//! one that a firewall allows (spec 04 §1.6).

use std::{cell::Cell, net::SocketAddr};

use taranis_runtime::config::Setting;

use super::{core::ConductorTables, reply::Refusal};

/// An inclusive range of ports, written as `20700 20799`. With `0 0`, the OS chooses the port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PortRange {
    low: u16,
    high: u16,
}

impl PortRange {
    /// Creates a range. Returns `None` unless both ports are 0, or `0 < low <= high`.
    pub fn new(low: u16, high: u16) -> Option<Self> {
        (low <= high && (low > 0 || high == 0)).then_some(Self { low, high })
    }
}

impl Setting for PortRange {
    fn parse(text: &str) -> Option<Self> {
        let (low, high) = text.trim().split_once(char::is_whitespace)?;
        Self::new(u16::parse(low)?, u16::parse(high)?)
    }

    fn show(&self) -> String {
        format!("{} {}", self.low, self.high)
    }
}

/// A round-robin port allocator. A port that another process holds fails one command, and is not
/// retried immediately.
#[derive(Debug)]
pub(crate) struct Ports {
    range: PortRange,
    last: Cell<u16>,
}

impl Ports {
    pub(crate) fn new(range: PortRange) -> Self {
        let last = Cell::new(range.high);
        Self { range, last }
    }
}

impl ConductorTables {
    /// Returns the address to bind. If `local` has port 0 and a range is configured, the port is
    /// the next one in the range that this driver does not use.
    pub(super) fn with_port(
        &self,
        mut local: SocketAddr,
        ports: &Ports,
    ) -> Result<SocketAddr, Refusal> {
        let PortRange { low, high } = ports.range;
        if local.port() != 0 || high == 0 {
            return Ok(local);
        }
        let receiving = self
            .receive_endpoints
            .values()
            .flat_map(|one| &one.destinations);
        let sending = self.send_endpoints.values().map(|one| one.port);
        let used: Vec<u16> = receiving.map(|one| one.port).chain(sending).collect();
        let last = ports.last.get();
        let mut in_turn = (last..=high).skip(1).chain(low..=last);
        let Some(port) = in_turn.find(|port| !used.contains(port)) else {
            return Err(Refusal::invalid(format!(
                "no available ports in range {low} {high}"
            )));
        };
        ports.last.set(port);
        local.set_port(port);
        Ok(local)
    }
}
