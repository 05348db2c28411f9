//! The sizes of socket buffers that the kernel allows.

use std::io;

use socket2::{Domain, Socket, Type};

/// Returns the receive buffer and the send buffer that a socket gets if it requests `wanted` bytes.
/// Before Linux 6.11, a network namespace does not show these limits in `/proc`.
///
/// # Errors
/// The operating system's error if it creates no socket.
pub fn granted_buffers(wanted: u64) -> io::Result<(u64, u64)> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    socket.set_recv_buffer_size(wanted as usize)?;
    socket.set_send_buffer_size(wanted as usize)?;
    // Linux reports twice the size, to allow for its own overhead.
    let granted = |reported: usize| wanted.min(reported as u64 / 2);
    Ok((
        granted(socket.recv_buffer_size()?),
        granted(socket.send_buffer_size()?),
    ))
}
