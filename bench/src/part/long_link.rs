//! A link with a round trip of 100 ms between two groups of nodes, which needs no privileges.
//!
//! Each group resolves the other's hostname to `RELAY`, and its own to `NODES`. The relay listens on
//! every port of both groups, and delays each datagram and each reply.

#![expect(clippy::disallowed_types, reason = "the link uses raw sockets")]

use std::{
    collections::VecDeque,
    io,
    net::{SocketAddr, UdpSocket},
    thread,
    time::Duration,
};

use super::bare::done;
use crate::stopwatch::Stopwatch;

const NODES: &str = "127.0.0.1";
const RELAY: &str = "127.0.0.2";
const ONE_WAY_NS: u64 = 50_000_000;
/// The interval between polls. It is long, so that the relay takes little from the measured nodes.
const PAUSE: Duration = Duration::from_millis(2);

/// Returns the settings of a driver whose hostname is `own`, and that is far from `other`.
pub(super) fn settings(own: &str, other: &str) -> [String; 3] {
    [
        // Only this table shows that the names are on loopback.
        "encryption.mode=off".to_owned(),
        "driver.name_resolver_supplier=csv_table".to_owned(),
        format!("driver.name_resolver_init_args={own},{NODES},{NODES}|{other},{RELAY},{RELAY}"),
    ]
}

/// The way from one sender to one port.
struct Path {
    /// The index of the socket on which the sender's datagrams arrive.
    entrance: usize,
    sender: SocketAddr,
    /// The index of the socket from which they leave, and on which replies arrive.
    exit: usize,
}

pub(super) struct LongLink {
    /// One entrance for each of `ports`, and then the exits.
    sockets: Vec<UdpSocket>,
    ports: Vec<u16>,
    paths: Vec<Path>,
    /// The datagrams in flight, each with its arrival time, its socket and its destination.
    in_flight: VecDeque<(u64, usize, SocketAddr, Vec<u8>)>,
    buffer: Vec<u8>,
    clock: Stopwatch,
    /// The number of bytes that the link has delivered.
    pub(super) delivered: u64,
}

fn bind(host: &str, port: u16) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((host, port))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

impl LongLink {
    pub(super) fn open(ports: Vec<u16>) -> io::Result<Self> {
        Ok(Self {
            sockets: (ports.iter().map(|port| bind(RELAY, *port))).collect::<Result<_, _>>()?,
            ports,
            paths: Vec::new(),
            in_flight: VecDeque::new(),
            buffer: vec![0; 1 << 16],
            clock: Stopwatch::new(),
            delivered: 0,
        })
    }

    /// Receives what has arrived, delivers what is due, and pauses.
    pub(super) fn relay(&mut self) -> io::Result<()> {
        for at in 0..self.sockets.len() {
            while let Some((length, from)) = done(self.sockets[at].recv_from(&mut self.buffer))? {
                let (socket, to) = match self.paths.iter().find(|path| path.exit == at) {
                    Some(path) => (path.entrance, path.sender),
                    None => (
                        self.exit(at, from)?,
                        ([127, 0, 0, 1], self.ports[at]).into(),
                    ),
                };
                let (arrival_ns, datagram) = (self.clock.ns() + ONE_WAY_NS, &self.buffer[..length]);
                self.in_flight
                    .push_back((arrival_ns, socket, to, datagram.to_vec()));
            }
        }
        while let Some((arrival_ns, socket, to, datagram)) = self.in_flight.front()
            && *arrival_ns <= self.clock.ns()
        {
            self.delivered += self.sockets[*socket].send_to(datagram, to)? as u64;
            self.in_flight.pop_front();
        }
        thread::park_timeout(PAUSE);
        Ok(())
    }

    /// Returns the exit of a sender's path, which is opened for its first datagram.
    fn exit(&mut self, entrance: usize, sender: SocketAddr) -> io::Result<usize> {
        let is_it = |path: &&Path| (path.entrance, path.sender) == (entrance, sender);
        if let Some(path) = self.paths.iter().find(is_it) {
            return Ok(path.exit);
        }
        let exit = self.sockets.len();
        self.sockets.push(bind(RELAY, 0)?);
        self.paths.push(Path {
            entrance,
            sender,
            exit,
        });
        Ok(exit)
    }
}
