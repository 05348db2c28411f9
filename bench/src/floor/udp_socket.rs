//! The baseline for network transports: two UDP sockets on the loopback interface.

#![expect(
    clippy::disallowed_types,
    reason = "the baseline uses raw sockets instead of the Taranis I/O layer"
)]

use std::{io, net::UdpSocket};

use taranis_runtime::mem::Region;

use crate::{
    error::BenchError,
    measured::Flow,
    pair::Pair,
    round_trip::Plan,
    throughput,
    wire::{Echoer, Message, SequenceChecker, Wire},
};

/// The maximum datagram length.
const DATAGRAM_MAX: usize = 65_536;
/// The maximum number of bytes in flight, which is below Linux's smallest default receive buffer.
const WINDOW_BYTES: u64 = 128 << 10;
/// A generous estimate of the receive buffer space that the kernel charges for a small datagram.
const LEAST_CHARGED: usize = 2_048;
/// The maximum number of datagrams in flight.
const WINDOW_MAX: u64 = 64;

/// One end of a pair of connected UDP sockets.
pub(crate) struct UdpWire {
    socket: UdpSocket,
    buffer: Box<[u8]>,
    /// The length of a received datagram that could not be echoed yet.
    unsent: Option<usize>,
}

impl UdpWire {
    /// Creates two sockets that are connected to each other.
    pub(crate) fn pair() -> Result<(Self, Self), BenchError> {
        Self::connect().map_err(BenchError::system("UDP sockets on 127.0.0.1"))
    }

    fn connect() -> io::Result<(Self, Self)> {
        let near = UdpSocket::bind("127.0.0.1:0")?;
        let far = UdpSocket::bind("127.0.0.1:0")?;
        near.connect(far.local_addr()?)?;
        far.connect(near.local_addr()?)?;
        let wire = |socket: UdpSocket| -> io::Result<Self> {
            socket.set_nonblocking(true)?;
            Ok(Self {
                socket,
                buffer: vec![0; DATAGRAM_MAX].into_boxed_slice(),
                unsent: None,
            })
        };
        Ok((wire(near)?, wire(far)?))
    }

    /// Receives a datagram into the buffer and returns its length, or `None` if there is none.
    fn next(&mut self) -> Result<Option<usize>, BenchError> {
        done(self.socket.recv(&mut self.buffer))
    }
}

fn done<T>(result: io::Result<T>) -> Result<Option<T>, BenchError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(BenchError::system("UDP socket")(error)),
    }
}

impl Wire for UdpWire {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        Ok(done(self.socket.send(message))?.is_some())
    }

    fn receive(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        match self.next()? {
            Some(length) => {
                take(&self.buffer[..length]);
                Ok(1)
            }
            None => Ok(0),
        }
    }
}

impl Echoer for UdpWire {
    fn echo(&mut self) -> Result<usize, BenchError> {
        let length = match self.unsent.take() {
            Some(length) => Some(length),
            None => self.next()?,
        };
        let Some(length) = length else {
            return Ok(0);
        };
        if done(self.socket.send(&self.buffer[..length]))?.is_some() {
            return Ok(1);
        }
        self.unsent = Some(length);
        Ok(0)
    }
}

/// Measures one-way datagram throughput. A socket drops datagrams when its buffer is full, so the
/// receiving thread publishes its progress through shared memory and the sender waits for it.
/// Unlike a real network, this baseline therefore has no loss.
pub(crate) fn datagrams(pair: &Pair<'_>, plan: Plan) -> Result<Flow, BenchError> {
    let (mut near, mut far) = UdpWire::pair()?;
    let taken = Region::heap(8)
        .word64(0)
        .expect("a word at 0 lies in 8 bytes");
    let window = (WINDOW_BYTES / plan.size.max(LEAST_CHARGED) as u64).clamp(1, WINDOW_MAX);
    let (mut message, mut order) = (Message::of(plan.size), SequenceChecker::new(plan.size));
    let put = |number: u64| {
        // SYNC floor-datagrams
        let has_room = number - (taken.load_acquire() as u64) < window;
        Ok(has_room && near.send(message.write(number, 0))?)
    };
    let take = |next: &mut u64| {
        let work = far.receive(|datagram| {
            order.take(datagram);
        })?;
        order.check()?;
        if work > 0 {
            *next = order.next;
            taken.store_release(order.next as i64); // SYNC floor-datagrams
        }
        Ok(work)
    };
    throughput::measure(pair, plan, put, take).map(|(flow, _)| flow)
}
