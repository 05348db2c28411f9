//! Checks that a full disk fails only the requests that need disk space, with the error code
//! `STORAGE_SPACE` (06 §4, code 11).

use std::path::Path;

use taranis_archive::{
    client::ArchiveError,
    codecs::{RecordingSignal, SourceLocation},
    error::ErrorCode,
};
use taranis_runtime::{config::Bytes, sim::Settings};
use taranis_transport::{client::ExclusivePublication, counters::type_id};

use crate::world::{CHANNEL, MS, STREAM, TERM, World};

const CAPACITY: u64 = 1 << 20;
const FILLER: &str = "filler";
/// The payload length of a 1,024-byte frame.
const MESSAGE: usize = 992;

/// Creates a simulation with a small disk, and a catalog with room for little more than one
/// recording.
fn small_world() -> World {
    let mut settings = Settings::seeded(1);
    settings.disk.capacity_bytes = CAPACITY;
    World::with(settings, |storage| storage.catalog_capacity = Bytes(384))
}

fn must_be_full<T: std::fmt::Debug>(answer: Result<T, ArchiveError>) {
    let code = ErrorCode::StorageSpace.relevant_id();
    let refused = answer.unwrap_err();
    let is_full =
        matches!(refused, ArchiveError::Refused { code: reported, .. } if reported == code);
    assert!(is_full, "{refused}");
}

impl World {
    /// Offers 300 KiB, which is several windows, and returns the position that the publication reaches.
    fn offer_for_a_while(&mut self, publication: &mut ExclusivePublication) -> i64 {
        for _ in 0..30 {
            for _ in 0..10 {
                let _ = publication.offer(&[0; MESSAGE]);
            }
            self.run_for(5 * MS);
        }
        publication.position()
    }

    /// Requests a recording that cannot start on the full disk. Checks that the client gets an
    /// error, and that the publisher is held back.
    fn record_in_vain(&mut self) {
        let source = SourceLocation::Local;
        let correlation_id = self
            .session
            .start_recording(CHANNEL, STREAM, source, false)
            .unwrap();
        let subscription_id = self.answer(correlation_id).unwrap();
        let pending = self.aeron.async_add_exclusive_publication(CHANNEL, STREAM);
        let mut publication = self.wait(pending.unwrap());
        must_be_full(self.answer(correlation_id));
        let accepted = self.offer_for_a_while(&mut publication);
        assert!(accepted <= TERM, "{accepted}");
        self.ask(|session| session.stop_recording(subscription_id))
            .unwrap();
    }
}

#[test]
fn a_full_disk_refuses_what_needs_room_in_the_catalog_and_the_archive_goes_on() {
    let mut world = small_world();
    let (id, end) = world.record_all([MESSAGE; 70]);
    let longer = format!("aeron:ipc?alias={}", "x".repeat(400));
    let filler = Path::new(FILLER);
    world.fill_disk(filler, CAPACITY);
    for _ in 0..2 {
        must_be_full(world.ask(|session| session.update_channel(id, &longer)));
        world.record_in_vain();
        let same_length = "aeron:ipc?term-length=64k|init-term-id=8|term-id=7|term-offset=0";
        world
            .ask(|session| session.update_channel(id, same_length))
            .unwrap();
        assert_eq!(world.ask(|session| session.stop_position(id)).unwrap(), end);
        // The disk is still full at the next start.
        world.kill_archive_after(0);
        world.start_archive();
    }
    world.remove_file(filler);
    world
        .ask(|session| session.update_channel(id, &longer))
        .unwrap();
    let (second, _) = world.record_all([MESSAGE; 70]);
    assert!(second > id);
    world.kill_archive_after(0);
    world.start_archive();
    for id in [id, second] {
        assert!(world.ask(|session| session.stop_position(id)).unwrap() > TERM);
    }
}

/// A recording that fills the disk stops at the end of its last segment file, and its publisher is
/// held back (07 §4.2).
#[test]
fn a_recording_that_fills_the_disk_stops_at_the_end_of_its_last_segment() {
    let mut world = small_world();
    let (mut publication, id, _) = world.record();
    world.publish(&mut publication, [MESSAGE; 10]);
    world.until_recorded(id, 10 * 1024);
    world.fill_disk(Path::new(FILLER), CAPACITY);
    let accepted = world.offer_for_a_while(&mut publication);
    assert_eq!(world.signal(RecordingSignal::Stop), TERM);
    assert!(accepted < 2 * TERM, "{accepted}");
    world.kill_archive_after(0);
    world.start_archive();
    assert_eq!(
        world.ask(|session| session.stop_position(id)).unwrap(),
        TERM
    );
}

#[test]
fn a_stream_that_is_held_back_ends_once_its_publisher_has_closed_it() {
    let mut world = small_world();
    let (mut publication, id, _) = world.record();
    world.publish(&mut publication, [MESSAGE]);
    world.until_recorded(id, 1024);
    world.fill_disk(Path::new(FILLER), CAPACITY);
    world.offer_for_a_while(&mut publication);
    world.signal(RecordingSignal::Stop);
    let streams = |world: &World| world.counted(type_id::PUBLISHER_LIMIT).len();
    let before = streams(&world);
    drop(publication);
    world.until("the driver frees the stream", |it| {
        (streams(it) < before).then_some(())
    });
}
