//! Checks that an archive directory from an earlier release opens with all its recordings (06 §3).

use std::{env, fs, path::Path};

use taranis_archive::{
    catalog::{Catalog, layout},
    client::{Archive, Replay},
    conductor::{ArchiveSettings, inspector::ScrubSettings},
    context::Context as Storage,
    sums::scan::first_damage,
};
use taranis_runtime::{
    config::Bytes,
    testing::{FreshDir, kept},
};
use taranis_transport::driver::DriverSettings;

use crate::{
    harness::{plain, run_archive, run_driver, run_setup, set_up, until},
    killed::{client, context},
};

/// An archive directory in format 1. It has three stopped
/// recordings, of which the second was purged, and one that was active when the archive was killed.
const FIRST: &[u8] = include_bytes!("../kept/0.1.0-first.archive");

/// The recording id, stream id, message count and stop position of each recording.
const RECORDINGS: [(i64, i32, usize, i64); 3] = [
    (0, 11, 90, 679_168),
    (2, 13, 40, 296_128),
    (3, 14, 60, 451_328),
];

fn message(stream_id: i32, number: usize) -> Vec<u8> {
    vec![stream_id as u8 ^ number as u8 | 1; 3_000 + number * 977 % 9_000]
}

/// Unpacks an archive directory, and returns the settings that open it.
fn unpack(packed: &[u8], disk: &FreshDir, segment_file_length: Bytes) -> Storage {
    kept::unpack(packed, disk.path()).unwrap();
    storage(disk.path(), segment_file_length)
}

fn storage(directory: &Path, segment_file_length: Bytes) -> Storage {
    Storage {
        dir: directory.to_owned(),
        segment_file_length,
        ..Storage::default()
    }
}

/// Returns the recording id, stream id and stop position of each recording.
fn listed(archive: &mut Archive<'_>) -> Vec<(i64, i32, i64)> {
    let all = archive.list_recordings(0, 10).unwrap();
    all.iter()
        .map(|one| (one.recording_id, one.stream_id, one.stop_position))
        .collect()
}

fn replay(archive: &mut Archive<'_>, id: i64, stream_id: i32, messages: usize, end: i64) {
    let replay = Replay {
        recording_id: id,
        position: 0,
        length: end,
        channel: "aeron:ipc?term-length=256k|mtu=16k",
        stream_id: 7,
        limit_counter_id: None,
    };
    let mut subscription = archive.replay(&replay).unwrap();
    let mut number = 0;
    until("all of it is replayed", || {
        subscription.poll(64, |replayed| {
            assert!(replayed.payload == message(stream_id, number), "{number}");
            number += 1;
        });
        (number == messages).then_some(())
    });
}

#[test]
fn an_archive_of_the_first_release_is_opened_whole() {
    assert_opens_whole(FIRST, &RECORDINGS);
}

/// The directory of a `taranis archive` of the unchanged commit `aca669ba`. It had that release's defaults, but
/// for short segments, so nothing was synced and nothing has a checksum. The second recording was active when the
/// archive was killed. It had a made-up boot id, so every machine sees the data as after a reboot.
const FORMAT_7: &[u8] = include_bytes!("../kept/0.1.6-aca669ba.archive");

#[test]
fn an_archive_with_the_defaults_of_aca669ba_is_opened_whole() {
    assert_opens_whole(FORMAT_7, &[(0, 21, 50, 374_368), (1, 22, 40, 296_128)]);
}

fn assert_opens_whole(packed: &[u8], recordings: &[(i64, i32, usize, i64)]) {
    let (disk, shm) = (FreshDir::on_disk("kept"), FreshDir::in_shm("kept"));
    let storage = unpack(packed, &disk, Bytes(256 << 10));
    let _driver = run_driver(shm.path(), DriverSettings::default());
    let _archive = run_archive(shm.path(), storage, ArchiveSettings::default(), plain());
    assert_serves(shm.path(), recordings);
}

fn assert_serves(driver: &Path, recordings: &[(i64, i32, usize, i64)]) {
    let mut client = client(driver);
    let mut archive = Archive::connect(&mut client, context()).unwrap();
    let expected = recordings
        .iter()
        .map(|&(id, stream_id, _, end)| (id, stream_id, end));
    assert_eq!(listed(&mut archive), expected.collect::<Vec<_>>());
    for &(id, stream_id, messages, end) in recordings
        .iter()
        .filter(|(_, _, messages, _)| *messages > 0)
    {
        replay(&mut archive, id, stream_id, messages, end);
    }
}

/// The archive directory of `node0` in `cluster/tests/kept/0.1.0-957d1fb2.cluster`. It has a log, an
/// output stream and the two parts of a snapshot, all with checksums.
const FORMAT_4: &[u8] = include_bytes!("../kept/0.1.0-957d1fb2.archive");
/// The recording id, stream id and stop position of each of those.
const FORMAT_4_RECORDINGS: [(i64, i32, i64); 4] = [
    (0, 100, 4_736),
    (1, 109, 1_920),
    (2, 106, 736),
    (3, 107, 352),
];

#[test]
fn an_archive_of_957d1fb2_is_opened_whole_and_its_checksums_find_damage() {
    let (disk, shm) = (FreshDir::on_disk("kept-4"), FreshDir::in_shm("kept-4"));
    let storage = unpack(FORMAT_4, &disk, Bytes(64 << 10));
    let _driver = run_driver(shm.path(), DriverSettings::default());
    let mut setup = set_up(shm.path(), storage, ArchiveSettings::default(), false).unwrap();
    let (interval_ns, rate) = (0, 1 << 20);
    setup.enable_checksums(ScrubSettings { interval_ns, rate });
    let _archive = run_setup(setup, plain());
    let mut client = client(shm.path());
    let mut archive = Archive::connect(&mut client, context()).unwrap();
    assert_eq!(listed(&mut archive), FORMAT_4_RECORDINGS);

    let catalog = fs::read(disk.join(layout::FILE_NAME)).unwrap();
    let catalog = Catalog::decode(&catalog, None).unwrap();
    for (id, _, end) in FORMAT_4_RECORDINGS {
        let replay = Replay {
            recording_id: id,
            position: 0,
            length: end,
            channel: "aeron:ipc",
            stream_id: 1_000 + id as i32,
            limit_counter_id: None,
        };
        let mut subscription = archive.replay(&replay).unwrap();
        let (path, mut length) = (disk.join(format!("{id}-0.rec")), 0);
        let mut segment = fs::read(&path).unwrap();
        until("all of it is replayed", || {
            subscription.poll(64, |replayed| {
                assert!(segment[length + 32..].starts_with(replayed.payload), "{id}");
                length += (32 + replayed.payload.len()).next_multiple_of(32);
            });
            (length as i64 == end).then_some(())
        });

        let recording = catalog.get(id).unwrap();
        let damage = || first_damage(&catalog, disk.path(), recording, 0..end).unwrap();
        assert_eq!(damage(), None);
        segment[40] ^= 1;
        fs::write(&path, segment).unwrap();
        assert_eq!(damage().map(|range| range.start), Some(0));
    }
}

/// The same as [`FORMAT_7`], written by the unchanged commit `8ae8805c`, whose defaults sync and have checksums.
const FORMAT_8: &[u8] = include_bytes!("../kept/0.2.0-8ae8805c.archive");

#[test]
fn an_archive_with_the_defaults_of_8ae8805c_is_opened_whole() {
    let disk = FreshDir::on_disk("kept-8");
    kept::unpack(FORMAT_8, disk.path()).unwrap();
    assert_verifies(disk.path(), &[(0, 21, 50, 374_368), (1, 22, 40, 296_128)]);
}

/// Directories of such an archive after faults.
///
/// | Directory | The archive |
/// |---|---|
/// | `next` | Was killed when it had written to a `.next` file, and not yet renamed it |
/// | `migrating` | Was killed when it had moved the segment of recording 0 to recording 1, but not its checksums |
/// | `migrated` | Has finished that at its next start, and was killed before it deleted `migrated.note` |
/// | `deleting` | Was killed before it deleted the segment that a truncation had renamed |
/// | `voiding` | Found that segment's checksums again at its next start, and was killed before it deleted `void.sum` |
/// | `computed` | Was killed, and started without `0-0.sum`, which is `returned.sum` |
/// | `computing` | Was killed again during that start, before it renamed `0-0.sum.new` |
/// | `cut` | Has cut off a torn frame after a reboot |
const FAULTS: &[u8] = include_bytes!("../kept/0.2.0-8ae8805c-faults.archive");

fn unpack_faults() -> FreshDir {
    let disk = FreshDir::on_disk("kept-8-faults");
    kept::unpack(FAULTS, disk.path()).unwrap();
    disk
}

#[test]
fn an_archive_finishes_what_8ae8805c_has_left_unfinished() {
    let disk = unpack_faults();
    let migrated = [(0, 21, 0, 0), (1, 21, 50, 374_368)];
    for (name, unfinished, recordings) in [
        ("next", "0-262144.next", &[(0, 21, 50, 374_368)][..]),
        ("migrating", "migrating-0-1-0-262144.note", &migrated),
        ("migrated", "migrated.note", &migrated),
    ] {
        let directory = disk.join(name);
        assert!(directory.join(unfinished).exists(), "{name}");
        assert_verifies(&directory, recordings);
        assert!(!directory.join(unfinished).exists(), "{name}");
    }
}

#[test]
fn the_files_that_8ae8805c_was_deleting_are_no_part_of_their_recording() {
    let disk = unpack_faults();
    for name in ["deleting", "voiding"] {
        assert_verifies(&disk.join(name), &[(0, 21, 35, 262_144)]);
    }
}

/// The file that returns lacks the last entries, which only the note `computed-*` lets recovery add.
#[test]
fn a_checksum_file_that_8ae8805c_has_missed_can_be_put_back() {
    let disk = unpack_faults();
    for directory in ["computed", "computing"].map(|it| disk.join(it)) {
        fs::copy(disk.join("returned.sum"), directory.join("0-0.sum")).unwrap();
        assert_verifies(&directory, &[(0, 21, 30, 219_328)]);
    }
}

#[test]
fn what_8ae8805c_has_cut_off_stays_saved() {
    let disk = unpack_faults();
    let read = || fs::read(disk.join("cut/cut-0-219328.dat")).unwrap();
    let saved = read();
    assert_verifies(&disk.join("cut"), &[(0, 21, 30, 219_328)]);
    assert_eq!(read(), saved);
}

/// Asserts that an archive with checksums has these recordings in a directory, and finds no damage in them.
fn assert_verifies(directory: &Path, recordings: &[(i64, i32, usize, i64)]) {
    let shm = FreshDir::in_shm("kept-8");
    let _driver = run_driver(shm.path(), DriverSettings::default());
    let storage = storage(directory, Bytes(256 << 10));
    let mut setup = set_up(shm.path(), storage, ArchiveSettings::default(), false).unwrap();
    let (interval_ns, rate) = (0, 1 << 20);
    setup.enable_checksums(ScrubSettings { interval_ns, rate });
    let _archive = run_setup(setup, plain());
    assert_serves(shm.path(), recordings);

    let catalog = fs::read(directory.join(layout::FILE_NAME)).unwrap();
    let catalog = Catalog::decode(&catalog, None).unwrap();
    for &(id, _, _, end) in recordings {
        let damage = first_damage(&catalog, directory, catalog.get(id).unwrap(), 0..end);
        assert_eq!(damage.unwrap(), None, "{}", directory.display());
    }
}

/// Packs the archive directory named by the environment variable `FROM` into the file named by
/// `TO`, as test data for later releases.
#[test]
#[ignore = "writes test data; run it manually"]
fn keeps_a_directory() {
    let [from, to] = ["FROM", "TO"].map(|name| env::var(name).unwrap());
    fs::write(to, kept::pack(from.as_ref()).unwrap()).unwrap();
}
