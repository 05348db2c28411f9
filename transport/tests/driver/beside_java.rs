//! Interoperability tests with our driver and a Java driver at the two ends of a UDP stream (spec
//! 03), including over a lossy path and over two paths.

use std::net::Ipv4Addr;

use taranis_runtime::testing::{FreshDir, free_ports, peer::Peer};
use taranis_transport::{client::Client, counters::SystemCounter};

use crate::{
    harness::{OurDriver, TIMEOUT, answer, until},
    multicast::group_of_this_machine,
    relay::Relay,
    responses::naming,
    rows::{InteropRun, SEED},
};

const PEER: &str = "java-driver";
const UDP: &str = "aeron:udp?endpoint=127.0.0.1:0|term-length=1m";
/// A multi-destination channel in manual control mode. The tests add two destinations, so each
/// datagram travels over two paths.
const MANUAL: &str = "aeron:udp?control-mode=manual|term-length=1m";
const DESTINATION: &str = "aeron:udp?endpoint=127.0.0.1:0";

/// Starts a Java driver in its own directory, with a Java client attached.
pub(crate) fn java_driver(fresh: &FreshDir) -> Option<Peer> {
    let dir = fresh.join("driver");
    let mut peer = Peer::java("tests/peers/DriverPeer.java", &[dir.to_str().unwrap()])?;
    peer.ready(TIMEOUT).unwrap();
    Some(peer)
}

/// The number of messages in runs over a path that loses 10% of its datagrams. The number is small
/// because each loss costs at least a round trip.
const LOSSY_MESSAGES: u32 = 2_000;
const LOST_OF_HUNDRED: u32 = 10;

#[test]
fn our_driver_sends_and_a_java_driver_receives_every_byte() {
    let row = InteropRun::begin(u32::MAX);
    if let Some((bytes, _)) = we_send("java-receives", &row, UDP, None) {
        row.end(PEER, "our-driver-to-java-driver", "udp", bytes);
    }
}

#[test]
fn a_java_driver_sends_and_our_driver_receives_every_byte() {
    let row = InteropRun::begin(u32::MAX);
    if let Some((bytes, _)) = java_sends("java-sends", &row, UDP, None) {
        row.end(PEER, "java-driver-to-our-driver", "udp", bytes);
    }
}

#[test]
fn our_driver_retransmits_every_lost_byte_to_a_java_driver() {
    let row = InteropRun::begin(LOSSY_MESSAGES);
    if let Some((bytes, counts)) = we_send("java-asks-again", &row, UDP, Some(LOST_OF_HUNDRED)) {
        assert!(counts[0] > 0, "nothing was sent again");
        row.end(PEER, "our-driver-to-java-driver-lossy", "udp", bytes);
    }
}

#[test]
fn our_driver_recovers_every_lost_byte_from_a_java_driver_with_naks() {
    let row = InteropRun::begin(LOSSY_MESSAGES);
    if let Some((bytes, counts)) = java_sends("ours-asks-again", &row, UDP, Some(LOST_OF_HUNDRED)) {
        assert!(counts[1] > 0, "nothing was asked for");
        row.end(PEER, "java-driver-to-our-driver-lossy", "udp", bytes);
    }
}

/// Multicast from our driver to a Java driver (03 §6.2, §6.3).
#[test]
fn a_java_driver_receives_what_our_driver_sends_to_a_group() {
    let Some(channel) = group_of_this_machine(Ipv4Addr::new(224, 20, 30, 39).into()) else {
        return;
    };
    let row = InteropRun::begin(u32::MAX);
    if let Some((bytes, _)) = we_send("java-in-a-group", &row, &channel, None) {
        row.end(PEER, "our-driver-to-java-driver-group", "udp", bytes);
    }
}

/// Multicast from a Java driver to our driver (03 §6.2, §6.3).
#[test]
#[ignore = "long"]
fn our_driver_receives_what_a_java_driver_sends_to_a_group() {
    let Some(channel) = group_of_this_machine(Ipv4Addr::new(224, 20, 30, 41).into()) else {
        return;
    };
    let row = InteropRun::begin(u32::MAX);
    if let Some((bytes, _)) = java_sends("ours-in-a-group", &row, &channel, None) {
        row.end(PEER, "java-driver-to-our-driver-group", "udp", bytes);
    }
}

/// A multi-destination publication on our driver, read on a Java driver (03 §2.11, §4.12).
#[test]
fn our_driver_sends_to_two_destinations_and_a_java_driver_receives_each_message_once() {
    let row = InteropRun::begin(10_000);
    let fresh = FreshDir::in_shm("java-receives-two");
    let Some(mut java) = java_driver(&fresh) else {
        return;
    };
    let driver = OurDriver::start("java-receives-two-ours");
    let mut client = driver.client();
    let count = row.count;
    java.send(&format!(
        "subscribe {MANUAL} 1001 {count} {SEED} {DESTINATION},{DESTINATION}"
    ))
    .unwrap();
    let destinations = answer(&mut java, "SUBSCRIBED");
    let mut publication = client.add_exclusive_publication(MANUAL, 1001).unwrap();
    for destination in destinations.split(',') {
        let added = publication.async_add_destination(destination).unwrap();
        client.wait(added).unwrap();
    }
    let bytes = row.send(|message| publication.offer(message));
    assert_eq!(answer(&mut java, "RECEIVED"), format!("{count} {bytes}"));
    row.end(PEER, "our-driver-to-java-driver-two-ways", "udp", bytes);
}

/// A multi-destination publication on a Java driver, read on our driver (03 §2.11, §4.12).
#[test]
fn a_java_driver_sends_to_two_destinations_and_our_driver_receives_each_message_once() {
    let row = InteropRun::begin(10_000);
    let fresh = FreshDir::in_shm("java-sends-two");
    let Some(mut java) = java_driver(&fresh) else {
        return;
    };
    let driver = OurDriver::start("java-sends-two-ours");
    let mut client = driver.client();
    let mut subscription = client.add_subscription(MANUAL, 1001).unwrap();
    for _ in 0..2 {
        let added = subscription.async_add_destination(DESTINATION).unwrap();
        client.wait(added).unwrap();
    }
    let destinations = subscription.local_socket_addresses().into_iter();
    let destinations: Vec<_> = destinations
        .map(|at| format!("aeron:udp?endpoint={at}"))
        .collect();
    assert_eq!(destinations.len(), 2);
    let (count, destinations) = (row.count, destinations.join(","));
    java.send(&format!(
        "publish {MANUAL} 1001 {count} {SEED} {destinations}"
    ))
    .unwrap();
    let bytes = row.read(&mut subscription);
    assert_eq!(subscription.images().len(), 1);
    assert_eq!(answer(&mut java, "PUBLISHED"), format!("{count} {bytes}"));
    row.end(PEER, "java-driver-to-our-driver-two-ways", "udp", bytes);
}

/// Response channels work with either driver as the server (03 §4.14).
#[test]
fn each_driver_answers_the_other_over_a_response_channel() {
    let row = InteropRun::begin(500);
    let fresh = FreshDir::in_shm("java-responds");
    let Some(mut java) = java_driver(&fresh) else {
        return;
    };
    let driver = OurDriver::start("java-responds-ours");
    let mut client = driver.client();
    let (count, ports) = (row.count, free_ports(4));
    let channels = |at: usize| {
        let (there, back) = (ports[at], ports[at + 1]);
        (
            format!("aeron:udp?endpoint=127.0.0.1:{there}"),
            format!("aeron:udp?control-mode=response|control=127.0.0.1:{back}"),
        )
    };

    let (there, back) = channels(0);
    java.send(&format!("respond {back} 1001 {count} {SEED} {there}"))
        .unwrap();
    let mut responses = client.add_subscription(&back, 1001).unwrap();
    let there = naming(&there, responses.registration_id());
    let _requests = client.add_exclusive_publication(&there, 1001).unwrap();
    let bytes = row.read(&mut responses);
    assert_eq!(answer(&mut java, "PUBLISHED"), format!("{count} {bytes}"));

    let (there, back) = channels(2);
    java.send(&format!("request {back} 1001 {count} {SEED} {there}"))
        .unwrap();
    answer(&mut java, "SUBSCRIBED");
    let mut requests = client.add_subscription(&there, 1001).unwrap();
    let image = until("requests have an image", || {
        Some(requests.images().first()?.info().correlation_id())
    });
    let mut responses = client
        .add_exclusive_publication(&naming(&back, image), 1001)
        .unwrap();
    row.send(|message| responses.offer(message));
    assert_eq!(answer(&mut java, "RECEIVED"), format!("{count} {bytes}"));
    row.end(PEER, "responses-both-ways", "udp", bytes);
}

/// Starts a lossy relay to the endpoint of `channel`, if loss is requested. Returns the channel to
/// publish on, and the relay.
pub(crate) fn over(channel: &str, lost_of_hundred: Option<u32>) -> (String, Option<Relay>) {
    let Some(lost) = lost_of_hundred else {
        return (channel.to_owned(), None);
    };
    let endpoint = channel.split("endpoint=").nth(1).unwrap();
    let endpoint = endpoint.split('|').next().unwrap();
    let relay = Relay::start(endpoint.parse().unwrap(), lost, SEED);
    let channel = channel.replace(endpoint, &relay.address.to_string());
    (channel, Some(relay))
}

/// Returns the numbers of retransmissions and NAKs that our driver has sent.
fn counts(client: &Client) -> [i64; 2] {
    [
        SystemCounter::RetransmitsSent,
        SystemCounter::NakMessagesSent,
    ]
    .map(|counter| client.aeron().counters().get(counter.id()).unwrap().value())
}

/// Sends a stream from our driver to a Java driver. Returns the bytes sent and our driver's numbers
/// of retransmissions and NAKs, or `None` if Java is unavailable.
fn we_send(
    test: &str,
    row: &InteropRun,
    channel: &str,
    lost_of_hundred: Option<u32>,
) -> Option<(u64, [i64; 2])> {
    let fresh = FreshDir::in_shm(test);
    let mut java = java_driver(&fresh)?;
    let driver = OurDriver::start(&format!("{test}-ours"));
    let mut client = driver.client();
    let count = row.count;
    java.send(&format!("subscribe {channel} 1001 {count} {SEED}"))
        .unwrap();
    let (channel, relay) = over(&answer(&mut java, "SUBSCRIBED"), lost_of_hundred);
    let mut publication = client.add_exclusive_publication(&channel, 1001).unwrap();
    let bytes = row.send(|message| publication.offer(message));
    assert_eq!(answer(&mut java, "RECEIVED"), format!("{count} {bytes}"));
    end(relay);
    Some((bytes, counts(&client)))
}

/// Sends a stream from a Java driver to our driver. Returns the bytes received and our driver's
/// numbers of retransmissions and NAKs, or `None` if Java is unavailable.
fn java_sends(
    test: &str,
    row: &InteropRun,
    channel: &str,
    lost_of_hundred: Option<u32>,
) -> Option<(u64, [i64; 2])> {
    let fresh = FreshDir::in_shm(test);
    let mut java = java_driver(&fresh)?;
    let driver = OurDriver::start(&format!("{test}-ours"));
    let mut client = driver.client();
    let mut subscription = client.add_subscription(channel, 1001).unwrap();
    let channel = until("the channel is active", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let (channel, relay) = over(&channel, lost_of_hundred);
    let count = row.count;
    java.send(&format!("publish {channel} 1001 {count} {SEED}"))
        .unwrap();
    let bytes = row.read(&mut subscription);
    assert_eq!(answer(&mut java, "PUBLISHED"), format!("{count} {bytes}"));
    end(relay);
    Some((bytes, counts(&client)))
}

pub(crate) fn end(relay: Option<Relay>) {
    if let Some(relay) = relay {
        assert!(relay.end() > 0, "the relay dropped nothing");
    }
}
