//! Asks the kernel for the MTU of a route or an interface. No packet is sent.

use std::{
    io,
    mem::{size_of, zeroed},
    net::{IpAddr, SocketAddr},
    os::fd::AsRawFd as _,
};

use socket2::{Domain, Socket, Type};

use super::interfaces;

/// Returns the MTU of the route to `address`, or the path MTU if the kernel has learned one.
///
/// # Errors
/// Returns the operating system's error, for example if there is no route.
pub fn route_mtu(address: SocketAddr) -> io::Result<u32> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
    socket.connect(&address.into())?;
    let (level, option) = match address {
        SocketAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_MTU),
        SocketAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_MTU),
    };
    let (mut mtu, mut length) = (0_u32, size_of::<u32>() as libc::socklen_t);
    let value = (&raw mut mtu).cast();
    // SAFETY: the socket is open, and `value` is valid for writing `length` bytes.
    if unsafe { libc::getsockopt(socket.as_raw_fd(), level, option, value, &raw mut length) } != 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(mtu)
}

/// Returns the name and the MTU of the interface that has `address`.
///
/// # Errors
/// Returns the operating system's error, or `NotFound` if no interface has the address.
pub fn interface_mtu(address: IpAddr) -> io::Result<(String, u32)> {
    let mut all = interfaces::list()?.into_iter();
    let found = all.find(|it| it.address == address);
    let name = found.ok_or(io::ErrorKind::NotFound)?.name;
    let domain = Domain::for_address(SocketAddr::new(address, 0));
    let socket = Socket::new(domain, Type::DGRAM, None)?;
    // SAFETY: an `ifreq` consists of integers and a raw pointer, for which zero is valid.
    let mut request: libc::ifreq = unsafe { zeroed() };
    for (to, byte) in (request.ifr_name.iter_mut().take(libc::IFNAMSIZ - 1)).zip(name.bytes()) {
        *to = libc::c_char::from_ne_bytes([byte]);
    }
    let command = libc::SIOCGIFMTU as libc::Ioctl;
    // SAFETY: the socket is open, and this command reads and writes one `ifreq`.
    if unsafe { libc::ioctl(socket.as_raw_fd(), command, &raw mut request) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the command has stored this field of the union.
    Ok((name, unsafe { request.ifr_ifru.ifru_mtu }.cast_unsigned()))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn the_route_to_the_loopback_address_has_the_mtu_of_its_interface() {
        let (name, mtu) = interface_mtu(Ipv4Addr::LOCALHOST.into()).unwrap();
        assert_eq!(name, "lo");
        // An IPv4 packet has a 16-bit length.
        let of_route = route_mtu((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        assert_eq!(of_route, mtu.min(65_535));
    }
}
