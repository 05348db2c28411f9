//! Many gaps on a link with a long round trip are repaired together (03 §4.8).
#![expect(
    clippy::disallowed_types,
    reason = "a relay between real drivers needs a real socket"
)]

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{SocketAddr, UdpSocket},
    path::Path,
};

use taranis_runtime::{
    sim::{Delay, Fate, OnWire, Settings},
    testing::{FreshDir, skip::say},
};
use taranis_transport::{
    client::{ExclusivePublication, Subscription},
    counters::SystemCounter,
    frame::{DataHeader, Frame},
    loss_report,
};

use crate::{
    beside_java::java_driver,
    harness::{OurDriver, answer, until},
    loss::{CHANNEL, STREAM},
    world::{DIRECTORY, MS, SECOND, World},
};

const ROUND_TRIP_NS: u64 = 250 * MS;
const GAPS: i64 = 20;
/// A message that fills a datagram of 1 KiB.
const MESSAGE: [u8; 992] = [7; 992];

/// Returns the position of a datagram with data, as its term id and offset.
fn place_of(datagram: &[u8]) -> Option<(i32, i32)> {
    let Ok(Frame::Data(_)) = Frame::decode(datagram) else {
        return None;
    };
    let header = DataHeader::decode(datagram).ok()?;
    (header.frame_length > 0).then_some((header.term_id, header.term_offset))
}

/// A stream from the first driver to all others, over long links.
struct LongLink {
    world: World,
    publication: ExclusivePublication,
    subscriptions: Vec<Subscription>,
}

impl LongLink {
    fn new(channel: &str, receivers: u8, retransmit_delay: &str) -> Self {
        let mut settings = Settings::seeded(70);
        settings.link.delay = Delay::between(ROUND_TRIP_NS / 2, ROUND_TRIP_NS / 2);
        let mut world = World::new(settings, 1 + receivers, |driver| {
            use taranis_runtime::config::Settings as _;
            driver
                .set("retransmit_unicast_delay", retransmit_delay)
                .unwrap();
        });
        let mut subscriptions: Vec<_> = (1..=receivers)
            .map(|driver| world.subscribe(driver.into(), channel, STREAM))
            .collect();
        let publication = world.publish(0, &format!("{channel}|term-length=1m|mtu=1024"), STREAM);
        world.until("all are connected", |_| {
            let are_there = subscriptions.iter_mut().all(|one| one.is_connected());
            (are_there && publication.is_connected()).then_some(())
        });
        Self {
            world,
            publication,
            subscriptions,
        }
    }

    /// Sends messages `pause_ns` apart and loses every second one, `times` times each, until there
    /// are `GAPS` gaps. Returns the time from the last message until all have been read, the NAKs
    /// per receiver, and the retransmissions.
    fn lose_and_repair(&mut self, pause_ns: u64, times: u32) -> (u64, i64, i64) {
        self.world.run_for(SECOND);
        let before = self.counts();
        let mut losses_left = BTreeMap::new();
        let wire = move |on_wire: &mut OnWire<'_>| {
            let Some(place) = place_of(on_wire.bytes) else {
                return Fate::Pass;
            };
            let losses = times * (losses_left.len() as u32 % 2);
            let left = losses_left.entry(place).or_insert(losses);
            if *left == 0 {
                return Fate::Pass;
            }
            *left -= 1;
            Fate::Lose
        };
        self.world.simulation.set_wire(Some(Box::new(wire)));
        let count = 2 * GAPS as usize + 1;
        for _ in 0..count {
            self.publication.offer(&MESSAGE).unwrap();
            self.world.run_for(pause_ns);
        }
        let (begun_ns, mut left) = (
            self.world.simulation.now_ns(),
            count * self.subscriptions.len(),
        );
        self.world.until("all gaps are repaired", |_| {
            for subscription in &mut self.subscriptions {
                left -= subscription.poll(count, |_| {});
            }
            (left == 0).then_some(())
        });
        let took_ns = self.world.simulation.now_ns() - begun_ns;
        self.world.run_for(ROUND_TRIP_NS);
        let after = self.counts();
        let (naks, resent) = (after.0 - before.0, after.1 - before.1);
        say(&format!(
            "{GAPS} gaps repaired in {} ms, with {naks} NAKs per receiver and {resent} \
             retransmissions",
            took_ns / MS
        ));
        (took_ns, naks, resent)
    }

    fn counts(&self) -> (i64, i64) {
        let receivers = 1..=self.subscriptions.len();
        let naks =
            receivers.map(|driver| self.world.counter(driver, SystemCounter::NakMessagesSent));
        (
            naks.sum::<i64>() / self.subscriptions.len() as i64,
            self.world.counter(0, SystemCounter::RetransmitsSent),
        )
    }
}

/// Until the first repair has shown the round-trip time, the first gap is requested as often as on
/// a short link. From then on, a gap takes at most two NAKs.
#[test]
fn twenty_gaps_are_repaired_in_one_round_trip() {
    for retransmit_delay in ["0ns", "5ms"] {
        let mut link = LongLink::new(CHANNEL, 1, retransmit_delay);
        let (took_ns, naks, resent) = link.lose_and_repair(0, 1);
        assert!(took_ns < 2 * ROUND_TRIP_NS, "{took_ns}");
        assert!(
            naks <= GAPS + 110 && resent <= GAPS + 25,
            "{naks} and {resent}"
        );
        for pause_ns in [0, 5 * MS] {
            let (took_ns, naks, resent) = link.lose_and_repair(pause_ns, 1);
            assert!(took_ns < 2 * ROUND_TRIP_NS, "{took_ns}");
            assert!(
                naks <= GAPS + 4 && resent <= GAPS + 4,
                "{naks} and {resent}"
            );
        }
        let names = link.world.simulation.names(link.world.drivers[1].host);
        let report = loss_report::read(&names, Path::new(DIRECTORY)).unwrap();
        let (count, bytes) = (report[0].observation_count, report[0].total_bytes_lost);
        assert_eq!((count, bytes), (3 * GAPS, 3 * GAPS * 1_024));
    }
}

#[test]
fn gaps_whose_retransmissions_are_lost_too_are_repaired_together() {
    let mut link = LongLink::new(CHANNEL, 1, "0ns");
    let (took_ns, ..) = link.lose_and_repair(0, 2);
    assert!(took_ns < 1_400 * MS, "{took_ns}");
}

#[test]
fn ten_receivers_of_a_group_cause_no_storm() {
    let mut link = LongLink::new("aeron:udp?endpoint=224.20.30.39:40456", 10, "0ns");
    for most in [3 * GAPS, 2 * GAPS] {
        let (took_ns, naks, resent) = link.lose_and_repair(0, 1);
        assert!(took_ns < 1_400 * MS, "{took_ns}");
        assert!(naks <= most && resent <= most + GAPS, "{naks} and {resent}");
    }
}

/// A relay loses every second datagram and holds back the NAKs, like a link with a very long round
/// trip. It delivers one NAK for each gap, once all have been requested.
#[test]
fn a_java_sender_repairs_all_gaps_from_one_round_of_naks() {
    let fresh = FreshDir::in_shm("java-long-link");
    let Some(mut java) = java_driver(&fresh) else {
        return;
    };
    let driver = OurDriver::start("java-long-link-ours");
    let mut client = driver.client();
    let channel = "aeron:udp?endpoint=127.0.0.1:0|rcv-wnd=64k";
    let mut subscription = client.add_subscription(channel, STREAM).unwrap();
    let receiver: SocketAddr = until("the channel is active", || {
        subscription
            .local_socket_addresses()
            .first()?
            .to_string()
            .parse()
            .ok()
    });
    let relay = UdpSocket::bind("127.0.0.1:0").unwrap();
    relay.set_nonblocking(true).unwrap();
    let (address, count) = (relay.local_addr().unwrap(), 50);
    java.send(&format!(
        "publish aeron:udp?endpoint={address}|term-length=1m {STREAM} {count} 1"
    ))
    .unwrap();

    let (mut sender, mut buffer, mut read) = (None, [0; 65_536], 0);
    let (mut seen, mut lost, mut held) = (BTreeSet::new(), BTreeSet::new(), BTreeMap::new());
    until("all messages have arrived", || {
        while let Ok((length, from)) = relay.recv_from(&mut buffer) {
            let datagram = &buffer[..length];
            if from != receiver {
                sender = Some(from);
                match place_of(datagram) {
                    Some(place)
                        if seen.insert(place)
                            && seen.len() % 2 == 0
                            && lost.len() < GAPS as usize =>
                    {
                        lost.insert(place);
                    }
                    _ => drop(relay.send_to(datagram, receiver)),
                }
            } else if let Ok(Frame::Nak(nak)) = Frame::decode(datagram)
                && lost.contains(&(nak.term_id, nak.term_offset))
            {
                let is_new = held
                    .insert((nak.term_id, nak.term_offset), datagram.to_vec())
                    .is_none();
                if is_new && held.len() == GAPS as usize {
                    for nak in held.values() {
                        relay.send_to(nak, sender?).unwrap();
                    }
                }
            } else {
                relay.send_to(datagram, sender?).unwrap();
            }
        }
        subscription.poll(usize::MAX, |_| read += 1);
        (read == count).then_some(())
    });
    assert_eq!(held.len(), GAPS as usize);
    assert!(answer(&mut java, "PUBLISHED").starts_with(&format!("{count} ")));
}
