//! Tests of scrubs that never run to their end, which must still reach all data (07 §9.1).

use taranis_archive::conductor::inspector::IntegrityCounter::{DamagedBytes, ScrubRequests};

use crate::world::{MS, World};

const PLACE: &str = "archive-scrub.dat";

/// Returns an archive whose scrub takes six seconds, and whose last segment is damaged.
fn damaged_at_the_end() -> World {
    let mut world = World::new(1);
    world.scrub_rate = 64 << 10;
    let mut world = world.with_checksums(true);
    world.append(None, &[992; 380]);
    world.flip("0-327680.rec", 50_000);
    world
}

/// Starts a scrub, and returns the damage that is known after `ms`.
fn scrub_for(world: &mut World, ms: u64) -> i64 {
    let requests = world.until("the counters", |it| it.integrity_counter(ScrubRequests));
    requests.increment();
    world.run_for(ms * MS);
    world.integrity_counter(DamagedBytes).unwrap().get()
}

#[test]
fn interrupted_scrubs_reach_the_newest_data() {
    let interruptions: [fn(&mut World); 3] = [
        |_| {},
        |world| {
            world.stop_archive_after(0);
            world.start_archive();
        },
        |world| {
            world.kill_archive_after(0);
            world.start_archive();
        },
    ];
    for (case, interrupt) in interruptions.into_iter().enumerate() {
        let mut world = damaged_at_the_end();
        let is_found = (0..5).any(|_| {
            interrupt(&mut world);
            scrub_for(&mut world, 2_700) > 0
        });
        assert!(is_found, "case {case}");
    }
}

#[test]
fn a_scrub_reads_everything_whatever_its_stored_place_is() {
    let contents: [Option<&[u8]>; 4] = [None, Some(b""), Some(b"x"), Some(&[0xff; 64])];
    for content in contents {
        let mut world = damaged_at_the_end();
        scrub_for(&mut world, 2_700);
        world.stop_archive_after(0);
        world.flip("0-0.rec", 100);
        if let Some(bytes) = content {
            let path = world.archive_file(PLACE);
            world.remove_file(&path);
            world.put_file(&path, bytes);
        }
        world.start_archive();
        assert_eq!(world.scrub(), 2 * 512, "{content:?}");
    }
}
