//! Baselines for the comparison that use no Aeron implementation: raw cache lines, raw sockets and
//! wake-ups of sleeping threads.

#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "the baseline uses raw sockets and threads instead of the Taranis runtime"
)]

use std::{io, net::UdpSocket, os::fd::AsFd, thread, time::Duration};

use nix::sys::socket::{SetSockOpt, setsockopt, sockopt};
use taranis_runtime::mem::Region;

use super::{
    command::TimedPlan,
    print_line,
    timed::{self, MessageCount},
};
use crate::{error::BenchError, floor::Ring, measured::Trips, pair::Pair, stopwatch::Stopwatch};

/// The length of a data frame header, which is added to each message to match Aeron's framing.
const HEADER: usize = 32;
/// The maximum length in bytes of one send that the kernel splits into datagrams (GSO).
/// `DATAGRAMS_MAX` limits the number of those datagrams.
const RUN_MAX: usize = 65_507;
const DATAGRAMS_MAX: usize = 64;
const BUFFER: usize = 2 << 20;
/// The maximum number of segmented (GSO) sends in flight. That many fit into the socket's receive
/// buffer despite the kernel's overhead, so none is dropped.
const WINDOW: u64 = 12;
const TIMEOUT: Duration = Duration::from_secs(5);

/// Measures throughput over a ring of cache lines, with at most `window` bytes in flight. Each
/// message includes space for an Aeron header.
pub(super) fn lines(pair: &Pair<'_>, plan: TimedPlan, window: usize) -> Result<String, BenchError> {
    let (ring, framed, mut limit) = (Ring::of(window), plan.longest() + HEADER, 0);
    let put = |number| Ok(ring.put(number, framed, &mut limit));
    let take = |taken: &mut MessageCount| {
        let work = ring.take(&mut taken.next, framed);
        taken.bytes += (work * plan.longest()) as u64;
        Ok(work)
    };
    timed::throughput(pair, plan, put, take)
}

/// Measures raw UDP throughput with datagrams as long as Aeron's. The result excludes header bytes.
pub(super) fn throughput(pair: &Pair<'_>, plan: TimedPlan) -> Result<String, BenchError> {
    let refused = BenchError::system("UDP sockets on 127.0.0.1");
    let segment = plan.longest() + HEADER;
    let (near, far) = sockets(segment).map_err(refused)?;
    let count = (RUN_MAX / segment).clamp(1, DATAGRAMS_MAX);
    let run = vec![7; count * segment];
    let mut buffer = vec![0; RUN_MAX];
    let runs = Region::heap(8)
        .word64(0)
        .expect("a word at 0 lies in 8 bytes");
    let put = |number: u64| {
        // SYNC bench-runs
        let has_room = number - (runs.load_acquire() as u64) < WINDOW;
        Ok(has_room && done(near.send(&run))?.is_some())
    };
    let take = |taken: &mut MessageCount| {
        let Some(length) = done(far.recv(&mut buffer))? else {
            return Ok(0);
        };
        let datagrams = length / segment;
        taken.next += datagrams as u64;
        taken.bytes += (datagrams * (segment - HEADER)) as u64;
        runs.store_release((taken.next / count as u64) as i64); // SYNC bench-runs
        Ok(datagrams)
    };
    timed::throughput(pair, plan, put, take)
}

/// Measures the latency of four hops (two round trips) between two threads with blocking sockets.
pub(super) fn hops(plan: TimedPlan) -> Result<String, BenchError> {
    let failed = BenchError::system("UDP sockets on 127.0.0.1");
    measure_hops(plan).map_err(failed)?
}

fn measure_hops(plan: TimedPlan) -> io::Result<Result<String, BenchError>> {
    let near = UdpSocket::bind("127.0.0.1:0")?;
    let far = UdpSocket::bind("127.0.0.1:0")?;
    near.connect(far.local_addr()?)?;
    far.connect(near.local_addr()?)?;
    // If one thread fails, the timeout makes the other one exit.
    near.set_read_timeout(Some(TIMEOUT))?;
    far.set_read_timeout(Some(TIMEOUT))?;
    let clock = Stopwatch::new();
    thread::scope(|scope| {
        // An empty datagram stops the echo thread.
        let echo = move || -> io::Result<()> {
            let mut buffer = [0; 2_048];
            while let length @ 1.. = far.recv(&mut buffer)? {
                far.send(&buffer[..length])?;
            }
            Ok(())
        };
        let far = thread::Builder::new().spawn_scoped(scope, echo)?;
        let message = vec![7; plan.longest()];
        let (mut buffer, mut trips, mut sent) = ([0; 2_048], Trips::new(), 0);
        let warm_ns = plan.warmup_ns;
        let end_ns = warm_ns + plan.steady_ns;
        let mut printed = Ok(());
        while printed.is_ok() && plan.due_ns(sent) < end_ns {
            let due_ns = plan.due_ns(sent);
            thread::sleep(Duration::from_nanos(due_ns.saturating_sub(clock.ns())));
            let is_steady = due_ns >= warm_ns;
            if is_steady && trips.histogram().is_empty() {
                printed = print_line("STEADY");
            }
            let start_ns = clock.ns();
            for _ in 0..2 {
                near.send(&message)?;
                near.recv(&mut buffer)?;
            }
            if is_steady {
                trips.record(clock.ns() - start_ns);
            }
            sent += 1;
        }
        near.send(&[])?;
        far.join()
            .unwrap_or_else(|_| Err(io::Error::other("the far thread panicked")))?;
        Ok(printed.map(|()| timed::format_latencies(&trips, sent, plan.steady_ns)))
    })
}

fn done<T>(result: io::Result<T>) -> Result<Option<T>, BenchError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(BenchError::system("UDP socket")(error)),
    }
}

/// Creates a sender that segments into `segment`-byte datagrams (GSO) and a receiver that coalesces
/// them (GRO).
fn sockets(segment: usize) -> io::Result<(UdpSocket, UdpSocket)> {
    let near = UdpSocket::bind("127.0.0.1:0")?;
    let far = UdpSocket::bind("127.0.0.1:0")?;
    near.connect(far.local_addr()?)?;
    far.connect(near.local_addr()?)?;
    near.set_nonblocking(true)?;
    far.set_nonblocking(true)?;
    set(&near, sockopt::SndBuf, &BUFFER)?;
    set(&far, sockopt::RcvBuf, &BUFFER)?;
    set(
        &near,
        sockopt::UdpGsoSegment,
        &i32::try_from(segment).unwrap_or(i32::MAX),
    )?;
    set(&far, sockopt::UdpGroSegment, &true)?;
    Ok((near, far))
}

fn set<O: SetSockOpt>(socket: &impl AsFd, option: O, value: &O::Val) -> io::Result<()> {
    Ok(setsockopt(socket, option, value)?)
}
