//! Tests traffic between a Taranis client and a Java client through a Java driver. The receiver
//! checks every byte (05 §3, §4).

use taranis_transport::client::Client;

use crate::{
    harness::{JavaDriver, until},
    rows::{InteropRun, SEED},
};

/// A UDP channel whose port the OS chooses, because several test processes may run at the same
/// time.
const ANY_PORT: &str = "aeron:udp?endpoint=127.0.0.1:0|term-length=1m";

#[test]
fn java_publishes_over_ipc_and_we_receive_every_byte() {
    java_publishes("ipc", "aeron:ipc?term-length=1m");
}

#[test]
#[ignore = "long"]
fn java_publishes_over_udp_and_we_receive_every_byte() {
    java_publishes("udp", ANY_PORT);
}

#[test]
fn we_publish_over_ipc_and_java_receives_every_byte() {
    we_publish("ipc", "aeron:ipc?term-length=1m");
}

#[test]
fn we_publish_over_udp_and_java_receives_every_byte() {
    we_publish("udp", ANY_PORT);
}

fn java_publishes(transport: &str, channel: &str) {
    let row = InteropRun::begin(u32::MAX);
    let Some(mut driver) = JavaDriver::start("java-publishes") else {
        return;
    };
    let mut client = driver.client();
    let mut subscription = client.add_subscription(channel, 1001).unwrap();
    let channel = until("the channel is active", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let count = row.count;
    let order = format!("publish {channel} 1001 {count} {SEED}");
    driver.peer.send(&order).unwrap();
    let bytes = row.read(&mut subscription);
    let published = driver.answer("PUBLISHED");
    assert_eq!(published, format!("{count} {bytes}"));
    end(row, "java-to-ours", transport, bytes, &client);
}

fn we_publish(transport: &str, channel: &str) {
    let row = InteropRun::begin(u32::MAX);
    let Some(mut driver) = JavaDriver::start("we-publish") else {
        return;
    };
    let mut client = driver.client();
    let count = row.count;
    let order = format!("subscribe {channel} 1001 {count} {SEED}");
    let channel = &driver.ask(&order, "SUBSCRIBED");
    // Cover both kinds of publication: concurrent over IPC, and exclusive over UDP.
    let bytes = if transport == "ipc" {
        let publication = client.add_publication(channel, 1001).unwrap();
        row.send(|message| publication.offer(message))
    } else {
        let mut publication = client.add_exclusive_publication(channel, 1001).unwrap();
        row.send(|message| publication.offer(message))
    };
    let received = driver.answer("RECEIVED");
    assert_eq!(received, format!("{count} {bytes}"));
    end(row, "ours-to-java", transport, bytes, &client);
}

fn end(row: InteropRun, direction: &str, transport: &str, bytes: u64, client: &Client) {
    assert!(!client.aeron().is_closed());
    row.end("java-driver", direction, transport, bytes);
}
