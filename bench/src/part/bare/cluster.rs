//! The floors of a three-node cluster. A message takes six datagrams and three writes, and the
//! leader responds as soon as the first follower has acknowledged it.
//!
//! ```text
//!   client ─► leader ─► both followers, which write ─► leader, which has written ─► client
//! ```

use std::{io, net::UdpSocket, path::Path, thread, time::Duration};

use taranis_runtime::runner::end_waits_on_time;

use super::{
    batches::{self, Writes},
    done,
    file::{Log, beside_snapshots},
    socket_error,
};
use crate::{
    error::BenchError,
    measured::Trips,
    pair::Pair,
    part::{
        command::TimedPlan, ports::free_endpoints, print_line, serve, timed, wait_for_end_of_input,
    },
    stopwatch::Stopwatch,
    wire::{Echoer, Wire},
};

/// The places of the leader and the client in the list of endpoints. The followers lie between.
const LEADER: usize = 0;
const CLIENT: usize = 3;
/// The offset of the byte that holds the place of a datagram's sender.
const SENDER_AT: usize = Log::ENTRY - 1;
const TIMEOUT: Duration = Duration::from_secs(20);
/// The highest rate that single datagrams can sustain.
const RATE_MAX: u64 = 10_000;

type Datagram = [u8; Log::ENTRY];

/// The sockets of one participant: one to receive, and a connected one for each destination.
struct Sockets {
    place: usize,
    inbound: UdpSocket,
    outbound: Vec<UdpSocket>,
}

impl Sockets {
    fn open(place: usize, endpoints: &[String], spins: bool) -> Result<Self, BenchError> {
        if endpoints.len() != CLIENT + 1 || place > CLIENT {
            let refused =
                format!("member {place} of {endpoints:?}: expected one of four endpoints");
            return Err(BenchError::Settings(refused));
        }
        let connect = |endpoint: &String| -> io::Result<_> {
            let socket = UdpSocket::bind("127.0.0.1:0")?;
            socket.connect(endpoint).map(|()| socket)
        };
        let inbound = UdpSocket::bind(&endpoints[place]).map_err(socket_error)?;
        inbound.set_nonblocking(spins).map_err(socket_error)?;
        let outbound: io::Result<_> = endpoints.iter().map(connect).collect();
        Ok(Self {
            place,
            inbound,
            outbound: outbound.map_err(socket_error)?,
        })
    }

    fn send(&self, to: usize, mut datagram: Datagram) -> Result<(), BenchError> {
        datagram[SENDER_AT] = self.place as u8;
        self.outbound[to].send(&datagram).map_err(socket_error)?;
        Ok(())
    }

    fn receive(&self) -> Result<Option<Datagram>, BenchError> {
        let mut datagram = [0; Log::ENTRY];
        let received = done(self.inbound.recv(&mut datagram)).map_err(socket_error)?;
        Ok(received.map(|_| datagram))
    }
}

struct Member {
    sockets: Sockets,
    log: Log,
    /// The number of acknowledgements from each follower. The leader's place counts its responses.
    counts: [u64; CLIENT],
}

impl Member {
    fn new(sockets: Sockets, disk: &Path, syncs: bool) -> Result<Self, BenchError> {
        Ok(Self {
            log: Log::create(&disk.with_extension(sockets.place.to_string()), syncs)?,
            sockets,
            counts: [0; CLIENT],
        })
    }
}

impl Echoer for Member {
    /// Handles one datagram, if one has arrived.
    fn echo(&mut self) -> Result<usize, BenchError> {
        let Some(datagram) = self.sockets.receive()? else {
            return Ok(0);
        };
        match usize::from(datagram[SENDER_AT]) {
            LEADER => {
                self.log.append(&datagram)?;
                self.sockets.send(LEADER, datagram)?;
            }
            CLIENT.. => {
                (LEADER + 1..CLIENT).try_for_each(|to| self.sockets.send(to, datagram))?;
                self.log.append(&datagram)?;
            }
            follower => {
                self.counts[follower] += 1;
                if self.counts[follower] > self.counts[LEADER] {
                    self.counts[LEADER] += 1;
                    self.sockets.send(CLIENT, datagram)?;
                }
            }
        }
        Ok(1)
    }
}

/// The client, and the members that run on its thread.
struct Caller {
    sockets: Sockets,
    members: Vec<Member>,
    /// The indexes of the members that run before each look for a response, in rotation.
    schedule: &'static [&'static [usize]],
    looks: usize,
}

impl Wire for Caller {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        let (mut datagram, length) = ([0; Log::ENTRY], message.len().min(SENDER_AT));
        datagram[..length].copy_from_slice(&message[..length]);
        self.sockets.send(LEADER, datagram).map(|()| true)
    }

    fn receive(&mut self, take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        self.looks += 1;
        for member in self.schedule[self.looks % self.schedule.len()] {
            self.members[*member].echo()?;
        }
        let response = self.sockets.receive()?;
        Ok(response.as_ref().map(|it| &it[..]).map(take).iter().count())
    }
}

/// Creates a client with all three members, which spin.
fn spinning(disk: &Path, schedule: &'static [&'static [usize]]) -> Result<Caller, BenchError> {
    let endpoints = free_endpoints(CLIENT + 1)?;
    let member = |place| Member::new(Sockets::open(place, &endpoints, true)?, disk, false);
    Ok(Caller {
        sockets: Sockets::open(CLIENT, &endpoints, true)?,
        members: (0..CLIENT).map(member).collect::<Result<_, _>>()?,
        schedule,
        looks: 0,
    })
}

/// Measures three members and their client on one thread.
pub(in crate::part) fn on_one_thread(
    pair: &Pair<'_>,
    disk: &Path,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let caller = spinning(disk, &[&[0, 1, 2, 0, 0]])?;
    timed::round_trips_on_one_thread(pair, plan, || Ok(caller))
}

/// Measures a leader on its own core, with the followers and the client on the other.
pub(in crate::part) fn leader_apart(
    pair: &Pair<'_>,
    disk: &Path,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let mut caller = spinning(disk, &[&[0], &[1]])?;
    let leader = caller.members.remove(LEADER);
    timed::round_trips(pair, plan, || Ok(caller), || Ok(leader))
}

fn sleeping(place: usize, endpoints: &str) -> Result<Sockets, BenchError> {
    let endpoints: Vec<_> = endpoints.split(',').map(str::to_owned).collect();
    Sockets::open(place, &endpoints, false)
}

/// Runs a member that sleeps until a datagram arrives, as a process of its own. `endpoints` lists
/// those of the three members and the client.
pub(in crate::part) fn node(
    disk: &Path,
    place: usize,
    endpoints: &str,
    syncs: bool,
) -> Result<(), BenchError> {
    let mut member = Member::new(sleeping(place, endpoints)?, disk, syncs)?;
    // If this thread fails, the client misses its response and reports that.
    let answer = move || while member.echo().is_ok() {};
    (thread::Builder::new().spawn(answer)).map_err(BenchError::system("thread"))?;
    print_line("READY")?;
    wait_for_end_of_input()
}

/// Runs the client of three such members. It sleeps until a message is due or its response arrives.
/// Floods and high rates have members of their own, which [batch](batches) and store in `folder`.
pub(in crate::part) fn bidder(
    endpoints: &str,
    folder: &Path,
    syncs: bool,
) -> Result<(), BenchError> {
    let sockets = sleeping(CLIENT, endpoints)?;
    (sockets.inbound.set_read_timeout(Some(TIMEOUT))).map_err(socket_error)?;
    end_waits_on_time();
    let writes = if syncs {
        Writes::Synced
    } else {
        Writes::Cached
    };
    let in_batches = |plan| batches::measure(&[folder; CLIENT], writes, plan);
    serve(|command| match command.plan.rate {
        _ if command.case == "snapshot" => beside_snapshots(folder, || in_batches(command.plan)),
        Some(..=RATE_MAX) if command.case.is_empty() => round_trips(&sockets, command.plan),
        _ => in_batches(command.plan),
    })
}

fn await_response(sockets: &Sockets) -> Result<(), BenchError> {
    sockets.receive()?.map(drop).ok_or(BenchError::Stalled {
        side: "the bare cluster",
        seconds: TIMEOUT.as_secs(),
    })
}

fn round_trips(sockets: &Sockets, plan: TimedPlan) -> Result<String, BenchError> {
    let (clock, end_ns) = (Stopwatch::new(), plan.warmup_ns + plan.steady_ns);
    let sleep_until = |ns: u64| {
        while let left @ 1.. = ns.saturating_sub(clock.ns()) {
            thread::park_timeout(Duration::from_nanos(left));
        }
    };
    let (mut trips, mut sent) = (Trips::new(), 0);
    for (phase_end_ns, is_steady) in [(plan.warmup_ns, false), (end_ns, true)] {
        if is_steady {
            print_line("STEADY")?;
        }
        while let due_ns = plan.due_ns(sent)
            && due_ns < phase_end_ns
        {
            sleep_until(due_ns);
            sockets.send(LEADER, [0; Log::ENTRY])?;
            await_response(sockets)?;
            if is_steady {
                trips.record(clock.ns() - due_ns);
            }
            sent += 1;
        }
        sleep_until(phase_end_ns);
    }
    Ok(timed::format_latencies(&trips, sent, plan.steady_ns))
}
