//! Socket types: a token that moves a bound socket between agents, the handle that its owner uses,
//! and the socket options.

use std::{
    fmt, io,
    net::{IpAddr, SocketAddr},
    os::fd::{AsRawFd as _, OwnedFd},
};

use socket2::SockRef;

use super::plain::errors;
use crate::sim::SocketHandle;

/// A bound UDP socket that no agent owns yet. `BlockingOp::Bind` creates it, and `NetOut::adopt`
/// takes it over.
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct SocketToken {
    pub(crate) source: SocketSource,
    pub(crate) local: SocketAddr,
    pub(crate) options: SocketOptions,
    pub(crate) times_arrivals: bool,
    pub(crate) is_offloaded: bool,
    pub(crate) reports_refusals: bool,
}

pub(crate) enum SocketSource {
    Os(OwnedFd),
    Simulated(SocketHandle),
}

impl SocketSource {
    /// Returns the descriptor, for a real backend.
    ///
    /// # Panics
    /// Panics if the socket is simulated.
    pub(crate) fn into_os(self) -> OwnedFd {
        match self {
            Self::Os(fd) => fd,
            Self::Simulated(_) => panic!("a real backend cannot adopt a simulated socket"),
        }
    }
}

impl SocketToken {
    /// Wraps a socket that has just been bound, with the options that it was granted.
    pub(crate) const fn new(
        source: SocketSource,
        local: SocketAddr,
        options: SocketOptions,
    ) -> Self {
        Self {
            source,
            local,
            options,
            times_arrivals: false,
            is_offloaded: true,
            reports_refusals: false,
        }
    }

    /// Enables kernel receive timestamps (`SO_TIMESTAMPNS`) once the socket is adopted. The agent
    /// reads them with [`timed_runs`](super::completions::timed_runs).
    pub fn time_arrivals(&mut self) {
        self.times_arrivals = true;
    }

    /// Sets whether the kernel segments and coalesces the socket's datagrams (`UDP_SEGMENT`,
    /// `UDP_GRO`), which is the default. Otherwise each datagram is sent and received separately.
    #[must_use]
    pub fn offloaded(mut self, is_offloaded: bool) -> Self {
        self.is_offloaded = is_offloaded;
        self
    }

    /// Sets the traffic class of the datagrams that the socket sends (`IP_TOS`, `IPV6_TCLASS`).
    /// This does not block. The simulated network has no traffic classes.
    ///
    /// # Errors
    /// Returns the operating system's error if it rejects the socket option.
    pub fn set_traffic_class(&mut self, class: u8) -> Result<(), IoFailure> {
        let SocketSource::Os(fd) = &self.source else {
            return Ok(());
        };
        let socket = SockRef::from(fd);
        if self.local.is_ipv6() {
            socket.set_tclass_v6(class.into())?;
        }
        // An IPv6 socket uses this option for datagrams to IPv4-mapped addresses.
        Ok(socket.set_tos_v4(class.into())?)
    }

    /// Sets how long a receive call polls the network card's queue when the socket is empty
    /// (`SO_BUSY_POLL`). This does not block. The simulated network has no such queue.
    ///
    /// # Errors
    /// Returns the operating system's error if it rejects the socket option.
    pub(crate) fn set_busy_poll(&self, micros: u32) -> io::Result<()> {
        match &self.source {
            SocketSource::Os(fd) => SockRef::from(fd).set_busy_poll(micros),
            SocketSource::Simulated(_) => Ok(()),
        }
    }

    /// Makes a socket that receives report refusals to [`refused_sockets`](super::completions::refused_sockets), also if it is not connected.
    /// A send may fail with `ECONNREFUSED` instead.
    ///
    /// # Errors
    /// Returns the operating system's error if it rejects the socket option.
    pub fn report_refusals(&mut self) -> Result<(), IoFailure> {
        if let (SocketSource::Os(fd), None) = (&self.source, self.options.connect) {
            errors::enable(fd.as_raw_fd(), self.local.is_ipv6())?;
        }
        self.reports_refusals = true;
        Ok(())
    }

    /// Returns the bound address, including the port that the system chose for port 0.
    pub fn local_address(&self) -> SocketAddr {
        self.local
    }

    /// Returns the socket's [`SocketOptions`], with the buffer sizes that the system granted.
    pub fn granted(&self) -> &SocketOptions {
        &self.options
    }
}

impl fmt::Debug for SocketToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SocketToken({})", self.local)
    }
}

/// The options for creating a UDP socket (spec 03 §6.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SocketOptions {
    /// `SO_SNDBUF` in bytes, or 0 for the system default. In a `SocketToken`, it is the granted
    /// size.
    pub send_buffer_bytes: usize,
    /// `SO_RCVBUF` in bytes, or 0 for the system default. In a `SocketToken`, it is the granted
    /// size.
    pub receive_buffer_bytes: usize,
    /// Whether to set `SO_REUSEADDR`, as multicast receivers do.
    pub reuse_address: bool,
    /// The multicast group to join, and the interface to join and send on.
    pub multicast: Option<Multicast>,
    /// The peer to connect to. Sends then need no address, and ICMP errors are reported.
    pub connect: Option<SocketAddr>,
}

impl SocketOptions {
    /// A plain unicast socket with the system's buffer sizes.
    pub const UNICAST: Self = Self {
        send_buffer_bytes: 0,
        receive_buffer_bytes: 0,
        reuse_address: false,
        multicast: None,
        connect: None,
    };
}

/// The multicast options of a socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Multicast {
    /// The group to join, or `None` for a socket that only sends.
    pub join: Option<IpAddr>,
    /// The address of the interface.
    pub interface: IpAddr,
    /// The index of the interface, used for IPv6.
    pub interface_index: u32,
    /// The time to live of sent datagrams, or 0 for the system default.
    pub ttl: u8,
}

/// A handle to an adopted socket. It is valid only for the adopting agent, until that agent
/// releases it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Socket {
    pub(crate) slot: u16,
    pub(crate) generation: u16,
}

/// Whether the backend receives on a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    /// Received datagrams go to the agent's completion queue.
    Receive,
    /// The socket only sends.
    SendOnly,
}

/// An operating system error, small enough to copy on the data path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", io::Error::from_raw_os_error(*errno))]
pub struct IoFailure {
    /// The system's error number.
    pub errno: i32,
}

impl IoFailure {
    /// Returns the standard library's error kind for this error number.
    pub fn kind(self) -> io::ErrorKind {
        io::Error::from_raw_os_error(self.errno).kind()
    }

    /// Whether the operation may simply be tried again (`EAGAIN`).
    pub fn is_would_block(self) -> bool {
        self.errno == libc::EAGAIN
    }
}

impl From<io::Error> for IoFailure {
    fn from(error: io::Error) -> Self {
        let explained =
            || Some(crate::io::permissions::file_refusals::Explained::within(&error)?.errno);
        Self {
            errno: error.raw_os_error().or_else(explained).unwrap_or(libc::EIO),
        }
    }
}

impl From<IoFailure> for io::Error {
    fn from(failure: IoFailure) -> Self {
        Self::from_raw_os_error(failure.errno)
    }
}
