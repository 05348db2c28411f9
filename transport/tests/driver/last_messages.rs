//! A publisher may close right after its last offer. The driver still retransmits a lost tail and
//! signals the end of the stream (03 §2.10, 04 §2.8).

use taranis_runtime::sim::{Act, Settings};
use taranis_transport::{
    client::{Handlers, ImageChange, ImageHandlers},
    counters::SystemCounter,
};

use crate::{
    loss::{CHANNEL, STREAM, StreamFixture},
    world::{MS, SECOND, World},
};

const MESSAGES: u32 = 10_000;
/// A number of messages that fits in the window.
const SOME: u32 = 300;

/// A test case: the two channels, the index of the subscribing client, and whether datagrams are
/// lost.
struct Row {
    publish: &'static str,
    subscribe: &'static str,
    reader: usize,
    is_lossy: bool,
}

const ROWS: [Row; 3] = [
    Row {
        publish: "aeron:udp?endpoint=10.0.0.2:20000",
        subscribe: "aeron:udp?endpoint=10.0.0.2:20000",
        reader: 1,
        is_lossy: true,
    },
    Row {
        publish: "aeron:udp?control=10.0.0.1:21000|control-mode=dynamic",
        subscribe: "aeron:udp?endpoint=10.0.0.2:20000|control=10.0.0.1:21000|control-mode=dynamic",
        reader: 1,
        is_lossy: true,
    },
    Row {
        publish: "aeron:ipc?term-length=64k",
        subscribe: "aeron:ipc",
        reader: 2,
        is_lossy: false,
    },
];

#[test]
fn what_was_offered_before_publication_and_client_closed_arrives() {
    for row in ROWS {
        let mut settings = Settings::seeded(26);
        settings.link.loss_ppm = 100_000;
        let mut world = World::new(settings, 2, |_| {});
        world.add_client(0, Handlers::default());
        let reader = &world.drivers[row.reader].aeron;
        let handlers = ImageHandlers::default();
        let subscription = reader.async_add_subscription(row.subscribe, STREAM, handlers);
        let mut subscription = world.answer(subscription.unwrap());
        subscription.track_images();
        let writer = world.drivers[0].aeron.clone();
        let publication = writer.async_add_exclusive_publication(row.publish, STREAM);
        let mut publication = world.answer(publication.unwrap());

        let (mut offered, mut received) = (0_u32, 0_u32);
        let last = world.until("the end of the stream", |_| {
            while offered < MESSAGES && publication.offer(&offered.to_le_bytes()).is_ok() {
                offered += 1;
            }
            if offered == MESSAGES {
                publication.close();
                writer.close();
            }
            subscription.poll(100, |message| {
                assert_eq!(message.payload, received.to_le_bytes());
                received += 1;
            });
            match subscription.next_image_change() {
                Some(ImageChange::Unavailable(last)) => Some(last),
                Some(ImageChange::Available(_)) | None => None,
            }
        });
        assert_eq!(received, MESSAGES, "{}", row.publish);
        assert!(last.is_end_of_stream());
        let repaired = world.drivers[0].system(SystemCounter::RetransmitsSent);
        assert_eq!(repaired > 0, row.is_lossy);
        world.run_for(20 * SECOND);
        assert_eq!(world.log_buffers(0), 0, "{}", row.publish);
    }
}

/// A stopping driver first delivers its remaining data and the end of the stream. Otherwise, a
/// follower that missed the last data of a stopping leader would have to wait for its timeout.
#[test]
fn a_driver_ends_when_its_receivers_have_everything() {
    for seed in 0..8 {
        let mut settings = Settings::seeded(seed);
        settings.link.loss_ppm = 200_000;
        let mut line = StreamFixture::new(settings, CHANNEL, CHANNEL);
        line.subscription.track_images();
        for number in 0..SOME {
            while line.publication.offer(&number.to_le_bytes()).is_err() {
                line.world.run_for(MS);
            }
        }
        line.world.stop(0);
        let (mut received, stopped_ns) = (0, line.world.simulation.now_ns());
        let subscription = &mut line.subscription;
        let last = line.world.until("the end of the stream", |_| {
            subscription.poll(100, |message| {
                assert_eq!(message.payload, u32::to_le_bytes(received));
                received += 1;
            });
            match subscription.next_image_change() {
                Some(ImageChange::Unavailable(last)) => Some(last),
                Some(ImageChange::Available(_)) | None => None,
            }
        });
        assert_eq!(received, SOME);
        assert!(last.is_end_of_stream());
        let took_ns = line.world.simulation.now_ns() - stopped_ns;
        assert!(took_ns < 4 * SECOND, "{took_ns} ns is a time-out");
    }
}

/// An image ends when its sender has been silent for the liveness timeout of 10 s. A sender that
/// returns gets a new image (04 §2.11).
#[test]
fn an_image_ends_when_its_sender_was_silent_for_the_timeout() {
    let mut line = StreamFixture::new(Settings::seeded(27), CHANNEL, CHANNEL);
    line.exchange(10);
    line.subscription.track_images();
    let first = line.subscription.images()[0].info().correlation_id();
    let [from, to] = [0, 1].map(|at| line.world.drivers[at].host);
    line.world.simulation.act(Act::Cut(from, to));
    line.world.run_for(9 * SECOND);
    assert_eq!(line.subscription.images().len(), 1);
    // Timeouts are checked once a second, and subscribers get another second to drain the image.
    line.world.run_for(4 * SECOND);
    assert!(line.subscription.images().is_empty());
    let mut changes = std::iter::from_fn(|| line.subscription.next_image_change());
    let last = changes.find_map(|change| match change {
        ImageChange::Unavailable(last) => Some(last),
        ImageChange::Available(_) => None,
    });
    assert!(!last.unwrap().is_end_of_stream());

    line.world.simulation.act(Act::Heal(from, to));
    line.connected();
    line.exchange(10);
    assert_ne!(line.subscription.images()[0].info().correlation_id(), first);
}
