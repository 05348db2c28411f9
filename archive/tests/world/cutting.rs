//! Tests of truncations and purges, including ones that a kill interrupts (07 §5, 09 §19.4 "Durable
//! writes").

use taranis_archive::{
    client::Replay,
    codecs::{RecordingSignal, SourceLocation},
};
use taranis_runtime::sim::{Delay, Settings};
use taranis_transport::uri::ChannelUri;

use crate::world::{CHANNEL, MS, STREAM, TERM, World, replication_within};

/// The payload length of a 1,024-byte frame. 64 such frames fill a term.
const MESSAGE: usize = 992;
/// The position at which recordings are truncated.
const TO: i64 = 3 * TERM / 2;

/// Records four segments and requests a truncation. Returns the recording's id, and its end
/// position and bytes before the truncation.
fn cut(world: &mut World) -> (i64, i64, Vec<u8>) {
    let (id, end) = world.record_all([MESSAGE; 200]);
    let (_, bytes) = world.files(id);
    world.session.truncate_recording(id, TO).unwrap();
    (id, end, bytes)
}

fn must_be_cut(world: &World, id: i64, before: &[u8]) {
    let (names, after) = world.files(id);
    assert_eq!(names, [format!("{id}-0.rec"), format!("{id}-65536.rec")]);
    let (kept, behind) = after.split_at(TO as usize);
    assert!(kept == &before[..kept.len()], "bytes are lost");
    assert!(behind.iter().all(|byte| *byte == 0), "bytes are left");
}

/// A cluster member can repair the lost segment only after its truncation.
#[test]
fn a_recording_can_be_truncated_inside_a_lost_segment() {
    let mut world = World::new(1).with_checksums(true);
    let (id, _) = world.record_all([MESSAGE; 200]);
    world.remove_file(format!("{id}-65536.rec").as_ref());
    world.ask(|it| it.truncate_recording(id, TO)).unwrap();
    world.signal(RecordingSignal::Delete);
    assert_eq!(world.ask(|it| it.stop_position(id)).unwrap(), TO);
    assert_eq!(world.files(id).0, [format!("{id}-0.rec")]);
}

/// After a kill at any step, every byte below the catalog's stop position exists, and repeating the
/// truncation completes it.
#[test]
fn a_killed_truncation_loses_no_byte_below_the_stop_position_and_can_be_repeated() {
    let mut stops = Vec::new();
    for steps in (0..48).step_by(2) {
        let mut world = World::new(steps);
        let (id, end, before) = cut(&mut world);
        world.kill_archive_after(steps);
        world.start_archive();

        let stop = world.ask(|session| session.stop_position(id)).unwrap();
        assert!(stop == TO || stop == end, "{steps} steps: stops at {stop}");
        stops.push(stop);
        let kept = stop as usize;
        let is_whole = world.files(id).1[..kept] == before[..kept];
        assert!(is_whole, "{steps} steps: bytes below {stop} are lost");

        world
            .ask(|session| session.truncate_recording(id, TO))
            .unwrap();
        world.signal(RecordingSignal::Delete);
        must_be_cut(&world, id, &before);
    }
    let done = stops.iter().filter(|stop| **stop == TO).count();
    assert!(done > 2 && stops.len() - done > 2, "{stops:?}");
}

/// If an interrupted truncation is not repeated, the extension must clean up. Otherwise readers
/// would take the old frames after the stop position for new ones, and the old segment files would
/// collide with the extension's new ones.
#[test]
fn an_extension_removes_the_leftovers_of_a_killed_truncation() {
    let mut left_behind = 0;
    for steps in (0..48).step_by(2) {
        let mut world = World::new(steps);
        let (id, _, _) = cut(&mut world);
        world.kill_archive_after(steps);
        world.start_archive();
        let stop = world.ask(|session| session.stop_position(id)).unwrap();
        let behind = &world.files(id).1[stop as usize..];
        if behind.iter().all(|byte| *byte == 0) {
            continue;
        }
        left_behind += 1;
        let (mut publication, _) = world.extend(id, stop);
        let end = world.publish(&mut publication, [MESSAGE; 70]);
        world.until_recorded(id, end);
        let (_, bytes) = world.files(id);
        let behind = &bytes[end as usize..];
        assert!(behind.iter().all(|byte| *byte == 0), "{steps} steps");
    }
    assert!(left_behind > 1, "{left_behind}");
}

/// After an orderly shutdown, the catalog and the segment files are consistent.
#[test]
fn an_orderly_shutdown_completes_running_truncations_first() {
    let mut done = 0;
    for seed in 0..12 {
        let mut world = World::new(seed);
        let (id, end, before) = cut(&mut world);
        world.stop_archive_after(seed * 20_000);
        let is_cut = world.files(id).1 != before;
        if is_cut {
            done += 1;
            must_be_cut(&world, id, &before);
        }
        world.start_archive();
        let stop = world.ask(|session| session.stop_position(id)).unwrap();
        assert_eq!(stop, if is_cut { TO } else { end }, "seed {seed}");
    }
    assert!(done > 2, "{done}");
}

/// While a truncation is in progress, requests to truncate, purge, extend or replay the recording
/// are rejected (07 §4.5, §5.2, §7.1).
#[test]
fn requests_to_change_or_replay_a_recording_are_refused_during_its_truncation() {
    let mut world = World::new(1);
    let (id, _, before) = cut(&mut world);
    let replay = Replay {
        recording_id: id,
        position: 0,
        length: TERM,
        channel: "aeron:ipc",
        stream_id: 7,
        limit_counter_id: None,
    };
    let refused = [
        world.session.truncate_recording(id, 0),
        world.session.purge_recording(id),
        world
            .session
            .extend_recording(id, CHANNEL, STREAM, SourceLocation::Local, false),
        world.session.replay(&replay),
    ];
    let refused = refused.map(|correlation_id| {
        world
            .answer(correlation_id.unwrap())
            .unwrap_err()
            .to_string()
    });
    let delete = format!("another delete operation in progress for recording id: {id}");
    let outstanding = format!("recording {id} due to an outstanding delete operation");
    for (refused, words) in refused
        .iter()
        .zip([&delete, &delete, &outstanding, &outstanding])
    {
        assert!(refused.contains(words), "{refused}");
    }
    world.signal(RecordingSignal::Delete);
    must_be_cut(&world, id, &before);
    let (mut publication, _) = world.extend(id, TO);
    let end = world.publish(&mut publication, [MESSAGE; 70]);
    world.until_recorded(id, end);
}

/// A truncation is answered at once however many files it deletes, and the client may request an
/// extension immediately (D-40).
#[test]
fn a_truncation_is_answered_before_its_files_are_gone_and_extensions_wait_for_them() {
    let mut world = World::new(4);
    let (id, _) = world.record_all([MESSAGE; 64 * 30]);
    let removed = world.ask(|session| session.truncate_recording(id, TO));
    assert_eq!(removed.unwrap(), 29);
    assert!(
        world.files(id).0.len() > 10,
        "most segment files should still exist"
    );
    let (mut publication, _) = world.extend(id, TO);
    let end = world.publish(&mut publication, [MESSAGE; 70]);
    world.until_recorded(id, end);
    let (names, bytes) = world.files(id);
    assert_eq!(names.len() as i64, end / TERM + 1);
    assert!(bytes[end as usize..].iter().all(|byte| *byte == 0));
    let signals: Vec<_> = world.signals.iter().map(|(signal, _)| *signal).collect();
    assert_eq!(signals, [RecordingSignal::Delete, RecordingSignal::Extend]);
}

/// Deleting segments below the start position does not delay an extension at the end.
#[test]
fn an_extension_does_not_wait_for_purged_segments() {
    let mut world = World::new(6);
    let (id, end) = world.record_all([MESSAGE; 64 * 200 + 10]);
    let purged = world.ask(|session| session.purge_segments(id, 199 * TERM));
    assert_eq!(purged.unwrap(), 199);
    let _publication = world.extend(id, end);
    world.signal(RecordingSignal::Extend);
    assert!(
        world.files(id).0.len() > 10,
        "most segment files should still exist"
    );
    world.signal(RecordingSignal::Delete);
}

/// An extension that is stopped while it waits for a truncation does not block the next extension.
#[test]
fn an_extension_stopped_during_a_truncation_does_not_block_the_next_one() {
    let mut settings = Settings::seeded(7);
    settings.blocking_op = Delay::between(10 * MS, 10 * MS);
    let mut world = World::with(settings, |_| {});
    let (id, _) = world.record_all([MESSAGE; 64 * 30]);
    let removed = world.ask(|session| session.truncate_recording(id, TO));
    assert_eq!(removed.unwrap(), 29);
    let publication = world.extend(id, TO);
    world.run_for(50 * MS);
    drop(publication);
    let stopped = world.ask(|session| session.stop_recording_by_identity(id));
    assert_eq!(stopped.unwrap(), 1);
    let (mut publication, _) = world.extend(id, TO);
    assert!(
        world.files(id).0.len() > 10,
        "most segment files should still exist"
    );
    let end = world.publish(&mut publication, [MESSAGE; 70]);
    world.until_recorded(id, end);
}

/// Once a detach is answered, the client may move the detached files away, so the new start
/// position must survive a kill.
#[test]
fn an_acknowledged_detach_of_segments_survives_a_kill() {
    for seed in 0..4 {
        let mut settings = Settings::seeded(seed);
        settings.disk.buffered_write = Delay::between(1, 1_000 * MS);
        let mut world = World::with(settings, |_| {});
        let (id, _) = world.record_all([MESSAGE; 200]);
        world
            .ask(|session| session.detach_segments(id, 2 * TERM))
            .unwrap();
        world.kill_archive_after(0);
        world.start_archive();
        let start = world.ask(|session| session.start_position(id));
        assert_eq!(start.unwrap(), 2 * TERM, "seed {seed}");
    }
}

/// If two streams could extend a recording, one does and the other is rejected (07 §4.5).
#[test]
fn two_streams_do_not_extend_one_recording() {
    let mut world = World::new(5);
    let (id, end) = world.record_all([MESSAGE; 10]);
    let mut channel = ChannelUri::parse(CHANNEL).unwrap();
    channel.set_initial_position(end, 7, TERM as i32).unwrap();
    let channel = channel.to_string();
    let publications = [(); 2].map(|()| {
        let pending = world
            .aeron
            .async_add_exclusive_publication(&channel, STREAM);
        world.wait(pending.unwrap())
    });
    let source = SourceLocation::Local;
    let correlation_id = world
        .session
        .extend_recording(id, &channel, STREAM, source, false)
        .unwrap();
    world.answer(correlation_id).unwrap();
    let refused = world.answer(correlation_id).unwrap_err().to_string();
    let words = format!("cannot extend active recording {id}");
    assert!(refused.contains(&words), "{refused}");
    assert_eq!(world.signal(RecordingSignal::Extend), end);
    drop(publications);
    assert_eq!(world.signal(RecordingSignal::Stop), end);
}

/// A kill during a purge leaves files that belong to no recording. The next start removes them.
#[test]
fn a_killed_purge_is_completed_at_the_next_start() {
    let mut left_behind = 0;
    for steps in (0..60).step_by(4) {
        let mut world = World::new(steps);
        let (kept, _) = world.record_all([MESSAGE; 10]);
        let (id, _) = world.record_all([MESSAGE; 300]);
        world.session.purge_recording(id).unwrap();
        world.kill_archive_after(steps);
        let left = world.files(id).0.len();
        world.start_archive();
        assert_eq!(world.files(kept).0.len(), 1);
        let is_purged = world.ask(|session| session.stop_position(id)).is_err();
        if is_purged {
            left_behind += usize::from(left > 0);
            assert_eq!(world.files(id).0, Vec::<String>::new(), "{steps} steps");
        }
    }
    assert!(left_behind > 1, "{left_behind}");
}

/// A purge also deletes detached segments, and signals only when no file is left (07 §5.1, §5.3).
#[test]
fn a_purge_is_signalled_only_when_no_file_is_left() {
    let mut world = World::new(2);
    let (id, _) = world.record_all([MESSAGE; 200]);
    world
        .ask(|session| session.detach_segments(id, 2 * TERM))
        .unwrap();
    assert_eq!(world.files(id).0.len(), 4);
    let correlation_id = world.session.purge_recording(id).unwrap();
    world.signal(RecordingSignal::Delete);
    assert_eq!(world.files(id).0, Vec::<String>::new());
    assert_eq!(world.answer(correlation_id).unwrap(), 4);
}

/// A long purge must not delay a recorder's next segment file, although deleting and creating files
/// share one queue of blocking operations.
#[test]
fn a_long_purge_does_not_delay_a_recorder() {
    let mut settings = Settings::seeded(8);
    settings.blocking_op = Delay::between(10 * MS, 10 * MS);
    let mut world = World::with(settings, |_| {});
    let purged = [(); 8].map(|()| world.record_all([MESSAGE; 64 * 20]).0);
    let (mut publication, id, _) = world.record();
    for purged in purged {
        world
            .ask(|session| session.purge_recording(purged))
            .unwrap();
    }
    let began_ns = world.simulation.now_ns();
    let end = world.publish(&mut publication, [MESSAGE; 64 * 5]);
    world.until_recorded(id, end);
    let took_ns = world.simulation.now_ns() - began_ns;
    assert!(took_ns < 200 * MS, "{took_ns}");
    assert!(
        !world.files(purged[7]).0.is_empty(),
        "some segment files should still exist"
    );
}

/// A request to attach segments is rejected while a purge is still deleting them (deviation D-42).
#[test]
fn segments_that_are_being_deleted_are_not_attached() {
    let mut world = World::new(3);
    let (id, _) = world.record_all([MESSAGE; 200]);
    let purging = world.session.purge_segments(id, 2 * TERM).unwrap();
    let attaching = world.session.attach_segments(id).unwrap();
    assert_eq!(world.answer(purging).unwrap(), 2);
    let refused = world.answer(attaching).unwrap_err().to_string();
    assert!(refused.contains("another delete operation"), "{refused}");
    world.signal(RecordingSignal::Delete);
    let attached = world.ask(|session| session.attach_segments(id));
    assert_eq!(attached.unwrap(), 0);
    let start = world.ask(|session| session.start_position(id));
    assert_eq!(start.unwrap(), 2 * TERM);
}

/// The replication would give its empty destination other positions than those that the attachment moves.
#[test]
fn a_recording_is_not_replaced_by_a_replication_while_its_segments_are_attached() {
    let (replication, options) = replication_within(1, 0);
    let mut refused = 0;
    for delay_ns in (0..40).map(|it| it * MS / 10) {
        let mut world = World::new(1);
        let (id, end) = world.record_all([MESSAGE; 128]);
        world.record_all([MESSAGE; 3]);
        world.ask(|it| it.detach_segments(id, end)).unwrap();
        let started = world.ask(|it| it.replicate_with(&replication, &options));
        world.run_for(delay_ns);
        let attached = world.ask(|it| it.attach_segments(id)).unwrap();
        assert_eq!(world.ask(|it| it.start_position(id)).unwrap(), 0);
        if let Err(error) = world.answer(started.unwrap()) {
            assert!(
                error.to_string().contains("cannot replicate to active"),
                "{error}"
            );
            assert_eq!(
                (attached, world.ask(|it| it.stop_position(id)).unwrap()),
                (2, end)
            );
            refused += 1;
        }
    }
    assert!(refused > 0);
}
