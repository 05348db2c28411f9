//! What the counter of a recording says, and what a kill leaves of it (07 §4, §9, D-20).

use taranis_archive::{
    codecs::{RecordingSignal, SourceLocation},
    conductor::ArchiveSettings,
    context::WriteMode,
};
use taranis_runtime::sim::{Delay, Settings};

use crate::world::{CHANNEL, MS, STREAM, TERM, World};

/// When the id of a counter that was freed may be given out again, at the latest.
const REUSE_NS: u64 = 2_000 * MS;
/// A frame of 1,024 bytes.
const MESSAGE: usize = 992;

/// design.md, What the kernel holds: the counter moves on completion, never on submission.
#[test]
fn the_counter_keeps_still_while_completions_are_withheld() {
    for mode in [WriteMode::Buffered, WriteMode::Direct] {
        let mut settings = Settings::seeded(1);
        let withheld = 1_000 * MS;
        settings.disk.direct_write = Delay::between(withheld, withheld);
        settings.disk.buffered_write = Delay::between(withheld, withheld);
        let mut world = World::with(settings, |storage| storage.write_mode = mode);
        let (mut publication, id, _) = world.record();
        // The catalog's writes take their time, too.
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

/// 07 §4.1, §4.4: each request has its answer, also where the second comes before the driver has done the first.
#[test]
fn a_start_that_is_stopped_at_once_is_answered() {
    let mut world = World::new(4);
    let source = SourceLocation::Local;
    let started = world
        .session
        .start_recording(CHANNEL, STREAM, source, false)
        .unwrap();
    let stopped = world.session.stop_recording_of(CHANNEL, STREAM).unwrap();
    world.answer(stopped).unwrap();
    let subscription_id = world.answer(started).unwrap();
    let again = world.ask(|session| session.stop_recording(subscription_id));
    let refused = again.unwrap_err().to_string();
    assert!(
        refused.contains("no recording subscription found"),
        "{refused}"
    );
}

/// The start moves while the recording goes on, and what its recorder leaves behind holds all the same.
#[test]
fn a_killed_recorder_recovers_unattended_after_segments_were_purged() {
    let mut world = World::new(2);
    let (mut publication, id, _) = world.record();
    // Frames that lie across pages, all of them zeros.
    let end = world.publish(&mut publication, [1_300; 120]);
    assert!(end > 2 * TERM);
    world.until_recorded(id, end);
    world
        .ask(|session| session.purge_segments(id, TERM))
        .unwrap();
    // Half of the last frame lies in a page of zeros: by itself it would look torn.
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

/// Without a counter nobody could follow the recording: its client is told, and the recording can be gone on with.
#[test]
fn a_recording_without_a_counter_ends_with_an_error_and_a_stop_position() {
    let mut world = World::new(3);
    let pending = world.aeron.async_add_exclusive_publication(CHANNEL, STREAM);
    let publication = world.wait(pending.unwrap());
    let mut counters = world.take_all_counters();
    // One for the image's position, and none for the recording's.
    counters.pop();
    world.run_for(REUSE_NS);
    let source = SourceLocation::Local;
    let asked = world
        .session
        .start_recording(CHANNEL, STREAM, source, false)
        .unwrap();
    world.answer(asked).unwrap();
    let refused = world.answer(asked).unwrap_err().to_string();
    assert!(refused.contains("unable to allocate counter"), "{refused}");
    assert_eq!(world.signals, []);
    assert_eq!(
        world.ask(|session| session.stop_position(0)).unwrap(),
        publication.position()
    );
}

/// D-14: the driver keeps the counters of a client that was killed for a while, and an archive with an id of its own has the same one
/// in its next life.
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
fn a_snapshot_has_one_piece_at_a_time_on_its_way_to_the_disk() {
    for (write_mode, pieces) in [(WriteMode::Buffered, 1), (WriteMode::Direct, 2)] {
        let mut settings = Settings::seeded(1);
        let withheld = 1_000 * MS;
        settings.disk.direct_write = Delay::between(withheld, withheld);
        let mut world = World::with(settings, |storage| storage.write_mode = write_mode);
        let (mut publication, id, _) = world.record_on(&format!("{CHANNEL}|alias=snapshot"));
        world.signal(RecordingSignal::Start);
        world.run_for(10 * MS);
        let ends = [(); 2].map(|()| {
            // Two whole pages.
            let end = world.publish(&mut publication, [MESSAGE; 8]);
            world.run_for(100 * MS);
            end
        });
        world.run_for(withheld);
        assert_eq!(world.rec_pos(id), Some(ends[pieces - 1]), "{write_mode:?}");
        world.until_recorded(id, ends[1]);
    }
}
