//! Tests of synced direct writes, and of the zeros ahead of them (07 §9.5).

use std::ops::Range;

use taranis_archive::{
    checksum::Checksum,
    codecs::RecordingSignal,
    conductor::{
        ArchiveThreadingMode,
        inspector::{Report, Request},
    },
    context::{Context as Storage, WriteMode},
};
use taranis_runtime::{
    config::Bytes,
    cycle::Rng,
    sim::{Delay, DiskFaults, Settings, SimAction},
};
use taranis_transport::client::ExclusivePublication;

use crate::{
    sums::FILL,
    world::{CHANNEL, MS, World},
};

const PAGE: u64 = 4_096;
const NOTE: &str = "mapped-recording.note";

fn synced(storage: &mut Storage) {
    storage.file_sync_level = 1;
    storage.record_checksum = Some(Checksum::Crc32c);
}

fn direct(storage: &mut Storage) {
    synced(storage);
    storage.write_mode = WriteMode::Direct;
}

impl World {
    /// Records `count` messages with a write for each, and returns the position after them.
    fn trickle(
        &mut self,
        publication: &mut ExclusivePublication,
        count: usize,
        length: usize,
    ) -> i64 {
        for _ in 0..count {
            let end = self.fill(publication, &[length])[0];
            self.until_recorded(0, end);
        }
        publication.position()
    }

    /// Returns the number of written bytes in recording 0's files, outside the pages of its frames.
    fn zeros_after(&mut self, end: i64) -> u64 {
        let mut written = 0;
        for name in self.segment_names() {
            let path = self.archive_file(&name);
            written += self.read(&path).len() as u64;
            let mut at = 0;
            while let Some(Range { start, end }) =
                self.with_files(|disk, _| disk.next_unwritten(&path, at).unwrap())
            {
                (written, at) = (written - (end - start), end);
            }
        }
        written - end.cast_unsigned().next_multiple_of(PAGE)
    }
}

#[test]
fn only_a_long_synced_recording_with_checksums_gets_zeros() {
    type Change = fn(&mut Storage);
    let cases: [(&str, Change, usize, usize, bool); 8] = [
        ("log", synced, 200, 32, true),
        ("prices", synced, 200, 32, true),
        ("prices", direct, 200, 32, true),
        ("log", synced, 100, 32, false),
        ("cluster-0-output", synced, 200, 32, false),
        ("snapshot", direct, 200, 32, false),
        ("log", |it| it.record_checksum = None, 200, 32, false),
        ("log", |it| it.file_sync_level = 0, 200, 32, false),
    ];
    for (at, (alias, change, count, length, has_zeros)) in cases.into_iter().enumerate() {
        let world = World::with(Settings::seeded(1), |storage| {
            synced(storage);
            change(storage);
        });
        let mut world = world.with_checksums(true);
        let channel = format!("aeron:ipc?term-length=256k|mtu=32k|alias={alias}");
        let (mut publication, ..) = world.record_on(&channel);
        let end = world.trickle(&mut publication, count, length);
        world.run_for(10 * MS);
        assert_eq!(world.zeros_after(end) > 0, has_zeros, "case {at}");
        assert!(!has_zeros || world.names().iter().any(|it| it == NOTE));
    }
}

#[test]
fn long_writes_at_a_low_rate_get_zeros() {
    let mut world = World::with(Settings::seeded(1), synced).with_checksums(true);
    let (mut publication, ..) = world.record_on("aeron:ipc?term-length=256k|mtu=32k");
    let mut end = 0;
    for _ in 0..200 {
        end = world.trickle(&mut publication, 1, 32_736);
        world.run_for(10 * MS);
    }
    assert!(world.zeros_after(end) > 0);
}

/// As in a cluster, the publisher's window limits the length of the writes, however far the disk is behind.
#[test]
fn a_flood_that_waits_for_the_disk_gets_no_zeros() {
    let mut settings = Settings::seeded(1);
    settings.disk.direct_write = Delay::between(5 * MS, 5 * MS);
    let world = World::with(settings, |storage| {
        synced(storage);
        storage.segment_file_length = Bytes(32 << 20);
    });
    let mut world = world.with_checksums(true);
    let (mut publication, ..) = world.record_on("aeron:ipc?term-length=1m");
    world.until("the flood has lasted", |_| {
        while publication.offer(&[FILL; 1_376]).is_ok() {}
        (publication.position() > 24 << 20).then_some(())
    });
    let end = publication.position();
    world.until_recorded(0, end);
    assert_eq!(world.zeros_after(end), 0);
}

#[test]
fn zeros_stay_a_bounded_distance_ahead_and_reach_the_next_segment_before_the_recording() {
    let world = World::with(Settings::seeded(1), |storage| {
        direct(storage);
        storage.segment_file_length = Bytes(8 << 20);
    });
    let mut world = world.with_checksums(true);
    let (mut publication, ..) = world.record();
    for _ in 0..10 {
        // Without the pauses, the recording would outrun the rate of the zeros.
        for _ in 0..16 {
            world.trickle(&mut publication, 64, 992);
            world.run_for(4 * MS);
        }
        let zeros = world.zeros_after(publication.position());
        assert!((1..=9 << 19).contains(&zeros), "{zeros}");
        let is_before_roll = publication.position() == 7 << 20;
        assert!(!is_before_roll || zeros > 3 << 20, "{zeros}");
    }
    assert_eq!(world.replay_to(publication.position()), Ok(()));
}

#[test]
fn a_recording_goes_on_after_its_zeros_have_failed() {
    let mut world = World::with(Settings::seeded(1), direct).with_checksums(true);
    let (mut publication, ..) = world.record();
    world.trickle(&mut publication, 129, 256);
    world.run_for(10 * MS);
    let next = world.archive_file("0-65536.next");
    SimAction::FailWrites(world.host, &next).apply(&mut world.simulation);
    world.trickle(&mut publication, 60, 256);
    SimAction::MendWrites(world.host).apply(&mut world.simulation);
    let end = world.trickle(&mut publication, 100, 256);
    assert_eq!(world.zeros_after(end), 0);
    assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
}

/// A slow disk keeps zeros in flight while the recording reaches them, or loses power.
#[test]
fn no_acknowledged_frame_is_lost_to_zeros_or_to_a_torn_write_into_them() {
    let mut zeroed_rounds = 0;
    for seed in 0..40 {
        let (mut rng, mut settings) = (Rng::with_seed(seed), Settings::seeded(seed));
        (settings.disk.slow_ppm, settings.disk.slow) = (50_000, Delay::between(MS, 60 * MS));
        let modes = [
            ArchiveThreadingMode::Shared,
            ArchiveThreadingMode::Dedicated,
        ];
        let mode = modes[seed as usize % 2];
        let world = World::with_archive(settings, direct, |it| it.threading_mode = mode);
        let mut world = world.with_checksums(true);
        world.set_disk_faults(DiskFaults {
            torn_ppm: 1_000_000,
            ..DiskFaults::default()
        });
        let mut stop = world.append(None, &[100]);
        for round in 0..4 {
            world.signals.clear();
            let (mut publication, _) = world.extend(0, stop);
            world.signal(RecordingSignal::Extend);
            let mut acknowledged = world.trickle(&mut publication, 130, 32);
            for _ in 0..rng.usize(..12) {
                let lengths: Vec<_> = (0..rng.usize(1..30)).map(|_| rng.usize(..1_300)).collect();
                acknowledged = *world.fill(&mut publication, &lengths).last().unwrap();
                world.until_recorded(0, acknowledged);
            }
            world.fill(&mut publication, &vec![rng.usize(..1_300); rng.usize(..12)]);
            drop(publication);
            if rng.bool() {
                world.ask(|it| it.stop_recording_by_identity(0)).unwrap();
                world.signal(RecordingSignal::Stop);
            } else {
                world.kill_archive_after(rng.u64(..40));
                zeroed_rounds += usize::from(world.has_written_page_after(acknowledged + 20_000));
                world.lose_power();
            }
            stop = world.stop();
            assert!(stop >= acknowledged, "seed {seed}, round {round}");
        }
        assert_eq!(
            (world.scrub(), world.replay_to(stop)),
            (0, Ok(())),
            "seed {seed}"
        );
    }
    assert!(zeroed_rounds >= 10, "{zeroed_rounds}");
}

/// Recovery relies on the disk having one write at a time, which lies in one term, and has at most `file_io_max_length`.
#[test]
fn a_flood_is_written_in_the_longest_writes_that_recovery_allows() {
    const TERM: i64 = 16 << 20;
    for seed in 0..4 {
        let (mut rng, mut settings) = (Rng::with_seed(seed), Settings::seeded(seed));
        (settings.disk.slow_ppm, settings.disk.slow) = (1_000_000, Delay::between(MS, 2 * MS));
        let length_max = [4 << 20, 256 << 10][seed as usize % 2];
        let world = World::with(settings, |storage| {
            synced(storage);
            storage.write_mode = [WriteMode::Auto, WriteMode::Buffered][seed as usize / 2];
            storage.file_io_max_length = Bytes(length_max);
        });
        let mut world = world.with_checksums(true);
        world.set_disk_faults(DiskFaults {
            torn_ppm: 1_000_000,
            ..DiskFaults::default()
        });
        let mut publication = world.record_on("aeron:ipc?term-length=16m").0;
        let (mut recorded, mut longest) = (0, 0);
        world.until("a term has been filled", |world| {
            while publication
                .offer(&[FILL; 1_376][..rng.usize(900..1_376)])
                .is_ok()
            {}
            let before = std::mem::replace(&mut recorded, world.rec_pos(0)?);
            assert!(
                before == recorded || before / TERM == (recorded - 1) / TERM,
                "{seed}"
            );
            longest = longest.max((recorded - before).unsigned_abs());
            (recorded > TERM + (1 << 20)).then_some(())
        });
        assert!(
            (length_max - 1_408..=length_max).contains(&longest),
            "{seed}: {longest}"
        );
        drop(publication);
        world.kill_archive_after(rng.u64(..40));
        world.lose_power();
        let stop = world.stop();
        assert!(stop >= recorded, "{seed}");
        assert_eq!(
            (world.scrub(), world.replay_to(stop)),
            (0, Ok(())),
            "{seed}"
        );
    }
}

/// Floods a slow disk that makes short writes, and lets `interrupt` end that. A write that passed an unfinished one
/// would leave a gap before valid frames, which recovery takes for damage.
fn interrupt_queued_writes(mut interrupt: impl FnMut(&mut World, &mut Rng)) {
    for seed in 0..24 {
        let (mut rng, mut settings) = (Rng::with_seed(seed), Settings::seeded(seed));
        (settings.disk.slow_ppm, settings.disk.slow) = (1_000_000, Delay::between(MS, 2 * MS));
        settings.disk.short_ppm = 300_000;
        let world = World::with(settings, |storage| {
            synced(storage);
            storage.file_io_max_length = Bytes(256 << 10);
        });
        let mut world = world.with_checksums(true);
        let mut publication = world.record_on("aeron:ipc?term-length=16m").0;
        let end = rng.i64(300_000..1_500_000);
        let recorded = world.until("the flood is under way", |world| {
            while publication.offer(&[FILL; 1_376]).is_ok() {}
            world.rec_pos(0).filter(|it| *it > end)
        });
        world.run_for(rng.u64(..4 * MS));
        drop(publication);
        interrupt(&mut world, &mut rng);
        let stop = world.stop();
        assert!(stop >= recorded, "{seed}");
        assert_eq!(
            (world.scrub(), world.replay_to(stop)),
            (0, Ok(())),
            "{seed}"
        );
    }
}

#[test]
fn a_queued_write_passes_none_that_is_short_or_interrupted() {
    interrupt_queued_writes(|world, _| world.lose_power());
    interrupt_queued_writes(|world, rng| {
        world.kill_archive_after(rng.u64(..40));
        world.start_archive();
    });
}

/// Each fault passes at once, so the write behind the failed one would succeed.
#[test]
fn a_queued_write_passes_none_that_has_failed() {
    for is_sync in [false, true] {
        let mut failures = 0;
        interrupt_queued_writes(|world, _| {
            let segment = world.archive_file("0-0.rec");
            match is_sync {
                true => world.set_disk_faults(DiskFaults {
                    failed_syncs_ppm: 1_000_000,
                    ..DiskFaults::default()
                }),
                false => SimAction::FailWrites(world.host, &segment).apply(&mut world.simulation),
            }
            world.simulation.run_for(MS / 2);
            world.set_disk_faults(DiskFaults::default());
            SimAction::MendWrites(world.host).apply(&mut world.simulation);
            world.simulation.run_for(20 * MS);
            // A sync of the catalog may fail too, which stops the archive.
            let faults = world.simulation.take_faults();
            assert!(
                faults.iter().all(|it| it.1.contains("archive.catalog")),
                "{faults:?}"
            );
            failures += usize::from(faults.is_empty() && world.rec_pos(0).is_none());
            world.lose_power();
        });
        assert!(failures >= 3, "{failures} with {is_sync}");
    }
}

/// The first step of zeros begins with a recording's last write, and a slow disk may delay it.
#[test]
fn zeros_of_a_recording_that_has_ended_never_reach_its_extension() {
    let mut settings = Settings::seeded(1);
    (settings.disk.slow_ppm, settings.disk.slow) = (50_000, Delay::between(100 * MS, 200 * MS));
    let mut world = World::with(settings, direct).with_checksums(true);
    let mut stop = world.append(None, &[100]);
    for _ in 0..100 {
        let (mut publication, _) = world.extend(0, stop);
        world.trickle(&mut publication, 129, 32);
        drop(publication);
        world.ask(|it| it.stop_recording_by_identity(0)).unwrap();
        stop = world.signal(RecordingSignal::Stop);
        stop = world.append(Some(stop), &[992; 24]);
    }
    assert_eq!((world.scrub(), world.replay_to(stop)), (0, Ok(())));
}

impl World {
    fn has_written_page_after(&mut self, position: i64) -> bool {
        let (base, at) = (position & -65_536, position.cast_unsigned() % 65_536);
        ["rec", "next"].into_iter().any(|extension| {
            let path = self.archive_file(&format!("0-{base}.{extension}"));
            let unwritten = self.with_files(|disk, _| disk.next_unwritten(&path, at));
            unwritten.is_ok_and(|it| it.is_none_or(|it| it.start > at))
        })
    }
}

#[test]
fn damage_in_the_last_page_of_a_direct_recording_is_repaired_and_stays_so() {
    // The writer has the page from the stream, or has read the damaged one for an extension.
    for (is_extended, at) in [(false, 100), (false, 2_100), (true, 100), (true, 1_100)] {
        let mut world = World::with(Settings::seeded(1), direct);
        world.open_links = Some(Vec::new());
        let mut world = world.with_checksums(true);
        let mut publication = world.record_on(CHANNEL).0;
        let end = world.trickle(&mut publication, 3, 700);
        let sound = world.read(&world.archive_file("0-0.rec"));
        if is_extended {
            world.ask(|it| it.stop_recording_by_identity(0)).unwrap();
            world.signal(RecordingSignal::Stop);
        }
        world.flip("0-0.rec", at);
        if is_extended {
            drop(publication);
            world.run_for(100 * MS);
            publication = world.extend(0, end).0;
            world.until_recorded(0, end);
        }
        assert!(world.scrub() > 0);
        let link = world.open_links.as_mut().unwrap().remove(0);
        let damage = world.until("the report", |_| match link.receive() {
            Some(Report::Damage(mut all)) => all.pop(),
            _ => None,
        });
        let bytes = sound[damage.range.start as usize..damage.range.end as usize].to_vec();
        assert!(link.send(Request::Write(damage, bytes)));
        world.run_for(100 * MS);
        assert_eq!(world.scrub(), 0, "{is_extended}, {at}");
        // The next segments are written directly again, as their zeros show.
        let end = world.trickle(&mut publication, 200, 700);
        assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
        assert!(world.has_written_page_after(end + 8_192));
    }
}

/// Fragments of equal bytes have equal checksums, which look like a session id once both frames are torn.
#[test]
fn a_torn_message_is_cut_off_however_its_neighbouring_fragments_look() {
    const FRAME: i64 = 1_408;
    for torn in [&[0, 1][..], &[0, 1, 2, 3], &[1, 2], &[0], &[3]] {
        let mut world = World::with(Settings::seeded(1), direct).with_checksums(true);
        let mut publication = world.record_on("aeron:ipc?term-length=64k|mtu=1408").0;
        let before = world.trickle(&mut publication, 140, 32);
        world.run_for(500 * MS);
        let files =
            ["0-0.sum", "archive.catalog"].map(|it| (it, world.read(&world.archive_file(it))));
        world.trickle(&mut publication, 1, 6_000);
        world.kill_archive_after(0);
        for (name, bytes) in files {
            world.overwrite(name, 0, &bytes);
        }
        for fragment in torn {
            let sector = (before + fragment * FRAME + 32)
                .cast_unsigned()
                .next_multiple_of(512);
            world.overwrite("0-0.rec", sector, &[0; 512]);
        }
        SimAction::WriteBack(world.host).apply(&mut world.simulation);
        world.lose_power();
        assert_eq!(world.stop(), before + torn[0] * FRAME, "{torn:?}");
    }
}

#[test]
fn a_flipped_bit_is_found_although_a_power_failure_has_lost_its_sector_checksum() {
    for offset in [40, 1_000, 1_408 + 600] {
        let mut world = World::with(Settings::seeded(1), synced).with_checksums(true);
        let mut publication = world.record_on("aeron:ipc?term-length=64k|mtu=1408").0;
        let before = world.trickle(&mut publication, 16, 32);
        world.run_for(500 * MS);
        let files =
            ["0-0.sum", "archive.catalog"].map(|it| (it, world.read(&world.archive_file(it))));
        let end = world.trickle(&mut publication, 1, 6_000);
        world.kill_archive_after(0);
        for (name, bytes) in files {
            world.overwrite(name, 0, &bytes);
        }
        world.flip("0-0.rec", before.cast_unsigned() + offset);
        SimAction::WriteBack(world.host).apply(&mut world.simulation);
        world.lose_power();
        assert_eq!(world.stop(), end, "{offset}");
        assert!(world.scrub() > 0, "{offset}");
        assert!(world.replay_to(end).is_err(), "{offset}");
    }
}

#[test]
fn a_segment_that_a_repair_recreates_has_its_full_length() {
    let mut world = World::with(Settings::seeded(1), direct).with_checksums(true);
    let stop = world.append(None, &[700; 3]);
    world.run_for(500 * MS);
    let sound = world.read(&world.archive_file("0-0.rec"));
    world.stop_archive_after(0);
    for name in ["0-0.rec", "0-0.sum"] {
        world.remove_file(&world.archive_file(name));
    }
    world.open_links = Some(Vec::new());
    world.start_archive();
    assert!(world.scrub() > 0);
    let link = world.open_links.as_mut().unwrap().remove(0);
    let damage = world.until("the report", |_| match link.receive() {
        Some(Report::Damage(mut all)) => all.pop(),
        _ => None,
    });
    assert!(link.send(Request::Write(damage, sound[..stop as usize].to_vec())));
    world.run_for(100 * MS);
    assert_eq!(
        world.read(&world.archive_file("0-0.rec")).len(),
        sound.len()
    );
    let stop = world.append(Some(stop), &[700; 20]);
    assert_eq!((world.replay_to(stop), world.scrub()), (Ok(()), 0));
}
