//! Tests of a member whose archive is on a device with sectors that are larger than a page.

use std::{
    env, fs,
    os::unix::fs::{FileExt as _, symlink},
    process::Command,
};

use taranis_runtime::testing::{FreshDir, skip::left_out};

use crate::{
    bidder::Bidder,
    harness::Nodes,
    remount::{run, with_image_in_mount_namespace},
    snapshots::{take_snapshot, taken},
};

/// The loop device is detached at once, so that it ends with the mount.
const MOUNT: &str = "device=$(losetup -f --show -b 16384 \"$0\") || exit
    mkfs.xfs -q -b size=16384 -s size=16384 $device && mount $device \"$1\"
    status=$?; losetup -d $device; exit $status";

#[test]
#[ignore = "run by the test below, in a mount namespace of its own"]
fn child_with_sectors_of_16_kib() {
    let image = env::var(crate::harness::SETTINGS).unwrap();
    let disk = FreshDir::on_disk("node-sectors-disk");
    if let Err(refusal) = run(Command::new("sh")
        .args(["-c", MOUNT, &image])
        .arg(disk.path()))
    {
        return left_out(&format!("no such disk can be mounted: {refusal}"));
    }
    let settings = [("archive", "low_storage_space_threshold = \"0\"")];
    let mut nodes = Nodes::configure("node-sectors", None, 1, &settings);
    fs::create_dir(disk.join("archive")).unwrap();
    symlink(disk.join("archive"), nodes.archive_dir(0)).unwrap();
    nodes.start_node(0);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-sectors", &nodes, 400..=1_200);
    bidder.await_more(&nodes, 200);
    bidder.hold_and_compare(&nodes);
    take_snapshot(&nodes, &[0], taken(&nodes, 0));
    let scrub = || {
        let mut command = nodes.command(0);
        run(command
            .args(["cluster", "scrub", "--aeron-dir"])
            .arg(nodes.driver_dir(0)))
    };
    assert_eq!(scrub(), Ok(()), "{}", nodes.log(0));

    // The damage lies neither at the start of a device's sector nor in its first page.
    let segment = fs::File::options()
        .write(true)
        .open(disk.join("archive/0-0.rec"));
    segment.unwrap().write_all_at(b"damage", 21_000).unwrap();
    assert!(scrub().is_err());
    let log = nodes.log(0);
    assert!(
        log.contains("damaged from position 20992 to 21504"),
        "{log}"
    );
    drop(bidder);
    nodes.kill(0);

    let mut command = nodes.command(0);
    command.args(["node", "--set", "archive.write_mode=direct", "--config"]);
    let refusal = run(command.arg(nodes.config(0))).unwrap_err();
    assert!(refusal.contains("aligned to 16384 bytes"), "{refusal}");
    run(Command::new("umount").arg("--lazy").arg(disk.path())).unwrap();
}

#[test]
fn snapshots_and_scrubs_work_on_sectors_of_16_kib() {
    // XFS needs 300 MiB, and more with large blocks. The image is sparse.
    with_image_in_mount_namespace("large_sectors::child_with_sectors_of_16_kib", 1 << 30);
}
