//! Tests of `taranis keys`, and of driver processes that encrypt their traffic.

use std::{fs, os::unix::fs::PermissionsExt as _};

use taranis_runtime::testing::FreshDir;

use crate::harness::{DriverProcess, output, text, until};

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
