//! Port allocation for channels that specify port 0. Ports come from a configured range, such as
//! one that a firewall allows (spec 04 §1.6).

use std::{
    collections::{BTreeMap, btree_map::Entry},
    net::SocketAddr,
};

use taranis_runtime::config::Setting;

use crate::driver::{conductor::commands::reply::Refusal, context::DriverSettings};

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

/// The agent that a socket belongs to. Each has a range of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Side {
    Sender,
    Receiver,
}

/// A round-robin port allocator. A port that another process holds fails one command, and is not
/// retried immediately.
#[derive(Debug)]
pub(crate) struct Ports {
    /// For each [`Side`], its range and the port that it was given last.
    ranges: [(PortRange, u16); 2],
    /// The number of this driver's sockets on each port.
    used: BTreeMap<u16, usize>,
}

impl Ports {
    pub(crate) fn new(settings: &DriverSettings) -> Self {
        let ranges = [
            settings.sender_wildcard_port_range,
            settings.receiver_wildcard_port_range,
        ];
        Self {
            ranges: ranges.map(|range| (range, range.high)),
            used: BTreeMap::new(),
        }
    }

    /// Returns the address to bind. If `local` has port 0 and a range is configured, the port is
    /// the next one in the range that this driver does not use.
    pub(super) fn assign(
        &mut self,
        mut local: SocketAddr,
        side: Side,
    ) -> Result<SocketAddr, Refusal> {
        let (PortRange { low, high }, last) = self.ranges[side as usize];
        if local.port() != 0 || high == 0 {
            return Ok(local);
        }
        let mut in_turn = (last..=high).skip(1).chain(low..=last);
        let Some(port) = in_turn.find(|port| !self.used.contains_key(port)) else {
            return Err(Refusal::invalid(format!(
                "no available ports in range {low} {high}"
            )));
        };
        self.ranges[side as usize].1 = port;
        local.set_port(port);
        Ok(local)
    }

    pub(crate) fn on_bound(&mut self, port: u16) {
        *self.used.entry(port).or_default() += 1;
    }

    pub(crate) fn on_closed(&mut self, port: u16) {
        if let Entry::Occupied(mut sockets) = self.used.entry(port) {
            *sockets.get_mut() -= 1;
            if *sockets.get() == 0 {
                sockets.remove();
            }
        }
    }
}
