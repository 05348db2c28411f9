//! Tests of the synced position: recovery cuts nothing before it, and a lost file does not shorten a
//! recording (07 §9.1).

use std::path::Path;

use taranis_archive::{
    checksum::Checksum,
    codecs::{RecordingSignal, SourceLocation},
    conductor::{ArchiveThreadingMode, inspector::IntegrityCounter},
};
use taranis_runtime::{
    mem::{Region, Span},
    sim::{Settings, SimAction},
};
use taranis_transport::client::ExclusivePublication;

use crate::world::{CHANNEL, MS, World};

/// The number of messages that fill a little more than two segments.
const COUNT: usize = 150;
const SEGMENT: i64 = 64 << 10;

/// A position in a recording, and the bytes that damage leaves there.
type Overwrite<'a> = (u64, &'a [u8]);

impl World {
    /// Returns a world whose archive keeps checksums.
    pub(crate) fn at_sync_level(level: u32) -> Self {
        let world = Self::with(Settings::seeded(1), |it| {
            it.file_sync_level = level;
        });
        world.with_checksums(true)
    }

    /// Records `count` messages of 1 KiB, and returns the position after them.
    fn record_more(&mut self, publication: &mut ExclusivePublication, count: usize) -> i64 {
        self.fill(publication, &vec![992; count]);
        self.until_recorded(0, publication.position());
        publication.position()
    }

    pub(crate) fn progress_file(&mut self) -> Region {
        let path = self.archive_file("archive-recorded.dat");
        self.with_files(|_, names| names.open(&path)).unwrap()
    }

    /// Returns the header and the first slot of the progress file.
    fn progress_header(&mut self) -> Span {
        self.progress_file().span(0, 128).unwrap()
    }

    /// Cuts the power after damage, and leaves only these checksums of the first segment.
    fn lose_power_with(&mut self, sums: &[u8], damage: &[Overwrite<'_>]) {
        self.kill_archive_after(0);
        for name in self.names().iter().filter(|it| it.contains(".sum")) {
            self.remove_file(Path::new(name));
        }
        self.put_file(Path::new("0-0.sum"), sums);
        let length = self.read(&self.archive_file("0-0.rec")).len() as u64;
        for (at, bytes) in damage {
            self.overwrite(&format!("0-{}.rec", at - at % length), at % length, bytes);
        }
        SimAction::WriteBack(self.host).apply(&mut self.simulation);
        self.lose_power();
    }

    /// Zeroes a sector of the first segment on the disk, and cuts the power.
    fn lose_power_and_sector(&mut self) {
        self.kill_archive_after(0);
        self.overwrite("0-0.rec", 4_096, &[0; 512]);
        SimAction::WriteBack(self.host).apply(&mut self.simulation);
        self.lose_power();
    }
}

fn recording(count: usize) -> (World, ExclusivePublication, i64) {
    recording_in(World::new(1), count)
}

fn recording_in(world: World, count: usize) -> (World, ExclusivePublication, i64) {
    let mut world = world.with_checksums(true);
    let (mut publication, ..) = world.record();
    let end = world.record_more(&mut publication, count);
    world.run_for(300 * MS);
    (world, publication, end)
}

#[test]
fn a_sector_of_zeros_in_a_full_segment_is_damage_after_a_power_failure() {
    let (mut world, _publication, end) = recording(COUNT);
    world.lose_power_and_sector();
    assert_eq!((world.stop(), world.scrub()), (end, 512));
}

#[test]
fn a_sector_of_zeros_before_a_clean_stop_is_damage_after_an_extension_and_a_power_failure() {
    let mut world = World::new(1).with_checksums(true);
    let stop = world.append(None, &[992; 8]);
    let mut world = world.with_checksums(true);
    let (mut publication, _) = world.extend(0, stop);
    let end = world.record_more(&mut publication, 2);
    world.run_for(300 * MS);
    world.lose_power_and_sector();
    assert_eq!((world.stop(), world.scrub()), (end, 512));
}

#[test]
fn a_sector_of_zeros_before_a_snapshot_is_damage_after_a_power_failure() {
    let (mut world, _publication, end) = recording(8);
    let channel = "aeron:ipc?term-length=64k|alias=snapshot|session-id=77";
    world
        .ask(|it| it.start_recording(channel, 5, SourceLocation::Local, false))
        .unwrap();
    let snapshot = world.aeron.async_add_exclusive_publication(channel, 5);
    let mut snapshot = world.wait(snapshot.unwrap());
    let length = world.publish(&mut snapshot, [32]);
    world.until_recorded(1, length);
    world.ask(|it| it.stop_recording_by_identity(1)).unwrap();
    world.run_for(300 * MS);
    world.lose_power_and_sector();
    assert_eq!((world.stop(), world.scrub()), (end, 512));
}

#[test]
fn a_truncation_lowers_the_synced_position() {
    let (mut world, _publication, _) = recording(COUNT);
    world.ask(|it| it.stop_recording_by_identity(0)).unwrap();
    world.signal(RecordingSignal::Stop);
    world.ask(|it| it.truncate_recording(0, 2_048)).unwrap();
    let (mut publication, _) = world.extend(0, 2_048);
    let end = world.record_more(&mut publication, 1);
    world.kill_archive_after(0);
    SimAction::WriteBack(world.host).apply(&mut world.simulation);
    world.lose_power();
    assert_eq!((world.stop(), world.scrub()), (end, 0));
}

#[test]
fn a_last_segment_that_is_lost_with_its_checksums_is_damage_after_a_kill() {
    let (mut world, _publication, end) = recording(COUNT);
    world.kill_archive_after(0);
    for extension in ["rec", "sum"] {
        world.remove_file(Path::new(&format!("0-{}.{extension}", 2 * SEGMENT)));
    }
    world.start_archive();
    assert_eq!((world.stop(), world.scrub()), (end, end - 2 * SEGMENT));
}

#[test]
fn an_extension_does_not_take_a_lost_last_segment_for_one_without_checksums() {
    let mut world = World::new(1).with_checksums(true);
    let stop = world.append(None, &[992; 8]);
    world.stop_archive_after(0);
    for name in ["0-0.rec", "0-0.sum"] {
        world.remove_file(Path::new(name));
    }
    world.start_archive();
    world.put_file(Path::new("0-0.rec"), &[0; SEGMENT as usize]);
    world.append(Some(stop), &[992]);
    assert_eq!(world.scrub(), stop);
}

#[test]
fn a_stale_progress_file_does_not_shorten_a_recording() {
    for more in [1, COUNT] {
        let (mut world, mut publication, _) = recording(8);
        let mut stale = [0; 128];
        world.progress_header().read(&mut stale);
        let end = world.record_more(&mut publication, more);
        world.run_for(300 * MS);
        world.kill_archive_after(0);
        world.progress_header().write(&stale);
        world.start_archive();
        assert_eq!((world.stop(), world.scrub()), (end, 0), "{more}");
    }
}

#[test]
fn a_checksum_file_that_vanishes_from_a_running_archive_is_damage() {
    let (mut world, _publication, end) = recording(COUNT);
    world.remove_file(Path::new("0-0.sum"));
    assert!(world.replay_to(end).unwrap_err().contains("is damaged"));
    assert_eq!(world.scrub(), SEGMENT);
}

#[test]
fn a_scrub_counts_the_data_that_has_no_checksums() {
    let mut world = World::new(1);
    let old = world.append(None, &[992; 4]);
    let mut world = world.with_checksums(true);
    // An extension computes the checksum of the last sector.
    for unverified in [old, old - 512] {
        assert_eq!(world.scrub(), 0);
        let counted = world.counted(IntegrityCounter::UnverifiedBytes as i32);
        assert_eq!(counted, [unverified]);
        let stop = world.stop();
        world.append(Some(stop), &[992; 4]);
    }
}

/// Records `count` messages, fails the checksum writes of 8 more, and expects them to be stored once
/// the disk works again.
fn checksums_are_stored_after_a_failure(count: usize, restarts: bool) {
    for mode in [
        ArchiveThreadingMode::Shared,
        ArchiveThreadingMode::Dedicated,
    ] {
        let world = World::with_archive(Settings::seeded(1), |_| {}, |it| it.threading_mode = mode);
        let (mut world, mut publication, start) = recording_in(world, count);
        let path = world.archive_file(&format!("0-{}.sum", start - start % SEGMENT));
        SimAction::FailWrites(world.host, &path).apply(&mut world.simulation);
        let end = world.record_more(&mut publication, 8);
        world.run_for(600 * MS);
        world.ask(|it| it.stop_recording_by_identity(0)).unwrap();
        if restarts {
            world.stop_archive_after(0);
        }
        SimAction::MendWrites(world.host).apply(&mut world.simulation);
        if restarts {
            world.start_archive();
        } else {
            assert_eq!(world.signal(RecordingSignal::Stop), end);
        }
        drop(publication);
        world.run_for(300 * MS);
        let end = world.append(Some(end), &[992; 2]);
        assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
    }
}

#[test]
fn checksums_whose_write_has_failed_are_stored_later_or_by_the_next_start() {
    for restarts in [false, true] {
        checksums_are_stored_after_a_failure(8, restarts);
    }
}

/// The checksum files of full segments stay open until they are synced.
#[test]
fn checksums_whose_write_has_failed_are_stored_after_full_segments() {
    for restarts in [false, true] {
        checksums_are_stored_after_a_failure(COUNT, restarts);
    }
}

/// The conductor then has to close the checksum file that it has completed.
#[test]
fn checksums_whose_write_has_failed_are_stored_at_the_end_of_a_segment() {
    for restarts in [false, true] {
        checksums_are_stored_after_a_failure(56, restarts);
    }
}

#[test]
fn data_after_the_stop_position_of_a_stale_catalog_is_saved_once() {
    for more in [2, COUNT] {
        let mut world = World::new(1).with_checksums(true);
        let stop = world.append(None, &[992; 8]);
        let mut world = world.with_checksums(true);
        let stale = world.read(&world.archive_file("archive.catalog"));
        let end = world.append(Some(stop), &vec![992; more]);
        let first = world.read(&world.archive_file("0-0.rec"));
        world.kill_archive_after(0);
        world.overwrite("archive.catalog", 0, &stale);
        world.start_archive();
        world.kill_archive_after(0);
        world.start_archive();
        assert_eq!((world.stop(), world.scrub()), (stop, 0));
        let mut saved = world.names();
        saved.retain(|it| it.starts_with("cut-"));
        assert_eq!(saved.len() as i64, end / SEGMENT + 1, "{saved:?}");
        let range = stop as usize..end.min(SEGMENT) as usize;
        let kept = world.read(&world.archive_file(&format!("cut-0-{stop}.dat")));
        assert!(kept.starts_with(&first[range]));
    }
}

/// Kills a member's archive, and starts it without its progress file. The recording ends at 8,192, and
/// has checksums up to `summed`.
fn recovered_without_progress_file(summed: usize) -> World {
    let (mut world, _publication, _) = recording(8);
    world.open_links = Some(Vec::new());
    world.kill_archive_after(0);
    world.overwrite("0-0.sum", summed as u64 / 64, &[0; 128]);
    world.progress_file().zero(0, 128).unwrap();
    world.start_archive();
    world
}

/// A short write ends at a sector, which need not be the end of a page.
#[test]
fn a_torn_frame_is_cut_after_a_kill_that_leaves_no_saved_position() {
    // The sync level, the number of frames after the last checksum, and the number of bytes that are lost.
    for (level, later, lost) in [(1, 1, 256), (0, 1, 256), (1, 3, 256), (1, 1, 32), (1, 1, 0)] {
        let world = World::with(Settings::seeded(1), |it| {
            it.file_sync_level = level;
            it.record_checksum = Some(Checksum::Crc32c);
        });
        let (mut world, mut publication, _) = recording_in(world, 1);
        world.fill(&mut publication, &[224]);
        world.run_for(300 * MS);
        let sums = world.read(&world.archive_file("0-0.sum"));
        let end = world.record_more(&mut publication, later);
        world.kill_archive_after(0);
        world.overwrite("0-0.sum", 0, &sums);
        world.overwrite("0-0.rec", end as u64 - lost, &vec![0; lost as usize]);
        world.progress_file().zero(64, 64).unwrap();
        world.start_archive();
        let whole = if lost == 0 { end } else { end - 1_024 };
        assert_eq!(world.stop(), whole, "{level}, {later}, {lost}");
    }
}

/// A member resolves the doubt only when it finds a leader, and may restart before that.
#[test]
fn the_doubt_about_a_tail_is_the_same_after_every_kind_of_restart() {
    let restarts: [fn(&mut World); 3] = [
        |world| {
            world.kill_archive_after(0);
            world.start_archive();
        },
        |world| {
            world.stop_archive_after(0);
            world.start_archive();
        },
        |world| {
            SimAction::WriteBack(world.host).apply(&mut world.simulation);
            world.lose_power();
        },
    ];
    let doubt = |world: &World| {
        let end = &world.recovered[0];
        (end.is_uncertain, end.certain_end, end.may_be_torn)
    };
    let mut wrong = Vec::new();
    for (summed, truncation, expected) in [
        (4_096, None, (true, 4_096, true)),
        (8_192, None, (true, 8_192, false)),
        (4_608, Some(6_144), (true, 4_096, true)),
        (4_096, Some(4_096), (true, 4_096, false)),
    ] {
        for (kind, restart) in restarts.iter().enumerate() {
            let mut world = recovered_without_progress_file(summed);
            assert_eq!(doubt(&world), (true, expected.1, summed < 8_192));
            if let Some(to) = truncation {
                world.ask(|it| it.truncate_recording(0, to)).unwrap();
            }
            // Any other stopped recording is sealed meanwhile.
            world.run_for(3_000 * MS);
            restart(&mut world);
            assert_eq!(world.stop(), truncation.unwrap_or(8_192));
            if doubt(&world) != expected {
                wrong.push((summed, truncation, kind, doubt(&world)));
            }
        }
    }
    assert_eq!(wrong, []);
}

#[test]
fn an_extension_ends_the_doubt_about_a_tail() {
    let mut world = recovered_without_progress_file(4_096);
    world.append(Some(8_192), &[992]);
    world.kill_archive_after(0);
    world.start_archive();
    assert!(!world.recovered[0].is_uncertain && !world.recovered[0].may_be_torn);
}

#[test]
fn later_damage_to_a_confirmed_tail_is_not_taken_for_a_torn_write() {
    let mut world = recovered_without_progress_file(8_192);
    world.kill_archive_after(0);
    world.overwrite("0-0.rec", 4_608, &[0; 512]);
    world.start_archive();
    assert!(!world.recovered[0].may_be_torn);
    assert_eq!((world.stop(), world.scrub()), (8_192, 512));
}

/// A header of zeros looks like the end, but its sector's checksum shows that the sector had data.
#[test]
fn a_zeroed_sector_with_the_last_checksum_does_not_hide_synced_frames() {
    // The number of later messages and of zeroed bytes, and the stop position and its uncertainty.
    for (later, zeroed, expected) in [
        (4, 512, (5_376, false)),
        (4, 2_048, (5_376, false)),
        (1, 512, (1_280, true)),
        (4, 0, (5_376, false)),
        (0, 0, (1_280, false)),
    ] {
        let mut world = World::at_sync_level(1);
        let (mut publication, ..) = world.record();
        world.fill(&mut publication, &[992, 224]);
        world.run_for(300 * MS);
        let sums = world.read(&world.archive_file("0-0.sum"));
        world.record_more(&mut publication, later);
        world.lose_power_with(&sums, &[(1_024, &vec![0; zeroed])]);
        let found = (world.stop(), world.recovered[0].is_uncertain);
        assert_eq!(found, expected, "{later}, {zeroed}");
        assert_eq!(world.scrub() > 0, zeroed > 0, "{later}, {zeroed}");
    }
}

/// A synced write stays within one term and 4 MiB, and starts only after the previous one has completed.
#[test]
fn damage_before_the_last_synced_write_does_not_end_a_recording_whose_checksums_are_lost() {
    let zeros = &vec![0; 1_200 << 10];
    let (sector, page) = (&zeros[..512], &zeros[..4_096]);
    // The term length, the KiB recorded and the damage, and then the KiB kept, whether that end is
    // uncertain, and the number of damaged bytes.
    let cases: [(_, _, &[Overwrite<'_>], _); _] = [
        ("64k", 65, &[(8_192, sector)], (65, false, 512)),
        ("64k", 65, &[(8_192, page)], (65, false, 4_096)),
        ("64k", 65, &[(8_192, &zeros[..32])], (65, false, 512)),
        ("64k", 65, &[(8_192, &[9; 512])], (65, false, 512)),
        ("64k", 65, &[(61_440, page)], (65, false, 4_096)),
        (
            "64k",
            65,
            &[(8_192, page), (20_480, page)],
            (65, false, 8_192),
        ),
        ("16m", 4_172, &[(8_192, sector)], (4_172, false, 512)),
        // The last write may have been torn.
        ("64k", 64, &[(8_192, sector)], (8, false, 0)),
        ("64k", 80, &[(65_536, page)], (64, false, 0)),
        (
            "64k",
            80,
            &[(8_192, page), (69_632, page)],
            (68, false, 4_096),
        ),
        ("16m", 4_104, &[(8_192, sector)], (8, false, 0)),
        // The gap starts before the last write, and may reach into it.
        ("16m", 4_292, &[(8_192, zeros)], (8, true, 0)),
        ("64k", 80, &[(61_440, page), (65_536, page)], (60, true, 0)),
    ];
    let mut wrong = Vec::new();
    for (case, (term_length, count, damage, expected)) in cases.into_iter().enumerate() {
        let mut world = World::at_sync_level(1);
        let (mut publication, ..) = world.record_on(&CHANNEL.replace("64k", term_length));
        world.record_more(&mut publication, 1);
        world.run_for(300 * MS);
        let sums = world.read(&world.archive_file("0-0.sum"));
        world.record_more(&mut publication, count - 1);
        world.lose_power_with(&sums, damage);
        let is_uncertain = world.recovered[0].is_uncertain;
        let found = (world.stop() >> 10, is_uncertain, world.scrub());
        world.lose_power();
        if found != expected || (world.stop() >> 10, world.scrub()) != (found.0, found.2) {
            wrong.push((case, found));
        }
    }
    assert_eq!(wrong, []);
}

#[test]
fn a_segment_that_awaits_its_final_name_is_kept_although_its_first_sector_is_zeroed() {
    let (mut world, _publication, end) = recording(72);
    world.kill_archive_after(0);
    let mut segment = world.read(&world.archive_file("0-65536.rec"));
    segment[..512].fill(0);
    world.remove_file(Path::new("0-65536.rec"));
    world.put_file(Path::new("0-65536.next"), &segment);
    world.start_archive();
    assert_eq!((world.stop(), world.scrub()), (end, 512));
}
