//! Tests of loss injection (04 §4.5) and of the loss report (02 §8.1).

use std::path::Path;

use taranis_transport::{
    counters::SystemCounter,
    loss_report::{self, LossEntry},
};

use crate::{
    loss::{CHANNEL, STREAM, StreamFixture},
    names::publish,
    world::{DIRECTORY, SECOND, World},
};

const FROM_ZERO: &str =
    "aeron:udp?endpoint=10.0.0.2:20000|mtu=1024|init-term-id=0|term-id=0|term-offset=0";

fn entries(world: &World) -> Vec<LossEntry> {
    let names = world.simulation.names(world.drivers[1].host);
    loss_report::read(&names, Path::new(DIRECTORY)).unwrap()
}

/// Returns a stream on which 24 datagrams of 1 KiB have arrived.
pub(crate) fn after_24k(settings: &[(&str, &str)]) -> StreamFixture {
    let mut line = StreamFixture::open(World::of_two(settings), FROM_ZERO, CHANNEL);
    line.connected();
    let (mut sent, mut arrived) = (0, 0);
    line.world.until("all arrive", |_| {
        while sent < 24 && line.publication.offer(&[7; 992]).is_ok() {
            sent += 1;
        }
        arrived += line.subscription.poll(24, |_| {});
        (arrived == 24).then_some(())
    });
    line
}

#[test]
fn each_gap_counts_once_however_many_naks_it_causes() {
    for (interceptor, gaps, bytes) in [("fixed-loss", 1, 3_072), ("multi-gap-loss", 4, 4_096)] {
        let line = after_24k(&[
            ("incoming_interceptors", interceptor),
            ("fixed_loss_args", "term-id=0|term-offset=1024|length=2000"),
            (
                "multi_gap_loss_args",
                "term-id=0|gap-radix=4096|gap-length=128|total-gaps=4",
            ),
            ("retransmit_unicast_delay", "5ms"),
        ]);
        let [entry] = entries(&line.world).try_into().unwrap();
        assert_eq!(
            (entry.observation_count, entry.total_bytes_lost),
            (gaps, bytes)
        );
        assert!(line.got(SystemCounter::NakMessagesSent) > gaps);
        assert_eq!(
            (entry.session_id, entry.stream_id),
            (line.publication.session_id(), STREAM)
        );
        assert_eq!(entry.channel, CHANNEL);
        assert!(entry.source.starts_with("10.0.0.1:"), "{entry:?}");
    }
}

#[test]
fn interceptors_without_arguments_drop_nothing() {
    let line = after_24k(&[("incoming_interceptors", "loss, fixed-loss, multi-gap-loss")]);
    assert_eq!(entries(&line.world), []);
}

#[test]
fn frames_of_the_types_in_the_mask_are_lost_at_the_rate() {
    let lossy = |args| {
        let world = World::of_two(&[("incoming_interceptors", "loss"), ("loss_args", args)]);
        StreamFixture::open(world, CHANNEL, CHANNEL)
    };
    let mut line = lossy("rate=0.2|seed=-1|recv-msg-mask=0x2");
    line.exchange(1_000);
    let lost = entries(&line.world)[0].total_bytes_lost;
    assert!((110_000..220_000).contains(&lost), "{lost} of 800 KB");

    let mut line = lossy("rate=1|recv-msg-mask=0x8");
    line.world.run_for(SECOND);
    assert!(line.got(SystemCounter::StatusMessagesSent) > 0);
    assert_eq!(line.sent(SystemCounter::StatusMessagesReceived), 0);
}

#[test]
fn a_full_report_keeps_what_it_has_and_streams_go_on() {
    let world = World::of_two(&[
        ("loss_report_buffer_length", "4k"),
        ("incoming_interceptors", "fixed-loss"),
        ("fixed_loss_args", "length=32"),
    ]);
    let long = format!("{CHANNEL}|alias={}", "a".repeat(1_500));
    let mut line = StreamFixture::open(world, FROM_ZERO, &long);
    for expected in [1, 2, 2] {
        let mut publication = publish(&mut line.world, 0, FROM_ZERO);
        line.world
            .until("it is taken", |_| publication.offer(b"one").ok());
        line.world.until("it arrives", |_| {
            (line.subscription.poll(1, |_| {}) > 0).then_some(())
        });
        let entries = entries(&line.world);
        assert_eq!(entries.len(), expected);
        assert!(entries.iter().all(|entry| entry.channel == long));
    }
}
