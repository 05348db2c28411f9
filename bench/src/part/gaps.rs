//! The time that a burst needs over a long link that loses every 20th datagram once.

#![expect(
    clippy::disallowed_types,
    reason = "the link and the floor use raw sockets instead of the Taranis I/O layer"
)]

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    net::{SocketAddr, UdpSocket},
    thread,
    time::Duration,
};

use nix::sys::socket::{setsockopt, sockopt};

use super::{
    bare::{done, socket_error},
    command::{Command, TimedPlan},
    ports::{free_endpoints, with_endpoint},
    print_line,
    site::Site,
    timed::{MessageCount, with_third_thread},
};
use crate::{
    aeron_wire::taken,
    error::{BenchError, STALL_TIMEOUT, check_stall},
    rig::Rig,
    stopwatch::Stopwatch,
    wire::{HEADER, Message, read},
};

/// The number of messages in the burst.
const MESSAGES: u64 = 400;
/// The link loses the middle one of every so many messages.
const LOST_EVERY: u64 = 20;
const ONE_WAY_NS: u64 = 125_000_000;
/// Datagrams up to this length are not messages of the burst.
const CONTROL_MAX: usize = 1_000;
const DATAGRAM_MAX: usize = 2_048;
const BUFFER: usize = 4 << 20;
const PAUSE: Duration = Duration::from_micros(200);
/// The silence after which the floor's receiver asks for what is missing.
const SILENCE_NS: u64 = 2_000_000;

/// A relay that delays all datagrams between one sender and `receiver`, and loses some.
struct Link {
    socket: UdpSocket,
    receiver: SocketAddr,
    sender: Option<SocketAddr>,
    /// The datagrams in flight, with their arrival times and destinations.
    in_flight: VecDeque<(u64, SocketAddr, Vec<u8>)>,
    lost: BTreeSet<u64>,
    clock: Stopwatch,
}

fn socket() -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    socket.set_nonblocking(true)?;
    setsockopt(&socket, sockopt::RcvBuf, &BUFFER)?;
    Ok(socket)
}

impl Link {
    /// Runs `burst` with the address of a link to `receiver`, and formats the time that it returns.
    fn measure(
        receiver: SocketAddr,
        burst: impl FnOnce(SocketAddr) -> Result<u64, BenchError>,
    ) -> Result<String, BenchError> {
        let mut link = Self {
            socket: socket().map_err(socket_error)?,
            receiver,
            sender: None,
            in_flight: VecDeque::new(),
            lost: BTreeSet::new(),
            clock: Stopwatch::new(),
        };
        let address = link.socket.local_addr().map_err(socket_error)?;
        let ns = with_third_thread(|| link.relay().map_err(socket_error), || burst(address))?;
        let (lost, planned) = (link.lost.len() as u64, MESSAGES / LOST_EVERY);
        if lost != planned {
            let failure = format!("the link lost {lost} messages instead of {planned}");
            return Err(BenchError::Failed(failure));
        }
        Ok(format!(
            "messages={MESSAGES} elapsed_ns={ns} total={MESSAGES} trips={ns}:1"
        ))
    }

    fn relay(&mut self) -> io::Result<usize> {
        let mut buffer = [0; DATAGRAM_MAX];
        while let Some((length, from)) = done(self.socket.recv_from(&mut buffer))? {
            let to = if from == self.receiver {
                self.sender
            } else {
                self.sender = Some(from);
                Some(self.receiver)
            };
            let is_lost = number_of(&buffer[..length]).is_some_and(|number| {
                number % LOST_EVERY == LOST_EVERY / 2 && self.lost.insert(number)
            });
            if let Some(to) = to.filter(|_| !is_lost) {
                let arrival_ns = self.clock.ns() + ONE_WAY_NS;
                self.in_flight
                    .push_back((arrival_ns, to, buffer[..length].to_vec()));
            }
        }
        while let Some((arrival_ns, to, datagram)) = self.in_flight.front()
            && *arrival_ns <= self.clock.ns()
        {
            self.socket.send_to(datagram, to)?;
            self.in_flight.pop_front();
        }
        thread::park_timeout(PAUSE);
        Ok(1)
    }
}

/// Returns the sequence number of the message in a datagram of the burst.
fn number_of(datagram: &[u8]) -> Option<u64> {
    let message = datagram.get(HEADER..)?;
    let (number, _) = read(message).filter(|_| datagram.len() > CONTROL_MAX)?;
    Some(number)
}

/// Ends the warm-up, and returns the time until `is_complete` says that the burst has arrived.
fn time_burst(
    mut is_complete: impl FnMut(u64) -> Result<bool, BenchError>,
) -> Result<u64, BenchError> {
    print_line("STEADY")?;
    let clock = Stopwatch::new();
    while !is_complete(clock.ns())? {
        check_stall("the burst", clock.ns(), STALL_TIMEOUT)?;
        thread::park_timeout(PAUSE);
    }
    Ok(clock.ns())
}

/// Measures the time from the first offer to the last message, through the driver of `site`.
pub(super) fn through_driver(site: &Site, command: &Command) -> Result<String, BenchError> {
    let endpoint = free_endpoints(1)?.concat();
    let receiver = endpoint.parse().map_err(io::Error::other);
    Link::measure(receiver.map_err(socket_error)?, |link| {
        let mut rig = Rig::attach(
            &site.aeron_dir,
            with_endpoint(&command.channel, &endpoint),
            command.stream,
            Stopwatch::new(),
        )?;
        let to_link = with_endpoint(&command.channel, &link.to_string());
        let (mut publication, mut subscription) = rig.one_way_via(&to_link)?;
        let clock = Stopwatch::new();
        while clock.ns() < command.plan.warmup_ns {
            thread::park_timeout(PAUSE);
        }
        let mut message = Message::of(command.plan.longest());
        let (mut sent, mut received) = (0, MessageCount::default());
        time_burst(|_| {
            while sent < MESSAGES && taken(publication.offer(message.write(sent, 0)))? {
                sent += 1;
            }
            let mut is_ordered = true;
            subscription.poll(MESSAGES as usize, |fragment| {
                is_ordered &= received.take(fragment.payload);
            });
            received.check(is_ordered)?;
            Ok(received.next == MESSAGES)
        })
    })
}

/// Measures the same burst between two raw sockets. The receiver asks for all gaps in one datagram.
pub(super) fn on_bare_sockets(plan: TimedPlan) -> Result<String, BenchError> {
    let sender = socket().map_err(socket_error)?;
    let receiver = socket().map_err(socket_error)?;
    Link::measure(receiver.local_addr().map_err(socket_error)?, |link| {
        let mut missing: BTreeSet<_> = (0..MESSAGES as u16).collect();
        let mut requested: Vec<_> = missing.iter().copied().collect();
        let mut datagram = vec![7; HEADER + plan.longest()];
        let (mut buffer, mut request_ns) = ([0; DATAGRAM_MAX], 2 * ONE_WAY_NS);
        let mut step = |now_ns: u64| -> io::Result<bool> {
            if let Some(length) = done(sender.recv(&mut buffer))? {
                let numbers = buffer[..length].as_chunks().0.iter();
                requested.extend(numbers.copied().map(u16::from_le_bytes));
            }
            for number in requested.drain(..) {
                datagram[HEADER..][..8].copy_from_slice(&u64::from(number).to_le_bytes());
                sender.send_to(&datagram, link)?;
            }
            while let Some(length) = done(receiver.recv(&mut buffer))? {
                if let Some(number) = number_of(&buffer[..length]) {
                    missing.remove(&(number as u16));
                }
                request_ns = now_ns + SILENCE_NS;
            }
            if now_ns >= request_ns {
                let request: Vec<_> = missing.iter().flat_map(|it| it.to_le_bytes()).collect();
                receiver.send_to(&request, link)?;
                request_ns = now_ns + 4 * ONE_WAY_NS;
            }
            Ok(missing.is_empty())
        };
        time_burst(|now_ns| step(now_ns).map_err(socket_error))
    })
}
