//! Tests of the segment file that is allocated ahead (07 §9.1).

use taranis_archive::{
    codecs::RecordingSignal,
    context::{Context as Storage, WriteMode},
};
use taranis_runtime::{
    config::Bytes,
    sim::{Delay, Settings},
};

use crate::world::{MS, World};

const MIB: usize = 1 << 20;

fn world(seed: u64, change: impl FnOnce(&mut Storage)) -> World {
    World::with(Settings::seeded(seed), change).with_checksums(true)
}

#[test]
fn a_large_segment_grows_while_the_one_before_it_fills() {
    let mut world = world(1, |storage| storage.segment_file_length = Bytes(8 << 20));
    let (mut publication, ..) = world.record();
    let mut lengths = Vec::new();
    for _ in 0..11 {
        let end = world.fill(&mut publication, &[992; 1_024])[1_023];
        world.until_recorded(0, end);
        world.run_for(10 * MS);
        let names = world.segment_names();
        let next = names.iter().find(|name| name.ends_with(".next"));
        lengths.push(next.map_or(0, |name| world.read(&world.archive_file(name)).len() / MIB));
    }
    assert_eq!(lengths, [0, 2, 4, 6, 8, 8, 8, 0, 0, 2, 4]);
    assert_eq!(
        world.read(&world.archive_file("0-8388608.rec")).len(),
        8 * MIB
    );
    world.ask(|it| it.stop_recording_by_identity(0)).unwrap();
    let end = world.signal(RecordingSignal::Stop);
    assert_eq!(world.segment_names(), ["0-0.rec", "0-8388608.rec"]);
    assert_eq!(world.replay_to(end), Ok(()));
}

#[test]
fn a_power_cut_at_any_step_of_a_synced_roll_over_loses_nothing() {
    let mut crossed = 0;
    for (steps, mode) in (0..60).zip([WriteMode::Buffered, WriteMode::Direct].into_iter().cycle()) {
        let mut world = world(steps, |storage| {
            storage.file_sync_level = 1;
            storage.write_mode = mode;
        });
        let (mut publication, ..) = world.record();
        let end = world.fill(&mut publication, &[992; 63])[62];
        world.until_recorded(0, end);
        world.run_for(10 * MS);
        assert_eq!(world.segment_names(), ["0-0.rec", "0-65536.next"]);
        world.fill(&mut publication, &[992; 3]);
        world.kill_archive_after(steps * 4);
        let acknowledged = world.rec_pos(0).unwrap_or(end);
        world.lose_power();
        crossed += usize::from(acknowledged > 65_536);
        let stop = world.stop();
        assert!(stop >= acknowledged, "{steps}: {stop} < {acknowledged}");
        assert_eq!(world.replay_to(stop), Ok(()), "{steps}");
        assert_eq!(world.scrub(), 0, "{steps}");
    }
    assert!((1..60).contains(&crossed), "{crossed}");
}

#[test]
fn a_recording_goes_on_while_its_next_checksum_file_waits_for_a_slow_directory() {
    let mut settings = Settings::seeded(1);
    settings.blocking_op = Delay::between(300 * MS, 300 * MS);
    let change = |storage: &mut Storage| storage.segment_file_length = Bytes(16 << 20);
    let mut world = World::with(settings, change).with_checksums(true);
    let (mut publication, ..) = world.record();
    let mut record = |world: &mut World, kib| {
        let end = world.fill(&mut publication, &vec![992; kib])[kib - 1];
        world.until_recorded(0, end);
    };
    record(&mut world, 15 << 10);
    world.run_for(1_000 * MS);
    record(&mut world, 7 << 10);
    let has_sums = |world: &World| world.names().iter().any(|it| it == "0-16777216.sum");
    assert!(!has_sums(&world));
    world.run_for(2_000 * MS);
    assert!(has_sums(&world));
    assert_eq!(world.scrub(), 0);
}
