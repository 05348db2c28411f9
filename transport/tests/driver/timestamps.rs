//! Tests of the timestamps that drivers write into messages (03 §4.13).

use taranis_runtime::sim::Settings;

use crate::{
    harness::{OurDriver, until},
    loss::{CHANNEL, STREAM, StreamFixture},
    refusals::refusals,
    world::World,
};

/// The message lengths to test. They cover messages that are too short for a timestamp at offset 3,
/// just long enough, small enough to share a datagram, and spread over several datagrams.
const LENGTHS: [usize; 6] = [0, 10, 11, 100, 1_376, 5_000];
const FILL: u8 = 0xFF;

fn time_at(payload: &[u8], at: usize) -> i64 {
    i64::from_le_bytes(*payload[at..].first_chunk().unwrap())
}

fn epoch_ns(world: &World, driver: usize) -> i64 {
    world.simulation.now_of(world.drivers[driver].host).epoch_ns
}

#[test]
fn each_message_gets_send_and_receive_timestamps_and_is_otherwise_unchanged() {
    let mut settings = Settings::seeded(1);
    settings.link.loss_ppm = 50_000;
    let channel = format!("{CHANNEL}|channel-snd-ts-offset=3|channel-rcv-ts-offset=reserved");
    let mut line = StreamFixture::new(settings, &channel, &channel);
    let mut spy = line
        .world
        .subscribe(0, &format!("aeron-spy:{CHANNEL}"), STREAM);
    for _ in 0..40 {
        let before = epoch_ns(&line.world, 0);
        let (mut left, mut read) = (LENGTHS.iter().peekable(), Vec::new());
        line.world.until("all are read", |_| {
            while left
                .next_if(|length| line.publication.offer(&vec![FILL; **length]).is_ok())
                .is_some()
            {}
            line.subscription.poll(64, |message| {
                read.push((message.payload.to_vec(), message.header.reserved_value))
            });
            (read.len() == LENGTHS.len()).then_some(())
        });
        for ((mut payload, received), length) in read.into_iter().zip(LENGTHS) {
            assert!((before..=epoch_ns(&line.world, 1)).contains(&received));
            if length >= 11 {
                assert!((before..received).contains(&time_at(&payload, 3)));
                payload[3..11].fill(FILL);
            }
            assert_eq!(payload, vec![FILL; length]);
        }
        let spied = spy.poll(64, |message| {
            assert!(message.payload.iter().all(|byte| *byte == FILL))
        });
        assert!(spied > 0);
    }
}

#[test]
fn other_time_stamps_on_a_shared_endpoint_are_refused() {
    let mut world = World::new(Settings::seeded(2), 1, |_| {});
    let plain = "aeron:udp?endpoint=10.0.0.1:20000";
    let channel =
        |snd, rcv| format!("{plain}|channel-snd-ts-offset={snd}|channel-rcv-ts-offset={rcv}");
    let first = channel("0", "8");
    let _same = [2, 3].map(|stream| {
        (
            world.publish(0, &first, stream),
            world.subscribe(0, &first, stream),
        )
    });
    for (other, values) in [
        (plain.to_owned(), ["-1 (not specified)"; 2]),
        (channel("reserved", "16"), ["-8 (reserved)", "16"]),
    ] {
        for ((_, text), value) in refusals(&mut world, &other).into_iter().zip(values) {
            assert!(
                text.contains(&format!("-ts-offset={value} existingChannel=")),
                "{text}"
            );
        }
    }
}

/// The messages span several datagrams, so the kernel must report both the arrival time and the GRO
/// segment size.
#[test]
fn the_kernel_provides_the_arrival_timestamp_of_a_message() {
    let driver = OurDriver::start("media-stamps");
    let mut client = driver.client();
    let channel = "aeron:udp?endpoint=127.0.0.1:0|channel-snd-ts-offset=0|media-rcv-ts-offset=8|channel-rcv-ts-offset=16";
    let mut subscription = client.add_subscription(channel, STREAM).unwrap();
    let channel = until("it has a port", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let mut publication = client.add_exclusive_publication(&channel, STREAM).unwrap();
    // The kernel starts timestamping shortly after the option is set, so retry.
    until("a message arrived between sending and receiving", || {
        publication.offer(&[FILL; 5_000]).ok()?;
        let [sent, arrived, received] = until("it is read", || {
            let mut times = None;
            subscription.poll(64, |message| {
                assert_eq!(message.payload[24..], [FILL; 5_000 - 24]);
                times = Some([0, 8, 16].map(|at| time_at(message.payload, at)));
            });
            times
        });
        (sent < arrived && arrived < received).then_some(())
    });
}
