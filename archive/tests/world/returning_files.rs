//! Tests of checksum files and segment files that are missing or outdated at a start, and may return (07 §9.1).

use taranis_archive::context::Context as Storage;
use taranis_runtime::sim::{Settings, SimAction};

use crate::world::{MS, World};

#[test]
fn a_lost_checksum_file_is_damage_unless_an_operator_has_set_it_aside() {
    for is_killed in [false, true] {
        let mut world = World::new(1).with_checksums(true);
        let (mut publication, ..) = world.record();
        let end = world.fill(&mut publication, &[992; 3])[2];
        world.until_recorded(0, end);
        assert_eq!(world.replay_to(end), Ok(()));
        if is_killed {
            world.kill_archive_after(0);
        } else {
            world.stop_archive_after(0);
        }
        let [sums, ignored] = ["0-0.sum", "0-0.sum.ignored"].map(|it| world.archive_file(it));
        world.with_files(|disk, _| disk.remove(&sums)).unwrap();
        assert!(is_killed || world.verified(false, None)[0].contains("0-0.sum is missing"));
        world.start_archive();
        assert!(world.replay_to(end).unwrap_err().contains("is damaged"));
        world.stop_archive_after(0);
        let renamed = world.with_files(|disk, _| disk.rename(&sums, &ignored));
        renamed.unwrap();
        world.start_archive();
        assert_eq!((world.replay_to(end), world.scrub()), (Ok(()), 0));
    }
}

#[test]
fn a_checksum_file_that_returns_gets_the_entries_that_recovery_has_computed_meanwhile() {
    for stand_in in [None, Some(0), Some(16)] {
        for (is_flipped, loses_power) in [(false, false), (true, false), (false, true)] {
            let storage = |it: &mut Storage| it.file_sync_level = 1;
            let mut world = World::with(Settings::seeded(1), storage).with_checksums(true);
            let (mut publication, ..) = world.record();
            world.fill(&mut publication, &[992; 4]);
            world.run_for(300 * MS);
            let end = world.fill(&mut publication, &[992; 2])[1];
            world.until_recorded(0, end);
            world.kill_archive_after(0);
            let path = world.archive_file("0-0.sum");
            let own = world.read(&path);
            assert_eq!(own[64..72], [0; 8]);
            world.remove_file(&path);
            if let Some(length) = stand_in {
                world.put_file(&path, &own[..length]);
            }
            if loses_power {
                SimAction::WriteBack(world.host).apply(&mut world.simulation);
                world.lose_power();
            } else {
                world.start_archive();
            }
            world.run_for(1_000 * MS);
            world.stop_archive_after(0);
            world.remove_file(&path);
            world.put_file(&path, &own);
            if is_flipped {
                world.flip("0-0.rec", 5_000);
            }
            world.start_archive();
            let case = format!("{stand_in:?}, {is_flipped}, {loses_power}");
            assert_eq!(world.replay_to(end).is_err(), is_flipped, "{case}");
        }
    }
}

#[test]
fn a_segment_file_that_was_outdated_at_a_recovery_is_sound_when_it_returns() {
    let mut world = World::new(1).with_checksums(true);
    let (mut publication, ..) = world.record();
    world.fill(&mut publication, &[992; 4]);
    world.run_for(300 * MS);
    let path = world.archive_file("0-0.rec");
    let older = world.read(&path);
    let end = world.fill(&mut publication, &[992; 2])[1];
    world.until_recorded(0, end);
    world.kill_archive_after(0);
    let own = world.read(&path);
    for (file, is_sound) in [(older, false), (own, true)] {
        world.put_file(&path, &file);
        world.start_archive();
        assert_eq!(world.replay_to(end).is_ok(), is_sound);
        world.stop_archive_after(0);
    }
}

/// Its position would become a stop position with which the catalog cannot be opened again.
#[test]
fn a_stray_file_that_is_named_like_a_segment_does_not_end_an_interrupted_recording() {
    for (has_checksums, loses_power) in [(false, false), (true, false), (true, true)] {
        for name in ["0-4100.rec", "0-32.rec", "0-9000004100.rec"] {
            let storage = |it: &mut Storage| it.file_sync_level = 1;
            let mut world = World::with(Settings::seeded(1), storage).with_checksums(has_checksums);
            let (mut publication, id, _) = world.record();
            let end = world.publish(&mut publication, [992; 3]);
            world.until_recorded(id, end);
            world.put_file(name.as_ref(), &[]);
            if loses_power {
                world.lose_power();
            } else {
                world.kill_archive_after(0);
                world.start_archive();
            }
            assert_eq!(world.ask(|it| it.stop_position(id)).unwrap(), end, "{name}");
        }
    }
}
