//! Tests of how streams end: which subscribers are waited for, and when receivers are notified
//! (03 §2.6, 04 §2.10).

use taranis_runtime::{config::Nanos, sim::Settings};
use taranis_transport::{client::Handlers, counters::SystemCounter};

use crate::{
    loss::{CHANNEL, STREAM, StreamFixture},
    world::{MS, SECOND, World},
};

#[test]
fn a_stream_ends_without_its_untethered_readers() {
    let (ipc, udp) = (
        "aeron:ipc?pub-wnd=32k|term-length=64k",
        "aeron:udp?endpoint=10.0.0.1:20000|ssc=true|linger=0",
    );
    let timeout =
        "tether=false|untethered-window-limit-timeout=200ms|untethered-linger-timeout=1000s";
    for (channel, prefix) in [(ipc, ""), (udp, "aeron-spy:"), (udp, "")] {
        // With 28 messages, the idle subscriber lags far enough to lose its image before the stream
        // ends. With one message, it keeps the image.
        for (messages, is_lost) in [(28, true), (1, false)] {
            let mut world = World::new(Settings::seeded(1), 1, |settings| {
                settings.timer_interval = Nanos(10 * MS as i64);
                settings.rcv_status_message_timeout = Nanos(10 * MS as i64);
            });
            let mut reader = world.subscribe(0, &format!("{prefix}{channel}"), STREAM);
            let mut idler = world.subscribe(0, &format!("{prefix}{channel}|{timeout}"), STREAM);
            let mut publication = world.publish(0, channel, STREAM);
            world.run_for(20 * MS);
            for _ in 0..messages {
                publication.offer(&[0; 992]).unwrap();
            }
            world.run_for(20 * MS);
            assert_eq!(reader.poll(64, |_| {}), messages);
            world.run_for(300 * MS);
            assert_eq!(idler.is_connected(), !is_lost, "{prefix}{channel}");
            publication.close();
            world.run_for(100 * MS);
            assert_eq!(idler.is_connected(), !is_lost, "it has its time");
            world.run_for(SECOND / 2);
            assert!(
                !reader.is_connected() && !idler.is_connected(),
                "{prefix}{channel}"
            );
        }
    }
}

/// The end of a stream is signalled no sooner than one heartbeat interval after its last message,
/// or half the linger time if that is shorter. Java's archive treats a replication as aborted if
/// the stream ends before its last data is recorded.
#[test]
fn end_of_stream_follows_the_last_message_by_a_heartbeat_interval_if_linger_allows() {
    for (options, quiet_ms, expected_ms) in
        [("", 0, 95..110), ("", 150, 0..5), ("|linger=0", 0, 0..5)]
    {
        let mut line =
            StreamFixture::new(Settings::seeded(2), &format!("{CHANNEL}{options}"), CHANNEL);
        line.exchange(1);
        line.world.run_for((1 + quiet_ms) * MS);
        let closed_ns = line.world.simulation.now_ns();
        line.publication.close();
        line.world.until("the end is known", |_| {
            line.subscription.images()[0]
                .info()
                .is_end_of_stream()
                .then_some(())
        });
        let took_ms = (line.world.simulation.now_ns() - closed_ns) / MS;
        assert!(expected_ms.contains(&took_ms), "{options}: {took_ms} ms");
    }
}

/// The reader's conductor is on the blocked thread, so it cannot close the image meanwhile.
#[test]
fn an_untethered_reader_that_blocks_in_its_handler_gets_nothing_of_later_terms() {
    let udp = "aeron:udp?endpoint=10.0.0.1:20000|ssc=true";
    let timeouts = "untethered-window-limit-timeout=50ms|untethered-resting-timeout=1000s";
    for (channel, prefix) in [
        ("aeron:ipc?term-length=64k", ""),
        (udp, "aeron-spy:"),
        (udp, ""),
    ] {
        let mut world = World::new(Settings::seeded(3), 1, |settings| {
            settings.timer_interval = Nanos(10 * MS as i64);
        });
        let client = world.add_client(0, Handlers::default());
        let channel = format!("{channel}|{timeouts}");
        let mut other = world.subscribe(0, &format!("{prefix}{channel}"), STREAM);
        let mut slow = world.subscribe(client, &format!("{prefix}{channel}|tether=false"), STREAM);
        let mut publication = world.publish(0, &channel, STREAM);
        let mut received = 0;
        let mut send = |world: &mut World, numbers: std::ops::Range<u8>| {
            let count = usize::from(numbers.end);
            for number in numbers {
                world.until("a message is taken", |_| {
                    received += other.poll(64, |_| {});
                    publication.offer(&[number; 992]).ok()
                });
            }
            // Over UDP, the first term is reused only once the last messages have arrived.
            world.until("all messages arrive", |_| {
                received += other.poll(64, |_| {});
                (received == count).then_some(())
            });
            world.run_for(20 * MS);
        };
        world.run_for(20 * MS);
        send(&mut world, 0..4);
        world.drivers[client].is_suspended = true;
        let mut read = Vec::new();
        slow.poll(100, |message| {
            read.push(message.payload[0]);
            if read == [0] {
                send(&mut world, 4..220);
            }
        });
        assert_eq!(read, [0], "{prefix}{channel}");
    }
}

/// A driver that is shutting down waits for that, and the receiver's timer runs only once per second.
#[test]
fn a_receiver_acknowledges_the_end_of_a_stream_at_once() {
    let channel = format!("{CHANNEL}|linger=0");
    let mut line = StreamFixture::new(Settings::seeded(4), &channel, CHANNEL);
    line.exchange(1);
    line.world.run_for(10 * MS);
    let before = line.got(SystemCounter::StatusMessagesSent);
    line.publication.close();
    line.world.run_for(10 * MS);
    assert_eq!(line.got(SystemCounter::StatusMessagesSent), before + 1);
}
