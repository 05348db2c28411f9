//! Tests of `taranis stat` and `taranis errors`, which show a driver's counters and errors (spec
//! 04 §5.1).

use std::{io::Read, process::Stdio};

use crate::harness::{ALL_COUNTERS, DriverProcess, output, taranis, text, until};

#[test]
fn stat_shows_the_counters_of_a_running_driver() {
    let driver = DriverProcess::start("bin-stat", &ALL_COUNTERS);
    let mut client = driver.client();
    let _publication = client.add_publication("aeron:ipc", 4711).unwrap();
    let shown = output(&["stat", "--dir", driver.dir()]);
    let report = text(&shown.stdout);
    assert_eq!(shown.status.code(), Some(0), "{}", text(&shown.stderr));
    let lines: Vec<_> = report.lines().collect();
    assert!(
        lines[0].contains(" - Aeron Stat (CnC v0.2.0), pid "),
        "{report}"
    );
    assert_eq!(lines[1], "=".repeat(70));
    assert_eq!(lines[2], format!("{:>5}: {:>26} - Bytes sent", 0, 0));
    assert!(
        lines
            .iter()
            .any(|line| line.contains(" - pub-lmt: ") && line.contains(" 4711 aeron:ipc")),
        "{report}"
    );
}

#[test]
fn stat_watch_redraws_the_counters() {
    let driver = DriverProcess::start("bin-watch", &[]);
    let mut command = taranis(&["stat", "--watch", "--dir", driver.dir()]);
    let mut watching = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut stream = watching.stdout.take().unwrap();
    let (mut shown, mut bytes) = (Vec::new(), [0; 4096]);
    while text(&shown).matches(" - Aeron Stat ").count() < 2 {
        let count = stream.read(&mut bytes).unwrap();
        assert!(count > 0, "it ended: {}", text(&shown));
        shown.extend_from_slice(&bytes[..count]);
    }
    watching.kill().unwrap();
    watching.wait().unwrap();
    assert_eq!(text(&shown).matches("\x1b[2J\x1b[H").count(), 2);
}

#[test]
fn the_error_for_a_missing_driver_names_the_path() {
    let shown = output(&["stat", "--dir", "/dev/shm/taranis-nobody"]);
    assert_eq!(shown.status.code(), Some(1));
    assert_eq!(
        text(&shown.stderr),
        "taranis: /dev/shm/taranis-nobody/cnc.dat: there is no such file; expected the directory of a driver that has started\n"
    );
}

#[test]
fn the_errors_command_lists_errors_and_its_check_fails_on_them() {
    let driver = DriverProcess::start("bin-errors", &[]);
    let none = output(&["errors", "--check", "--dir", driver.dir()]);
    assert_eq!(none.status.code(), Some(0), "{}", text(&none.stderr));
    assert_eq!(text(&none.stdout), "\n0 distinct errors observed.\n");
    let mut client = driver.client();
    for _ in 0..2 {
        client
            .add_publication("aeron:udp?endpoint=nowhere", 1)
            .unwrap_err();
    }
    let shown = output(&["errors", "--dir", driver.dir()]);
    assert_eq!(shown.status.code(), Some(0));
    let report = text(&shown.stdout);
    assert!(report.starts_with("***\n2 observations from "), "{report}");
    assert!(report.contains("port invalid: nowhere"), "{report}");
    assert!(
        report.ends_with("\n\n1 distinct errors observed.\n"),
        "{report}"
    );
    let checked = output(&["errors", "--check", "--dir", driver.dir()]);
    assert_eq!(checked.status.code(), Some(1));
}

#[test]
fn no_command_prints_control_characters_from_labels_channels_or_errors() {
    const HOSTILE: &str = "\x1b[2J\x07\r\x7fhostile";
    let lossy = [
        "--set=driver.incoming_interceptors=fixed-loss",
        "--set=driver.fixed_loss_args=length=1",
    ];
    let driver = DriverProcess::start("bin-escapes", &lossy);
    let mut client = driver.client();
    // Unlike a channel, a label need not be ASCII.
    let label = format!("{HOSTILE}\u{9b}2J");
    let _counter = client.add_counter(1001, b"", &label).unwrap();
    let channel = format!("aeron:udp?endpoint={HOSTILE}");
    client.add_publication(&channel, 1).unwrap_err();
    let channel = format!("aeron:udp?endpoint=127.0.0.1:0|alias={HOSTILE}");
    let mut subscription = client.add_subscription(&channel, 1).unwrap();
    let channel = until("a port", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let channel = format!("{channel}|init-term-id=0|term-id=0|term-offset=0");
    let publication = client.add_publication(&channel, 1).unwrap();
    until("it is taken", || publication.offer(b"lost once").ok());
    until("it arrives", || {
        (subscription.poll(1, |_| {}) > 0).then_some(())
    });
    // Wait for the loss report: the conductor answers this request only after it has recorded the
    // loss.
    client.add_counter(1001, b"", "any").unwrap();

    let check = |source: &str, shown: &[u8]| {
        let shown = text(shown);
        assert!(shown.contains("hostile"), "{source}: {shown}");
        let is_unsafe = |it: char| it.is_control() && it != '\n';
        assert!(!shown.contains(is_unsafe), "{source}: {shown:?}");
    };
    for line in [
        "stat --label hostile",
        "stat --label hostile --json",
        "stat --label hostile --prometheus",
        "streams",
        "streams --json",
        "backlog",
        "loss",
        "loss --json",
        "errors",
        "errors --json",
        "top --interval 1ms",
    ] {
        let words: Vec<_> = line.split(' ').chain(["--dir", driver.dir()]).collect();
        check(line, &output(&words).stdout);
    }
}
