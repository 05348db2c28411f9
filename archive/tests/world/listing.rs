//! Tests of responses to a client that reads slowly (06 §5.3).

use std::path::Path;

use taranis_archive::{
    catalog::{Catalog, Recording, layout::FILE_NAME},
    codecs::SourceLocation,
    segment::Geometry,
};
use taranis_transport::log::Shape;

use crate::world::{MS, STREAM, World};

const RECORDINGS: usize = 1_500;

fn catalog() -> Vec<u8> {
    let mut catalog = Catalog::new(1 << 20, None);
    let shape = Shape::new(65_536, 0).unwrap();
    for _ in 0..RECORDINGS {
        let new = Recording {
            id: 0,
            control_session_id: 0,
            correlation_id: 0,
            start_timestamp_ms: 0,
            start_position: 0,
            stop: None,
            geometry: Geometry::new(shape, 65_536).unwrap(),
            mtu_length: 1408,
            session_id: 1,
            stream_id: 1,
            stripped_channel: "aeron:ipc".to_owned(),
            original_channel: "aeron:ipc".to_owned(),
            source_identity: "aeron:ipc".to_owned(),
        };
        let _ = catalog.added(new).unwrap();
    }
    catalog.image()
}

/// A session times out only if its client reads nothing for the connect timeout. The whole listing
/// may take longer than that.
#[test]
fn a_slow_client_gets_a_long_listing_to_its_end() {
    let mut world = World::new(1);
    world.stop_archive_after(0);
    world.put_file(Path::new(FILE_NAME), &catalog());
    world.start_archive();
    let begin_ns = world.simulation.now_ns();
    world.pause_ns = 100 * MS;
    let count = RECORDINGS as i32;
    world.session.list_recordings(0, count).unwrap();
    world.until("all recordings", |world| {
        assert!(world.session.is_connected(), "{} came", world.descriptors);
        (world.descriptors == RECORDINGS).then_some(())
    });
    let took_ns = world.simulation.now_ns() - begin_ns;
    assert!(took_ns > 10_000 * MS, "the connect timeout is 5 s");
}

#[test]
fn the_channel_of_an_unknown_recording_is_not_updated() {
    let words = World::new(1).refusal(|session| session.update_channel(9, "aeron:ipc"));
    assert_eq!(words, "unknown recording id: 9");
}

#[test]
fn a_channel_that_no_descriptor_can_hold_is_refused() {
    let mut world = World::new(1);
    let (id, _) = world.record_all([100]);
    let channel = format!("aeron:ipc?alias={}", "x".repeat(4_070));
    let updated = world.refusal(|it| it.update_channel(id, &channel));
    let started = world.refusal(|it| it.start_recording(&channel, 1, SourceLocation::Local, false));
    for refusal in [updated, started] {
        assert!(refusal.contains("has 8172 bytes"), "{refusal}");
    }
}

#[test]
fn a_search_for_an_alias_follows_new_channels_purges_and_restarts() {
    let mut world = World::new(1);
    let [first, second, last] = ["eur", "euro", "usd"].map(|name| {
        let channel = format!("aeron:ipc?term-length=64k|alias={name}");
        world.record_all_on(&channel, [100]).0
    });
    let counts = |world: &mut World| {
        ["alias=eur", "alias=euro", "alias=gbp"].map(|part| {
            let end = world.refusal(|it| it.list_recordings_for_uri(0, 9, part, STREAM));
            assert_eq!(end, format!("unknown recording id: {}", last + 1));
            std::mem::take(&mut world.descriptors)
        })
    };
    assert_eq!(counts(&mut world), [2, 1, 0]);
    (world.ask(|it| it.update_channel(first, "aeron:ipc?alias=gbp"))).unwrap();
    assert_eq!(counts(&mut world), [1, 1, 1]);
    world.ask(|it| it.purge_recording(second)).unwrap();
    assert_eq!(counts(&mut world), [0, 0, 1]);
    world.stop_archive_after(0);
    world.start_archive();
    assert_eq!(counts(&mut world), [0, 0, 1]);
}

#[test]
fn a_listing_of_no_recordings_is_answered() {
    let mut world = World::new(1);
    world.record_all([100]);
    for count in [0, -1] {
        let refusal = world.refusal(|it| it.list_recordings(0, count));
        assert_eq!(refusal, "unknown recording id: 0");
    }
    assert_eq!(world.descriptors, 0);
}
