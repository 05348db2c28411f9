//! Streams whose publisher pads its datagrams to equal length, received by each kind of driver.

use std::process::Command;

use taranis_runtime::testing::{FreshDir, peer::Peer, skip::left_out};
use taranis_transport::{
    client::{Client, Context, ExclusivePublication, Handlers},
    counters::SystemCounter,
};

use crate::{
    beside_java::{end, java_driver, over},
    content::Content,
    harness::{OurDriver, TIMEOUT, answer, until},
    rows::{InteropRun, SEED},
};

const UDP: &str = "aeron:udp?endpoint=127.0.0.1:0|term-length=1m";
const MESSAGES: u32 = 3_000;
const LOSSES: [Option<u32>; 2] = [None, Some(2)];

fn padded(client: &mut Client, channel: &str, stream_id: i32) -> ExclusivePublication {
    let mut publication = client
        .add_exclusive_publication(channel, stream_id)
        .unwrap();
    publication.set_datagram_padding(true);
    publication
}

/// Offers the messages, and checks that there was padding before some of them.
fn send(row: &InteropRun, publication: &mut ExclusivePublication) -> u64 {
    let mut padded = 0;
    let bytes = row.send(|message| {
        let start = publication.position();
        let end = publication.offer(message)?;
        let is_one_frame = message.len() <= publication.max_payload_length();
        padded += u32::from(is_one_frame && end - start >= message.len() as i64 + 64);
        Ok(end)
    });
    assert!(padded > 0, "the sender was never behind");
    bytes
}

/// Sends to a subscriber of the driver that `receiving` is a client of.
fn exchange(test: &str, mut receiving: Client) {
    let driver = OurDriver::start(test);
    let mut sending = driver.client();
    for (stream_id, loss) in (1..).zip(LOSSES) {
        let row = InteropRun::begin(MESSAGES);
        let mut subscription = receiving.add_subscription(UDP, stream_id).unwrap();
        let channel = until("the channel is active", || {
            subscription.try_resolve_channel_endpoint_port()
        });
        let (channel, relay) = over(&channel, loss);
        let mut publication = padded(&mut sending, &channel, stream_id);
        std::thread::scope(|scope| {
            let count = row.count;
            scope.spawn(move || {
                let mut content = Content::new(SEED);
                let mut number = 0;
                until("all messages have arrived", || {
                    subscription.poll(usize::MAX, |message| {
                        assert_eq!(message.payload, content.message(number), "message {number}");
                        number += 1;
                    });
                    (number == count).then_some(())
                });
            });
            send(&row, &mut publication);
        });
        end(relay);
    }
    let invalid = receiving
        .aeron()
        .counters()
        .get(SystemCounter::InvalidPackets.id());
    assert_eq!(invalid.unwrap().value(), 0);
}

#[test]
fn our_driver_receives_padded_datagrams() {
    let receiving = OurDriver::start("padding-receiver");
    exchange("padding-to-ours", receiving.client());
}

#[test]
fn a_c_driver_receives_padded_datagrams() {
    let Some(directory) = std::env::var_os("TARANIS_C_DRIVER") else {
        return left_out("TARANIS_C_DRIVER names no directory with Aeron's C driver");
    };
    let fresh = FreshDir::in_shm("padding-c-receiver");
    let mut command = Command::new(std::path::Path::new(&directory).join("aeronmd"));
    command
        .arg("--dir")
        .arg(fresh.join("driver"))
        .env("AERON_THREADING_MODE", "SHARED");
    let mut driver = Peer::start("the C driver", command).unwrap();
    driver.ready(TIMEOUT).unwrap();
    let client = Client::launch(Context::new(fresh.join("driver")), Handlers::default());
    exchange("padding-to-c", client.unwrap());
}

#[test]
fn a_java_driver_receives_padded_datagrams() {
    let fresh = FreshDir::in_shm("padding-java-receiver");
    let Some(mut java) = java_driver(&fresh) else {
        return;
    };
    let driver = OurDriver::start("padding-to-java");
    let mut client = driver.client();
    for (stream_id, loss) in (1..).zip(LOSSES) {
        let row = InteropRun::begin(MESSAGES);
        java.send(&format!("subscribe {UDP} {stream_id} {} {SEED}", row.count))
            .unwrap();
        let (channel, relay) = over(&answer(&mut java, "SUBSCRIBED"), loss);
        let mut publication = padded(&mut client, &channel, stream_id);
        let bytes = send(&row, &mut publication);
        assert_eq!(
            answer(&mut java, "RECEIVED"),
            format!("{} {bytes}", row.count)
        );
        end(relay);
    }
}
