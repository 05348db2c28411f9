//! Tests that a member distrusts its unsynced data after its file system was mounted again without
//! a reboot, unless it had stopped in order (09 §19.4 D).

use std::{env, fs, os::unix::fs::symlink, path::Path, process::Command};

use taranis_runtime::testing::{FreshDir, skip::left_out};

use crate::harness::{Nodes, SETTINGS, until};

const IMAGE_BYTES: u64 = 256 << 20;
const DISTRUST: &str = "does not trust its unsynced data";

pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| error.to_string())?;
    let refusal = || String::from_utf8_lossy(&output.stderr).trim().to_owned();
    output.status.success().then_some(()).ok_or_else(refusal)
}

fn mount(options: &[&str], source: &Path, target: &Path) -> Result<(), String> {
    run(Command::new("mount").args(options).arg(source).arg(target))
}

/// Starts the member, lets it commit in a new term and ends it with `end`. Returns what it has
/// logged.
fn run_member(nodes: &mut Nodes, end: fn(&mut Nodes, usize)) -> String {
    let before = nodes.log(0).len();
    nodes.start_node(0);
    nodes.await_first_leader();
    // Byte 80 of `node-state.dat` is nonzero while the member may have lost log data.
    nodes.until("the member is whole", || {
        let state = fs::read(nodes.cluster_dir(0).join("node-state.dat")).ok()?;
        (*state.get(80)? == 0).then_some(())
    });
    end(nodes, 0);
    nodes.log(0).split_off(before)
}

#[test]
#[ignore = "run by the test below, in a mount namespace of its own"]
fn child_whose_archive_is_mounted_again() {
    let image = env::var(SETTINGS).unwrap();
    let (image, disk) = (Path::new(&image), FreshDir::on_disk("node-remount-disk"));
    let mount_image = || mount(&["-o", "loop"], image, disk.path());
    let made = run(Command::new("mkfs.ext4").arg("-q").arg(image));
    if let Err(refusal) = made.and_then(|()| mount_image()) {
        return left_out(&format!("no disk can be mounted: {refusal}"));
    }
    let mut nodes = Nodes::configure(
        "node-remount",
        None,
        1,
        &[("archive", "file_sync_level = 0")],
    );
    fs::create_dir(disk.join("archive")).unwrap();
    symlink(disk.join("archive"), nodes.archive_dir(0)).unwrap();
    let unmount = || run(Command::new("umount").arg(disk.path()));
    let mount_again = || {
        // The kernel closes a killed process's files with a delay.
        until("the disk is unmounted", || unmount().ok());
        mount_image().unwrap();
    };
    run_member(&mut nodes, Nodes::terminate);

    mount_again();
    let log = run_member(&mut nodes, Nodes::kill);
    assert!(!log.contains(DISTRUST), "{log}");

    // A bind mount imitates a restarted container, which sees the same superblock through a new
    // mount. The member must keep trusting its data.
    if Path::new("/sys/fs/ext4").exists() {
        mount(&["--bind"], disk.path(), disk.path()).unwrap();
        let log = run_member(&mut nodes, Nodes::kill);
        assert!(!log.contains(DISTRUST), "{log}");
        until("the bind mount is gone", || unmount().ok());
    }

    mount_again();
    let log = run_member(&mut nodes, Nodes::terminate);
    assert!(log.contains(DISTRUST), "{log}");
    assert!(log.contains("was mounted again"), "{log}");

    // An older release ignores the clean stop. After a power failure, the only trace of its run may
    // be that it has written the recording log again, with the same bytes.
    let recording_log = nodes.cluster_dir(0).join("recording.log");
    fs::write(&recording_log, fs::read(&recording_log).unwrap()).unwrap();
    mount_again();
    let log = run_member(&mut nodes, Nodes::terminate);
    assert!(log.contains(DISTRUST), "{log}");

    let boot_id = Path::new("/proc/sys/kernel/random/boot_id");
    if mount(&["--bind"], Path::new("/dev/null"), boot_id).is_ok() {
        let log = run_member(&mut nodes, Nodes::kill);
        assert!(!log.contains(DISTRUST), "{log}");
        let log = run_member(&mut nodes, Nodes::terminate);
        assert!(log.contains(DISTRUST), "{log}");
        assert!(log.contains("boot_id cannot be read"), "{log}");
    }
    unmount().unwrap();
}

#[test]
fn a_member_distrusts_its_unsynced_data_after_a_remount_but_not_after_a_bind_mount() {
    with_image_in_mount_namespace("remount::child_whose_archive_is_mounted_again", IMAGE_BYTES);
}

/// Runs the test `child`, which finds the path of an empty disk image in its settings.
pub(crate) fn with_image_in_mount_namespace(child: &str, image_bytes: u64) {
    let fresh = FreshDir::in_shm("node-remount-image");
    let image = fresh.join("disk");
    let file = fs::File::create(&image).unwrap();
    file.set_len(image_bytes).unwrap();
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "--propagation", "private", "--"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", child])
        .args(["--ignored", "--nocapture"])
        .env(SETTINGS, &image);
    let output = match command.output() {
        Ok(output) => output,
        Err(error) => return left_out(&format!("there is no unshare: {error}")),
    };
    let errors = String::from_utf8_lossy(&output.stderr);
    if errors.starts_with("unshare: ") {
        return left_out(&format!("there are no mount namespaces: {errors}"));
    }
    assert!(output.status.success(), "{errors}");
}
