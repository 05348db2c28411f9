//! Power cuts of real file systems under load: what was acknowledged at sync level 1 is there, and every archive starts without a hand
//! (07 §9; what survives what: `docs/durability.md`).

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

/// To the child alone: the file system, and where it may be mounted.
const FILE_SYSTEM: &str = "TARANIS_TEST_FILE_SYSTEM";
const MOUNTED_AT: &str = "TARANIS_TEST_MOUNTED_AT";
/// Cuts of each kind; `.ci/run full` has more.
const CUTS: &str = "TARANIS_POWER_CUTS";
/// XFS takes no less.
const DISK_BYTES: u64 = 320 << 20;
const SEED: u64 = 1;

/// Runs a command; what it complained of, if it fails.
fn run(command: &str, arguments: &[&str]) -> Result<(), String> {
    let output = Command::new(command).args(arguments).output();
    let output = output.map_err(|error| format!("{command}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let complaint = String::from_utf8_lossy(&output.stderr);
    Err(format!("{command}: {}", complaint.trim()))
}

/// In a name space of its own, which takes the mounts with it.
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
fn an_archive_on_xfs_survives_power_cuts() {
    lose_power_of("xfs");
}

#[test]
#[ignore = "run by the tests above, with a disk of its own"]
fn child_on_a_disk_that_loses_its_power() {
    let [image, point] = [FILE_SYSTEM, MOUNTED_AT].map(|name| env::var(name).unwrap());
    let cuts = env::var(CUTS).map_or(2, |cuts| cuts.parse().unwrap());
    let mount = || run("mount", &["-o", "loop", &image, &point]).unwrap();
    // The kernel takes a killed process's ring down, and with it its files, a little after the process.
    let unmount = || until("nobody uses the disk", || run("umount", &[&point]).ok());
    let mut rng = Rng::with_seed(SEED);
    mount();
    for (mode, level) in [
        ("buffered", 0),
        ("buffered", 1),
        ("direct", 0),
        ("direct", 1),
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
            // The machine has started anew as far as the archive can tell: nothing says how far it had written.
            let _ = fs::remove_file(archive.join(progress::FILE_NAME));

            let shm = FreshDir::in_shm("power-driver-again");
            let _node = start_at_level(shm.path(), &archive, mode, level);
            let mut client = client(shm.path());
            let mut archive_client = Archive::connect(&mut client, context()).unwrap();
            let id = killed.recording_id;
            let stop = archive_client.stop_position(id).unwrap().unwrap();
            check_frames(&archive, id, stop);
            // A file system that was cut off says for a moment that it has what it loses: a machine without power says nothing.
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
