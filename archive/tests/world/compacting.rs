//! Checks that a running archive eventually removes purged recordings from its catalog.

use taranis_archive::{catalog::Catalog, checksum::Checksum, codecs::RecordingSignal};
use taranis_runtime::{config::Bytes, sim::Settings};

use crate::world::{CHANNEL, MS, World};

fn small_catalog(seed: u64) -> World {
    World::with(Settings::seeded(seed), |storage| {
        storage.catalog_capacity = Bytes(4096);
        storage.record_checksum = Some(Checksum::Crc32c);
    })
}

impl World {
    /// Records one message on a session of its own, and returns the recording's id.
    fn record_session(&mut self, session_id: i64) -> i64 {
        let channel = format!("{CHANNEL}|session-id={session_id}");
        self.record_all_on(&channel, [100]).0
    }

    fn purge_and_wait(&mut self, id: i64) {
        self.ask(|session| session.purge_recording(id)).unwrap();
        self.signal(RecordingSignal::Delete);
    }

    fn catalog_on_disk(&self) -> Catalog {
        let file = self.read(&self.archive_file("archive.catalog"));
        Catalog::decode(&file, Some(Checksum::Crc32c)).unwrap()
    }
}

#[test]
fn the_catalog_stays_small_while_recordings_come_and_go() {
    let mut world = small_catalog(1);
    let mut kept = Vec::new();
    for expected in 0..150 {
        let id = world.record_session(expected);
        assert_eq!(id, expected);
        if id % 50 == 7 {
            kept.push(id);
        } else {
            world.purge_and_wait(id);
        }
        let capacity = world.catalog_on_disk().capacity();
        assert!(capacity < 16_384, "{capacity} bytes after {id} recordings");
    }
    let catalog = world.catalog_on_disk();
    let found: Vec<_> = catalog.from(0).map(|recording| recording.id).collect();
    assert_eq!(found, kept);
    assert!(kept.iter().all(|id| catalog.is_intact(*id) == Some(true)));
}

#[test]
fn a_kill_or_power_cut_during_a_compaction_loses_no_recording_and_reuses_no_id() {
    let mut outcomes = [0; 2];
    for seed in 0..16 {
        let mut world = small_catalog(seed);
        let ids: Vec<_> = (0..33).map(|id| world.record_session(id)).collect();
        // The last of these purges starts the compaction.
        for &id in &ids[1..] {
            world.purge_and_wait(id);
        }
        world.run_for(seed * seed * seed * MS / 200);
        if seed % 2 == 0 {
            world.kill_archive_after(0);
        }
        outcomes[usize::from(world.catalog_on_disk().state(1).is_none())] += 1;
        if seed % 2 == 0 {
            world.start_archive();
        } else {
            world.lose_power();
        }
        assert_eq!(world.ask(|session| session.start_position(0)).unwrap(), 0);
        assert_eq!(world.record_session(33), 33, "seed {seed}");
        let catalog = world.catalog_on_disk();
        assert_eq!((catalog.len(), catalog.state(1)), (2, None), "seed {seed}");
    }
    assert!(!outcomes.contains(&0), "{outcomes:?}");
}
