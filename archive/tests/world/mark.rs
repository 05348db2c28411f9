//! Checks that the mark file shows the archive as active for as long as it runs (06 §3.3).

use taranis_runtime::mem::mark_file::{Kind, MarkFileReader};

use crate::world::{MS, World};

impl World {
    fn is_marked_live(&self) -> bool {
        let (names, now) = self.host_view();
        let region = names.open(&self.archive_file("archive-mark.dat")).unwrap();
        let mark = MarkFileReader::open(region, Kind::Archive).unwrap();
        mark.is_active(now.epoch_ms(), 2_000)
    }
}

#[test]
fn the_mark_file_is_live_until_the_archive_stops_and_is_taken_over_at_once_after_a_kill() {
    let mut world = World::new(1);
    for _ in 0..5 {
        assert!(world.is_marked_live());
        world.run_for(3_000 * MS);
    }
    world.kill_archive_after(0);
    world.start_archive();
    assert!(world.is_marked_live());
    world.stop_archive_after(0);
    assert!(!world.is_marked_live());
}
