//! Tests of archive monitoring: subscription listings, events, counters and errors (06 §2.5, §3.4;
//! 07 §6, §11).

use std::path::Path;

use taranis_archive::{
    client::ArchiveError,
    codecs::{RecordingEvent, SourceLocation},
    conductor::{ArchiveSettings, ArchiveThreadingMode},
};
use taranis_runtime::{config::Bytes, sim::Settings};
use taranis_transport::counters::type_id;

use crate::world::{CHANNEL, CONTROL, MS, STREAM, TERM, World, whole};

fn world_with(set: impl FnOnce(&mut ArchiveSettings)) -> World {
    World::with_archive(Settings::seeded(1), |_| {}, set)
}

#[test]
fn subscriptions_are_listed_by_index_stream_and_channel_until_they_are_stopped() {
    let mut world = World::new(1);
    let streams = [
        (CHANNEL, 1),
        (CHANNEL, 2),
        ("aeron:udp?endpoint=10.0.0.1:9000", 2),
        (CHANNEL, 3),
    ];
    let ids = streams.map(|(channel, stream_id)| {
        world
            .ask(|session| {
                session.start_recording(channel, stream_id, SourceLocation::Local, false)
            })
            .unwrap()
    });
    world.ask(|session| session.stop_recording(ids[3])).unwrap();
    for ((first, count), channel, stream_id, expected) in [
        ((0, 9), "", None, &ids[..3]),
        ((1, 1), "", None, &ids[1..2]),
        ((0, 9), "", Some(2), &ids[1..3]),
        ((0, 9), "aeron-spy:", None, &ids[2..3]),
        ((-1, 9), "", None, &[]),
        ((0, -1), "", None, &[]),
    ] {
        world
            .session
            .list_recording_subscriptions(first, count, channel, stream_id)
            .unwrap();
        // Responses arrive in order, so the listing is complete once this request is answered.
        world.ask(|session| session.stop_all_replays(-1)).unwrap();
        let listed = world.session.take_recording_subscriptions();
        let listed: Vec<i64> = listed.iter().map(|one| one.subscription_id).collect();
        assert_eq!(listed, expected, "{first} {count} {channel} {stream_id:?}");
    }
}

#[test]
fn recording_events_report_start_progress_and_stop() {
    let mut world = world_with(|settings| {
        settings.recording_events_enabled = true;
        settings.recording_events_channel = CONTROL.to_owned();
    });
    let mut subscription = world.subscribe(CONTROL, 30);
    let (id, end) = world.record_all([992; 100]);
    let mut received = Vec::new();
    subscription.poll(1_000, |message| {
        received.push(match RecordingEvent::decode(message.payload).unwrap() {
            RecordingEvent::RecordingStarted(one) => {
                ("started", one.recording_id, one.start_position)
            }
            RecordingEvent::RecordingProgress(one) => ("progress", one.recording_id, one.position),
            RecordingEvent::RecordingStopped(one) => {
                ("stopped", one.recording_id, one.stop_position)
            }
            other => panic!("{other:?}"),
        });
    });
    assert_eq!(received.pop(), Some(("stopped", id, end)));
    assert_eq!(
        [received[0], received[received.len() - 1]],
        [("started", id, 0), ("progress", id, end)]
    );
    assert!(
        received.is_sorted_by(|one, next| one.2 < next.2),
        "{received:?}"
    );
}

#[test]
fn counters_follow_sessions_bytes_and_stalls() {
    let mut world = world_with(|settings| settings.threading_mode = ArchiveThreadingMode::Shared);
    let other = world.connect(CONTROL);
    let (mut publication, id, _) = world.record();
    let end = world.publish(&mut publication, [992; 20]);
    let _reader = world.subscribe("aeron:ipc", 77);
    world
        .ask(|session| session.replay(&whole(id, "aeron:ipc")))
        .unwrap();
    world.stall_archive(300 * MS);
    world.run_for(500 * MS);
    let sessions = [
        world.session.control_session_id(),
        other.control_session_id(),
    ];
    assert_eq!(world.counted(type_id::ARCHIVE_CONTROL_SESSION), sessions);
    for (type_id, expected) in [
        (101, 0),
        (102, 2),
        (104, 1),
        (106, end),
        (109, end),
        (111, 1),
        (112, 1),
    ] {
        assert_eq!(world.counted(type_id), [expected], "{type_id}");
    }
    for time in [103, 105, 107, 108, 110] {
        assert!(world.counted(time)[0] > 0, "{time}");
    }
    other.close();
    drop(publication);
    world.until("all has ended", |world| {
        let is_freed = world.counted(type_id::ARCHIVE_CONTROL_SESSION) == sessions[..1];
        (is_freed && [102, 111, 112].map(|id| world.counted(id)[0]) == [1, 0, 0]).then_some(())
    });
}

/// Errors identify the replay or segment file concerned, and the error log is saved to a file when
/// the archive restarts (07 §5.4, §7.3).
#[test]
fn errors_name_the_replay_and_the_file_and_outlive_the_archive() {
    let mut world = world_with(|settings| settings.mark_file_dir = Some("/marks".into()));
    assert_eq!(
        world.read(&world.archive_file("archive-mark.lnk")),
        b"/marks"
    );
    let (id, _) = world.record_all([992; 100]);
    let correlation_id = world.session.replay(&whole(id, "aeron:ipc")).unwrap();
    let replay_id = world.answer(correlation_id).unwrap();
    let words = world.refusal(|session| session.detach_segments(id, TERM));
    let expected = format!(
        "invalid detach: replay in progress -  state=INIT newStartPosition=65536 upperBound=0 sessionId={} streamId=77 channel=aeron:ipc?",
        replay_id as i32
    );
    assert!(words.starts_with(&expected), "{words}");

    world.remove_segment(id, 0);
    let _reader = world.subscribe("aeron:ipc", 77);
    let expected = format!(
        "recording segment not found, recordingId=0, replaySessionId={replay_id}, segmentFile=0-0.rec"
    );
    assert_eq!(world.refusal(|_| Ok(correlation_id)), expected);
    assert_eq!(world.counted(type_id::ARCHIVE_ERRORS), [1]);

    for _ in 0..2 {
        world.kill_archive_after(0);
        world.start_archive();
    }
    let marks = Path::new("/marks");
    let mut saved = world.with_files(|disk, _| disk.list(marks)).unwrap();
    saved.retain(|entry| entry.name.ends_with("-error.log"));
    assert_eq!(saved.len(), 1, "the second had none");
    let text = String::from_utf8(world.read(&marks.join(&saved[0].name))).unwrap();
    assert!(text.contains(&expected), "{text}");
}

#[test]
fn no_recording_starts_below_the_storage_threshold() {
    let mut world = world_with(|settings| settings.low_storage_space_threshold = Bytes(u64::MAX));
    let refused =
        world.ask(|session| session.start_recording(CHANNEL, STREAM, SourceLocation::Local, false));
    let Err(ArchiveError::Refused {
        code: 11, message, ..
    }) = refused
    else {
        panic!("{refused:?}")
    };
    assert_eq!(
        message,
        format!("low storage threshold={0} <= usableSpace={0}", u64::MAX)
    );
}
