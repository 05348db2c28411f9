//! Sends or receives one datagram, or one batch of equal-sized datagrams. The plain and `io_uring`
//! backends share the message header (`msghdr`) that is built here.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV6},
    os::fd::RawFd,
    ptr,
};

use socket2::SockAddrStorage;

/// The flags that keep a send from blocking or raising a signal, whatever the socket's state.
pub(crate) const SEND_FLAGS: libc::c_int = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
/// The flags that keep a receive from blocking.
pub(crate) const RECEIVE_FLAGS: libc::c_int = libc::MSG_DONTWAIT;

/// A reusable `msghdr` together with everything that it points to, except the payload. It serves
/// one operation at a time.
///
/// # Soundness
/// The header points into this value, so the pointers that [`Self::outgoing`] and
/// [`Self::incoming`] return are valid only until the value is moved, dropped or prepared again.
pub(crate) struct Message {
    header: libc::msghdr,
    part: libc::iovec,
    control: Control,
    name: SockAddrStorage,
}

/// An aligned buffer for two control messages: a segment length and a timestamp.
#[repr(C, align(8))]
struct Control([u8; 56]);

impl Default for Message {
    fn default() -> Self {
        Self {
            // SAFETY: all zeros are a valid msghdr.
            header: unsafe { std::mem::zeroed() },
            part: libc::iovec {
                iov_base: ptr::null_mut(),
                iov_len: 0,
            },
            control: Control([0; 56]),
            name: SockAddrStorage::zeroed(),
        }
    }
}

impl Message {
    /// Prepares a send of `len` bytes at `bytes`, split into datagrams of length `segment` if that
    /// is set (`UDP_SEGMENT`). Only the kernel reads the bytes, so the code that submits the header
    /// must ensure that they are valid.
    pub(crate) fn outgoing(
        &mut self,
        bytes: *const u8,
        len: usize,
        segment: Option<u16>,
        to: Option<SocketAddr>,
    ) -> *const libc::msghdr {
        self.part.iov_base = bytes.cast_mut().cast();
        self.part.iov_len = len;
        self.header.msg_iov = &raw mut self.part;
        self.header.msg_iovlen = 1;
        match to {
            Some(to) => {
                self.header.msg_namelen = put_address(&mut self.name, to);
                self.header.msg_name = (&raw mut self.name).cast();
            }
            None => {
                self.header.msg_namelen = 0;
                self.header.msg_name = ptr::null_mut();
            }
        }
        match segment {
            Some(segment) => self.put_segment(segment),
            None => {
                self.header.msg_control = ptr::null_mut();
                self.header.msg_controllen = 0;
            }
        }
        &raw const self.header
    }

    /// Prepares a receive into `buffer`.
    pub(crate) fn incoming(&mut self, buffer: &mut [u8]) -> *mut libc::msghdr {
        self.part.iov_base = buffer.as_mut_ptr().cast();
        self.part.iov_len = buffer.len();
        self.header.msg_iov = &raw mut self.part;
        self.header.msg_iovlen = 1;
        self.header.msg_namelen = self.name.size_of();
        self.header.msg_name = (&raw mut self.name).cast();
        self.header.msg_control = (&raw mut self.control).cast();
        self.header.msg_controllen = size_of::<Control>() as _;
        self.header.msg_flags = 0;
        &raw mut self.header
    }

    /// After a receive, returns the sender's address, and the segment length if the kernel
    /// coalesced several datagrams (`UDP_GRO`).
    pub(crate) fn arrived(&mut self) -> io::Result<(SocketAddr, Option<u16>)> {
        let from = get_address(&mut self.name, self.header.msg_namelen)
            .ok_or_else(|| io::Error::from_raw_os_error(libc::EAFNOSUPPORT))?;
        Ok((from, self.joined()))
    }

    /// Takes the address and the control messages of a receive that has stored them elsewhere.
    pub(crate) fn load(&mut self, address: &[u8], control: &[u8]) {
        // SAFETY: the storage is larger than any IP address, and valid for any bytes.
        let name = unsafe { self.name.view_as::<[u8; size_of::<libc::sockaddr_in6>()]>() };
        let address = &address[..address.len().min(name.len())];
        name[..address.len()].copy_from_slice(address);
        self.header.msg_namelen = address.len() as _;
        let control = &control[..control.len().min(size_of::<Control>())];
        self.control.0[..control.len()].copy_from_slice(control);
        self.header.msg_controllen = control.len() as _;
    }

    fn put_segment(&mut self, segment: u16) {
        self.header.msg_control = (&raw mut self.control).cast();
        // SAFETY: pure arithmetic on a constant length.
        self.header.msg_controllen = unsafe { libc::CMSG_SPACE(2) } as _;
        // SAFETY: the control buffer has room for one message with two bytes of data, so the first
        // header and its data exist.
        unsafe {
            let first = libc::CMSG_FIRSTHDR(&raw const self.header);
            (*first).cmsg_level = libc::SOL_UDP;
            (*first).cmsg_type = libc::UDP_SEGMENT;
            (*first).cmsg_len = libc::CMSG_LEN(2) as _;
            libc::CMSG_DATA(first)
                .cast::<u16>()
                .write_unaligned(segment);
        }
    }

    fn joined(&self) -> Option<u16> {
        let value = self.control_data(libc::SOL_UDP, libc::UDP_GRO)?;
        let segment = u16::try_from(i32::from_ne_bytes(*value.first_chunk()?)).ok();
        segment.filter(|segment| *segment > 0)
    }

    /// After a receive, returns the kernel's timestamp in nanoseconds since the epoch, if
    /// timestamps are enabled.
    pub(crate) fn arrived_ns(&self) -> Option<i64> {
        let time = self.control_data(libc::SOL_SOCKET, libc::SCM_TIMESTAMPNS)?;
        let (seconds, nanos) = time.split_first_chunk()?;
        Some(
            i64::from_ne_bytes(*seconds) * 1_000_000_000
                + i64::from_ne_bytes(*nanos.first_chunk()?),
        )
    }

    /// Returns the data of the received control message with the given level and type.
    fn control_data(&self, level: libc::c_int, kind: libc::c_int) -> Option<&[u8]> {
        const HEADER: usize = size_of::<libc::cmsghdr>();
        // These length fields have narrower types in musl.
        let filled: usize = self.header.msg_controllen as _;
        let mut rest = self.control.0.get(..filled)?;
        while rest.len() >= HEADER {
            // SAFETY: `rest` is at least as long as a header, and any bytes are a valid header.
            let header = unsafe { rest.as_ptr().cast::<libc::cmsghdr>().read_unaligned() };
            let length: usize = header.cmsg_len as _;
            let data = rest.get(HEADER..length)?;
            if (header.cmsg_level, header.cmsg_type) == (level, kind) {
                return Some(data);
            }
            rest = rest.get(length.next_multiple_of(size_of::<usize>())..)?;
        }
        None
    }
}

/// Sends without blocking. The arguments are those of [`Message::outgoing`]. A single datagram uses
/// `sendto`, which spares the kernel from copying a header.
///
/// # Safety
/// `bytes` must be valid for reading `len` bytes during the call. Other threads may change them.
pub(crate) unsafe fn send(
    fd: RawFd,
    message: &mut Message,
    bytes: *const u8,
    len: usize,
    segment: Option<u16>,
    to: Option<SocketAddr>,
) -> io::Result<usize> {
    let header = message.outgoing(bytes, len, segment, to);
    // SAFETY: the header points into `message`, which does not move during the call, and to the
    // caller's bytes.
    let sent = unsafe {
        let (name, name_len) = ((*header).msg_name.cast(), (*header).msg_namelen);
        match segment {
            None => libc::sendto(fd, bytes.cast(), len, SEND_FLAGS, name, name_len),
            Some(_) => libc::sendmsg(fd, header, SEND_FLAGS),
        }
    };
    usize::try_from(sent).map_err(|_| {
        let error = io::Error::last_os_error();
        super::errors::take(fd, error.raw_os_error().unwrap_or(libc::EIO));
        error
    })
}

/// Receives into `buffer` without blocking. Returns the length, the sender's address, and the
/// segment length if the kernel coalesced several datagrams.
pub(crate) fn receive(
    fd: RawFd,
    message: &mut Message,
    buffer: &mut [u8],
) -> io::Result<(usize, SocketAddr, Option<u16>)> {
    let header = message.incoming(buffer);
    // SAFETY: the header points into `message` and `buffer`, which both outlive the call.
    let received = unsafe { libc::recvmsg(fd, header, RECEIVE_FLAGS) };
    let len = usize::try_from(received).map_err(|_| io::Error::last_os_error())?;
    let (from, segment) = message.arrived()?;
    Ok((len, from, segment))
}

/// Enables coalesced receives (`UDP_GRO`) if `are_joined` is set, and receive timestamps if
/// `are_timed` is set. An option that the kernel lacks is ignored.
pub(crate) fn prepare_arrivals(fd: RawFd, are_joined: bool, are_timed: bool) {
    if are_joined {
        let _ = switch_on(fd, libc::SOL_UDP, libc::UDP_GRO);
    }
    if are_timed {
        let _ = switch_on(fd, libc::SOL_SOCKET, libc::SO_TIMESTAMPNS);
    }
}

pub(super) fn switch_on(fd: RawFd, level: libc::c_int, option: libc::c_int) -> io::Result<()> {
    let on: libc::c_int = 1;
    // SAFETY: the descriptor is open, and the integer outlives the call.
    let result = unsafe {
        libc::setsockopt(
            fd,
            level,
            option,
            (&raw const on).cast(),
            size_of::<libc::c_int>() as libc::socklen_t,
        )
    };
    match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Returns whether an error of a segmented send means that the device or route does not support it,
/// for example because it lacks checksum offload or a segment exceeds the MTU.
pub(crate) fn refuses_segments(errno: i32) -> bool {
    matches!(
        errno,
        libc::EINVAL | libc::EIO | libc::EMSGSIZE | libc::ENOPROTOOPT
    )
}

fn put_address(name: &mut SockAddrStorage, to: SocketAddr) -> libc::socklen_t {
    match to {
        SocketAddr::V4(to) => {
            // SAFETY: a sockaddr_in is smaller than the storage and valid for any bytes.
            let name = unsafe { name.view_as::<libc::sockaddr_in>() };
            name.sin_family = libc::AF_INET as libc::sa_family_t;
            name.sin_port = to.port().to_be();
            name.sin_addr.s_addr = u32::from_ne_bytes(to.ip().octets());
            name.sin_zero = [0; 8];
            size_of::<libc::sockaddr_in>() as libc::socklen_t
        }
        SocketAddr::V6(to) => {
            // SAFETY: a sockaddr_in6 is smaller than the storage and valid for any bytes.
            let name = unsafe { name.view_as::<libc::sockaddr_in6>() };
            name.sin6_family = libc::AF_INET6 as libc::sa_family_t;
            name.sin6_port = to.port().to_be();
            name.sin6_addr.s6_addr = to.ip().octets();
            name.sin6_flowinfo = to.flowinfo();
            name.sin6_scope_id = to.scope_id();
            size_of::<libc::sockaddr_in6>() as libc::socklen_t
        }
    }
}

fn get_address(name: &mut SockAddrStorage, len: libc::socklen_t) -> Option<SocketAddr> {
    // SAFETY: every kind of address begins with its family, and the storage is valid for any bytes.
    let family = unsafe { name.view_as::<libc::sockaddr>() }.sa_family;
    match i32::from(family) {
        libc::AF_INET if len as usize >= size_of::<libc::sockaddr_in>() => {
            // SAFETY: a sockaddr_in is smaller than the storage and valid for any bytes.
            let name = unsafe { name.view_as::<libc::sockaddr_in>() };
            let ip = Ipv4Addr::from(name.sin_addr.s_addr.to_ne_bytes());
            Some(SocketAddr::from((ip, u16::from_be(name.sin_port))))
        }
        libc::AF_INET6 if len as usize >= size_of::<libc::sockaddr_in6>() => {
            // SAFETY: a sockaddr_in6 is smaller than the storage and valid for any bytes.
            let name = unsafe { name.view_as::<libc::sockaddr_in6>() };
            let (ip, port) = (name.sin6_addr.s6_addr, u16::from_be(name.sin6_port));
            let (flow, scope) = (name.sin6_flowinfo, name.sin6_scope_id);
            Some(SocketAddrV6::new(ip.into(), port, flow, scope).into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_round_trips_through_a_message_header() {
        for text in ["127.0.0.1:40123", "[fe80::1%3]:40456", "[::1]:1"] {
            let to: SocketAddr = text.parse().unwrap();
            let mut message = Message::default();
            message.outgoing(ptr::null(), 0, None, Some(to));
            assert_eq!(message.arrived().unwrap(), (to, None));
        }
    }
}
