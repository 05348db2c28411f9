//! Creates, configures and binds UDP sockets (spec 03 §6.2).

use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::fd::{AsRawFd, OwnedFd},
};

use socket2::{Domain, Protocol, SockRef, Socket, Type};

use crate::io::{
    open_files,
    socket::{Multicast, SocketOptions, SocketSource, SocketToken},
};

/// Creates a UDP socket with the given options and binds it to `local`.
pub(crate) fn bind(local: SocketAddr, options: &SocketOptions) -> io::Result<SocketToken> {
    let socket = Socket::new(Domain::for_address(local), Type::DGRAM, Some(Protocol::UDP))?;
    open_files::make_room_after(socket.as_raw_fd());
    if options.reuse_address {
        socket.set_reuse_address(true)?;
    }
    if options.send_buffer_bytes > 0 {
        socket.set_send_buffer_size(options.send_buffer_bytes)?;
    }
    if options.receive_buffer_bytes > 0 {
        socket.set_recv_buffer_size(options.receive_buffer_bytes)?;
    }
    if options
        .multicast
        .as_ref()
        .is_some_and(|one| one.join.is_some())
    {
        // Receive only this socket's own group if several groups share a port. Kernels before 4.20
        // lack this option for IPv6, so the socket then receives the other groups too.
        let _ = match local {
            SocketAddr::V4(_) => socket.set_multicast_all_v4(false),
            SocketAddr::V6(_) => socket.set_multicast_all_v6(false),
        };
    }
    socket.bind(&local.into())?;
    if let Some(multicast) = &options.multicast {
        join(&socket, multicast)?;
    }
    if let Some(peer) = options.connect {
        socket.connect(&peer.into())?;
    }
    let local = socket
        .local_addr()?
        .as_socket()
        .ok_or_else(|| io::Error::from_raw_os_error(libc::EAFNOSUPPORT))?;
    let granted = SocketOptions {
        send_buffer_bytes: granted(options.send_buffer_bytes, socket.send_buffer_size()?),
        receive_buffer_bytes: granted(options.receive_buffer_bytes, socket.recv_buffer_size()?),
        ..options.clone()
    };
    let source = SocketSource::Os(OwnedFd::from(socket));
    Ok(SocketToken::new(source, local, granted))
}

/// Returns the granted buffer size. Linux reports twice an explicitly set size, to allow for its
/// bookkeeping, but reports the default size unchanged.
fn granted(requested: usize, reported: usize) -> usize {
    match requested {
        0 => reported,
        _ => reported / 2,
    }
}

fn join(socket: &Socket, multicast: &Multicast) -> io::Result<()> {
    let socket = SockRef::from(socket);
    match multicast.interface {
        IpAddr::V4(interface) => {
            if let Some(IpAddr::V4(group)) = multicast.join {
                socket.join_multicast_v4(&group, &interface)?;
            }
            socket.set_multicast_if_v4(&interface)?;
            if multicast.ttl > 0 {
                socket.set_multicast_ttl_v4(multicast.ttl.into())?;
            }
        }
        IpAddr::V6(_) => {
            if let Some(IpAddr::V6(group)) = multicast.join {
                socket.join_multicast_v6(&group, multicast.interface_index)?;
            }
            socket.set_multicast_if_v6(multicast.interface_index)?;
            if multicast.ttl > 0 {
                socket.set_multicast_hops_v6(multicast.ttl.into())?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use super::*;

    /// Linux doubles only the buffer sizes that were set explicitly.
    #[test]
    #[cfg_attr(miri, ignore = "binds sockets")]
    fn an_unset_buffer_size_is_reported_as_the_default_of_the_kernel() {
        let local = (Ipv4Addr::LOCALHOST, 0).into();
        let unset = bind(local, &SocketOptions::UNICAST).unwrap();
        let SocketSource::Os(fd) = &unset.source else {
            panic!("the system's socket");
        };
        let fd = SockRef::from(fd);
        let defaults = [fd.send_buffer_size(), fd.recv_buffer_size()].map(Result::unwrap);
        let granted = |token: &SocketToken| {
            let granted = token.granted();
            [granted.send_buffer_bytes, granted.receive_buffer_bytes]
        };
        assert_eq!(granted(&unset), defaults);
        let sizes = SocketOptions {
            send_buffer_bytes: 65_536,
            receive_buffer_bytes: 32_768,
            ..SocketOptions::UNICAST
        };
        assert_eq!(granted(&bind(local, &sizes).unwrap()), [65_536, 32_768]);
    }

    #[test]
    #[cfg_attr(miri, ignore = "binds sockets")]
    fn a_socket_takes_a_traffic_class() {
        let v4 = bind((Ipv4Addr::LOCALHOST, 0).into(), &SocketOptions::UNICAST).unwrap();
        // Not every machine has IPv6.
        let v6 = bind((Ipv6Addr::LOCALHOST, 0).into(), &SocketOptions::UNICAST).ok();
        for mut token in v6.into_iter().chain([v4]) {
            token.set_traffic_class(184).unwrap();
            let is_ipv6 = token.local_address().is_ipv6();
            let socket = Socket::from(token.source.into_os());
            assert_eq!(socket.tos_v4().unwrap(), 184);
            assert!(!is_ipv6 || socket.tclass_v6().unwrap() == 184);
        }
    }
}
