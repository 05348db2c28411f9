//! A measurement of this machine's latency floor: the round-trip time that a bid would have if the
//! nodes did nothing but forward datagrams.

#![expect(
    clippy::disallowed_types,
    reason = "the latency floor is measured on plain sockets, without the I/O backend"
)]

use std::{io, net::UdpSocket, thread, time::Duration};

use hdrhistogram::Histogram;
use taranis_runtime::clock::Now;

/// The number of round trips in a sample. A bid takes four hops: from the client to the leader, to
/// a follower, back to the leader and back to the client.
const ROUNDS: usize = 2;
/// The pause between samples, which lets both threads block in the kernel like those of an idle
/// node.
const PAUSE: Duration = Duration::from_micros(200);
/// The time after which a loopback datagram is considered lost.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The length in bytes of a typical bid, including its headers.
const LENGTH: usize = 256;

/// Measures the time of four UDP hops between two threads that block on their sockets. Blocks for
/// about half a millisecond per sample.
pub(super) fn four_hops(samples: usize) -> io::Result<Histogram<u64>> {
    let (near, far) = (
        UdpSocket::bind("127.0.0.1:0")?,
        UdpSocket::bind("127.0.0.1:0")?,
    );
    near.connect(far.local_addr()?)?;
    far.connect(near.local_addr()?)?;
    near.set_read_timeout(Some(TIMEOUT))?;
    far.set_read_timeout(Some(TIMEOUT))?;
    thread::scope(|scope| {
        let echo = scope.spawn(|| {
            let mut bytes = [0; LENGTH];
            (0..samples * ROUNDS).try_for_each(|_| pass_on(&far, &mut bytes))
        });
        let measured = measure(&near, samples);
        let echoed = echo
            .join()
            .unwrap_or_else(|_| Err(io::ErrorKind::Other.into()));
        measured.and_then(|histogram| echoed.map(|()| histogram))
    })
}

fn pass_on(socket: &UdpSocket, bytes: &mut [u8]) -> io::Result<()> {
    let length = socket.recv(bytes)?;
    socket.send(&bytes[..length]).map(|_| ())
}

/// Returns an empty histogram whose range covers the slowest possible sample, so that no value is
/// clamped.
fn empty() -> io::Result<Histogram<u64>> {
    let longest_ns = TIMEOUT.as_nanos() as u64 * ROUNDS as u64;
    Histogram::new_with_bounds(1, longest_ns, 3).map_err(io::Error::other)
}

fn measure(near: &UdpSocket, samples: usize) -> io::Result<Histogram<u64>> {
    let mut times = empty()?;
    let mut bytes = [0; LENGTH];
    for _ in 0..samples {
        thread::park_timeout(PAUSE);
        let began_ns = Now::read().mono_ns;
        for _ in 0..ROUNDS {
            near.send(&bytes)?;
            near.recv(&mut bytes)?;
        }
        let took_ns = Now::read().mono_ns - began_ns;
        times.saturating_record(took_ns.unsigned_abs());
    }
    Ok(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_sample_is_four_hops_long() {
        let times = four_hops(10).unwrap();
        assert_eq!(times.len(), 10);
        assert!(times.min() > 0);
    }

    #[test]
    fn a_slow_hop_is_shown_as_slow_as_it_was() {
        let mut times = empty().unwrap();
        times.saturating_record(1_000_000_000);
        assert!(times.max() >= 1_000_000_000);
    }
}
