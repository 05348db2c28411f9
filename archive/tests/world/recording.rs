//! Tests of the recording position counter, and of recovery after a kill (07 §4, §9, D-20).

use taranis_archive::{
    codecs::{RecordingSignal, SourceLocation},
    conductor::ArchiveSettings,
    context::WriteMode,
};
use taranis_runtime::sim::{Delay, Settings};
use taranis_transport::client::ExclusivePublication;

use crate::world::{CHANNEL, MS, STREAM, TERM, World};

/// The time after which the id of a freed counter is certain to be reusable.
const REUSE_NS: u64 = 2_000 * MS;
/// The payload length of a 1,024-byte frame.
const MESSAGE: usize = 992;

/// The recording position counter must advance when a write completes, never when it is submitted
/// to the kernel.
#[test]
fn the_position_counter_does_not_advance_while_completions_are_withheld() {
    for mode in [WriteMode::Buffered, WriteMode::Direct] {
        let mut settings = Settings::seeded(1);
        let withheld = 1_000 * MS;
        settings.disk.direct_write = Delay::between(withheld, withheld);
        settings.disk.buffered_write = Delay::between(withheld, withheld);
        let mut world = World::with(settings, |storage| storage.write_mode = mode);
        let (mut publication, id, _) = world.record();
        // The disk delays the catalog's writes too, so wait until the recording has started.
        world.signal(RecordingSignal::Start);
        world.run_for(10 * MS);
        let end = world.publish(&mut publication, [MESSAGE; 20]);
        world.run_for(withheld - 10 * MS);
        assert_eq!(world.rec_pos(id), Some(0), "{mode:?}");
        world.run_for(20 * MS);
        assert!(world.rec_pos(id) > Some(0), "{mode:?}");
        world.until_recorded(id, end);
    }
}

/// A request to start a recording and a request to stop it are both answered, even if the stop
/// arrives before the driver has added the subscription (07 §4.1, §4.4).
#[test]
fn a_start_that_is_stopped_at_once_is_answered() {
    let mut world = World::new(4);
    let source = SourceLocation::Local;
    let started = world
        .session
        .start_recording(CHANNEL, STREAM, source, false)
        .unwrap();
    let stopped = world
        .session
        .stop_recording_by_channel(CHANNEL, STREAM)
        .unwrap();
    world.answer(stopped).unwrap();
    let subscription_id = world.answer(started).unwrap();
    let again = world.ask(|session| session.stop_recording(subscription_id));
    let refused = again.unwrap_err().to_string();
    assert!(
        refused.contains("no recording subscription found"),
        "{refused}"
    );
}

/// The position that the recorder saves for crash recovery stays valid when a purge moves the start
/// of an active recording.
#[test]
fn a_killed_recorder_recovers_unattended_after_segments_were_purged() {
    let mut world = World::new(2);
    let (mut publication, id, _) = world.record();
    // These frames cross page boundaries and have all-zero payloads.
    let end = world.publish(&mut publication, [1_300; 120]);
    assert!(end > 2 * TERM);
    world.until_recorded(id, end);
    world
        .ask(|session| session.purge_segments(id, TERM))
        .unwrap();
    // Make the last frame end in a page of zeros, so that it would look torn without the position
    // that the recorder saved.
    let mut end = 0;
    while end % 4096 == 0 || end % 4096 > 1024 {
        end = world.publish(&mut publication, [1_300]);
    }
    world.until_recorded(id, end);
    world.kill_archive_after(0);
    world.start_archive();
    let stop = world.ask(|session| session.stop_position(id));
    assert_eq!(stop.unwrap(), end);
}

/// The test leaves the driver no room for a recording position counter, without which nobody can
/// follow the recording. The client must get an error, and the recording must get a stop position
/// so that it can be extended.
#[test]
fn a_recording_without_a_counter_ends_with_an_error_and_a_stop_position() {
    let mut world = World::new(3);
    let pending = world.aeron.async_add_exclusive_publication(CHANNEL, STREAM);
    let publication = world.wait(pending.unwrap());
    let mut counters = world.take_all_counters();
    // Free one counter for the image's position, which leaves none for the recording position.
    counters.pop();
    world.run_for(REUSE_NS);
    let source = SourceLocation::Local;
    let correlation_id = world
        .session
        .start_recording(CHANNEL, STREAM, source, false)
        .unwrap();
    world.answer(correlation_id).unwrap();
    let refused = world.answer(correlation_id).unwrap_err().to_string();
    assert!(refused.contains("unable to allocate counter"), "{refused}");
    assert_eq!(world.signals, []);
    assert_eq!(
        world.ask(|session| session.stop_position(0)).unwrap(),
        publication.position()
    );
}

/// A restarted archive must not let clients mistake its killed predecessor's recording position
/// counter for its own. The driver keeps the old counter for a while, and a configured archive id
/// is the same after a restart (D-14).
#[test]
fn the_counter_of_a_dead_archive_is_not_taken_for_that_of_the_next() {
    let set = |settings: &mut ArchiveSettings| settings.archive_id = Some(7);
    let mut world = World::with_archive(Settings::seeded(5), |_| {}, set);
    let (mut publication, id, _) = world.record();
    let end = world.publish(&mut publication, [MESSAGE; 10]);
    world.until_recorded(id, end);
    drop(publication);
    world.kill_archive_after(0);
    world.start_archive();
    let (mut publication, _) = world.extend(id, end);
    world.signal(RecordingSignal::Extend);
    let end = world.publish(&mut publication, [MESSAGE; 10]);
    world.run_for(100 * MS);
    assert_eq!(world.rec_pos(id), Some(end));
}

#[test]
fn a_snapshot_recording_has_one_write_in_flight_unless_writes_are_direct() {
    for (write_mode, pieces) in [(WriteMode::Buffered, 1), (WriteMode::Direct, 2)] {
        let mut settings = Settings::seeded(1);
        let withheld = 1_000 * MS;
        settings.disk.direct_write = Delay::between(withheld, withheld);
        let mut world = World::with(settings, |storage| storage.write_mode = write_mode);
        let (mut publication, id, _) = world.record_on(&format!("{CHANNEL}|alias=snapshot"));
        world.signal(RecordingSignal::Start);
        world.run_for(10 * MS);
        let ends = [(); 2].map(|()| {
            // These messages fill exactly two pages.
            let end = world.publish(&mut publication, [MESSAGE; 8]);
            world.run_for(100 * MS);
            end
        });
        world.run_for(withheld);
        assert_eq!(world.rec_pos(id), Some(ends[pieces - 1]), "{write_mode:?}");
        world.until_recorded(id, ends[1]);
    }
}

impl World {
    /// Adds counters until the driver has no room for another.
    fn take_all_counters(&mut self) -> Vec<taranis_transport::client::Counter> {
        let mut counters = Vec::new();
        loop {
            let added = (0..100).map(|_| self.aeron.async_add_counter(1_001, &[], "one of many"));
            let added: Vec<_> = added.map(Result::unwrap).collect();
            for mut pending in added {
                match self.until("an answer", |_| pending.poll().transpose()) {
                    Ok(counter) => counters.push(counter),
                    Err(_) => return counters,
                }
            }
        }
    }
}

/// Starts a recording subscription, and adds two publications. Returns them after the request's id.
fn two_publishers(world: &mut World, auto_stop: bool) -> (i64, [ExclusivePublication; 2]) {
    let session = &mut world.session;
    let started = session.start_recording(CHANNEL, STREAM, SourceLocation::Local, auto_stop);
    let started = started.unwrap();
    world.answer(started).unwrap();
    let add = |_| {
        let pending = world.aeron.async_add_exclusive_publication(CHANNEL, STREAM);
        let publication = world.wait(pending.unwrap());
        world.run_for(100 * MS);
        publication
    };
    (started, std::array::from_fn(add))
}

#[test]
fn auto_stop_ends_a_subscription_only_with_its_last_recording() {
    let mut world = World::new(1);
    let (_, [first, mut second]) = two_publishers(&mut world, true);
    drop(first);
    world.signal(RecordingSignal::Stop);
    world.run_for(REUSE_NS);
    let end = world.publish(&mut second, [MESSAGE; 3]);
    world.until_recorded(1, end);
    drop(second);
    world.signal(RecordingSignal::Stop);
    // A second subscription for a stream is refused.
    let again = world.ask(|it| it.start_recording(CHANNEL, STREAM, SourceLocation::Local, true));
    again.unwrap();
}

/// The refusal of the second image does not end the first recording either.
#[test]
fn each_image_counts_against_the_limit_of_recordings() {
    let limit = |it: &mut ArchiveSettings| it.max_concurrent_recordings = 1;
    let mut world = World::with_archive(Settings::seeded(1), |_| {}, limit);
    let (started, [mut first, _second]) = two_publishers(&mut world, true);
    let refusal = world.answer(started).unwrap_err().to_string();
    assert!(refusal.contains("recordings reached at 1"), "{refusal}");
    let end = world.publish(&mut first, [MESSAGE; 3]);
    world.until_recorded(0, end);
    assert_eq!(world.rec_pos(1), None);
}

/// The driver rejects the subscription at first, so the archive has to retry.
#[test]
fn a_recording_starts_while_the_endpoint_of_the_previous_one_is_closing() {
    let mut settings = Settings::seeded(1);
    settings.sockets.completion = Delay::between(100 * MS, 100 * MS);
    let mut world = World::with(settings, |_| {});
    let channel = "aeron:udp?endpoint=10.0.0.1:23272|term-length=64k";
    let start = |world: &mut World| {
        world.ask(|it| it.start_recording(channel, STREAM, SourceLocation::Remote, false))
    };
    let first = start(&mut world).unwrap();
    world.session.stop_recording(first).unwrap();
    world.until_endpoint_closes("10.0.0.1:23272");
    let second = start(&mut world).unwrap();

    let pending = world.aeron.async_add_exclusive_publication(channel, STREAM);
    let mut publication = world.wait(pending.unwrap());
    let end = world.publish(&mut publication, [MESSAGE]);
    world.until_recorded(0, end);
    let listing = world.session.list_recording_subscriptions(0, 9, "", None);
    listing.unwrap();
    world.ask(|it| it.stop_recording(second)).unwrap();
    let listed = world.session.take_recording_subscriptions();
    let listed: Vec<_> = listed.iter().map(|it| it.subscription_id).collect();
    assert_eq!(listed, [second]);
}
