//! An archive on a disk that fills up: the recording client is told why its recording ends, other
//! clients continue, and the disk is still full at the next start (06 §4, code 11).

use std::{env, fs::File, io::Write as _, path::Path, process::Command};

use taranis_archive::{
    client::{Archive, ArchiveError, Incoming},
    codecs::SourceLocation,
    error::ErrorCode,
};
use taranis_runtime::{
    mem::{
        FileRegions, RegionSource,
        mark_file::{Kind, MarkFileReader},
    },
    testing::{FreshDir, skip::left_out},
};
use taranis_transport::client::Client;

use crate::{
    harness::until,
    killed::{client, context, start},
    mapped::Paced,
    own::{CHANNEL, MESSAGES, record, record_on, replay},
};

/// The environment variable that gives the child process the mount point of its disk.
const MOUNTED_AT: &str = "TARANIS_TEST_SMALL_DISK";
/// The exit status of the child process if mounting is not permitted.
const REFUSED: i32 = 77;
const SMALL: &str = r#"mount -t tmpfs -o size=8m small "$TARANIS_TEST_SMALL_DISK""#;
const CACHE_ALONE: &str = r#"mount -t ramfs cache "$TARANIS_TEST_SMALL_DISK""#;
/// Mounts a copy-on-write file system over the directory that holds its own image file.
const COPYING: &str = r#"truncate -s 112M "$TARANIS_TEST_SMALL_DISK/image" &&
    mkfs.btrfs -q -m single "$TARANIS_TEST_SMALL_DISK/image" >&2 &&
    mount -o loop "$TARANIS_TEST_SMALL_DISK/image" "$TARANIS_TEST_SMALL_DISK" &&
    fallocate -l 60M "$TARANIS_TEST_SMALL_DISK/most" && sync"#;

const FILLING: i32 = 2002;
const REST: &str = "rest";
const MARK: &str = "archive-mark.dat";

#[test]
fn a_full_disk_ends_recordings_and_nothing_else() {
    run_on(SMALL, &["--map-root-user"], "child_on_a_small_disk");
}

#[test]
fn a_mapped_recording_that_finds_no_space_for_a_page_ends_with_an_error() {
    run_on(SMALL, &["--map-root-user"], "child_with_a_mapped_recording");
}

#[test]
#[ignore = "run by the test above, with a small disk of its own"]
fn child_with_a_mapped_recording() {
    let disk = env::var(MOUNTED_AT).unwrap();
    let (disk, shm) = (Path::new(&disk), FreshDir::in_shm("mapped-full"));
    let _node = start(shm.path(), disk, "mapped");
    let (mut application, mut conversation) = (client(shm.path()), client(shm.path()));
    let mut archive = Archive::connect(&mut conversation, context()).unwrap();
    let mut paced = Paced::start(&mut archive, &mut application);
    assert!((0..20).all(|number| paced.record(number)));
    // Free the rest of the segment, so that its pages need space as on a copy-on-write file system.
    let segment = File::options().write(true).open(disk.join("0-0.rec"));
    let segment = segment.unwrap();
    segment.set_len(16 << 10).unwrap();
    segment.set_len(256 << 10).unwrap();
    take_the_rest(disk);
    let recorded = (20..400).find(|number| !paced.record(*number)).unwrap();
    must_be_full(archive.wait("the recording's end", paced.correlation_id));
    let stop = until("it has stopped", || archive.stop_position(0).unwrap());
    replay(&mut archive, 0, stop, recorded);
}

/// On a full copy-on-write file system, a store to a mapped file needs space and would kill the
/// process. The archive must keep running there, and restart.
#[test]
#[ignore = "long"]
fn an_archive_survives_a_full_copy_on_write_file_system() {
    run_on(COPYING, &[], "child_on_a_disk_that_copies");
}

#[test]
fn a_snapshot_is_recorded_on_a_file_system_without_direct_io() {
    run_on(
        CACHE_ALONE,
        &["--map-root-user"],
        "child_on_a_disk_that_is_a_cache",
    );
}

#[test]
#[ignore = "run by the test above, with a disk of its own"]
fn child_on_a_disk_that_is_a_cache() {
    let shm = FreshDir::in_shm("cache-disk");
    let _node = start(
        shm.path(),
        env::var(MOUNTED_AT).unwrap().as_ref(),
        "buffered",
    );
    let (mut application, mut conversation) = (client(shm.path()), client(shm.path()));
    let mut archive = Archive::connect(&mut conversation, context()).unwrap();
    let channel = format!("{CHANNEL}|alias=snapshot");
    let (snapshot, _, end) = record_on(&channel, &mut archive, &mut application);
    replay(&mut archive, snapshot, end, MESSAGES);
}

/// Runs a child test in new namespaces, so that its mount disappears when it exits.
fn run_on(mount: &str, spaces: &[&str], child: &str) {
    let point = FreshDir::on_disk("small-disk");
    let mount = format!("{{ {mount}; }} || exit {REFUSED}; exec \"$@\"");
    let child = Command::new("unshare")
        .args(spaces)
        .args(["--mount", "sh", "-c", &mount, "sh"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", &format!("full_disk::{child}")])
        .args(["--ignored", "--nocapture"])
        .env(MOUNTED_AT, point.path())
        .output();
    let child = match child {
        Ok(child) => child,
        Err(error) => return left_out(&format!("unshare cannot run: {error}")),
    };
    let (out, err) = (
        String::from_utf8_lossy(&child.stdout),
        String::from_utf8_lossy(&child.stderr),
    );
    let is_refused = child.status.code() == Some(REFUSED) || err.starts_with("unshare:");
    if is_refused {
        return left_out(&format!("no disk can be mounted: {}", err.trim()));
    }
    let is_done = child.status.success() && out.contains("1 passed");
    assert!(is_done, "{}\n{out}\n{err}", child.status);
}

#[test]
#[ignore = "run by the test above, with a small disk of its own"]
fn child_on_a_small_disk() {
    let disk = env::var(MOUNTED_AT).unwrap();
    let disk = Path::new(&disk);
    let shm = FreshDir::in_shm("full-disk");
    let node = start(shm.path(), disk, "buffered");
    let (mut application, mut conversation) = (client(shm.path()), client(shm.path()));
    let mut archive = Archive::connect(&mut conversation, context()).unwrap();
    let (kept, _, end) = record(&mut archive, &mut application);
    let filling = fill(&mut archive, &mut application);
    take_the_rest(disk);

    // A replay still works, because it needs no disk space. A catalog edit that needs space is
    // refused.
    replay(&mut archive, kept, end, MESSAGES);
    let longer = format!("aeron:ipc?alias={}", "x".repeat(1000));
    must_be_full(update_channel(&mut archive, kept, &longer));
    node.kill().unwrap();

    let shm = FreshDir::in_shm("full-disk-again");
    let _node = start(shm.path(), disk, "buffered");
    let (mut application, mut conversation) = (client(shm.path()), client(shm.path()));
    let mut archive = Archive::connect(&mut conversation, context()).unwrap();
    replay(&mut archive, kept, end, MESSAGES);
    must_be_full(update_channel(&mut archive, kept, &longer));

    let purged = archive.session().purge_recording(filling).unwrap();
    assert!(archive.wait("purging", purged).unwrap() > 0);
    std::fs::remove_file(disk.join(REST)).unwrap();
    until("there is room again", || {
        update_channel(&mut archive, kept, &longer).ok()
    });
    let (second, _, end) = record(&mut archive, &mut application);
    replay(&mut archive, second, end, MESSAGES);
}

#[test]
#[ignore = "run by the test above, with a disk of its own"]
fn child_on_a_disk_that_copies() {
    let disk = env::var(MOUNTED_AT).unwrap();
    let disk = Path::new(&disk);
    let shm = FreshDir::in_shm("copying-disk");
    let node = start(shm.path(), disk, "buffered");
    let (mut application, mut conversation) = (client(shm.path()), client(shm.path()));
    let mut archive = Archive::connect(&mut conversation, context()).unwrap();
    let (kept, _, end) = record(&mut archive, &mut application);
    fill(&mut archive, &mut application);
    // The recording may have left a block by chance, so check that the catalog needs none.
    let attributes = Command::new("lsattr")
        .arg(disk.join("archive.catalog"))
        .output();
    let attributes = String::from_utf8(attributes.unwrap().stdout).unwrap();
    assert!(
        attributes.split(' ').next().unwrap().contains('C'),
        "{attributes}"
    );
    take_the_rest(disk);
    // Force writeback, after which the next store to a mapped page would need new space.
    for _ in 0..3 {
        await_mark_heartbeat(disk);
        File::open(disk.join(MARK)).unwrap().sync_all().unwrap();
    }
    replay(&mut archive, kept, end, MESSAGES);
    node.kill().unwrap();

    let shm = FreshDir::in_shm("copying-disk-again");
    let _node = start(shm.path(), disk, "buffered");
    let mut conversation = client(shm.path());
    let mut archive = Archive::connect(&mut conversation, context()).unwrap();
    replay(&mut archive, kept, end, MESSAGES);
    await_mark_heartbeat(disk);
}

/// Waits for the archive's next heartbeat in its mark file, read as Aeron's tools read it.
fn await_mark_heartbeat(disk: &Path) {
    let activity = || {
        let region = FileRegions.open(&disk.join(MARK)).unwrap();
        MarkFileReader::open(region, Kind::Archive)
            .unwrap()
            .readiness()
    };
    let before = activity();
    until("the archive updates its heartbeat", || {
        (activity() != before).then_some(())
    });
}

/// Fills the disk until not even one page is free.
fn take_the_rest(disk: &Path) {
    let mut rest = File::create(disk.join(REST)).unwrap();
    while rest.write_all(&[1; 4096]).is_ok() {}
}

/// Records until the disk is full, and returns the recording id.
fn fill(archive: &mut Archive<'_>, application: &mut Client) -> i64 {
    let correlation_id = archive
        .session()
        .start_recording(CHANNEL, FILLING, SourceLocation::Local, false)
        .unwrap();
    archive.wait("recording", correlation_id).unwrap();
    let mut publication = application
        .add_exclusive_publication(CHANNEL, FILLING)
        .unwrap();
    let mut ended = None;
    let refused = until("the disk is full", || {
        let _ = publication.offer(&[7; 1_000]);
        let mut refused = None;
        let heard = archive.session().poll(|incoming| match incoming {
            Incoming::Signal(signal) => ended = Some(signal.recording_id),
            Incoming::Response(response) if response.correlation_id == correlation_id => {
                refused = Some(response.into_result());
            }
            _ => {}
        });
        heard.unwrap();
        refused
    });
    must_be_full(refused);
    let recording_id = ended.unwrap();
    let stop = until("it has stopped", || {
        archive.stop_position(recording_id).unwrap()
    });
    assert!(stop > 0 && stop < publication.position(), "{stop}");
    recording_id
}

fn update_channel(
    archive: &mut Archive<'_>,
    recording_id: i64,
    channel: &str,
) -> Result<i64, ArchiveError> {
    let correlation_id = archive.session().update_channel(recording_id, channel)?;
    archive.wait("the channel's update", correlation_id)
}

fn must_be_full(answer: Result<i64, ArchiveError>) {
    let refused = answer.unwrap_err();
    let full = ErrorCode::StorageSpace.relevant_id();
    let is_full = matches!(refused, ArchiveError::Refused { code, .. } if code == full);
    assert!(is_full, "{refused}");
}
