//! Tests of Java clients on our driver, with every byte verified at the receiving end (spec 03,
//! 04).

use crate::{
    harness::{OurDriver, answer, java_client, until},
    rows::{InteropRun, SEED},
};

const PEER: &str = "java-client-on-our-driver";
const IPC: &str = "aeron:ipc?term-length=1m";
const UDP: &str = "aeron:udp?endpoint=127.0.0.1:0|term-length=1m";
/// A multi-destination channel in manual control mode. With the two destinations in `TWO_WAYS`,
/// each datagram travels over two paths.
const MANUAL: &str = "aeron:udp?control-mode=manual|term-length=1m";
const TWO_WAYS: &str = "aeron:udp?endpoint=127.0.0.1:0,aeron:udp?endpoint=127.0.0.1:0";

#[test]
fn java_to_ours_over_ipc_on_our_driver() {
    java_to_ours("ipc", IPC);
}

#[test]
fn java_to_ours_over_udp_on_our_driver() {
    java_to_ours("udp", UDP);
}

#[test]
fn ours_to_java_over_ipc_on_our_driver() {
    ours_to_java("ipc", IPC);
}

#[test]
fn ours_to_java_over_udp_on_our_driver() {
    ours_to_java("udp", UDP);
}

#[test]
fn java_to_java_over_udp_on_our_driver() {
    let row = InteropRun::begin(u32::MAX);
    let subscribe = format!("subscribe {UDP} 1001 {} {SEED}", row.count);
    let publish = |channel: &str| format!("publish {channel} 1001 {} {SEED}", row.count);
    let bytes = java_to_java("java-to-java", &subscribe, publish);
    if let Some(bytes) = bytes {
        row.end(PEER, "java-to-java", "udp", bytes);
    }
}

/// The Java client can add both send and receive destinations (04 §2.12).
#[test]
fn java_to_java_over_two_ways_on_our_driver() {
    let row = InteropRun::begin(10_000);
    let count = row.count;
    let subscribe = format!("subscribe {MANUAL} 1001 {count} {SEED} {TWO_WAYS}");
    let publish = |ways: &str| format!("publish {MANUAL} 1001 {count} {SEED} {ways}");
    let bytes = java_to_java("java-two-ways", &subscribe, publish);
    if let Some(bytes) = bytes {
        row.end(PEER, "java-to-java-two-ways", "udp", bytes);
    }
}

/// Sends a stream from one Java client to another, and returns the number of bytes. `publish`
/// builds the publisher's command from the subscriber's reply.
fn java_to_java(test: &str, subscribe: &str, publish: impl Fn(&str) -> String) -> Option<u64> {
    let driver = OurDriver::start(test);
    let mut subscriber = java_client(&driver.dir)?;
    let mut publisher = java_client(&driver.dir)?;
    subscriber.send(subscribe).unwrap();
    let subscribed = answer(&mut subscriber, "SUBSCRIBED");
    publisher.send(&publish(&subscribed)).unwrap();
    let published = answer(&mut publisher, "PUBLISHED");
    assert_eq!(answer(&mut subscriber, "RECEIVED"), published);
    let bytes = published.split(' ').next_back().unwrap();
    Some(bytes.parse().unwrap())
}

fn java_to_ours(transport: &str, channel: &str) {
    let row = InteropRun::begin(u32::MAX);
    let driver = OurDriver::start("java-to-ours");
    let Some(mut java) = java_client(&driver.dir) else {
        return;
    };
    let mut client = driver.client();
    let mut subscription = client.add_subscription(channel, 1001).unwrap();
    let channel = until("the channel is active", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let count = row.count;
    java.send(&format!("publish {channel} 1001 {count} {SEED}"))
        .unwrap();
    let bytes = row.read(&mut subscription);
    assert_eq!(answer(&mut java, "PUBLISHED"), format!("{count} {bytes}"));
    row.end(PEER, "java-to-ours", transport, bytes);
}

fn ours_to_java(transport: &str, channel: &str) {
    let row = InteropRun::begin(u32::MAX);
    let driver = OurDriver::start("ours-to-java");
    let Some(mut java) = java_client(&driver.dir) else {
        return;
    };
    let mut client = driver.client();
    let count = row.count;
    java.send(&format!("subscribe {channel} 1001 {count} {SEED}"))
        .unwrap();
    let channel = answer(&mut java, "SUBSCRIBED");
    let publication = client.add_publication(&channel, 1001).unwrap();
    let bytes = row.send(|message| publication.offer(message));
    assert_eq!(answer(&mut java, "RECEIVED"), format!("{count} {bytes}"));
    row.end(PEER, "ours-to-java", transport, bytes);
}
