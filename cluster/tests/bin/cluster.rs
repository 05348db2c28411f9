//! Tests of `taranis cluster`: admin commands and reports (08 §7.1, §7.2).

use std::{fs, process::Stdio};

use taranis_runtime::testing::FreshDir;

use crate::{
    harness::{output, taranis, text, until},
    node::config,
};

#[test]
fn the_cluster_command_shows_a_node_and_its_files_and_shuts_it_down() {
    let (disk, shm) = (
        FreshDir::on_disk("bin-cluster"),
        FreshDir::in_shm("bin-cluster"),
    );
    let driver = shm.join("driver");
    let driver = driver.to_str().unwrap();
    let mut node = taranis(&["node", "--config", &config(&disk), "--dir", driver]);
    let mut node = node.stdout(Stdio::null()).spawn().unwrap();
    let run = |arguments: &[&str]| {
        let shown = output(&[&["cluster"], arguments, &["--dir", driver]].concat());
        let printed = (text(&shown.stdout), text(&shown.stderr));
        (shown.status.code(), format!("{}{}", printed.0, printed.1))
    };
    until("the node leads", || {
        let (status, leader) = run(&["leader"]);
        (status == Some(0)).then(|| assert_eq!(leader, "0\n"))
    });
    let (status, description) = run(&["describe"]);
    assert_eq!(status, Some(0), "{description}");
    assert!(
        description.starts_with("role    state   election"),
        "{description}"
    );
    assert!(
        description.contains("\nLEADER  ACTIVE  CLOSED"),
        "{description}"
    );
    assert!(
        description.contains("\n\nservice_id  log_position"),
        "{description}"
    );
    let (status, members) = run(&["members", "--json"]);
    assert_eq!(status, Some(0), "{members}");
    let first = "[\n  {\"id\": 0, \"leads\": true, \"leadership_term_id\": 0, ";
    assert!(members.starts_with(first), "{members}");
    let (status, resumed) = run(&["resume"]);
    assert_eq!(status, Some(1));
    assert!(
        resumed.contains("is ACTIVE, and needs to be SUSPENDED"),
        "{resumed}"
    );
    let (status, ended) = run(&["shutdown"]);
    assert_eq!(status, Some(0), "{ended}");
    let status = until("the node ends", || node.try_wait().unwrap());
    assert!(status.success());

    let files = disk.join("cluster");
    let shown = output(&["cluster", "recording-log", "--dir", files.to_str().unwrap()]);
    let entries = text(&shown.stdout);
    let kinds: Vec<&str> = entries
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect();
    assert_eq!(kinds, ["type", "TERM", "SNAPSHOT", "SNAPSHOT"], "{entries}");
}

#[test]
fn the_error_for_a_missing_node_names_the_directory() {
    for name in ["snapshot", "describe", "members"] {
        let shown = output(&["cluster", name, "--dir", "/dev/shm/taranis-nobody"]);
        assert_eq!(shown.status.code(), Some(1));
        assert_eq!(
            text(&shown.stderr),
            "taranis: /dev/shm/taranis-nobody: no driver is running; expected the driver directory of a running node\n"
        );
    }
}

#[test]
fn a_command_that_finds_no_driver_in_the_default_directory_suggests_those_beside_it() {
    let shm = FreshDir::in_shm("bin-other-drivers");
    for file in [
        "aeron-taranis/cnc.dat",
        "aeron-empty/other",
        "other/cnc.dat",
    ] {
        fs::create_dir_all(shm.join(file).parent().unwrap()).unwrap();
        fs::write(shm.join(file), "").unwrap();
    }
    let hints = |line: &str| {
        let mut command = taranis(&line.split(' ').collect::<Vec<_>>());
        let shown = command
            .env("AERON_DIR", shm.join("aeron-root"))
            .output()
            .unwrap();
        assert_eq!(shown.status.code(), Some(1), "{line}");
        Vec::from_iter(text(&shown.stderr).lines().skip(1).map(str::to_owned))
    };
    let expected = format!("try: --aeron-dir {}", shm.join("aeron-taranis").display());
    for line in [
        "top",
        "stat",
        "health",
        "errors",
        "loss",
        "cluster describe",
        "cluster snapshot",
    ] {
        assert_eq!(hints(line), [&*expected], "{line}");
    }
    let given = format!("stat --aeron-dir {}", shm.join("aeron-typo").display());
    assert!(hints(&given).is_empty());
}
