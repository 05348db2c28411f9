//! Tests of migrating segments from one recording to another (07 §5.6).

use taranis_archive::codecs::RecordingSignal;

use crate::world::{CHANNEL, MS, TERM, World, whole};

/// The payload length of a frame that fills 1/64 of a term. A segment holds one term.
const MESSAGE: usize = 992;
const SEAM: i64 = 3 * TERM;
const END: i64 = SEAM + 100 * 1024;
const FROM_SEAM: &str = "aeron:ipc?term-length=64k|init-term-id=7|term-id=10|term-offset=0";

impl World {
    /// Creates a simulation with two adjoining recordings: recording 0 ends at position `SEAM`, and
    /// recording 1 starts there.
    fn with_halves(seed: u64) -> Self {
        let mut world = Self::new(seed);
        assert_eq!(world.record_all([MESSAGE; 192]), (0, SEAM));
        assert_eq!(world.record_all_on(FROM_SEAM, [MESSAGE; 100]), (1, END));
        world
    }

    fn span(&mut self, id: i64) -> (i64, i64) {
        let start = self.ask(|session| session.start_position(id)).unwrap();
        (
            start,
            self.ask(|session| session.stop_position(id)).unwrap(),
        )
    }

    /// Asserts that the recording can be replayed from its start to its stop position.
    fn must_be_whole(&mut self, id: i64) {
        let (start, stop) = self.span(id);
        if start == stop {
            return;
        }
        let session_id = self
            .ask(|session| session.replay(&whole(id, "aeron:ipc")))
            .unwrap() as i32;
        let mut subscription = self.subscribe(&format!("aeron:ipc?session-id={session_id}"), 77);
        let mut position = start;
        self.until("all is replayed", |_| {
            subscription.poll(64, |_| position += 1024);
            (position == stop).then_some(())
        });
    }
}

#[test]
fn segments_can_be_migrated_to_the_start_of_an_active_recording() {
    let mut world = World::new(1);
    world.record_all([MESSAGE; 192]);
    let (mut publication, dst, subscription_id) = world.record_on(FROM_SEAM);
    assert_eq!(
        world.refusal(|session| session.migrate_segments(dst, 0)),
        "recording 1 is still active"
    );
    assert_eq!(
        world
            .ask(|session| session.migrate_segments(0, dst))
            .unwrap(),
        3
    );
    world.signal(RecordingSignal::Delete);
    world.publish(&mut publication, [MESSAGE; 100]);
    world.until_recorded(dst, END);
    world
        .ask(|session| session.stop_recording(subscription_id))
        .unwrap();
    world.signal(RecordingSignal::Stop);
    assert_eq!([world.span(0), world.span(dst)], [(0, 0), (0, END)]);
    assert!(world.files(0).0.is_empty());
    world.must_be_whole(dst);
}

#[test]
fn an_invalid_migration_is_refused_with_aerons_error_text_and_changes_nothing() {
    let mut world = World::with_halves(2);
    world.record_all_on(&format!("{CHANNEL}|mtu=2048"), [MESSAGE]);
    world.record_all([MESSAGE]);
    world.record_all_on(&CHANNEL.replace("offset=0", "offset=1024"), [MESSAGE]);
    world.remove_segment(0, TERM);
    for (src, dst, words) in [
        (9, 0, "unknown recording id: 9"),
        (2, 1, "invalid migrate: srcMtuLength=2048 dstMtuLength=1408"),
        (
            3,
            1,
            "invalid migrate: src and dst are not contiguous srcStartPosition=0 srcStopPosition=1024 dstStartPosition=196608 dstStopPosition=299008",
        ),
        (
            3,
            4,
            "invalid migrate: join position is not on segment boundary of src recording seamPosition=1024 startPosition=0 stopPosition=1024 termBufferLength=65536 segmentFileLength=65536",
        ),
        (0, 1, "missing src segment file /archive/0-65536.rec"),
        (1, 0, "preexisting dst segment file /archive/0-196608.rec"),
    ] {
        assert_eq!(
            world.refusal(|session| session.migrate_segments(src, dst)),
            words
        );
    }
    assert_eq!([world.span(0), world.span(1)], [(0, SEAM), (SEAM, END)]);
    assert_eq!([0, 1].map(|id| world.files(id).0.len()), [3, 2]);
}

/// A power cut leaves the migration either complete or not started. Nothing was fsynced before the
/// migration, so the last files of the joined recording may lose bytes. The files before `SEAM`,
/// where the two recordings meet, must not.
#[test]
fn a_power_cut_at_any_point_leaves_a_migration_complete_or_not_started() {
    for (src, dst) in [(0, 1), (1, 0)] {
        let (mut undone, mut finished_at_start) = (0, 0);
        for round in 0.. {
            let mut world = World::with_halves(round);
            // Recording 0 has an empty segment file that begins at `SEAM` and would block the
            // migration. Truncating the recording deletes that file.
            world
                .ask(|session| session.truncate_recording(0, SEAM))
                .unwrap();
            world.signal(RecordingSignal::Delete);
            world.session.migrate_segments(src, dst).unwrap();
            let mut changes = 0;
            let mut names = world.names();
            // Successive rounds cut the power after successive changes to the directory.
            let is_answered = world.until("the next change to the directory", |world| {
                let now = world.names();
                changes += u64::from(std::mem::replace(&mut names, now) != names);
                let is_answered = !world.signals.is_empty();
                (changes >= round / 2 || is_answered).then_some(is_answered)
            });
            let is_noted = names.iter().any(|name| name.starts_with("migrating"));
            world.run_for(round % 2 * MS / 4);
            world.lose_power();
            if world.files(src).0.is_empty() {
                let ((start, stop), emptied) = (world.span(dst), world.span(src));
                assert!(
                    start == 0 && stop >= SEAM && emptied.0 == emptied.1,
                    "round {round}"
                );
                finished_at_start += usize::from(is_noted);
            } else {
                assert!(!is_answered && !is_noted, "round {round}");
                assert_eq!([world.span(0).0, world.span(1).0], [0, SEAM]);
                undone += 1;
            }
            assert!(!world.names().iter().any(|name| name.ends_with(".note")));
            world.must_be_whole(src);
            world.must_be_whole(dst);
            if is_answered {
                break;
            }
        }
        assert!(
            undone > 0 && finished_at_start > 3,
            "{undone} {finished_at_start}"
        );
    }
}

#[test]
fn a_migration_deletes_the_files_that_were_renamed_for_deletion() {
    let mut world = World::with_halves(3);
    world.remove_segment(0, SEAM);
    world.put_file(format!("0-{SEAM}.rec.del").as_ref(), &[0; 32]);
    world.ask(|session| session.migrate_segments(0, 1)).unwrap();
    world.signal(RecordingSignal::Delete);
    let names = world.names();
    assert!(
        !names.iter().any(|name| name.starts_with("0-")),
        "{names:?}"
    );
}
