//! Tests of `taranis node`: its settings, its directories and its shutdown.

use std::{fs, process::Stdio};

use taranis_runtime::testing::FreshDir;

use crate::harness::{DriverProcess, output, taranis, text, until};

pub(crate) const MEMBERS: &str = "0,127.0.0.1:0,127.0.0.1:0,127.0.0.1:0,127.0.0.1:0,127.0.0.1:0";

pub(crate) fn config(disk: &FreshDir) -> String {
    let file = disk.join("node.toml");
    let (archive, cluster) = (disk.join("archive"), disk.join("cluster"));
    let text = format!(
        "[archive]\ndir = \"{}\"\n[cluster]\ndir = \"{}\"\nmembers = \"{MEMBERS}\"\n",
        archive.display(),
        cluster.display()
    );
    fs::write(&file, text).unwrap();
    file.to_str().unwrap().to_owned()
}

#[test]
fn the_printed_configuration_has_no_passwords() {
    let printed = taranis(&[
        "node",
        "--print-config",
        "--set=backup.credentials=bob:swordfish",
    ])
    .env("TARANIS_ARCHIVE_CREDENTIALS", "alice:swordfish")
    .output()
    .unwrap();
    assert_eq!(printed.status.code(), Some(0));
    let all = text(&printed.stdout) + &text(&printed.stderr);
    assert!(!all.contains("swordfish"));
    let notes = all.matches("# credentials is set, but it is not printed");
    assert_eq!(notes.count(), 2);
}

/// A file that held a default would keep it when a release changes that default.
#[test]
fn the_printed_configuration_sets_only_what_the_user_has_chosen() {
    let printed = taranis(&[
        "node",
        "--print-config",
        "--set=driver.socket_so_rcvbuf=128k",
        "--set=cluster.rules=strict",
    ])
    .env_clear()
    .env("AERON_ARCHIVE_FILE_SYNC_LEVEL", "2")
    .output()
    .unwrap();
    let all = text(&printed.stdout);
    let set = all.lines().filter(|it| it.starts_with(char::is_lowercase));
    assert_eq!(
        set.collect::<Vec<_>>(),
        [
            r#"socket_so_rcvbuf = "128k""#,
            "file_sync_level = 2",
            r#"rules = "strict""#
        ]
    );
    assert!(all.contains("\n# record_checksum = \"CRC-32C\"\n"), "{all}");
}

#[test]
fn the_printed_configuration_can_be_loaded_again() {
    let disk = FreshDir::on_disk("bin-print");
    let printed = output(&["node", "--print-config"]);
    assert_eq!(printed.status.code(), Some(0));
    let file = disk.join("all.toml");
    fs::write(&file, &printed.stdout).unwrap();
    let path = file.to_str().unwrap();
    let again = output(&["node", "--config", path, "--print-config"]);
    assert_eq!(text(&again.stdout), text(&printed.stdout));
    let all = text(&printed.stdout);
    for line in [
        "[cluster]",
        "# rules = \"strict\"",
        "# member_id = 0",
        "[archive]",
        "# io = \"auto\"",
    ] {
        assert!(all.lines().any(|one| one == line), "{line}");
    }
    let refused = output(&["node", "--config", path]);
    assert_eq!(refused.status.code(), Some(2));
    let expected = format!("taranis: {path}: cluster.members is not set; expected members ");
    assert!(
        text(&refused.stderr).starts_with(&expected),
        "{}",
        text(&refused.stderr)
    );
}

#[test]
fn unknown_and_bad_keys_name_file_key_value_and_what_is_allowed() {
    let disk = FreshDir::on_disk("bin-node-bad");
    let file = disk.join("bad.toml");
    fs::write(
        &file,
        "[cluster]\nmember = 1\nmembers = \"0,a:1\"\nrules = \"raft\"\n[arcive]\n",
    )
    .unwrap();
    let refused = output(&["node", "--config", file.to_str().unwrap()]);
    assert_eq!(refused.status.code(), Some(2));
    let complaint = text(&refused.stderr);
    for expected in [
        "bad.toml:2: cluster.member: there is no such key; did you mean `members`?",
        "bad.toml:3: cluster.members: `0,a:1` is invalid; expected members `id,ingress,",
        "bad.toml:4: cluster.rules: `raft` is invalid; expected strict or mixed",
        "bad.toml:5: arcive: there is no such key; did you mean `archive`?",
    ] {
        assert!(complaint.contains(expected), "{complaint}");
    }
}

/// In each threading mode, the components run on the expected threads, a second node on the same
/// directories fails with the first node's pid, and SIGTERM causes a clean exit with status 0.
#[test]
fn components_run_on_the_threads_of_the_layout_and_a_signal_stops_the_node() {
    for (mode, threads) in [
        (
            "DEDICATED",
            &[
                "aeron-md-nra",
                "archive",
                "conductor",
                "flushes",
                "name-resolver",
                "receiver",
                "sender",
                "service",
            ][..],
        ),
        ("ONE_CORE", &["node"]),
    ] {
        let disk = FreshDir::on_disk("bin-node");
        let config = config(&disk);
        let mode = format!("process.threading_mode={mode}");
        let arguments = ["--config", &config, "--set", &mode];
        let mut node = DriverProcess::start_command("bin-node", "node", &arguments);
        let mark = disk.join("cluster/cluster-mark-service-0.dat");
        until("the service's mark file is there", || {
            mark.exists().then_some(())
        });
        until("all threads are there", || {
            let found: Vec<_> = node
                .threads()
                .into_iter()
                .filter(|it| !it.starts_with("iou-"))
                .collect();
            threads
                .iter()
                .all(|name| found.iter().any(|it| it == name))
                .then_some(())
        });
        let other = FreshDir::in_shm("bin-node-other");
        let elsewhere = other.join("driver");
        let refused = output(&[
            "node",
            "--dir",
            elsewhere.to_str().unwrap(),
            "--config",
            &config,
        ]);
        assert_eq!(refused.status.code(), Some(1));
        let expected = format!("archive: in use by pid {};", node.pid());
        assert!(
            text(&refused.stderr).contains(&expected),
            "{}",
            text(&refused.stderr)
        );
        node.signal("TERM");
        let (status, out, err) = node.ended();
        assert_eq!(status.code(), Some(0), "{out} {err}");
        assert!(out.ends_with("node ended: signals SIGTERM\n"), "{out}");
        assert!(
            err.lines().all(|line| line.contains(" INFO member 0 ")),
            "whoever uses the driver ends before it does: {err}"
        );
    }
}

/// Both control toggle counters must be `NEUTRAL` (1), which Aeron's tools take to mean that a node
/// accepts admin commands (08 §6).
#[test]
fn an_operator_finds_both_toggles_neutral() {
    let disk = FreshDir::on_disk("bin-toggles");
    let config = config(&disk);
    let node = DriverProcess::start_command("bin-toggles", "node", &["--config", &config]);
    let neutral = ["Cluster control toggle", "Node control toggle"]
        .map(|label| format!("{:>26} - {label}", 1));
    until("both toggles are there, and neutral", || {
        let shown = output(&["stat", "--dir", node.dir()]);
        let report = text(&shown.stdout);
        neutral
            .iter()
            .all(|line| report.contains(line))
            .then_some(())
    });
}

/// If standard error is a full disk or an unread pipe, the node must keep running and lose only log
/// lines.
#[test]
#[expect(
    clippy::disallowed_types,
    reason = "a child's standard error is a file"
)]
fn a_node_keeps_running_if_standard_error_cannot_be_written() {
    let (full, (unread, writer)) = (
        fs::File::options().write(true).open("/dev/full").unwrap(),
        std::io::pipe().unwrap(),
    );
    for stderr in [Stdio::from(full), Stdio::from(writer)] {
        let (disk, shm) = (FreshDir::on_disk("bin-log"), FreshDir::in_shm("bin-log"));
        let (config, dir) = (config(&disk), shm.join("driver"));
        let arguments = ["--log-level", "trace", "node", "--config", &config, "--dir"];
        let child = taranis(&arguments)
            .arg(&dir)
            .stdout(Stdio::null())
            .stderr(stderr)
            .spawn();
        let mut node = child.unwrap();
        until("the node leads", || {
            assert!(node.try_wait().unwrap().is_none(), "it ended");
            let shown = output(&["stat", "--dir", dir.to_str().unwrap()]);
            text(&shown.stdout)
                .contains(" 2 - Cluster node role")
                .then_some(())
        });
        taranis_runtime::signals::terminate(&mut node).unwrap();
        let status = until("the node ends", || node.try_wait().unwrap());
        assert_eq!(status.code(), Some(0));
    }
    drop(unread);
}
