//! The ICMP errors of UDP sockets.
//!
//! The kernel returns such an error from the socket's next send or receive. An unconnected socket
//! gets it only with `IP_RECVERR`, which also keeps a copy in the socket's error queue. That queue
//! must be emptied, because it makes the socket ready and takes room from its receive buffer.

use std::{io, os::fd::RawFd};

use super::datagram::switch_on;

/// The most errors that are removed at once. The kernel reports the next one as a new error.
const DISCARDED_MAX: usize = 64;

/// Makes an unconnected socket get ICMP errors.
pub(crate) fn enable(fd: RawFd, is_ipv6: bool) -> io::Result<()> {
    if is_ipv6 {
        switch_on(fd, libc::SOL_IPV6, libc::IPV6_RECVERR)?;
    }
    // An IPv6 socket uses this option for datagrams to IPv4-mapped addresses.
    switch_on(fd, libc::SOL_IP, libc::IP_RECVERR)
}

/// Empties a socket's error queue if the error of a send or a receive may have a copy there. Returns
/// whether that error is a refusal.
pub(crate) fn take(fd: RawFd, errno: i32) -> bool {
    if matches!(errno, libc::EAGAIN | libc::ENOBUFS | libc::ECANCELED) {
        return false;
    }
    for _ in 0..DISCARDED_MAX {
        // SAFETY: all zeros are a valid msghdr, which has no buffers. It outlives the call.
        let received = unsafe {
            let mut header: libc::msghdr = std::mem::zeroed();
            libc::recvmsg(fd, &raw mut header, libc::MSG_ERRQUEUE | libc::MSG_DONTWAIT)
        };
        if received < 0 {
            break;
        }
    }
    errno == libc::ECONNREFUSED
}
