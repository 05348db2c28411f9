//! The cookies with which an initiator proves that it receives at its address. A responder keeps
//! no state for them (spec 03 §11.6).

use std::net::{IpAddr, SocketAddr};

use crate::driver::encryption::{SECOND, primitives::authenticate, wire::Secret};

/// A cookie is valid in the period in which it is made, and in the next.
const PERIOD_NS: i64 = 4 * SECOND;

/// The source of an agent's cookies.
pub(crate) struct Cookies(Secret);

impl Cookies {
    pub(crate) fn new(secret: Secret) -> Self {
        Self(secret)
    }

    /// Returns the cookie for an address. It is never 0, which stands for no cookie.
    pub(super) fn make(&self, source: SocketAddr, now_ns: i64) -> u32 {
        let ip = match source.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        let (period, port) = (now_ns.div_euclid(PERIOD_NS), source.port());
        let parts = [&period.to_le_bytes()[..], &ip.octets(), &port.to_le_bytes()];
        u32::from_le_bytes(authenticate(&self.0, &parts)).max(1)
    }

    pub(super) fn is_valid(&self, cookie: u32, source: SocketAddr, now_ns: i64) -> bool {
        let times = [now_ns, now_ns - PERIOD_NS];
        cookie != 0 && times.into_iter().any(|ns| self.make(source, ns) == cookie)
    }
}

#[cfg(all(test, feature = "encryption"))]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_holds_for_one_address_one_agent_and_a_limited_time() {
        let [cookies, others] = [1, 2].map(|byte| Cookies::new([byte; 32].into()));
        let at = |host, port| SocketAddr::from(([10, 0, 0, host], port));
        let cookie = cookies.make(at(1, 1), PERIOD_NS - 1);
        assert!(cookies.is_valid(cookie, at(1, 1), 2 * PERIOD_NS - 1));
        assert!(!cookies.is_valid(cookie, at(1, 1), 2 * PERIOD_NS));
        assert!(!cookies.is_valid(cookie, at(1, 2), 0) && !cookies.is_valid(cookie, at(2, 1), 0));
        assert!(!others.is_valid(cookie, at(1, 1), 0));
    }
}
