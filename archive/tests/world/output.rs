//! Tests of the recording of a clustered service's output, which a member does not sync with each write (07 §9.5).

use taranis_archive::{checksum::Checksum, codecs::RecordingSignal};
use taranis_runtime::sim::{DiskFaults, Settings};
use taranis_transport::client::ExclusivePublication;

use crate::world::{CHANNEL, MS, World};

const OUTPUT: &str = "cluster-0-output";

/// Starts an archive with sector checksums, and records some messages with this alias.
fn recording(alias: &str, is_member: bool, level: u32) -> (World, ExclusivePublication) {
    let mut settings = Settings::seeded(1);
    settings.longest_idle_ns = 25 * MS;
    let mut world = World::with(settings, |storage| {
        storage.file_sync_level = level;
        storage.record_checksum = Some(Checksum::Crc32c);
    });
    world.open_links = is_member.then(Vec::new);
    let mut world = world.with_checksums(true);
    let (mut publication, ..) = world.record_on(&format!("{CHANNEL}|alias={alias}"));
    world.fill(&mut publication, &[992; 20]);
    world.until_recorded(0, publication.position());
    (world, publication)
}

/// A backup has no service that could publish the output again.
#[test]
fn only_a_member_leaves_output_unsynced() {
    for is_member in [false, true] {
        let (mut world, publication) = recording(OUTPUT, is_member, 1);
        let end = publication.position();
        drop(publication);
        world.lose_power();
        let stop = world.ask(|it| it.stop_position(0)).unwrap();
        assert_eq!(stop < end, is_member, "{stop} of {end}");
    }
}

/// An event after which the archive syncs a recording.
type Cause = fn(&mut World, &mut ExclusivePublication);

const CAUSES: [(&str, Cause); 3] = [
    ("a request", |world, _| {
        world.session.max_recorded_position(0).unwrap();
    }),
    ("a full segment", |world, publication| {
        world.fill(publication, &[992; 50]);
        world.until_recorded(0, publication.position());
    }),
    ("the end", |world, _| {
        world.ask(|it| it.stop_recording_by_identity(0)).unwrap();
        world.signal(RecordingSignal::Stop);
    }),
];

/// Lets the sync that follows `cause` fail, and returns the errors with which the archive has stopped.
fn faults_after(cause: Cause, alias: &str, is_member: bool) -> Vec<String> {
    // At this level, the catalog's writes need no sync, whose failure would stop any archive.
    let (mut world, mut publication) = recording(alias, is_member, 0);
    cause(&mut world, &mut publication);
    world.set_disk_faults(DiskFaults {
        failed_syncs_ppm: 1_000_000,
        ..DiskFaults::default()
    });
    world.simulation.run_for(3_000 * MS);
    let faults = world.simulation.take_faults();
    faults.into_iter().map(|(_, text)| text).collect()
}

/// The next sync would succeed, and a snapshot would then rely on output that is not on disk.
#[test]
fn a_failed_sync_of_output_stops_a_member() {
    for (name, cause) in CAUSES {
        let faults = faults_after(cause, OUTPUT, true);
        let is_named = |it: &String| it.contains("output stream in recording 0");
        assert!(faults.iter().any(is_named), "after {name}: {faults:?}");
    }
}

#[test]
fn a_failed_sync_of_another_recording_or_in_another_archive_stops_nothing() {
    for (name, cause) in CAUSES {
        for (alias, is_member) in [("prices", true), (OUTPUT, false)] {
            let faults = faults_after(cause, alias, is_member);
            assert!(faults.is_empty(), "{alias} after {name}: {faults:?}");
        }
    }
}
