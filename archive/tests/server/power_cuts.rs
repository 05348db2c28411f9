//! Simulates power cuts on real file systems under load (07 §9; see `docs/durability.md`).
//!
//! Data acknowledged at sync level 1 must survive, and the archive must restart without manual
//! repair.

use std::{env, fs, path::Path, process::Command};

use taranis_archive::{client::Archive, recorder::progress};
use taranis_runtime::{
    cycle::Rng,
    testing::{FreshDir, power, skip::left_out},
};

use crate::{
    harness::until,
    killed::{check_frames, client, context, record_and_kill, start_at_level},
};

/// Environment variables that pass the path of the disk image and the mount point to the child
/// process.
const FILE_SYSTEM: &str = "TARANIS_TEST_FILE_SYSTEM";
const MOUNTED_AT: &str = "TARANIS_TEST_MOUNTED_AT";
/// The environment variable with the number of power cuts of each kind. `.ci/run full` raises it.
const CUTS: &str = "TARANIS_POWER_CUTS";
/// The size of the disk image. XFS rejects much smaller ones.
const DISK_BYTES: u64 = 320 << 20;
const SEED: u64 = 1;

/// Runs a command, and returns its standard error if it fails.
fn run(command: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(command).args(arguments).output();
    let output = output.map_err(|error| format!("{command}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let complaint = String::from_utf8_lossy(&output.stderr);
    Err(format!("{command}: {}", complaint.trim()))
}

/// Runs the child test in a new mount namespace, so that its mounts disappear when it exits.
fn lose_power_of(file_system: &str) {
    let (disk, point) = (FreshDir::on_disk("power"), FreshDir::on_disk("power-mount"));
    let image = disk.join("image");
    fs::File::create(&image)
        .unwrap()
        .set_len(DISK_BYTES)
        .unwrap();
    let image = image.to_str().unwrap();
    let made = run(&format!("mkfs.{file_system}"), &["-q", image]);
    let mounted = made.and_then(|()| {
        let point = point.path().to_str().unwrap();
        let mount = "mount -o loop \"$0\" \"$1\" && umount \"$1\"";
        run("unshare", &["--mount", "sh", "-c", mount, image, point])
    });
    if let Err(why) = mounted {
        return left_out(&format!("no {file_system} can be mounted: {why}"));
    }
    let child = Command::new("unshare")
        .arg("--mount")
        .arg(env::current_exe().unwrap())
        .args([
            "--exact",
            "power_cuts::child_on_a_disk_that_loses_its_power",
        ])
        .args(["--ignored", "--nocapture"])
        .env(FILE_SYSTEM, image)
        .env(MOUNTED_AT, point.path())
        .output()
        .unwrap();
    let out = String::from_utf8_lossy(&child.stdout);
    let err = String::from_utf8_lossy(&child.stderr);
    let is_done = child.status.success() && out.contains("1 passed");
    assert!(is_done, "{file_system}: {}\n{out}\n{err}", child.status);
}

#[test]
fn an_archive_on_ext4_survives_power_cuts() {
    lose_power_of("ext4");
}

#[test]
#[ignore = "long"]
fn an_archive_on_xfs_survives_power_cuts() {
    lose_power_of("xfs");
}

#[test]
#[ignore = "run by the tests above, with a disk of its own"]
fn child_on_a_disk_that_loses_its_power() {
    let [image, point] = [FILE_SYSTEM, MOUNTED_AT].map(|name| env::var(name).unwrap());
    let cuts = env::var(CUTS).map_or(2, |cuts| cuts.parse().unwrap());
    let mount = || run("mount", &["-o", "loop", &image, &point]).unwrap();
    // Retry the unmount, because the kernel closes a killed process's io_uring, and the files in
    // it, only shortly after the process exits.
    let unmount = || until("nobody uses the disk", || run("umount", &[&point]).ok());
    let mut rng = Rng::with_seed(SEED);
    mount();
    for (mode, level) in [
        ("buffered", 0),
        ("buffered", 1),
        ("direct", 0),
        ("direct", 1),
        ("mapped", 0),
        ("mapped-sums", 0),
    ] {
        let archive = Path::new(&point).join(format!("{mode}{level}"));
        fs::create_dir(&archive).unwrap();
        for cut in 0..cuts {
            let shm = FreshDir::in_shm("power-driver");
            let node = start_at_level(shm.path(), &archive, mode, level);
            let least = rng.i64(1..1_500_000);
            let killed = record_and_kill(node, shm.path(), least, &mut rng, || {
                power::cut(Path::new(&point)).unwrap();
            });
            unmount();
            mount();
            // Remove the positions that the recorder saved for crash recovery, which the archive
            // would ignore after a real reboot.
            let _ = fs::remove_file(archive.join(progress::FILE_NAME));

            let shm = FreshDir::in_shm("power-driver-again");
            let _node = start_at_level(shm.path(), &archive, mode, level);
            let mut client = client(shm.path());
            let mut archive_client = Archive::connect(&mut client, context()).unwrap();
            let id = killed.recording_id;
            let stop = archive_client.stop_position(id).unwrap().unwrap();
            check_frames(&archive, id, stop);
            // After the simulated cut, the file system briefly reports success for writes that it
            // loses, which a machine without power cannot do. So only earlier acknowledgements
            // count.
            let least = match level {
                0 => 0,
                _ => killed.acknowledged_before,
            };
            let possible = least..=killed.published;
            assert!(possible.contains(&stop), "{stop} is not in {possible:?}");
            println!("{mode}, level {level}, cut {cut}: {stop} of {possible:?}");
            archive_client.session().purge_recording(id).unwrap();
        }
    }
    unmount();
}
