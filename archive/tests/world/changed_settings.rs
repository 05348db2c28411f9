//! Recovery judges a run of the archive by the settings that the run had (07 §9.2).

use std::{fs, path::Path};

use taranis_archive::{catalog::Catalog, client::RecordingReader};
use taranis_runtime::{
    config::Settings as _,
    sim::{DiskFaults, Settings, SimAction},
    testing::FreshDir,
};

use crate::world::{MS, World};

impl World {
    /// Changes a setting for the archive's next start.
    fn set(&mut self, key: &str, value: &str) {
        self.storage.set(key, value).unwrap();
    }

    /// Records 50 KiB after the start of the recording has reached the disk, and returns their end.
    fn record_without_write_back(&mut self) -> i64 {
        self.set_disk_faults(DiskFaults {
            writeback_ns: 30_000 * MS,
            ..DiskFaults::default()
        });
        let (mut publication, ..) = self.record();
        self.fill(&mut publication, &[992]);
        self.until_recorded(0, publication.position());
        SimAction::WriteBack(self.host).apply(&mut self.simulation);
        self.fill(&mut publication, &[992; 50]);
        self.until_recorded(0, publication.position());
        publication.position()
    }

    /// Records three frames, kills the archive, and zeroes the end of the last. Returns the end of each.
    fn tear_last_frame(&mut self) -> Vec<i64> {
        let (mut publication, ..) = self.record();
        let ends = self.fill(&mut publication, &[992; 3]);
        self.until_recorded(0, ends[2]);
        self.kill_archive_after(0);
        let mut segment = self.read(&self.archive_file("0-0.rec"));
        segment[ends[2] as usize - 512..][..512].fill(0);
        self.put_file(Path::new("0-0.rec"), &segment);
        ends
    }
}

#[test]
fn a_higher_sync_level_does_not_vouch_for_the_run_before_it() {
    let mut world = World::at_sync_level(0);
    let end = world.record_without_write_back();
    world.set("file_sync_level", "1");
    world.lose_power();
    let stop = world.stop();
    assert!(stop < end && world.recovered[0].is_uncertain, "{stop}");
    world.replay_to(stop).unwrap();
}

#[test]
fn a_lower_sync_level_casts_no_doubt_on_the_run_before_it() {
    let mut world = World::at_sync_level(1);
    let end = world.record_without_write_back();
    world.set("file_sync_level", "0");
    world.lose_power();
    assert_eq!(world.stop(), end);
    assert!(!world.recovered[0].is_uncertain);
}

#[test]
fn a_run_at_level_0_is_not_taken_for_the_synced_run_before_it() {
    let mut world = World::at_sync_level(1);
    world.kill_archive_after(0);
    world.set("file_sync_level", "0");
    world.start_archive();
    world.record_without_write_back();
    world.set("file_sync_level", "1");
    world.lose_power();
    assert!(world.recovered[0].is_uncertain);
}

/// Aeron stamps no recording, and leaves `archive-run.dat` alone. The power failure takes the mark file.
/// An archive that has no sector checksums stamps nothing either, so its file counts.
#[test]
fn another_programs_run_is_not_judged_by_the_one_before_although_the_mark_file_is_lost() {
    for has_had_sums in [true, false] {
        let mut world = World::new(1).with_checksums(false);
        let run = world.read(&world.archive_file("archive-run.dat"));
        world.set("record_checksum", "CRC-32C");
        let mut world = world.with_checksums(false);
        let ends = world.tear_last_frame();
        world.put_file(Path::new("archive-run.dat"), &run);
        if has_had_sums {
            world.put_file(Path::new("9-0.sum"), &[]);
        }
        SimAction::WriteBack(world.host).apply(&mut world.simulation);
        world.lose_power();
        assert_eq!(world.stop(), ends[2 - usize::from(has_had_sums)]);
    }
}

#[test]
fn an_archive_that_begins_to_sync_first_syncs_what_it_finds_in_the_page_cache() {
    for has_checksums in [true, false] {
        let mut world = World::at_sync_level(0).with_checksums(has_checksums);
        let end = world.record_without_write_back();
        world.kill_archive_after(0);
        // The position is not saved, so no cut syncs the segment.
        world.progress_file().zero(64, 64).unwrap();
        world.set("file_sync_level", "1");
        world.start_archive();
        world.lose_power();
        assert_eq!(world.stop(), end);
        world.replay_to(end).unwrap();
    }
}

#[test]
fn a_torn_frame_is_found_by_the_checksum_that_its_run_had() {
    let mut world = World::with(Settings::seeded(1), |it| {
        it.set("record_checksum", "CRC-32C").unwrap();
    });
    let ends = world.tear_last_frame();
    SimAction::WriteBack(world.host).apply(&mut world.simulation);
    world.set("record_checksum", "");
    world.lose_power();
    assert_eq!(world.stop(), ends[1]);
}

/// The only frame of the second session has a checksum on one side, and another session id on the other.
#[test]
fn a_reader_passes_a_single_frame_before_the_first_checksum() {
    let mut world = World::new(1).with_checksums(true);
    let mut stop = world.append(None, &[992; 2]);
    stop = world.append(Some(stop), &[992]);
    world.set("record_checksum", "CRC-32C");
    let mut world = world.with_checksums(true);
    world.append(Some(stop), &[992; 2]);
    let read = |world: &mut World| {
        world.run_for(100 * MS);
        let segment = world.read(&world.archive_file("0-0.rec"));
        read_in_place(world, &segment).0
    };
    assert_eq!(read(&mut world), 5);
    // The first frame with a checksum looks the same once it is damaged.
    world.flip("0-0.rec", stop as u64 + 100);
    assert_eq!(read(&mut world), 3);
}

#[test]
fn a_reader_stops_at_a_flipped_bit_in_a_header() {
    // These are the flags, the type and the reserved value.
    for offset in [5, 6, 24] {
        let mut world = World::new(1);
        world.set("record_checksum", "CRC-32C");
        let mut world = world.with_checksums(true);
        world.append(None, &[992; 4]);
        world.run_for(100 * MS);
        let mut segment = world.read(&world.archive_file("0-0.rec"));
        segment[2_048 + offset] ^= if offset == 5 { 0x40 } else { 1 };
        let (count, error) = read_in_place(&mut world, &segment);
        assert_eq!(count, 2, "offset {offset}");
        assert!(error.is_some_and(|it| it.contains("0-0.rec")));
    }
}

/// Returns the number of fragments that a reader delivers from a copy of the first recording with this
/// segment file, and its error.
fn read_in_place(world: &mut World, segment: &[u8]) -> (usize, Option<String>) {
    let copy = FreshDir::on_disk("changed-checksum");
    fs::write(copy.join("0-0.rec"), segment).unwrap();
    let sums = world.read(&world.archive_file("0-0.sum"));
    fs::write(copy.join("0-0.sum"), sums).unwrap();
    let catalog = world.read(&world.archive_file("archive.catalog"));
    let catalog = Catalog::decode(&catalog, None).unwrap();
    let descriptor = catalog.get(0).unwrap().descriptor();
    let mut reader = RecordingReader::open(copy.path(), descriptor, 0).unwrap();
    let mut count = 0;
    loop {
        match reader.poll_fragments(1, |_| count += 1) {
            Ok(1..) => {}
            ended => return (count, ended.err().map(|it| it.to_string())),
        }
    }
}
