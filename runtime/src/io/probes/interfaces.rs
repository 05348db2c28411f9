//! Lists the addresses of this machine's network interfaces.

use std::{
    ffi::CStr,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    ptr,
};

/// An address of a local network interface that is up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterfaceAddress {
    /// The interface's name.
    pub name: String,
    /// The interface's index.
    pub index: u32,
    /// The address.
    pub address: IpAddr,
    /// The prefix length of the address's netmask.
    pub prefix_length: u8,
    /// Whether this is the loopback interface.
    pub is_loopback: bool,
    /// Whether the interface supports multicast.
    pub is_multicast: bool,
}

/// The list that `getifaddrs` returns.
///
/// # Soundness
/// The C library allocates the list. It is read only while this value lives, and freed once, on
/// drop.
struct List(*mut libc::ifaddrs);

impl Drop for List {
    fn drop(&mut self) {
        // SAFETY: the pointer comes from `getifaddrs`, and only this value frees it.
        unsafe { libc::freeifaddrs(self.0) };
    }
}

/// Returns the addresses of all interfaces that are up, in the system's order.
///
/// # Errors
/// Returns the operating system's error.
pub fn list() -> io::Result<Vec<InterfaceAddress>> {
    let mut first = ptr::null_mut();
    // SAFETY: `first` is valid for writing.
    if unsafe { libc::getifaddrs(&raw mut first) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let list = List(first);
    let mut found = Vec::new();
    let mut next = list.0;
    // SAFETY: each `ifa_next` is valid or null, and the elements live as long as `list`.
    while let Some(one) = unsafe { next.as_ref() } {
        // SAFETY: the element belongs to `list`, which has not been freed.
        found.extend(unsafe { address_of(one) });
        next = one.ifa_next;
    }
    Ok(found)
}

/// Converts a list element, if it holds an IP address of an interface that is up.
///
/// # Safety
/// The element must belong to a list from `getifaddrs` that has not been freed.
unsafe fn address_of(one: &libc::ifaddrs) -> Option<InterfaceAddress> {
    let has = |flag: libc::c_int| one.ifa_flags & flag.cast_unsigned() != 0;
    if !has(libc::IFF_UP) {
        return None;
    }
    // SAFETY: the caller guarantees a valid element, so both addresses are null or as long as their
    // family requires, and the name is a C string.
    let (address, mask, name) = unsafe {
        (
            ip_of(one.ifa_addr)?,
            ip_of(one.ifa_netmask),
            CStr::from_ptr(one.ifa_name),
        )
    };
    // SAFETY: `name` is a C string. An interface that has since disappeared has index 0 and is
    // skipped.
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

/// Returns the address if it is an IPv4 or IPv6 address.
///
/// # Safety
/// `address` must be null, or point to an address that is as long as its family requires.
unsafe fn ip_of(address: *const libc::sockaddr) -> Option<IpAddr> {
    if address.is_null() {
        return None;
    }
    // SAFETY: every address begins with its family, and the caller guarantees that it is as long as
    // that family's type.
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

/// Returns the prefix length of a netmask. An address without a netmask gets the full length.
fn prefix_length(address: IpAddr, mask: Option<IpAddr>) -> u8 {
    let bits = match mask {
        Some(IpAddr::V4(mask)) => mask.to_bits().count_ones(),
        Some(IpAddr::V6(mask)) => mask.to_bits().count_ones(),
        None if address.is_ipv4() => 32,
        None => 128,
    };
    bits as u8
}
