//! Tests with the recorder and the replayer running as separate agents (07 §1).

use std::path::Path;

use taranis_archive::{
    codecs::{RecordingSignal, SourceLocation},
    conductor::ArchiveThreadingMode,
};
use taranis_runtime::sim::{Settings, SimAction};

use crate::world::{CHANNEL, MS, STREAM, World, whole};

fn dedicated(seed: u64) -> World {
    World::with_archive(
        Settings::seeded(seed),
        |_| {},
        |settings| {
            settings.threading_mode = ArchiveThreadingMode::Dedicated;
            settings.max_concurrent_replays = 1;
            settings.max_concurrent_recordings = 40;
        },
    )
}

#[test]
fn each_agent_counts_its_cycles_and_its_bytes() {
    let mut world = dedicated(1);
    let (id, end) = world.record_all([992; 20]);
    let _reader = world.subscribe(CHANNEL, 77);
    world
        .ask(|session| session.replay(&whole(id, CHANNEL)))
        .unwrap();
    world.stall_archive(150 * MS);
    world.run_for(200 * MS);
    assert_eq!([106, 109].map(|id| world.counted(id)), [[end]; 2]);
    assert_eq!(world.counted(104), [1; 3]);
    for role in ["conductor", "recorder", "replayer"] {
        for what in [
            "max cycle time in ns:",
            "work cycle time exceeded count: threshold=100ms",
        ] {
            let label = format!("archive-{role} {what} DEDICATED - archiveId=");
            let mut counters = world.aeron.counters().iter();
            assert!(
                counters.any(|one| one.label().starts_with(&label)),
                "{label}"
            );
        }
    }
}

#[test]
fn a_replay_is_gone_when_its_stop_is_answered() {
    let mut world = dedicated(2);
    let (id, _) = world.record_all([992; 100]);
    for _ in 0..10 {
        let replay = world.ask(|session| session.replay(&whole(id, CHANNEL)));
        world
            .ask(|session| session.stop_replay(replay.unwrap()))
            .unwrap();
        assert_eq!(world.counted(112), [0]);
    }
}

#[test]
fn more_recordings_begin_and_end_at_once_than_the_queues_hold() {
    let mut world = dedicated(3);
    let publish = |_| world.aeron.async_add_exclusive_publication(CHANNEL, STREAM);
    let pending = [(); 40].map(publish);
    let mut publications = pending.map(|one| world.wait(one.unwrap()));
    let source = SourceLocation::Local;
    let started = world.ask(|session| session.start_recording(CHANNEL, STREAM, source, false));
    for publication in &mut publications {
        world.publish(publication, [992]);
    }
    (0..40).for_each(|id| world.until_recorded(id, 1024));
    world
        .ask(|session| session.stop_recording(started.unwrap()))
        .unwrap();
    for _ in &publications {
        assert_eq!(world.signal(RecordingSignal::Stop), 1024);
    }
}

#[test]
fn data_that_a_live_replay_has_delivered_survives_a_stop_or_a_kill() {
    for seed in 0..6 {
        let mut world = dedicated(seed);
        let (mut publication, id, _) = world.record();
        let mut reader = world.subscribe(CHANNEL, 77);
        world
            .ask(|session| session.replay(&whole(id, CHANNEL)))
            .unwrap();
        let mut read = 0;
        world.until("the follower is in the second file", |_| {
            let _ = publication.offer(&[1; 992]);
            reader.poll(64, |message| read = message.header.position);
            (read > 70_000).then_some(())
        });
        if seed % 2 == 0 {
            world.kill_archive_after(seed);
        } else {
            world.stop_archive_after(0);
            assert!(world.signal(RecordingSignal::Stop) >= read);
        }
        world.start_archive();
        assert!(world.ask(|session| session.stop_position(id)).unwrap() >= read);
    }
}

#[test]
fn a_recording_whose_segment_write_has_failed_can_be_extended() {
    for has_checksums in [false, true] {
        let mut world = dedicated(4).with_checksums(has_checksums);
        let (mut publication, id, subscription_id) = world.record();
        world.fill(&mut publication, &[992; 72]);
        let end = publication.position();
        world.until_recorded(id, end);
        let path = world.archive_file("0-65536.rec");
        SimAction::FailWrites(world.host, &path).apply(&mut world.simulation);
        world.fill(&mut publication, &[992]);
        assert_eq!(world.signal(RecordingSignal::Stop), end);
        SimAction::MendWrites(world.host).apply(&mut world.simulation);
        world.ask(|it| it.stop_recording(subscription_id)).unwrap();
        drop(publication);
        world.run_for(300 * MS);
        let end = world.append(Some(end), &[992; 2]);
        assert_eq!(world.replay_to(end), Ok(()));
    }
}

#[test]
fn a_replay_that_fails_after_its_first_segment_can_be_repeated() {
    for has_checksums in [false, true] {
        let mut world = dedicated(5).with_checksums(has_checksums);
        let end = world.append(None, &[992; 72]);
        let name = Path::new("0-65536.rec");
        let segment = world.read(&world.archive_file("0-65536.rec"));
        world.remove_file(name);
        world.replay_to(end).unwrap_err();
        world.put_file(name, &segment);
        assert_eq!(world.replay_to(end), Ok(()));
    }
}
