//! Tests of `taranis keys`, and of driver processes that encrypt their traffic.

use std::{fs, os::unix::fs::PermissionsExt as _};

use taranis_runtime::testing::FreshDir;
use taranis_transport::counters::type_id;

use crate::{
    harness::{DriverProcess, output, taranis, text, until},
    node::config,
};

/// Creates a key with `taranis keys new`. Returns its path and its line for trust files.
fn new_key(files: &FreshDir, name: &str) -> (String, String) {
    let path = files.join(name).to_str().unwrap().to_owned();
    let made = output(&[
        "keys", "new", "--out", &path, "--name", name, "--groups", "members",
    ]);
    assert!(made.status.success(), "{made:?}");
    (path, text(&made.stdout))
}

#[track_caller]
fn assert_refused(arguments: &[&str], words: &str) {
    let refused = output(arguments);
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    assert!(text(&refused.stderr).contains(words), "{refused:?}");
}

#[test]
fn a_key_is_private_is_never_overwritten_and_is_refused_once_others_may_read_it() {
    let files = FreshDir::in_shm("keys-new");
    let (key, line) = new_key(&files, "ann");
    assert!(
        line.starts_with("ann ") && line.ends_with("= members\n"),
        "{line}"
    );
    assert_eq!(
        fs::metadata(&key).unwrap().permissions().mode() & 0o777,
        0o600
    );
    assert_refused(
        &["keys", "new", "--out", &key, "--name", "bob"],
        "never overwritten",
    );
    assert_refused(
        &["keys", "new", "--out", &key, "--name", "a b"],
        "\"a b\" is invalid",
    );
    assert_eq!(text(&output(&["keys", "show", &key]).stdout), line);

    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    assert_refused(&["keys", "show", &key], "chmod 600");
    let (dir, key) = (files.join("driver"), format!("--set=encryption.key={key}"));
    let mut driver = vec!["driver", "--dir", dir.to_str().unwrap()];
    driver.extend(["--set=encryption.mode=require", &key]);
    assert_refused(&driver, "encryption.trusted is not set");
    driver.push("--set=encryption.trusted=/nowhere");
    assert_refused(
        &driver,
        "is refused: its mode 0644 gives other users access",
    );
    assert_refused(
        &driver,
        "encryption.trusted=`/nowhere` is refused: No such file",
    );
}

#[test]
fn two_driver_processes_exchange_a_message_and_list_their_link() {
    let files = FreshDir::in_shm("keys-links");
    let keys = ["ann", "bob"].map(|name| new_key(&files, name));
    let trusted = files.join("trusted");
    fs::write(&trusted, format!("{}{}", keys[0].1, keys[1].1)).unwrap();
    let [ann, bob] = keys.map(|(key, _)| {
        let key = format!("--set=encryption.key={key}");
        let trusted = format!("--set=encryption.trusted={}", trusted.display());
        DriverProcess::start(
            "keys-driver",
            &["--set=encryption.mode=require", &key, &trusted],
        )
    });
    let (mut sender, mut receiver) = (ann.client(), bob.client());
    let channel = "aeron:udp?endpoint=127.0.0.1:0|peers=members";
    let mut subscription = receiver.add_subscription(channel, 1).unwrap();
    let channel = until("a port", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let mut publication = sender.add_exclusive_publication(&channel, 1).unwrap();
    until("an offer", || publication.offer(b"secret").ok());
    until("the message", || {
        (subscription.poll(1, |it| assert_eq!(it.payload, b"secret")) == 1).then_some(())
    });
    for (driver, peer) in [(&ann, "bob"), (&bob, "ann")] {
        let row = until("a link with datagrams", || {
            let listed = text(&output(&["keys", "links", "--dir", driver.dir()]).stdout);
            let words = listed.lines().nth(1)?.split_whitespace();
            Some(words.map(str::to_owned).collect::<Vec<_>>()).filter(|row| row[4] != "0")
        });
        assert_eq!([&row[0], &row[5]], [peer, "0"]);
    }
    let json = text(&output(&["keys", "links", "--json", "--dir", bob.dir()]).stdout);
    assert!(
        json.contains(r#""peer": "ann", "local": "127.0.0.1:"#),
        "{json}"
    );
}

/// Returns the flags of a driver that has a new key and trusts only itself.
fn own_key(files: &FreshDir) -> [String; 2] {
    let ((key, line), trusted) = (new_key(files, "ann"), files.join("trusted"));
    fs::write(&trusted, line).unwrap();
    [
        format!("--set=encryption.key={key}"),
        format!("--set=encryption.trusted={}", trusted.display()),
    ]
}

#[test]
fn a_process_that_requires_encryption_refuses_a_running_driver_with_weaker_settings() {
    let files = FreshDir::on_disk("keys-weaker");
    let ([key, trusted], config) = (own_key(&files), config(&files));
    let require = "--set=encryption.mode=require";
    for (mode, words) in [
        ("off", "has no encryption"),
        ("prefer", "has encryption.mode=prefer"),
        ("require", "admits every trusted driver"),
    ] {
        let flag = format!("--set=encryption.mode={mode}");
        let driver = DriverProcess::start("keys-weaker", &[&flag, &key, &trusted]);
        let mut publisher = taranis(&["pub", "aeron:ipc", "--timeout=1", "--dir", driver.dir()]);
        publisher.env("TARANIS_ENCRYPTION", "require");
        publisher.env("TARANIS_ENCRYPTION_PEERS", "members");
        let refused = publisher.output().unwrap();
        assert!(text(&refused.stderr).contains(words), "{refused:?}");
        assert_eq!(refused.status.code(), Some(2));
        let node = ["node", "--no-driver", "--config", &config, require];
        assert_refused(&[&node[..], &["--dir", driver.dir()]].concat(), words);
    }
}

#[test]
fn keys_without_a_mode_require_encryption() {
    let files = FreshDir::in_shm("keys-no-mode");
    let [key, trusted] = own_key(&files);
    let dir = format!("--dir={}", files.join("driver").display());
    assert_refused(&["driver", &dir, &key], "encryption.trusted is not set");
    assert_refused(&["driver", &dir, &trusted], "encryption.key is not set");
    let publish = |driver: &DriverProcess| {
        let mut command = taranis(&["pub", "aeron:ipc", "--timeout=1", "--dir", driver.dir()]);
        command.env("TARANIS_ENCRYPTION_KEY", files.join("ann"));
        text(&command.output().unwrap().stderr)
    };
    let plain = DriverProcess::start("keys-no-mode-plain", &[]);
    assert!(publish(&plain).contains("encryption.mode is require"));
    let encrypted = DriverProcess::start("keys-no-mode-driver", &[&key, &trusted]);
    assert!(!publish(&encrypted).contains("encryption.mode"));
}

#[test]
fn keys_are_reported_if_encryption_is_off() {
    let files = FreshDir::in_shm("keys-off");
    let [key, trusted] = own_key(&files);
    let flags = ["--set=encryption.mode=off", &key, &trusted];
    let mut driver = DriverProcess::start("keys-off-driver", &flags);
    driver.signal("TERM");
    let (_, _, log) = driver.ended();
    assert!(log.contains("encryption.mode is off"), "{log}");
}

#[test]
fn handshakes_and_password_checks_each_have_a_thread_of_their_own() {
    let files = FreshDir::on_disk("keys-threads");
    let ([key, trusted], config, users) = (own_key(&files), config(&files), files.join("users"));
    fs::write(&users, format!("ann:$2y$04${}\n", ".".repeat(53))).unwrap();
    let users = format!("--set=cluster.users={}", users.display());
    for mode in ["DEDICATED", "SHARED", "AUTO"] {
        let mode = format!("--set=process.threading_mode={mode}");
        let require = "--set=encryption.mode=require";
        let flags = ["--config", &config, require, &key, &trusted, &users, &mode];
        let node = DriverProcess::start_command("keys-threads-node", "node", &flags);
        until("the threads run", || {
            let threads = node.threads();
            let has = |name: &&str| threads.iter().any(|it| it == name);
            let wanted = ["keys", "name-resolver", "passwords"];
            wanted.iter().all(has).then_some(())
        });
    }
}

#[test]
fn files_that_grant_access_are_refused_if_anybody_may_write_them() {
    let files = FreshDir::on_disk("keys-writable");
    let ([key, trusted], config) = (own_key(&files), config(&files));
    let (path, dir) = (files.join("trusted"), files.join("driver"));
    fs::set_permissions(&path, fs::Permissions::from_mode(0o666)).unwrap();
    let node = ["node", "--config", &config, "--dir", dir.to_str().unwrap()];
    let users = format!("--set=cluster.users={}", path.display());
    for flags in [
        &[&*users, "--set=archive.control_channel_enabled=false"][..],
        &["--set=encryption.mode=require", &key, &trusted],
    ] {
        assert_refused(&[&node, flags].concat(), "its mode 0666 lets any user");
    }
}

#[test]
fn a_warning_of_the_driver_does_not_fail_the_check_for_errors() {
    let driver = DriverProcess::start("keys-warning", &[]);
    let channel = "aeron:udp?endpoint=127.0.0.1:0|peers=ann";
    let mut client = driver.client();
    let _subscription = client.add_subscription(channel, 1).unwrap();
    let checked = output(&["errors", "--check", "--dir", driver.dir()]);
    assert!(text(&checked.stdout).contains("peers is ignored"));
    assert!(checked.status.success(), "{checked:?}");
}

#[test]
fn the_ids_of_sessions_appear_neither_in_metrics_nor_in_a_bundle() {
    let files = FreshDir::on_disk("keys-ids");
    let driver = DriverProcess::start("keys-ids-driver", &[]);
    let mut client = driver.client();
    let _counters = [
        (type_id::CLUSTER_SESSION, 3_456_789_012_345_678_901),
        (type_id::ARCHIVE_CONTROL_SESSION, 456_789_012_345_678_901),
    ]
    .map(|(type_id, id)| {
        let label = "a session: replicationSessionId=456789012345678901";
        let counter = client.add_counter(type_id, b"", label).unwrap();
        counter.set(id);
        counter
    });
    let channel = "aeron:udp?endpoint=controlSessionId=456789012345678901";
    client.add_publication(channel, 1).unwrap_err();
    let bundle = files.join("bundle");
    let to = bundle.to_str().unwrap();
    output(&["debug-bundle", "--dir", driver.dir(), "--output", to]);
    let metrics = output(&["stat", "--prometheus", "--dir", driver.dir()]).stdout;
    for bytes in [metrics, fs::read(bundle).unwrap()] {
        let all = text(&bytes).replace(',', "");
        assert!(all.contains("a session"), "{all}");
        let shows_id = |line: &&str| line.contains("456789012345678901");
        assert_eq!(all.lines().find(shows_id), None);
    }
}
