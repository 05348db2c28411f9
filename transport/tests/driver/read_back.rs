//! Tests of reading back the messages that an exclusive publication has appended.

use taranis_runtime::sim::Settings;
use taranis_transport::client::ExclusivePublication;

use crate::{loss::STREAM, world::World};

const TERM: i64 = 64 << 10;

/// Returns a test message. Every fifth one is long enough to be fragmented.
fn message(number: usize) -> Vec<u8> {
    vec![number as u8 | 1; 1 + number % 5 * 400]
}

/// Publishes and consumes more data than the log holds. Returns the publication and the start
/// position of each message.
fn published(world: &mut World, channel: &str) -> (ExclusivePublication, Vec<i64>) {
    let mut subscription = world.subscribe(0, channel, STREAM);
    let mut publication = world.publish(0, channel, STREAM);
    let mut begins = vec![0];
    world.until("all is read", |_| {
        if publication.position() < 4 * TERM + TERM / 2 {
            begins.extend(publication.offer(&message(begins.len() - 1)));
        }
        subscription.poll(10, |_| {});
        let has_all = subscription.images().first()?.position() == publication.position();
        (has_all && publication.position() >= 4 * TERM + TERM / 2).then_some(())
    });
    world.run_for(100_000_000);
    (publication, begins)
}

fn read_back(publication: &ExclusivePublication, position: i64) -> Option<Vec<Vec<u8>>> {
    let mut messages = Vec::new();
    let is_all = publication.read_back(position, |it| messages.push(it.payload.to_vec()));
    is_all.then_some(messages)
}

#[test]
fn a_term_length_of_messages_can_be_read_back() {
    let mut world = World::new(Settings::seeded(1), 1, |_| {});
    let channel = "aeron:udp?endpoint=10.0.0.1:20000|term-length=64k";
    let (mut publication, begins) = published(&mut world, channel);
    let end = publication.position();
    for (first, begin) in begins.iter().enumerate() {
        let expected = (first..begins.len() - 1).map(message).collect();
        let expected = (end - begin <= TERM).then_some(expected);
        assert!(read_back(&publication, *begin) == expected, "from {begin}");
    }
    for nowhere in [i64::MIN, -32, end - 1, end + 32, i64::MAX] {
        assert_eq!(read_back(&publication, nowhere), None);
    }
    publication.close();
    assert_eq!(read_back(&publication, begins[begins.len() - 2]), None);
}

#[test]
fn an_ipc_publication_cannot_be_read_back() {
    let mut world = World::new(Settings::seeded(1), 1, |_| {});
    let (publication, begins) = published(&mut world, "aeron:ipc?term-length=64k");
    assert_eq!(read_back(&publication, begins[begins.len() - 2]), None);
    assert_eq!(
        read_back(&publication, publication.position()),
        Some(vec![])
    );
}
