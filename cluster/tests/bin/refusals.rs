//! Tests that invalid input exits with status 2 and a one-line error that lists the allowed values.
//! A suggestion may follow on a second line.

use std::fs;

use taranis_runtime::testing::FreshDir;

use crate::harness::{output, taranis, text};

pub(crate) fn refused(arguments: &[&str], expected: &str) {
    let output = output(arguments);
    let complaint = text(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{arguments:?}: {complaint}");
    let faults = complaint.lines().filter(|line| !line.starts_with("try: "));
    assert_eq!(faults.count(), 1, "{complaint}");
    assert!(complaint.contains(expected), "{complaint}");
}

#[test]
fn a_bad_flag_is_named() {
    refused(
        &["driver", "--dirr", "/tmp"],
        "unexpected argument '--dirr' found",
    );
    refused(&["driver", "--dirr", "/tmp"], "\ntry: --dir\n");
    refused(&["dirver"], "\ntry: driver\n");
    refused(&["status"], "\ntry: taranis cluster status\n");
    refused(&["driver", "--what"], "\ntry: taranis driver --help\n");
    refused(
        &[],
        "[subcommands: archive, auction, backlog, backup, cluster, completions, consume, debug-bundle, demo, dev, doctor, driver, errors, health, keys, log, loss, man, node, pub, request, stat, streams, sub, top, help]",
    );
}

#[test]
fn a_file_without_an_end_is_refused() {
    let expected = "zero can have at most 16777216 bytes, but is longer";
    for arguments in [
        &["driver", "--config", "/dev/zero"][..],
        &["driver", "/dev/zero"],
        &["archive", "list", "--config", "/dev/zero"],
    ] {
        refused(arguments, expected);
    }
}

#[test]
fn a_bad_setting_is_reported_with_the_spelling_that_the_user_gave() {
    refused(
        &["driver", "--set", "driver.mtu_length=1000"],
        "--set driver.mtu_length: `1000` is invalid; expected a multiple of 32 from 64 to 65504",
    );
    refused(
        &["driver", "--set", "driver.mtu_lenght=1024"],
        "there is no such key; did you mean `mtu_length`?",
    );
    refused(
        &["driver", "--set", "driver.client_liveness_timeout=20s"],
        "--set driver.client_liveness_timeout: driver.publication_unblock_timeout must be longer than client_liveness_timeout: 15s is not longer than 20s",
    );
    // An invalid CPU core is rejected before the driver touches its directory, which may be in use.
    let fresh = FreshDir::in_shm("bin-core");
    let directory = fresh.join("driver");
    let arguments = ["driver", "--dir", directory.to_str().unwrap()];
    refused(
        &[&arguments[..], &["--set", "process.conductor_core=200"]].concat(),
        "requests core 200",
    );
    assert!(!directory.exists());
    let output = taranis(&["driver"])
        .env("AERON_MTU_LENGTH", "big")
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert_eq!(
        text(&output.stderr),
        "taranis: AERON_MTU_LENGTH: `big` is invalid; expected a multiple of 32 from 64 to 65504; sizes are written as 1408, 64k, 16m or 1g\n"
    );
}

#[test]
fn a_bad_file_is_named_with_its_line() {
    let fresh = FreshDir::on_disk("bin-files");
    let file = fresh.join("node.toml");
    let path = file.to_str().unwrap();
    refused(
        &["driver", "--config", path],
        "node.toml: can't be read: No such file",
    );
    fs::write(&file, "[driver]\nmtu_length = \"big\"\n").unwrap();
    refused(
        &["driver", "--config", path],
        "node.toml:2: driver.mtu_length: `big` is invalid",
    );
    fs::write(&file, "[driver]\nmtu_length = =\n").unwrap();
    refused(&["driver", "--config", path], "node.toml:2: ");
    fs::write(&file, b"[driver]\n# caf\xe9\n").unwrap();
    refused(
        &["driver", "--config", path],
        "node.toml: line 2 is not UTF-8; save the file as UTF-8",
    );
}

#[test]
fn help_and_version_are_no_errors() {
    let help = output(&["driver", "--help"]);
    assert_eq!(help.status.code(), Some(0));
    assert!(text(&help.stdout).contains("--config <FILE>"));
    let version = output(&["--version"]);
    assert_eq!(
        text(&version.stdout),
        format!("taranis {}\n", env!("CARGO_PKG_VERSION"))
    );
}

#[test]
fn more_sessions_than_the_driver_can_serve_are_refused_before_a_directory_is_made() {
    let fresh = FreshDir::in_shm("bin-sessions");
    let dir = |key: &str| format!("--set={key}.dir={}", fresh.join(key).display());
    refused(
        &[
            "node",
            &dir("driver"),
            &dir("archive"),
            &dir("cluster"),
            "--set=cluster.members=0,localhost:0,localhost:0,localhost:0,localhost:0,localhost:0",
            "--set=cluster.max_sessions=100000",
        ],
        "cluster.max_sessions=`100000` is invalid; expected at most ",
    );
    assert_eq!(fs::read_dir(fresh.path()).unwrap().count(), 0);
}
