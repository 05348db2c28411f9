//! Tests with a frozen file system, as during a backup of a virtual machine. Every write to it
//! blocks (`docs/deviations.md`, D-58).

use std::{
    env, fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use taranis_runtime::{
    bus_error::WriteMapping,
    mem::{FileRegions, Pages, RegionSource as _},
    testing::{FreshDir, skip::left_out, waiting::wait_for},
};

use crate::{
    bidder::Bidder,
    harness::{DEDICATED, Nodes, SETTINGS},
    identity::await_identity,
};

const IMAGE_BYTES: u64 = 1 << 30;
/// The duration of a freeze, which is several leader heartbeat timeouts.
const LONG: Duration = Duration::from_secs(4);
const SOME: usize = 400;

/// A guard that keeps a file system frozen until it is dropped.
struct FreezeGuard<'a>(&'a Path);

impl<'a> FreezeGuard<'a> {
    fn new(disk: &'a Path) -> Self {
        run("fsfreeze", &["-f".as_ref(), disk]).unwrap();
        Self(disk)
    }
}

impl Drop for FreezeGuard<'_> {
    fn drop(&mut self) {
        run("fsfreeze", &["-u".as_ref(), self.0]).unwrap();
    }
}

fn run(program: &str, arguments: &[&Path]) -> Result<(), String> {
    let output = Command::new(program).args(arguments).output();
    let output = output.map_err(|error| format!("{program}: {error}"))?;
    let refused = || String::from_utf8_lossy(&output.stderr).trim().to_owned();
    output.status.success().then_some(()).ok_or_else(refused)
}

/// Creates and mounts a file system that only this process and its children can see.
fn mount(image: &Path, at: &Path) -> Result<(), String> {
    run("mkfs.ext4", &["-q".as_ref(), image])?;
    run("mount", &["-o".as_ref(), "loop".as_ref(), image, at])
}

/// Moves a stopped node's directories to `disk`, and leaves symbolic links in their place.
fn give_disk(nodes: &Nodes, id: usize, disk: &Path) {
    for (name, dir) in [
        ("archive", nodes.archive_dir(id)),
        ("cluster", nodes.cluster_dir(id)),
    ] {
        let there = disk.join(name);
        run("mv", &[&dir, &there]).unwrap();
        symlink(there, dir).unwrap();
    }
}

#[test]
#[ignore = "run by the test below, where it may mount a disk"]
fn child_whose_disk_stands_still() {
    let image = PathBuf::from(env::var(SETTINGS).unwrap());
    let disk = FreshDir::on_disk("node-frozen-disk");
    if let Err(refused) = mount(&image, disk.path()) {
        return left_out(&format!("no disk can be mounted: {refused}"));
    }
    prefaults_without_the_mmap_lock(disk.path());
    // Appoint member 0 as the leader, because the test freezes the leader's disk and only this
    // member gets a disk of its own.
    let first = [("cluster", "appointed_leader_id = 0"), DEDICATED];
    let mut nodes = Nodes::start("node-frozen", 3, &first);
    nodes.await_first_leader();
    await_identity(&nodes, &[0, 1, 2]);
    nodes.terminate(0);
    give_disk(&nodes, 0, disk.path());
    nodes.start_node(0);
    assert_eq!(nodes.await_first_leader(), 0);
    outlives_a_pause(&nodes, disk.path());
    let bidder = Bidder::start("node-frozen", &nodes, 32..=288);
    bidder.await_more(&nodes, SOME);
    outlives_a_pause(&nodes, disk.path());
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
}

/// Asserts that the process can map memory, as its allocator does, while a thread waits for the
/// frozen disk to make the pages of a segment file writable.
fn prefaults_without_the_mmap_lock(disk: &Path) {
    let create = |path: &Path| FileRegions.create(path, 1 << 20, Pages::Sparse).unwrap();
    let segment = WriteMapping::new(create(&disk.join("segment"))).unwrap();
    let shared = FreshDir::in_shm("node-frozen-mapping");
    // Starting a process maps memory too, so this one starts first. It thaws the disk when its
    // input ends, or after a timeout that fails the test.
    let script = r#"timeout 20 cat; status=$?; fsfreeze -u "$0"; exit $status"#;
    let mut thaw = Command::new("sh");
    thaw.args(["-c", script]).arg(disk).stdin(Stdio::piped());
    let mut thaw = thaw.spawn().unwrap();
    run("fsfreeze", &["-f".as_ref(), disk]).unwrap();
    thread::scope(|scope| {
        let (sender, task) = mpsc::channel();
        scope.spawn(move || {
            let task = fs::canonicalize("/proc/thread-self").unwrap();
            sender.send(task).unwrap();
            segment.region().prefault();
        });
        let status = task.recv().unwrap().join("status");
        wait_for("the thread blocks on the disk", || {
            fs::read_to_string(&status).map_or(true, |status| status.contains("State:\tD"))
        });
        create(&shared.join("other"));
        assert!(
            thaw.wait().unwrap().success(),
            "mmap has waited for the disk"
        );
    });
}

/// Freezes the leader's disk for a while, and asserts that the followers start no election.
fn outlives_a_pause(nodes: &Nodes, disk: &Path) {
    let elections = || (1..3).map(|id| nodes.log(id).matches("CLOSED -> INIT").count());
    let before: Vec<usize> = elections().collect();
    let frozen = FreezeGuard::new(disk);
    let over = Instant::now() + LONG;
    nodes.until("time passes", || (Instant::now() > over).then_some(()));
    drop(frozen);
    assert!(elections().eq(before), "{}", nodes.logs());
}

#[test]
fn a_leader_survives_a_frozen_file_system() {
    let fresh = FreshDir::in_shm("node-frozen-image");
    let image = fresh.join("disk");
    let file = fs::File::create(&image).unwrap();
    file.set_len(IMAGE_BYTES).unwrap();
    // A new mount namespace makes the child's mounts disappear when it exits.
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "--propagation", "private", "--"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", "frozen_disks::child_whose_disk_stands_still"])
        .args(["--ignored", "--nocapture"])
        .env(SETTINGS, &image);
    let output = match command.output() {
        Ok(output) => output,
        Err(error) => return left_out(&format!("there is no unshare: {error}")),
    };
    let stderr = String::from_utf8_lossy(&output.stderr);
    if stderr.starts_with("unshare: ") {
        return left_out(&format!("there are no mount namespaces: {stderr}"));
    }
    assert!(output.status.success(), "{stderr}");
}
