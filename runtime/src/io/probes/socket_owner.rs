//! Asks the kernel which user owns a UDP socket of this machine (`sock_diag(7)`).

use std::{
    io::{self, Read as _},
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use socket2::{Domain, Protocol, Socket, Type};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// The length of an `nlmsghdr` with an `inet_diag_req_v2`.
const REQUEST_LENGTH: usize = 72;
/// The offsets of the type in an `nlmsghdr`, and of the user id in the `inet_diag_msg` behind it.
const TYPE_AT: usize = 4;
const UID_AT: usize = 80;

/// A netlink socket for such questions. The kernel answers during the call, so nothing waits.
#[derive(Debug)]
pub struct SocketOwners(Socket);

impl SocketOwners {
    /// Opens the netlink socket.
    ///
    /// # Errors
    /// Fails if netlink is refused, or if the kernel lacks `CONFIG_INET_UDP_DIAG`.
    pub fn open() -> io::Result<Self> {
        let protocol = Protocol::from(libc::NETLINK_SOCK_DIAG);
        let domain = Domain::from(libc::AF_NETLINK);
        let owners = Self(Socket::new(
            domain,
            Type::DGRAM.nonblocking(),
            Some(protocol),
        )?);
        // A kernel without the option answers as if there were no socket.
        let probe = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
        probe.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)).into())?;
        let port = probe.local_addr()?.as_socket().map_or(0, |it| it.port());
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        match owners.of(address, address) {
            Some(_) => Ok(owners),
            None => Err(io::Error::other("the kernel lacks the module udp_diag")),
        }
    }

    /// Returns the user whose socket would receive a datagram from `local` to `peer`, if there is one.
    pub fn of(&self, peer: SocketAddr, local: SocketAddr) -> Option<u32> {
        self.0.send(&request(peer, local)).ok()?;
        let mut answer = [0; 256];
        let length = (&self.0).read(&mut answer).ok()?;
        let uid = answer[..length].get(UID_AT..)?.first_chunk()?;
        let is_found = answer[TYPE_AT..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
        is_found.then(|| u32::from_ne_bytes(*uid))
    }
}

fn request(peer: SocketAddr, local: SocketAddr) -> [u8; REQUEST_LENGTH] {
    let to = peer.ip().to_canonical();
    let from = Some(local.ip().to_canonical());
    let from = from.filter(|it| !it.is_unspecified() && it.is_ipv4() == to.is_ipv4());
    let family = if to.is_ipv4() {
        libc::AF_INET
    } else {
        libc::AF_INET6
    };
    let mut bytes = [0; REQUEST_LENGTH];
    let mut put = |at: usize, field: &[u8]| bytes[at..at + field.len()].copy_from_slice(field);
    put(0, &(REQUEST_LENGTH as u32).to_ne_bytes());
    put(TYPE_AT, &SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    put(6, &(libc::NLM_F_REQUEST as u16).to_ne_bytes());
    put(16, &[family as u8, libc::IPPROTO_UDP as u8]);
    // For UDP, the source and the destination are those of a datagram to the socket.
    put(24, &local.port().to_be_bytes());
    put(26, &peer.port().to_be_bytes());
    for (at, ip) in [(28, from.unwrap_or(to)), (44, to)] {
        match ip {
            IpAddr::V4(ip) => put(at, &ip.octets()),
            IpAddr::V6(ip) => put(at, &ip.octets()),
        }
    }
    // This is `INET_DIAG_NOCOOKIE`.
    put(64, &[u8::MAX; 8]);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bound(address: &str) -> Option<(Socket, SocketAddr)> {
        let address: SocketAddr = address.parse().unwrap();
        let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None).ok()?;
        socket.bind(&address.into()).ok()?;
        let bound = socket.local_addr().unwrap().as_socket()?;
        Some((socket, bound))
    }

    #[test]
    #[cfg_attr(miri, ignore = "asks the system")]
    fn a_socket_has_its_owner_whether_it_is_connected_or_not_and_none_once_it_is_closed() {
        // SAFETY: no memory is passed.
        let (owners, user) = (SocketOwners::open().unwrap(), unsafe { libc::geteuid() });
        for address in ["127.0.0.1:0", "127.0.0.2:0", "[::1]:0"] {
            let Some(((_own, local), (socket, peer))) = bound(address).zip(bound(address)) else {
                assert!(address.starts_with('['), "only IPv6 may be missing");
                continue;
            };
            assert_eq!(owners.of(peer, local), Some(user));
            socket.connect(&local.into()).unwrap();
            assert_eq!(owners.of(peer, local), Some(user));
            drop(socket);
            assert_eq!(owners.of(peer, local), None);
        }
    }
}
