//! Tests that kill an archive process while it records under load (07 §9; deviation D-20).

use std::{
    env,
    io::{self, Read as _},
    path::{Path, PathBuf},
    process::Command,
};

use taranis_archive::{
    checksum::Checksum,
    client::{Archive, ArchiveContext},
    codecs::SourceLocation,
    conductor::{ArchiveSettings, inspector::ScrubSettings},
    context::{Context as Storage, WriteMode},
    recorder::RecPos,
};
use taranis_runtime::{
    config::Bytes,
    cycle::Rng,
    invoker::BackendMaker,
    io::uring::{DormantRing, RingBackend, RingSizes},
    mem::RegionMapper,
    testing::{FreshDir, peer::Peer},
};
use taranis_transport::{
    client::{Client, Context, ExclusivePublication, Handlers},
    driver::DriverSettings,
};

use crate::harness::{
    TIMEOUT, context_of, plain, run_driver, run_setup, segment_bytes, set_up, until,
};

/// Environment variables that pass the directories, write mode and sync level to the child process.
const DRIVER: &str = "TARANIS_TEST_DRIVER_DIR";
const ARCHIVE: &str = "TARANIS_TEST_ARCHIVE_DIR";
const MODE: &str = "TARANIS_TEST_WRITE_MODE";
const LEVEL: &str = "TARANIS_TEST_SYNC_LEVEL";

const CONTROL: &str = "aeron:ipc?term-length=64k";
/// A channel whose frames span up to four pages.
const CHANNEL: &str = "aeron:ipc?term-length=256k|mtu=16k";
const STREAM: i32 = 1001;
const HEADER: usize = 32;
/// The seed that decides when the archive is killed.
const SEED: u64 = 28;

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn child_that_runs_a_node() {
    let [driver, archive] = [DRIVER, ARCHIVE].map(|name| PathBuf::from(env::var(name).unwrap()));
    let mode = env::var(MODE).unwrap();
    let (write_mode, backend) = match mode.as_str() {
        "direct" => (WriteMode::Direct, ring_or_plain()),
        _ => (WriteMode::Buffered, plain()),
    };
    let level = env::var(LEVEL).unwrap().parse().unwrap();
    let storage = Storage {
        dir: archive,
        segment_file_length: Bytes(256 << 10),
        file_sync_level: level,
        write_mode,
        record_checksum: mode.ends_with("-crc").then_some(Checksum::Crc32c),
        ..Storage::default()
    };
    let _driver = run_driver(&driver, DriverSettings::default());
    // Disable the free space check, because some tests use a small disk and fill it on purpose.
    let settings = ArchiveSettings {
        low_storage_space_threshold: Bytes(0),
        ..ArchiveSettings::default()
    };
    let setup = set_up(&driver, storage, settings, mode.starts_with("mapped"));
    let mut setup = setup.unwrap();
    if mode.ends_with("-sums") {
        let (interval_ns, rate) = (0, 1 << 20);
        setup.enable_checksums(ScrubSettings { interval_ns, rate });
    }
    let _archive = run_setup(setup, backend);
    println!("\nREADY");
    // Standard input closes when the parent test ends, so the child never outlives it.
    io::stdin().read_to_end(&mut Vec::new()).unwrap();
}

pub(crate) fn ring_or_plain() -> BackendMaker {
    match DormantRing::create(RingSizes::default()) {
        Ok(ring) => {
            Box::new(|| Box::new(RingBackend::new(ring, RegionMapper::of_files(), None).unwrap()))
        }
        Err(_) => plain(),
    }
}

/// Starts a process with a driver and an archive. The archive directory may already hold data.
pub(crate) fn start(driver: &Path, archive: &Path, mode: &str) -> Peer {
    start_at_level(driver, archive, mode, 0)
}

pub(crate) fn start_at_level(driver: &Path, archive: &Path, mode: &str, level: u32) -> Peer {
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args(["--exact", "killed::child_that_runs_a_node"])
        .args(["--ignored", "--nocapture"])
        .env(DRIVER, driver)
        .env(ARCHIVE, archive)
        .env(MODE, mode)
        .env(LEVEL, level.to_string());
    let mut node = Peer::start("archive", command).unwrap();
    while node.line(TIMEOUT).unwrap() != "READY" {}
    node
}

pub(crate) fn client(driver: &Path) -> Client {
    Client::launch(Context::new(driver), Handlers::default()).unwrap()
}

pub(crate) fn context() -> ArchiveContext {
    context_of(CONTROL, CONTROL)
}

/// Returns a test message. Every fourth is non-zero, the others are all zeros, and most cross a
/// page boundary.
fn message(number: usize) -> Vec<u8> {
    let length = number * 1_237 % 16_000;
    let byte = if number % 4 == 3 { number as u8 | 1 } else { 0 };
    vec![byte; length]
}

/// The state of a recording at the time its archive was killed.
pub(crate) struct KilledRecording {
    pub(crate) recording_id: i64,
    /// The last value of the recording position counter.
    pub(crate) acknowledged: i64,
    /// The value of that counter when `before_kill` was called.
    pub(crate) acknowledged_before: i64,
    /// The position of the publication.
    pub(crate) published: i64,
}

/// Records under load and kills the archive at a random point after position `least`. Calls
/// `before_kill` just before the kill.
pub(crate) fn record_and_kill(
    node: Peer,
    driver: &Path,
    least: i64,
    rng: &mut Rng,
    before_kill: impl FnOnce(),
) -> KilledRecording {
    let (mut application, mut client) = (client(driver), client(driver));
    let mut archive = Archive::connect(&mut client, context()).unwrap();
    let archive_id = archive.session().archive_id();
    archive
        .start_recording(CHANNEL, STREAM, SourceLocation::Local)
        .unwrap();
    let mut publication = application
        .add_exclusive_publication(CHANNEL, STREAM)
        .unwrap();
    let counters = application.aeron().counters().clone();
    let session_id = publication.session_id();
    let (recording_id, counter) = until("the recording's counter", || {
        RecPos::find_by_session(&counters, archive_id, session_id)
    });
    let recorded = || counter.recorded().map(|recorded| recorded.position());
    let mut number = 0;
    let mut offer = |publication: &mut ExclusivePublication| {
        let is_taken = publication.offer(&message(number)).is_ok();
        number += usize::from(is_taken);
    };
    until("enough is recorded", || {
        offer(&mut publication);
        (recorded().unwrap() >= least).then_some(())
    });
    for _ in 0..rng.usize(0..5_000) {
        offer(&mut publication);
    }
    let before = recorded().unwrap();
    before_kill();
    node.kill().unwrap();
    KilledRecording {
        recording_id,
        // The dead driver's counters are still mapped. The counter may be gone, however, if
        // `before_kill` made the disk fail and the archive ended the recording.
        acknowledged: recorded().unwrap_or(before),
        acknowledged_before: before,
        published: publication.position(),
    }
}

/// Asserts that the frames before `stop` are the published ones, and that only zeros follow.
fn check(directory: &Path, recording_id: i64, stop: i64) {
    let behind = check_frames(directory, recording_id, stop);
    assert!(behind.iter().all(|byte| *byte == 0), "bytes behind {stop}");
}

/// Asserts that the frames before `stop` are the published ones, and returns the bytes after it.
pub(crate) fn check_frames(directory: &Path, recording_id: i64, stop: i64) -> Vec<u8> {
    let bytes = segment_bytes(directory, recording_id);
    let (kept, behind) = bytes.split_at(stop as usize);
    let (mut at, mut number) = (0, 0);
    while at < kept.len() {
        let int = |from: usize| i32::from_le_bytes(*kept[at + from..].first_chunk().unwrap());
        let length = int(0) as usize;
        assert!(length >= HEADER, "a hole at {at} of {stop}");
        let is_padding = kept[at + 6] == 0;
        if !is_padding {
            let is_sent = kept[at + HEADER..at + length] == message(number);
            assert!(is_sent, "message {number} at {at} of {stop}");
            number += 1;
        }
        at += length.next_multiple_of(32);
    }
    assert_eq!(
        at,
        kept.len(),
        "the stop position must be at the end of a frame"
    );
    behind.to_vec()
}

#[test]
fn a_killed_archive_keeps_every_acknowledged_byte_and_no_torn_one() {
    let disk = FreshDir::on_disk("killed-archive");
    let mut rng = Rng::with_seed(SEED);
    for mode in ["buffered", "direct", "mapped", "mapped-sums"].repeat(3) {
        let shm = FreshDir::in_shm("killed-driver");
        let node = start(shm.path(), disk.path(), mode);
        let least = rng.i64(1..2_000_000);
        let killed = record_and_kill(node, shm.path(), least, &mut rng, || {});

        let shm = FreshDir::in_shm("restarted-driver");
        let _node = start(shm.path(), disk.path(), mode);
        let mut client = client(shm.path());
        let mut archive = Archive::connect(&mut client, context()).unwrap();
        let stop = archive.stop_position(killed.recording_id).unwrap().unwrap();
        let possible = killed.acknowledged..=killed.published;
        assert!(possible.contains(&stop), "{stop} is not in {possible:?}");
        check(disk.path(), killed.recording_id, stop);
    }
}
