//! Tests of sector checksums: damage is found and never replayed, and nothing else counts as damage
//! (07 §9.1).

use std::path::Path;

use taranis_archive::{
    checksum::Checksum,
    codecs::RecordingSignal,
    conductor::{ArchiveThreadingMode, inspector::IntegrityCounter},
    context::WriteMode,
};
use taranis_runtime::{
    cycle::Rng,
    mem::counters::AtomicCounter,
    sim::{DiskFaults, FileDamage, Settings, SimAction},
};
use taranis_transport::client::ExclusivePublication;

use crate::world::{MS, TERM, World, whole};

pub(crate) const FILL: u8 = 0xA5;
/// The offset in the catalog of the first entry's descriptor, and of its stop position.
const DESCRIPTOR: u64 = 64;
const STOP_POSITION: u64 = DESCRIPTOR + 48;

impl World {
    pub(crate) fn with_checksums(mut self, has_checksums: bool) -> Self {
        self.stop_archive_after(0);
        self.has_checksums = has_checksums;
        self.start_archive();
        self
    }

    /// Publishes messages of these lengths, and returns the position after each.
    pub(crate) fn fill(
        &mut self,
        publication: &mut ExclusivePublication,
        lengths: &[usize],
    ) -> Vec<i64> {
        let offer = |length: &usize| {
            self.until("a message is taken", |_| {
                publication.offer(&vec![FILL; *length]).ok()
            })
        };
        lengths.iter().map(offer).collect()
    }

    /// Starts recording 0, or extends it from `stop`, and stops it after these messages.
    pub(crate) fn append(&mut self, stop: Option<i64>, lengths: &[usize]) -> i64 {
        let mut publication = match stop {
            None => self.record().0,
            Some(stop) => self.extend(0, stop).0,
        };
        self.until_recorded(0, publication.position());
        self.fill(&mut publication, lengths);
        self.until_recorded(0, publication.position());
        self.ask(|it| it.stop_recording_by_identity(0)).unwrap();
        self.signal(RecordingSignal::Stop)
    }

    pub(crate) fn integrity_counter(&self, which: IntegrityCounter) -> Option<AtomicCounter> {
        let (counters, key) = (
            self.aeron.counters(),
            self.session.archive_id().to_le_bytes(),
        );
        let found = counters
            .iter()
            .find(|it| it.type_id() == which as i32 && it.key().starts_with(&key));
        AtomicCounter::find(counters, found?.id())
    }

    /// Runs a scrub, and returns the number of bytes that are damaged after it.
    pub(crate) fn scrub(&mut self) -> i64 {
        let counter = Self::integrity_counter;
        let done = self.until("the counters", |it| {
            counter(it, IntegrityCounter::ScrubRequestsDone)
        });
        let wanted = done.get() + 1;
        counter(self, IntegrityCounter::ScrubRequests)
            .unwrap()
            .set(wanted);
        self.until("the scrub", |_| (done.get() == wanted).then_some(()));
        counter(self, IntegrityCounter::DamagedBytes).unwrap().get()
    }

    /// Replays recording 0 up to `end`, and asserts that only intact messages arrive.
    pub(crate) fn replay_to(&mut self, end: i64) -> Result<(), String> {
        let correlation_id = self.session.replay(&whole(0, "aeron:ipc")).unwrap();
        let session_id = self.answer(correlation_id).unwrap() as i32;
        let mut subscription = self.subscribe(&format!("aeron:ipc?session-id={session_id}"), 77);
        self.until("the replay's end", |world| {
            subscription.poll(64, |it| {
                assert!(it.payload.iter().all(|byte| *byte == FILL))
            });
            let image = subscription.image_by_session_id(session_id);
            let failure = world
                .take_answer(correlation_id)
                .map(|it| Err(it.unwrap_err().to_string()));
            failure.or_else(|| (image?.position() >= end).then_some(Ok(())))
        })
    }

    pub(crate) fn flip(&mut self, name: &str, at: u64) {
        let byte = self.read(&self.archive_file(name))[at as usize];
        self.overwrite(name, at, &[byte ^ 1]);
    }

    pub(crate) fn stop(&mut self) -> i64 {
        self.ask(|it| it.stop_position(0)).unwrap()
    }
}

#[test]
fn a_flipped_bit_in_any_byte_of_a_frame_ends_the_replay_with_the_file_and_the_positions() {
    let mut world = World::new(1).with_checksums(true);
    let end = world.append(None, &[480; 3]);
    for at in 512..548 {
        world.flip("0-0.rec", at);
        let error = world.replay_to(end).unwrap_err();
        assert!(
            error.contains("/archive/0-0.rec is damaged from position 512 to 1024"),
            "{error}"
        );
        assert_eq!(world.scrub(), 512);
        world.flip("0-0.rec", at);
    }
    assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
}

/// A disk accepts an unreadable page only as a whole, so a repair must know all of its sectors.
#[test]
fn a_read_in_the_middle_of_an_unreadable_page_finds_the_whole_page() {
    let mut world = World::new(1).with_checksums(true);
    world.append(None, &[992; 12]);
    world.scrub();
    let path = world.archive_file("0-0.rec");
    (FileDamage::Unreadable.apply(&mut world.simulation, world.host, &path, 4_096)).unwrap();
    let mut replay = whole(0, "aeron:ipc");
    replay.position = 7_168;
    let _subscription = world.subscribe("aeron:ipc", 77);
    world.session.replay(&replay).unwrap();
    world.run_for(100 * MS);
    let damaged = world.integrity_counter(IntegrityCounter::DamagedBytes);
    assert_eq!(damaged.unwrap().get(), 4_096);
}

#[test]
fn a_damaged_checksum_is_rewritten_without_another_copy() {
    let mut world = World::new(1).with_checksums(true);
    let end = world.append(None, &[400; 3]);
    for at in [1, 14, 20] {
        world.flip("0-0.sum", at);
    }
    assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
    world.stop_archive_after(0);
    assert_eq!(world.verified(false, None), ["Sound"]);
}

#[test]
fn damage_after_a_kill_is_not_taken_for_a_torn_tail() {
    // The last message's length and payload. Its checksum is not in the file yet.
    for at in [4_098, 4_200] {
        let mut world = World::new(1).with_checksums(true);
        let (mut publication, ..) = world.record();
        world.fill(&mut publication, &[992; 4]);
        world.run_for(20 * MS);
        let end = world.fill(&mut publication, &[200])[0];
        world.until_recorded(0, end);
        world.kill_archive_after(0);
        assert_eq!(world.read(&world.archive_file("0-0.sum"))[64..72], [0; 8]);
        world.flip("0-0.rec", at);
        world.start_archive();
        assert_eq!(world.stop(), end);
        assert!(world.replay_to(end).unwrap_err().contains("is damaged"));
    }
}

#[test]
fn damage_among_the_last_sectors_before_a_kill_leaves_the_others_sound() {
    // The first, a middle and the last, partial sector of those whose checksums are not stored.
    for damaged in [&[4_100][..], &[5_000, 6_200], &[7_200]] {
        let mut world = World::new(1).with_checksums(true);
        let (mut publication, ..) = world.record();
        world.fill(&mut publication, &[992; 4]);
        world.run_for(300 * MS);
        let end = world.fill(&mut publication, &[992, 992, 992, 200])[3];
        world.until_recorded(0, end);
        world.kill_archive_after(0);
        assert_eq!(world.read(&world.archive_file("0-0.sum"))[64..72], [0; 8]);
        damaged.iter().for_each(|at| world.flip("0-0.rec", *at));
        world.start_archive();
        assert_eq!(world.scrub(), 512 * damaged.len() as i64, "{damaged:?}");
    }
}

/// A member drops its log from the certain end on, so that must not fall short of what the checksums confirm.
#[test]
fn checksums_that_were_computed_after_a_kill_confirm_the_data_after_a_power_failure() {
    // The last message ends with a sector, or within one.
    for last in [992, 800] {
        // A sector of payload, or of checksums, may miss the disk.
        for (lost, certain) in [
            (None, 6_176 + last as i64),
            (Some(("0-0.rec", 6_656, 512)), 6_144),
            (Some(("0-0.rec", 5_632, 512)), 5_120),
            (Some(("0-0.sum", 11 * 8, 8)), 5_120),
        ] {
            let mut world = World::new(1).with_checksums(true);
            let (mut publication, ..) = world.record();
            world.fill(&mut publication, &[992; 4]);
            world.run_for(300 * MS);
            let end = world.fill(&mut publication, &[992, 992, last])[2];
            world.until_recorded(0, end);
            world.kill_archive_after(0);
            assert_eq!(world.read(&world.archive_file("0-0.sum"))[64..72], [0; 8]);
            world.start_archive();
            world.kill_archive_after(0);
            if let Some((name, at, length)) = lost {
                world.overwrite(name, at, &vec![0; length]);
            }
            SimAction::WriteBack(world.host).apply(&mut world.simulation);
            world.lose_power();
            assert_eq!(world.recovered[0].certain_end, certain, "{last}, {lost:?}");
        }
    }
}

/// Recovery fills a short segment file with zeros, and must not compute the lost checksums from those.
#[test]
fn a_message_that_a_short_file_cuts_is_not_replayed_although_its_checksums_are_lost() {
    // The file ends in the last sector of the third message, in its header, or with its first sector.
    let cases = [2_900, 2_072, 2_560].map(|at| [(at, 0), (at, 1)]);
    for (length, sync_level) in cases.concat() {
        for is_stopped in [false, true] {
            assert!(
                (0..40).any(|changes| recover_short_file(length, sync_level, is_stopped, changes))
            );
        }
    }
}

/// Interrupts the first recovery after `changes` changes of files, and returns whether it had finished.
fn recover_short_file(length: usize, sync_level: u32, is_stopped: bool, changes: usize) -> bool {
    let mut world = World::at_sync_level(sync_level);
    let (mut publication, ..) = world.record();
    world.fill(&mut publication, &[992]);
    world.run_for(300 * MS);
    let end = world.fill(&mut publication, &[992; 3])[2];
    world.until_recorded(0, end);
    if is_stopped {
        world.ask(|it| it.stop_recording_by_identity(0)).unwrap();
        world.signal(RecordingSignal::Stop);
    }
    world.kill_archive_after(0);
    let segment = world.read(&world.archive_file("0-0.rec"));
    world.put_file(Path::new("0-0.rec"), &segment[..length]);
    world.overwrite("0-0.sum", 2 * 8, &[0; 6 * 8]);
    let has_finished = world.lose_power_twice(changes);
    assert_eq!(
        world.read(&world.archive_file("0-0.rec")).len(),
        segment.len()
    );
    let (stop, case) = (world.stop(), (length, sync_level, is_stopped, changes));
    let replayed = world.replay_to(stop);
    // Only a synced recording keeps its stop position.
    if is_stopped && sync_level == 1 {
        assert_eq!(stop, end, "{case:?}");
        assert!(replayed.unwrap_err().contains("is damaged"), "{case:?}");
        assert_eq!(world.scrub(), end - (length as i64 & -512), "{case:?}");
    } else {
        assert_eq!((stop, replayed), (2_048, Ok(())), "{case:?}");
        assert!(world.recovered[0].is_uncertain, "{case:?}");
    }
    has_finished
}

/// In a copy of the file, the page that the kill has kept from being written looks like written zeros.
#[test]
fn a_tail_without_a_saved_position_is_unverified_after_a_kill_at_every_sync_level() {
    for (sync_level, torn_at) in [(0, 4_096), (0, 4_300), (1, 4_096)] {
        let mut world = World::at_sync_level(sync_level);
        let (mut publication, ..) = world.record();
        world.fill(&mut publication, &[992; 3]);
        world.run_for(300 * MS);
        let end = world.fill(&mut publication, &[1_376])[0];
        world.until_recorded(0, end);
        world.kill_archive_after(0);
        let mut segment = world.read(&world.archive_file("0-0.rec"));
        segment[torn_at..].fill(0);
        world.put_file(Path::new("0-0.rec"), &segment);
        world.overwrite("0-0.sum", 6 * 8, &[0; 3 * 8]);
        world.progress_file().zero(64, 64).unwrap();
        world.start_archive();
        assert_eq!(world.stop(), end);
        assert!(
            world.recovered[0].unverified.is_some(),
            "{sync_level}, {torn_at}"
        );
    }
}

#[test]
fn a_scrub_in_small_reads_finds_each_damaged_sector_of_a_growing_recording() {
    let mut world = World::new(1);
    world.scrub_rate = 64 << 10;
    let mut world = world.with_checksums(true);
    let (mut publication, ..) = world.record();
    let end = world.fill(&mut publication, &[992; 40])[39];
    world.until_recorded(0, end);
    assert_eq!(world.scrub(), 0);
    let end = world.fill(&mut publication, &[992; 40])[39];
    world.until_recorded(0, end);
    assert_eq!(world.scrub(), 0);
    for at in [0, 32_767, 32_768, 65_535] {
        world.flip("0-0.rec", at);
    }
    assert_eq!(world.scrub(), 4 * 512);
}

#[test]
fn a_truncation_and_an_extension_do_not_hide_damage_in_their_sector() {
    let mut world = World::new(1).with_checksums(true);
    world.append(None, &[96; 3]);
    world.flip("0-0.rec", 100);
    world.flip("0-0.rec", 256 + 8);
    world.ask(|it| it.truncate_recording(0, 256)).unwrap();
    world.append(Some(256), &[96; 9]);
    assert_eq!(world.scrub(), 512);
}

#[test]
fn a_recording_may_have_an_old_part_without_checksums() {
    let mut world = World::new(1);
    let old = world.append(None, &[1_000; 70]);
    let mut world = world.with_checksums(true);
    let end = world.append(Some(old), &[1_000; 70]);
    assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
    world.flip("0-65536.rec", (old - TERM) as u64);
    assert_eq!(world.scrub(), 512);
}

#[test]
fn checksums_that_another_program_has_left_stale_are_not_damage() {
    for extends in [false, true] {
        let mut world = World::new(1).with_checksums(true);
        world.append(None, &[32; 3]);
        let mut world = world.with_checksums(false);
        let [catalog, sums] =
            ["archive.catalog", "0-0.sum"].map(|it| world.read(&world.archive_file(it)));
        world.ask(|it| it.truncate_recording(0, 128)).unwrap();
        let end = if extends {
            world.append(Some(128), &[500])
        } else {
            128
        };
        world.stop_archive_after(0);
        // That program leaves the stamp and the checksum file as they were.
        world.overwrite("archive.catalog", 44, &catalog[44..52]);
        world.put_file(Path::new("0-0.sum"), &sums);
        world.has_checksums = true;
        world.start_archive();
        assert_eq!(world.stop(), end);
        let end = world.append(Some(end), &[100]);
        assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
    }
}

#[test]
fn a_damaged_number_in_the_catalog_is_corrected() {
    let mut world = World::new(1).with_checksums(true);
    let end = world.append(None, &[736; 5]);
    world.stop_archive_after(0);
    let path = world.archive_file("archive.catalog");
    let sound = world.read(&path);
    for at in (DESCRIPTOR..DESCRIPTOR + 80)
        .step_by(3)
        .chain([STOP_POSITION + 1])
    {
        world.flip("archive.catalog", at);
        world.start_archive();
        assert_eq!(world.stop(), end);
        world.stop_archive_after(0);
        assert!(world.read(&path) == sound, "byte {at}");
    }
}

#[test]
fn the_tool_names_damage_and_leaves_the_recording_valid() {
    let mut world = World::new(1).with_checksums(true);
    let end = world.append(None, &[992; 70]);
    world.stop_archive_after(0);
    world.flip("0-0.rec", 2_000);
    assert!(
        world.verified(false, None)[0].contains("0-0.rec is damaged from position 1536 to 2048")
    );
    world.flip("0-0.rec", 2_000);
    world.tool(|tool| tool.checksum(Checksum::Crc32, None));
    world.start_archive();
    assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
}

#[test]
fn adding_frame_checksums_keeps_the_sector_checksums_wherever_it_is_interrupted() {
    let finishes = |changes| {
        let mut world = World::new(1).with_checksums(true);
        let end = world.append(None, &[900; 75]);
        world.stop_archive_after(0);
        let first = world.tool_until(changes, |tool| tool.checksum(Checksum::Crc32, None));
        world.tool(|tool| tool.checksum(Checksum::Crc32, None));
        assert_eq!(world.verified(true, Some(Checksum::Crc32)), ["Sound"]);
        world.start_archive();
        assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
        world.stop_archive_after(0);

        // A frame's checksum does not cover its reserved value.
        world.flip("0-0.rec", 24);
        assert!(
            world.verified(false, None)[0].contains("0-0.rec is damaged from position 0 to 512")
        );
        let again = world.tool_until(usize::MAX, |tool| tool.checksum(Checksum::Crc32c, None));
        assert!(again.is_err());
        first.is_ok()
    };
    assert!((0..40).any(finishes));
}

#[test]
fn the_tool_leaves_a_recording_valid_whose_damaged_segment_has_no_checksum_file() {
    let mut world = World::new(1).with_checksums(true);
    let end = world.append(None, &[992; 3]);
    world.stop_archive_after(0);
    let sums = world.archive_file("0-0.sum");
    world.with_files(|disk, _| disk.remove(&sums)).unwrap();
    world.overwrite("0-0.rec", 1024, &[0; 512]);
    assert!(world.verified(false, None)[0].contains("0-0.rec"));
    world.start_archive();
    assert_eq!(world.stop(), end);
}

#[test]
fn an_old_recording_expects_checksum_files_once_its_old_segments_are_purged() {
    let mut world = World::new(1);
    let old = world.append(None, &[992; 64]);
    let mut world = world.with_checksums(true);
    world.append(Some(old), &[992; 3]);
    let mut world = world.with_checksums(true);
    assert_eq!(world.scrub(), 0);
    world.ask(|it| it.purge_segments(0, TERM)).unwrap();
    let mut world = world.with_checksums(true);
    world.stop_archive_after(0);
    let sums = world.archive_file("0-65536.sum");
    world.with_files(|disk, _| disk.remove(&sums)).unwrap();
    world.start_archive();
    assert_eq!(world.scrub(), 3 * 1024);
}

#[test]
fn checksums_move_and_go_with_their_segments() {
    let mut world = World::new(1).with_checksums(true);
    world.record_all([992; 128]);
    world.record_all_on(
        "aeron:ipc?term-length=64k|init-term-id=7|term-id=9|term-offset=0",
        [992; 3],
    );
    assert_eq!(world.ask(|it| it.migrate_segments(0, 1)).unwrap(), 2);
    assert_eq!(world.scrub(), 0);
    world.flip("1-0.rec", 77);
    assert_eq!(world.scrub(), 512);
    assert_eq!(world.ask(|it| it.purge_segments(1, TERM)).unwrap(), 1);
    assert_eq!(world.scrub(), 0);
    let mut names = world.names();
    names.retain(|it| it.ends_with(".sum"));
    assert_eq!(names, ["1-131072.sum", "1-65536.sum"]);
}

#[test]
fn kills_power_failures_and_truncations_leave_nothing_that_looks_like_damage() {
    for seed in 0..24 {
        let (mut rng, is_synced) = (Rng::with_seed(seed), seed % 2 == 1);
        let mode = [
            ArchiveThreadingMode::Shared,
            ArchiveThreadingMode::Dedicated,
        ][usize::from(seed % 5 == 0)];
        let world = World::with_archive(
            Settings {
                longest_idle_ns: 100 * MS,
                ..Settings::seeded(seed)
            },
            |storage| {
                storage.file_sync_level = is_synced.into();
                storage.write_mode = if seed % 3 == 0 {
                    WriteMode::Direct
                } else {
                    WriteMode::Buffered
                };
                storage.record_checksum = (seed % 4 > 1).then_some(Checksum::Crc32c);
            },
            |settings| settings.threading_mode = mode,
        );
        let mut world = world.with_checksums(true);
        world.set_disk_faults(DiskFaults {
            torn_ppm: 0,
            ..DiskFaults::default()
        });
        let mut stop = world.append(None, &[100]);
        for round in 0..5 {
            let lengths: Vec<_> = (0..rng.usize(1..150)).map(|_| rng.usize(..1_300)).collect();
            let (mut publication, _) = world.extend(0, stop);
            world.signal(RecordingSignal::Extend);
            let ends = world.fill(&mut publication, &lengths);
            let acknowledged = *rng.choice(&ends).unwrap();
            world.until_recorded(0, acknowledged);
            assert_eq!(world.replay_to(acknowledged), Ok(()), "seed {seed}");
            let ends = [
                ends,
                world.fill(&mut publication, &lengths[..lengths.len() / 4]),
            ]
            .concat();
            drop(publication);
            let keeps_power = rng.bool();
            if keeps_power {
                world.kill_archive_after(rng.u64(..40));
                // The killed archive holds the old stream, which the next extension would take.
                world.until("the stream closes", |it| {
                    it.aeron
                        .counters()
                        .iter()
                        .all(|it| !it.label().contains("init-term-id=7"))
                        .then_some(())
                });
                world.start_archive();
            } else {
                world.lose_power();
            }
            stop = world.stop();
            assert!(
                stop >= acknowledged || !keeps_power && !is_synced,
                "seed {seed}"
            );
            if let Some(&cut) = rng.choice(&ends).filter(|it| **it < stop && round % 2 == 0) {
                world.ask(|it| it.truncate_recording(0, cut)).unwrap();
                stop = cut;
            }
            assert_eq!(world.scrub(), 0, "seed {seed}, round {round}");
            assert!(stop == 0 || world.replay_to(stop).is_ok(), "seed {seed}");
        }
    }
}

impl World {
    /// Returns the names of recording 0's segment files, with that of one which was created ahead.
    pub(crate) fn segment_names(&self) -> Vec<String> {
        let mut names = self.names();
        names.retain(|it| it.ends_with(".rec") || it.ends_with(".next"));
        names
    }
}

#[test]
fn the_next_segment_is_created_ahead_under_another_name_and_removed_if_it_stays_unused() {
    let mut world = World::new(1).with_checksums(true);
    let (mut publication, ..) = world.record();
    let mut names_after = |world: &mut World, kib: usize| {
        let end = world.fill(&mut publication, &vec![992; kib])[kib - 1];
        world.until_recorded(0, end);
        world.run_for(10 * MS);
        world.segment_names()
    };
    assert_eq!(names_after(&mut world, 31), ["0-0.rec"]);
    assert_eq!(names_after(&mut world, 2), ["0-0.rec", "0-65536.next"]);
    assert_eq!(names_after(&mut world, 32), ["0-0.rec", "0-65536.rec"]);
    assert_eq!(names_after(&mut world, 32).len(), 3);
    world.ask(|it| it.stop_recording_by_identity(0)).unwrap();
    let end = world.signal(RecordingSignal::Stop);
    assert_eq!(world.segment_names(), ["0-0.rec", "0-65536.rec"]);
    assert_eq!(world.replay_to(end), Ok(()));
}

#[test]
fn a_kill_at_any_step_of_a_roll_over_loses_nothing_and_leaves_no_file_that_was_created_ahead() {
    let mut unnamed_with_data = 0;
    for steps in 0..40 {
        let mut world = World::new(steps).with_checksums(true);
        let (mut publication, ..) = world.record();
        let end = world.fill(&mut publication, &[992; 63])[62];
        world.until_recorded(0, end);
        world.run_for(10 * MS);
        world.fill(&mut publication, &[992; 3]);
        world.kill_archive_after(steps);
        let acknowledged = world.rec_pos(0).unwrap_or(end);
        let [named, unnamed] = ["0-65536.rec", "0-65536.next"].map(|it| world.archive_file(it));
        // The simulator renames quickly, so undo that in half of the runs.
        if steps % 2 == 1
            && world
                .with_files(|disk, _| disk.rename(&named, &unnamed))
                .is_ok()
        {
            unnamed_with_data += usize::from(world.read(&unnamed)[0..4] != [0; 4]);
        }
        world.start_archive();
        let stop = world.stop();
        assert!(stop >= acknowledged, "{steps}: {stop} < {acknowledged}");
        assert_eq!(world.replay_to(stop), Ok(()), "{steps}");
        assert_eq!(world.scrub(), 0, "{steps}");
        assert!(
            world.segment_names().iter().all(|it| it.ends_with(".rec")),
            "{steps}"
        );
    }
    assert!(unnamed_with_data > 0);
}
