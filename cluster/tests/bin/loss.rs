//! Tests of `taranis loss`, whose output must match that of Aeron's `LossStat` on the same loss
//! report (spec 02 §8.1).

use std::fs;

use serde_json::Value;
use taranis_runtime::testing::{FreshDir, peer::Java};

use crate::harness::{DriverProcess, TIMEOUT, output, text, until};

/// Returns a killed driver that lost the first 64 bytes of streams 1 and 2, both with session id
/// -7.
fn after_losses() -> DriverProcess {
    let lossy = [
        "--set=driver.incoming_interceptors=fixed-loss",
        "--set=driver.fixed_loss_args=length=1",
    ];
    let mut driver = DriverProcess::start("bin-loss", &lossy);
    let mut client = driver.client();
    for stream in [1, 2] {
        let mut subscription = client
            .add_subscription("aeron:udp?endpoint=127.0.0.1:0", stream)
            .unwrap();
        let channel = until("a port", || {
            subscription.try_resolve_channel_endpoint_port()
        });
        let channel = format!("{channel}|session-id=-7|init-term-id=0|term-id=0|term-offset=0");
        let publication = client.add_publication(&channel, stream).unwrap();
        until("it is taken", || publication.offer(b"lost once").ok());
        until("it arrives", || {
            (subscription.poll(1, |_| {}) > 0).then_some(())
        });
    }
    // Wait for the loss report: the conductor answers this request in a later duty cycle than the
    // one that recorded the loss.
    client.add_counter(1001, b"", "any").unwrap();
    drop(client);
    driver.kill();
    driver
}

#[test]
fn losses_are_chosen_and_shown_as_aeron_shows_them() {
    let driver = after_losses();
    for (filter, count) in [
        (["--session", "-7"], 2),
        (["--session", "7"], 0),
        (["--stream", "2"], 1),
        (["--channel", "ipc"], 0),
        (["--source", "127.0.0.1:"], 2),
    ] {
        let shown = output(&[
            "loss",
            "--dir",
            driver.dir(),
            "--json",
            "--check",
            filter[0],
            filter[1],
        ]);
        let entries: Vec<Value> = serde_json::from_slice(&shown.stdout).unwrap();
        assert_eq!(
            (entries.len(), shown.status.success()),
            (count, count == 0),
            "{filter:?}"
        );
        assert!(entries.iter().all(|entry| entry["total_bytes_lost"] == 64));
    }
    let ours = output(&["loss", "--dir", driver.dir()]);
    assert!(ours.status.success() && ours.stdout.ends_with(b"\n2 loss entries\n"));
    let java = Java::new("tests/peers/LossPeer.java").option("-Duser.timezone=UTC");
    let Some(mut java) = java.option(format!("-Daeron.dir={}", driver.dir())).start() else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    for line in text(&ours.stdout).lines() {
        assert_eq!(java.line(TIMEOUT).unwrap(), line);
    }
}

#[test]
fn a_report_that_is_missing_or_damaged_is_named() {
    let fresh = FreshDir::in_shm("bin-no-loss");
    let file = fresh.join("loss-report.dat");
    for expected in ["No such file", "the entry at offset 0 must end inside"] {
        let shown = output(&["loss", "--dir", file.parent().unwrap().to_str().unwrap()]);
        assert_eq!(shown.status.code(), Some(1));
        assert!(
            text(&shown.stderr).contains(&format!("loss-report.dat: {expected}")),
            "{shown:?}"
        );
        fs::write(&file, [0x7F; 4_096]).unwrap();
    }
}
