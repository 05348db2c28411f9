//! Uses strace to check the system calls of a new recording, and of its extension after a restart.
use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use taranis_archive::{
    client::Archive,
    codecs::SourceLocation,
    conductor::ArchiveSettings,
    context::{Context as Storage, WriteMode},
    recorder::RecPos,
    segment::SegmentName,
};
use taranis_runtime::{
    config::Bytes,
    invoker::BackendMaker,
    io::uring::{DormantRing, RingSizes},
    testing::{FreshDir, skip::left_out},
};
use taranis_transport::{driver::DriverSettings, uri::ChannelUri};

use crate::{
    harness::{plain, run_archive, run_driver, segment_bytes, until},
    killed::{client, context, ring_or_plain},
};

const TERM: i64 = 64 << 10;
const STREAM: i32 = 1001;

/// Environment variables that pass the archive directory and the write mode to the child process.
const DIRECTORY: &str = "TARANIS_TEST_RECORD_IN";
const MODE: &str = "TARANIS_TEST_RECORD_MODE";

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child_that_records() {
    let directory = PathBuf::from(env::var(DIRECTORY).unwrap());
    let (write_mode, backend): (_, fn() -> BackendMaker) = match env::var(MODE).unwrap().as_str() {
        "direct" => (WriteMode::Direct, ring_or_plain),
        "snapshot" => (WriteMode::Buffered, ring_or_plain),
        _ => (WriteMode::Buffered, plain),
    };
    let storage = Storage {
        dir: directory.clone(),
        segment_file_length: Bytes(64 << 10),
        write_mode,
        file_sync_level: 0,
        record_checksum: None,
        ..Storage::default()
    };
    let shm = FreshDir::in_shm("traced");
    let _driver = run_driver(shm.path(), DriverSettings::default());
    let start = || {
        let settings = ArchiveSettings::default();
        run_archive(shm.path(), storage.clone(), settings, backend())
    };
    let first = start();
    let stop = record(shm.path(), None);
    first.stop("test", "done");
    // Reading the files also puts their pages in the page cache, so the extension starts on cached
    // files.
    assert!(segment_bytes(&directory, 0).len() as i64 > stop);
    let _second = start();
    let end = record(shm.path(), Some(stop));
    assert!(stop > 3 * TERM && stop % 4096 != 0 && end > stop + 3 * TERM);
}

/// Records a new stream, or extends the existing recording at position `from`. Returns the end
/// position.
fn record(driver: &Path, from: Option<i64>) -> i64 {
    let (mut application, mut conversation) = (client(driver), client(driver));
    let mut archive = Archive::connect(&mut conversation, context()).unwrap();
    let alias = env::var(MODE).unwrap();
    let mut channel =
        ChannelUri::parse(&format!("aeron:ipc?term-length=64k|alias={alias}")).unwrap();
    channel
        .set_initial_position(from.unwrap_or(0), 7, TERM as i32)
        .unwrap();
    // Use another session id, because the previous stream may still exist.
    channel
        .set_session_id(1 + i32::from(from.is_some()))
        .unwrap();
    let (channel, source) = (channel.to_string(), SourceLocation::Local);
    let session = archive.session();
    let correlation_id = match from {
        None => session.start_recording(&channel, STREAM, source, false),
        Some(_) => session.extend_recording(0, &channel, STREAM, source, false),
    };
    let subscription_id = archive.wait("recording", correlation_id.unwrap()).unwrap();
    let mut publication = application
        .add_exclusive_publication(&channel, STREAM)
        .unwrap();
    for length in (0..400).map(|step| step * 37 % 1300) {
        let message = vec![length as u8; length];
        until("the message is taken", || publication.offer(&message).ok());
    }
    let end = publication.position();
    let (counters, archive_id) = (
        application.aeron().counters(),
        archive.session().archive_id(),
    );
    until("all is recorded", || {
        let counter = RecPos::find(counters, archive_id, 0)?;
        (counter.recorded()?.position() == end).then_some(())
    });
    archive.stop_recording(subscription_id).unwrap();
    until("it has stopped", || archive.stop_position(0).unwrap())
}

/// The system calls made on segment files, counted by name, and the number of opens.
#[derive(Debug)]
struct SegmentTrace {
    calls: BTreeMap<String, usize>,
    opened: usize,
    opened_direct: usize,
}

/// Records in a child process under strace. If that is impossible here, prints the reason to
/// standard error and returns `None`.
fn record_under_strace(mode: &str) -> Option<SegmentTrace> {
    let ring = DormantRing::create(RingSizes::default());
    let possible = can_trace()
        .map_err(|why| format!("strace cannot run: {why}"))
        .and_then(|()| ring.map_err(|refused| format!("there is no ring here: {refused}")));
    if let Err(why) = possible {
        left_out(&why);
        return None;
    }
    let directory = FreshDir::on_disk("traced");
    let log = FreshDir::on_disk("strace");
    let log = log.join("calls");
    let child = Command::new("strace")
        // `-y` prints the path of each file descriptor.
        .args(["-f", "-y", "-qq", "-o"])
        .arg(&log)
        .args(["-e", "trace=openat,open,write,pwrite64,writev,pwritev,pwritev2,sendfile,copy_file_range,mmap"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", "system_calls::child_that_records"])
        .args(["--ignored", "--nocapture"])
        .env(DIRECTORY, directory.path())
        .env(MODE, mode)
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&child.stdout);
    assert!(
        child.status.success() && stdout.contains("1 passed"),
        "{child:?}"
    );
    Some(read(&fs::read_to_string(log).unwrap()))
}

fn can_trace() -> Result<(), String> {
    let tried = Command::new("strace")
        .args(["-qq", "-e", "trace=none", "true"])
        .stdin(Stdio::null())
        .output();
    match tried {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

fn read(log: &str) -> SegmentTrace {
    let mut traced = SegmentTrace {
        calls: BTreeMap::new(),
        opened: 0,
        opened_direct: 0,
    };
    // strace splits a call into two lines if another thread's call interrupts it. The first line
    // has the arguments.
    let calls = log.lines().filter(|line| !line.contains(" resumed>"));
    for line in calls.filter(|line| names_a_segment(line)) {
        // A line has the form `<pid> <call>(…`.
        let call = line.split_once(' ').map_or(line, |(_, call)| call.trim());
        let name = call.split('(').next().unwrap_or(call);
        if name.starts_with("open") {
            traced.opened += 1;
            traced.opened_direct += usize::from(line.contains("O_DIRECT"));
        } else {
            *traced.calls.entry(name.to_owned()).or_default() += 1;
        }
    }
    traced
}

/// Returns whether the line contains the path of a segment file.
fn names_a_segment(line: &str) -> bool {
    line.split(['<', '>', '"', '/'])
        .any(|part| matches!(SegmentName::parse(part), Ok(Some(_))))
}

/// A direct recording writes its segments only through io_uring, bypassing the page cache (06 §3).
#[test]
fn a_direct_recording_makes_no_plain_write_to_a_segment() {
    for mode in ["direct", "snapshot"] {
        let Some(traced) = record_under_strace(mode) else {
            return;
        };
        assert!(traced.opened_direct >= 3, "{mode}: {traced:?}");
        assert_eq!(traced.calls, BTreeMap::new(), "{mode}: {traced:?}");
    }
}

/// A control for the strace check: a buffered recording without io_uring shows write calls and no
/// `O_DIRECT`.
#[test]
fn plain_writes_to_a_segment_are_seen() {
    let Some(traced) = record_under_strace("buffered") else {
        return;
    };
    assert!(
        traced.opened >= 3 && traced.opened_direct == 0,
        "{traced:?}"
    );
    assert!(traced.calls.values().sum::<usize>() >= 3, "{traced:?}");
}
