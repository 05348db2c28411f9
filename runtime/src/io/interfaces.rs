//! Lists the addresses of this machine's network interfaces.

use std::{
    ffi::CStr,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    ptr,
};

/// One address of an interface of this machine that is up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// The interface's name.
    pub name: String,
    /// Its index.
    pub index: u32,
    /// The address.
    pub address: IpAddr,
    /// Bits of its netmask.
    pub prefix_length: u8,
    /// Is it the loopback interface?
    pub is_loopback: bool,
    /// Can it send multicast?
    pub is_multicast: bool,
}

/// The system's list.
///
/// # Soundness
/// It is the system's memory, which is read while this value lives, and given back once.
struct List(*mut libc::ifaddrs);

impl Drop for List {
    fn drop(&mut self) {
        // SAFETY: it comes from `getifaddrs`, and nobody else gives it back.
        unsafe { libc::freeifaddrs(self.0) };
    }
}

/// The addresses of all interfaces that are up, in the order of the system's list.
pub(crate) fn list() -> io::Result<Vec<InterfaceAddress>> {
    let mut first = ptr::null_mut();
    // SAFETY: the pointer is there to be written to.
    if unsafe { libc::getifaddrs(&raw mut first) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let list = List(first);
    let mut found = Vec::new();
    let mut next = list.0;
    // SAFETY: the elements of the list are chained by valid pointers, the last one by none, and live as long as `list`.
    while let Some(one) = unsafe { next.as_ref() } {
        // SAFETY: as above.
        found.extend(unsafe { address_of(one) });
        next = one.ifa_next;
    }
    Ok(found)
}

/// What an element says, if it is an address of an interface that is up.
///
/// # Safety
/// The element is one of a list that `getifaddrs` made, and that was not given back yet.
unsafe fn address_of(one: &libc::ifaddrs) -> Option<InterfaceAddress> {
    let has = |flag: libc::c_int| one.ifa_flags & flag.cast_unsigned() != 0;
    if !has(libc::IFF_UP) {
        return None;
    }
    // SAFETY: both are absent, or addresses as long as their family says, and the name is a string; the caller vouches for it.
    let (address, mask, name) = unsafe {
        (
            ip_of(one.ifa_addr)?,
            ip_of(one.ifa_netmask),
            CStr::from_ptr(one.ifa_name),
        )
    };
    // SAFETY: a string. An interface that has gone meanwhile has index 0, and is left out.
    let index = unsafe { libc::if_nametoindex(name.as_ptr()) };
    (index != 0).then(|| InterfaceAddress {
        name: name.to_string_lossy().into_owned(),
        index,
        address,
        prefix_length: prefix_length(address, mask),
        is_loopback: has(libc::IFF_LOOPBACK),
        is_multicast: has(libc::IFF_MULTICAST),
    })
}

/// The address, if it is one of the internet.
///
/// # Safety
/// There is none, or it is as long as its family says.
unsafe fn ip_of(address: *const libc::sockaddr) -> Option<IpAddr> {
    if address.is_null() {
        return None;
    }
    // SAFETY: each address begins with its family; the one read is of that family. The caller vouches for both.
    unsafe {
        match i32::from((*address).sa_family) {
            libc::AF_INET => {
                let address = address.cast::<libc::sockaddr_in>().read_unaligned();
                let bits = u32::from_be(address.sin_addr.s_addr);
                Some(Ipv4Addr::from_bits(bits).into())
            }
            libc::AF_INET6 => {
                let address = address.cast::<libc::sockaddr_in6>().read_unaligned();
                Some(Ipv6Addr::from(address.sin6_addr.s6_addr).into())
            }
            _ => None,
        }
    }
}

/// Bits of a netmask; an address without one is alone in its subnet.
fn prefix_length(address: IpAddr, mask: Option<IpAddr>) -> u8 {
    let bits = match mask {
        Some(IpAddr::V4(mask)) => mask.to_bits().count_ones(),
        Some(IpAddr::V6(mask)) => mask.to_bits().count_ones(),
        None if address.is_ipv4() => 32,
        None => 128,
    };
    bits as u8
}
