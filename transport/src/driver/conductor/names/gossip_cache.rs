//! The name cache and neighbour list (`GossipCache`) of the gossip protocol through which drivers
//! resolve each other's names (spec 03 §8.3).
//!
//! This module does no I/O. It consumes resolution entries and produces frames, and the caller
//! passes in the time.

use std::net::{IpAddr, SocketAddr};

use crate::frame::{EntryFault, Resolution, ResolutionEntry, ResolutionWriter};

/// The limits on cached names and neighbours. Any remote host can invent entries, so new ones are
/// ignored once a limit is reached.
const NAMES_MAX: usize = 1024;
const NEIGHBORS_MAX: usize = 128;
/// The maximum name length that Aeron's drivers accept.
const NAME_LENGTH_MAX: usize = 512;
const MS: i64 = 1_000_000;

/// The cached addresses of driver names, and the neighbours that this driver gossips with.
#[derive(Debug)]
pub(crate) struct GossipCache {
    own_name: String,
    own_address: SocketAddr,
    timeout_ns: i64,
    names: Vec<CachedName>,
    neighbors: Vec<Neighbor>,
}

#[derive(Debug)]
struct CachedName {
    name: Box<[u8]>,
    address: SocketAddr,
    last_activity_ns: i64,
}

#[derive(Debug)]
struct Neighbor {
    address: SocketAddr,
    last_activity_ns: i64,
}

impl GossipCache {
    pub(crate) fn new(own_name: String, own_address: SocketAddr, timeout_ns: i64) -> Self {
        Self {
            own_name,
            own_address,
            timeout_ns,
            names: Vec::new(),
            neighbors: Vec::new(),
        }
    }

    /// Sets the address that the socket is bound to, including any port that the OS chose.
    pub(crate) fn set_own_address(&mut self, address: SocketAddr) {
        self.own_address = address;
    }

    pub(crate) fn names(&self) -> usize {
        self.names.len()
    }

    /// Returns the addresses of the neighbours, the most recently added last.
    pub(crate) fn neighbors(&self) -> impl Iterator<Item = SocketAddr> {
        self.neighbors.iter().map(|one| one.address)
    }

    pub(crate) fn is_neighbor(&self, address: SocketAddr) -> bool {
        self.neighbors().any(|known| known == address)
    }

    /// Returns the address of the driver called `name`. As for all names, IPv4 is preferred to
    /// IPv6.
    pub(crate) fn address_of(&self, name: &str) -> Option<IpAddr> {
        if name == self.own_name {
            return Some(self.own_address.ip());
        }
        let of_name = self.names.iter();
        let of_name = of_name.filter(|known| *known.name == *name.as_bytes());
        let addresses = of_name.map(|known| known.address.ip());
        addresses.min_by_key(IpAddr::is_ipv6)
    }

    /// Applies the entries of a resolution frame from another driver.
    pub(crate) fn on_frame(
        &mut self,
        frame: &Resolution<'_>,
        from: SocketAddr,
        now_ns: i64,
    ) -> Result<(), EntryFault> {
        for entry in frame.entries() {
            self.on_entry(&entry?, from, now_ns);
        }
        Ok(())
    }

    fn on_entry(&mut self, entry: &ResolutionEntry<'_>, from: SocketAddr, now_ns: i64) {
        let is_own =
            entry.udp_port == self.own_address.port() && entry.name == self.own_name.as_bytes();
        let mut address = SocketAddr::new(entry.address, entry.udp_port);
        if entry.is_self && entry.address.is_unspecified() {
            address = from;
        }
        let ip = address.ip();
        let is_named = (1..=NAME_LENGTH_MAX).contains(&entry.name.len());
        let is_nowhere = ip.is_unspecified() || ip.is_multicast() || address.port() == 0;
        let last_activity_ns = now_ns - i64::from(entry.age_in_ms.max(0)) * MS;
        if is_own || !is_named || is_nowhere || self.is_over(last_activity_ns, now_ns) {
            return;
        }
        self.learn_name(entry.name, address, last_activity_ns);
        let has_room = self.neighbors.len() < NEIGHBORS_MAX;
        let mut neighbors = self.neighbors.iter_mut();
        match neighbors.find(|one| one.address == address) {
            // Only an entry that the neighbour sent about itself shows that it is alive. Forwarded
            // entries may describe a dead driver.
            Some(known) if entry.is_self => {
                known.last_activity_ns = known.last_activity_ns.max(last_activity_ns)
            }
            Some(_) => {}
            None if has_room => {
                self.neighbors.push(Neighbor {
                    address,
                    last_activity_ns,
                });
            }
            None => {}
        }
    }

    /// Caches an address for `name`. The most recent entry wins, because drivers also forward stale
    /// entries for a driver that has since moved.
    fn learn_name(&mut self, name: &[u8], address: SocketAddr, last_activity_ns: i64) {
        let is_it = |known: &&mut CachedName| {
            *known.name == *name && known.address.is_ipv4() == address.is_ipv4()
        };
        let has_room = self.names.len() < NAMES_MAX;
        match self.names.iter_mut().find(is_it) {
            Some(known) if last_activity_ns >= known.last_activity_ns => {
                (known.address, known.last_activity_ns) = (address, last_activity_ns);
            }
            Some(_) => {}
            None if has_room => self.names.push(CachedName {
                name: name.into(),
                address,
                last_activity_ns,
            }),
            None => {}
        }
    }

    /// Removes the names and neighbours that have timed out, and calls `on_gone` for each removed
    /// neighbour.
    pub(crate) fn expire(&mut self, now_ns: i64, on_gone: impl FnMut(SocketAddr)) {
        let timeout_ns = self.timeout_ns;
        let is_alive = |last_activity_ns: i64| now_ns < last_activity_ns.saturating_add(timeout_ns);
        self.names.retain(|known| is_alive(known.last_activity_ns));
        let gone = self
            .neighbors
            .extract_if(.., |one| !is_alive(one.last_activity_ns));
        gone.map(|one| one.address).for_each(on_gone);
    }

    fn is_over(&self, last_activity_ns: i64, now_ns: i64) -> bool {
        now_ns >= last_activity_ns.saturating_add(self.timeout_ns)
    }

    /// Writes the frame that announces this driver's own name, and returns its length.
    pub(crate) fn write_own(&self, out: &mut [u8]) -> usize {
        let entry = ResolutionEntry {
            is_self: true,
            udp_port: self.own_address.port(),
            age_in_ms: 0,
            address: self.own_address.ip(),
            name: self.own_name.as_bytes(),
        };
        let mut writer = ResolutionWriter::new(out);
        let added = writer.add(&entry);
        added.and_then(|_| writer.finish()).unwrap_or(0)
    }

    /// Encodes all cached names into frames that fit in `buffer`, and passes each frame to `send`.
    pub(crate) fn write_names(&self, buffer: &mut [u8], now_ns: i64, mut send: impl FnMut(&[u8])) {
        let mut left = self.names.iter().peekable();
        while left.peek().is_some() {
            let mut writer = ResolutionWriter::new(buffer);
            while let Some(known) = left.peek() {
                let age_ms = (now_ns - known.last_activity_ns) / MS;
                let entry = ResolutionEntry {
                    is_self: false,
                    udp_port: known.address.port(),
                    age_in_ms: i32::try_from(age_ms).unwrap_or(i32::MAX),
                    address: known.address.ip(),
                    name: &known.name,
                };
                if writer.add(&entry) == Ok(false) {
                    break;
                }
                left.next();
            }
            let Ok(len) = writer.finish() else {
                return;
            };
            send(&buffer[..len]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000 * MS;
    const TIMEOUT: i64 = 10 * SECOND;

    fn at(host: u8) -> SocketAddr {
        ([10, 0, 0, host], 8050).into()
    }

    fn driver(host: u8) -> GossipCache {
        GossipCache::new(format!("driver{host}"), at(host), TIMEOUT)
    }

    /// Delivers the name and the cached entries of the driver `from` to the driver `to`.
    fn gossip_to(from: &GossipCache, to: &mut GossipCache, now_ns: i64) {
        let mut buffer = [0; 1408];
        let len = from.write_own(&mut buffer);
        let mut frames = vec![buffer[..len].to_vec()];
        from.write_names(&mut buffer, now_ns, |frame| frames.push(frame.to_vec()));
        for frame in frames {
            let frame = Resolution::decode(&frame).unwrap();
            to.on_frame(&frame, from.own_address, now_ns).unwrap();
        }
    }

    #[test]
    fn names_spread_between_drivers_and_expire_when_their_owner_is_silent() {
        let [mut one, mut two, mut three] = [1, 2, 3].map(driver);
        gossip_to(&one, &mut two, 0);
        gossip_to(&two, &mut three, SECOND);
        gossip_to(&three, &mut one, SECOND);
        assert_eq!(three.address_of("driver1"), Some(at(1).ip()));
        assert_eq!(one.neighbors().collect::<Vec<_>>(), [at(3), at(2)]);
        assert_eq!(one.address_of("driver1"), Some(at(1).ip()), "its own");

        // The first driver now falls silent. Its name must expire, even though the other two keep
        // forwarding it to each other.
        for now_ns in (2..12).map(|now| now * SECOND) {
            gossip_to(&two, &mut three, now_ns);
            gossip_to(&three, &mut two, now_ns);
            two.expire(now_ns, drop);
            three.expire(now_ns, drop);
        }
        assert_eq!((two.names(), three.names()), (1, 1));
        assert_eq!(three.neighbors().collect::<Vec<_>>(), [at(2)]);
        assert_eq!(three.address_of("driver1"), None);
    }

    #[test]
    fn stale_gossip_does_not_restore_the_old_address_of_a_moved_driver() {
        let [mut one, mut two, mut three] = [1, 2, 3].map(driver);
        gossip_to(&one, &mut two, 0);
        one.set_own_address(at(9));
        gossip_to(&one, &mut three, SECOND);
        gossip_to(&two, &mut three, 2 * SECOND);
        assert_eq!(three.address_of("driver1"), Some(at(9).ip()));
    }

    /// A driver that is bound to the wildcard address is identified by its frame's source address.
    #[test]
    fn a_wildcard_address_is_replaced_by_the_source_address_of_the_frame() {
        let [one, mut two] = [1, 2].map(driver);
        let mut buffer = [0; 1408];
        let wild = GossipCache::new("wild".to_owned(), ([0, 0, 0, 0], 8050).into(), TIMEOUT);
        let len = wild.write_own(&mut buffer);
        let frame = Resolution::decode(&buffer[..len]).unwrap();
        two.on_frame(&frame, one.own_address, 0).unwrap();
        assert_eq!(two.address_of("wild"), Some(at(1).ip()));
        assert!(two.is_neighbor(at(1)));
    }

    #[test]
    fn the_cache_is_bounded_and_all_cached_names_are_gossiped() {
        let mut one = driver(1);
        for name in 0..3_000_u16 {
            let [high, low] = name.to_be_bytes();
            let address = SocketAddr::from(([10, 1, high, low], 8050));
            let other = GossipCache::new(format!("stranger{name}"), address, TIMEOUT);
            gossip_to(&other, &mut one, 0);
        }
        assert_eq!(one.names(), NAMES_MAX);
        assert_eq!(one.neighbors().count(), NEIGHBORS_MAX);
        let mut entries = 0;
        one.write_names(&mut [0; 1408], 0, |frame| {
            entries += Resolution::decode(frame).unwrap().entries().count();
        });
        assert_eq!(entries, NAMES_MAX);
    }
}
