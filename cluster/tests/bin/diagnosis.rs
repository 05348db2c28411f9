//! Tests of `taranis doctor` and `taranis debug-bundle`.

use std::{collections::BTreeMap, fs, io, os::unix::fs::PermissionsExt as _};

use serde_json::Value;
use taranis_runtime::testing::{FreshDir, wait_for};

use crate::{
    harness::{DriverProcess, output, taranis, text},
    node::config,
    watching::look,
};

/// Returns the doctor's exit code, and its findings by the name of the check.
fn doctor(flags: &[&str]) -> (i32, BTreeMap<String, Value>) {
    let shown = output(&[&["doctor", "--json"], flags].concat());
    let rows: Vec<Value> = serde_json::from_slice(&shown.stdout).unwrap();
    let named = |row: Value| (row["check"].as_str().unwrap().to_owned(), row);
    (
        shown.status.code().unwrap(),
        rows.into_iter().map(named).collect(),
    )
}

#[test]
fn the_doctor_checks_this_host_against_the_settings_and_leaves_nothing_behind() {
    let (disk, shm) = (
        FreshDir::on_disk("bin-doctor"),
        FreshDir::in_shm("bin-doctor"),
    );
    let (config, dir) = (config(&disk), shm.join("driver"));
    let log = "--set=cluster.log_channel=aeron:udp?term-length=64k";
    let node = ["--config", &config, "--dir", dir.to_str().unwrap(), log];
    let (status, found) = doctor(&node);
    assert_eq!((status, found.len()), (0, 28), "{found:?}");
    for row in found.values() {
        assert_eq!(row["status"] == "ok", row["advice"].is_null(), "{row}");
    }
    let finding = |check: &str| found[check]["found"].as_str().unwrap();
    assert!(finding("mtu").contains("1436 bytes fit"), "{found:?}");
    assert!(finding("fsync").contains("bin-doctor"), "{found:?}");
    let files = |dir: &FreshDir| fs::read_dir(dir.path()).unwrap().count();
    assert_eq!((files(&disk), files(&shm)), (1, 0));
    // No thread is pinned, which is a warning on every host.
    assert_eq!(found["isolated-cores"]["status"], "warn");
    assert_eq!(doctor(&[&node[..], &["--strict"]].concat()).0, 1);

    let bad = [
        "--set=process.sender_core=255",
        "--set=driver.socket_so_rcvbuf=1g",
    ];
    let (status, found) = doctor(&[&node[..], &bad].concat());
    assert_eq!(
        (status, found["isolated-cores"]["status"].as_str()),
        (1, Some("fail"))
    );
    let limit = fs::read_to_string("/proc/sys/net/core/rmem_max");
    if limit.is_ok_and(|it| it.trim().parse::<u64>().unwrap() < 1 << 30) {
        let advice = "Run: sysctl -w net.core.rmem_max=1073741824";
        assert_eq!(found["socket-buffers"]["advice"], advice);
    }
    assert_eq!(
        output(&["doctor", "--set=driver.mtu=1"]).status.code(),
        Some(2)
    );
}

const HASH: &str = "$2y$04$aIEZqjCT4k.SKjGG5o4EIepZ/3XZPdkygEcbsFsoXxIfRzPig0GYG";
const SESSION_ID: &str = "3000000000000000007";

/// Creates a bundle with secrets in its file, flags and environment. Checks that it has none of
/// them, and returns its files by name.
fn bundle(config: &str, dir: &str, target: &FreshDir) -> BTreeMap<String, String> {
    let flag = r#"--set=backup.credentials=bob:planted"in\flag"#;
    let made = taranis(&["debug-bundle", "--config", config, "--dir", dir, flag])
        .envs([
            ("TARANIS_CLUSTER_CREDENTIALS", "ann:planted-in-variable"),
            ("TARANIS_ARCHIVE_CRDENTIALS", "ann:planted-in-typo"),
            ("CLOUD_ACCESS_KEY", "planted-in-foreign"),
            ("DATABASE_URL", "db://ann:planted-in-url@host"),
        ])
        .current_dir(target.path())
        .output()
        .unwrap();
    assert!(made.status.success(), "{}", text(&made.stderr));
    let path = target.join(text(&made.stdout).trim_end());
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0);
    let bytes = fs::read(&path).unwrap();
    fs::remove_file(path).unwrap();
    let all = text(&bytes) + &text(&made.stderr);
    for secret in ["planted", HASH, SESSION_ID, "\x1b"] {
        assert_eq!(all.lines().find(|line| line.contains(secret)), None);
    }
    let mut archive = tar::Archive::new(&bytes[..]);
    let files = archive.entries().unwrap().map(|entry| {
        let entry = entry.unwrap();
        let name = entry
            .path()
            .unwrap()
            .file_name()
            .unwrap()
            .display()
            .to_string();
        (name, io::read_to_string(entry).unwrap())
    });
    files.collect()
}

#[test]
fn a_bundle_of_a_live_or_dead_node_has_its_state_and_no_secrets() {
    let disk = FreshDir::on_disk("bin-bundle");
    let (config, users) = (config(&disk), disk.join("users"));
    fs::write(&users, format!("ann:{HASH}\n")).unwrap();
    let secret =
        "[archive]\ncontrol_channel_enabled = false\ncredentials = \"node:planted-in-file\"\n";
    let toml = fs::read_to_string(&config)
        .unwrap()
        .replace("[archive]\n", secret);
    fs::write(&config, format!("{toml}users = \"{}\"\n", users.display())).unwrap();
    let mut node = DriverProcess::start_command("bin-bundle", "node", &["--config", &config]);
    wait_for("it leads", || {
        look(node.dir(), "health --expect leader").0 == 0
    });
    let mut client = node.client();
    let label = format!(r#"leak planted-in-file planted"in\flag planted-in-foreign {SESSION_ID}"#);
    let _counter = client
        .add_counter(1_001, b"", &format!("{label}\x1b"))
        .unwrap();
    let channel = "aeron:udp?endpoint=planted-in-variable";
    client.add_publication(channel, 1).unwrap_err();

    let check = |files: &BTreeMap<String, String>, expected: &[(&str, &str)]| {
        let always = [
            (
                "summary.txt",
                concat!("taranis: ", env!("CARGO_PKG_VERSION")),
            ),
            ("settings.toml", "\ncredentials = \"<redacted>\"\n"),
            ("settings.toml", "\nmembers = \"0,127.0.0.1:0,"),
            ("environment.txt", "TARANIS_ARCHIVE_CRDENTIALS is set\n"),
            ("errors-archive.txt", " distinct errors observed."),
            ("errors-cluster.txt", " distinct errors observed."),
            ("recording-log.txt", "TERM"),
            ("doctor.txt", "clock-source"),
        ];
        for (name, part) in always.iter().chain(expected) {
            assert!(files[*name].contains(part), "{part}\n{}", files[*name]);
        }
    };
    let of_driver = [
        (
            "counters.txt",
            "leak <redacted> <redacted> <redacted> <redacted>",
        ),
        ("errors-driver.txt", "port invalid: <redacted>"),
        ("health.txt", "LEADER ACTIVE"),
    ];
    check(&bundle(&config, node.dir(), &disk), &of_driver);
    node.kill();
    let files = bundle(&config, node.dir(), &disk);
    check(&files, &of_driver);
    check(&files, &[("health.txt", "dead, no heartbeat")]);
    // A reboot empties the driver's directory.
    let gone = disk.join("gone");
    let files = bundle(&config, gone.to_str().unwrap(), &disk);
    check(&files, &[("summary.txt", "counters.txt is missing: ")]);

    let flags = ["--config", &config, "--dir", gone.to_str().unwrap()];
    let refused = output(&[&["debug-bundle", "--output", &config], &flags[..]].concat());
    assert_eq!(refused.status.code(), Some(1));
    assert!(fs::read_to_string(&config).unwrap().starts_with(secret));
}
