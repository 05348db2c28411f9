//! A measurement of this machine's latency floor: the round-trip time that a bid would have if the
//! nodes did nothing but forward datagrams.

#![expect(
    clippy::disallowed_types,
    reason = "the floor is the bare socket, without the product's way to it"
)]

use std::{io, net::UdpSocket, thread, time::Duration};

use hdrhistogram::Histogram;
use taranis_runtime::clock::Now;

/// Times that a datagram goes there and back: client, leader, follower, leader, client are four hops.
const ROUNDS: usize = 2;
/// Between two samples, so that both threads wait in the kernel as those of an idle node do.
const PAUSE: Duration = Duration::from_micros(200);
/// A datagram on the loopback interface that takes longer is lost.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes of a usual bid with its headers.
const LENGTH: usize = 256;

/// Times of four hops between two threads, each of which waits for the other's datagram. Blocks for about half a millisecond a
/// sample.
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

/// With room for whatever a sample may take: what does not fit would count as the longest that does.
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
