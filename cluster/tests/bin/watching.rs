//! Tests of `taranis streams`, `backlog`, `log`, `top` and `health`, and of the filters of `stat`
//! and `errors`.

use std::{
    fs,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    process::{Command, Stdio},
};

use serde_json::{Value, json};
use taranis_runtime::{
    signals::end_with_this_thread,
    testing::{FreshDir, peer::Peer, skip::left_out},
};
use taranis_transport::{
    client::{Client, Context, Handlers},
    counters::{StreamKey, type_id},
};

use crate::harness::{DriverProcess, TIMEOUT, output, text, until};

/// Runs a command line against the driver in `dir`, and returns its exit code and standard output.
pub(crate) fn look(dir: &str, line: &str) -> (i32, String) {
    let words: Vec<_> = line.split(' ').chain(["--dir", dir]).collect();
    let shown = output(&words);
    (shown.status.code().unwrap(), text(&shown.stdout))
}

pub(crate) fn rows(dir: &str, line: &str) -> Vec<Value> {
    serde_json::from_str(&look(dir, &format!("{line} --json")).1).unwrap()
}

/// Returns the named columns of all rows.
fn columns(rows: &[Value], names: &[&str]) -> Value {
    let of = |row: &Value| {
        names
            .iter()
            .map(|name| row[name].clone())
            .collect::<Value>()
    };
    rows.iter().map(of).collect()
}

fn frames(file: &str, flags: &[&str]) -> Vec<Value> {
    let shown = output(&[&["log", file, "--json"], flags].concat());
    assert!(shown.status.success(), "{}", text(&shown.stderr));
    let log: Value = serde_json::from_slice(&shown.stdout).unwrap();
    log[0]["frames"].as_array().unwrap().clone()
}

/// Checks that the tools name the slow subscriber, when one of two reads ten messages and the other
/// reads none.
fn the_slow_subscriber_is_named(dir: &str) {
    let context = Context {
        client_name: "ticker".to_owned(),
        ..Context::new(dir)
    };
    let mut client = Client::launch(context, Handlers::default()).unwrap();
    for (stream, channel, direction, folder) in [
        (7, "aeron:ipc", "ipc", "publications"),
        (8, "aeron:udp?endpoint=127.0.0.1:0|tags=5", "in", "images"),
    ] {
        let mut quick = client.add_subscription(channel, stream).unwrap();
        let slow = client.add_subscription(channel, stream).unwrap();
        let channel = until("it is bound", || quick.try_resolve_channel_endpoint_port());
        let publication = client.add_publication(&channel, stream).unwrap();
        for _ in 0..10 {
            until("it is taken", || publication.offer(b"hello").ok());
            until("it comes", || (quick.poll(1, |_| ()) == 1).then_some(()));
        }
        let who = format!("ticker (sub {})", slow.registration_id());
        let held = until("the slow one is named", || {
            let mut streams = rows(dir, &format!("streams --stream {stream}")).into_iter();
            streams.find(|it| it["held_by"] == who && it["backlog"] == 640)
        });
        assert_eq!(held["direction"], direction);
        let backlog = format!("backlog --session {}", publication.session_id());
        let all = rows(dir, &backlog);
        assert_eq!(all.len(), if direction == "ipc" { 2 } else { 4 }, "{all:?}");
        assert_eq!(
            columns(&all[..2], &["position", "backlog"]),
            json!([[0, 640], [640, 0]])
        );
        assert_eq!(
            [639, 640].map(|over| look(dir, &format!("{backlog} --over {over}")).0),
            [1, 0]
        );

        let (status, page) = look(dir, "top --interval 1ms");
        assert_eq!(status, 0);
        assert!(page.contains(&format!("640 B  {who}")), "{page}");
        assert!(!page.contains('\x1b'));

        let file = format!("{dir}/{folder}/{}.logbuffer", held["registration_id"]);
        let found = frames(&file, &["--from", "64", "--frames", "2", "--ascii"]);
        assert_eq!(
            columns(&found, &["position", "payload"]),
            json!([[64, "hello"], [128, "hello"]])
        );
    }
    assert_eq!(look(dir, "health").0, 0);
    assert_eq!(look(dir, "health --expect member").0, 1);
}

#[test]
fn streams_of_our_driver_are_shown_and_commands_fail_once_it_is_killed() {
    let mut driver = DriverProcess::start("bin-streams", &[]);
    the_slow_subscriber_is_named(driver.dir());
    let mut client = driver.client();
    let _publication = client.add_publication("aeron:ipc?alias=left", 9).unwrap();
    driver.kill();
    for line in ["stat", "streams", "top"] {
        let (status, shown) = look(driver.dir(), line);
        assert!(
            status == 1 && shown.contains("alias=left"),
            "{line}: {status} {shown}"
        );
    }
    assert_eq!(
        ["health", "errors"].map(|line| look(driver.dir(), line).0),
        [1, 0]
    );
}

#[test]
fn streams_of_a_java_driver_are_shown() {
    let fresh = FreshDir::in_shm("bin-java-streams");
    let dir = fresh.path().to_str().unwrap();
    let Some(mut java) = Peer::java("../transport/tests/peers/DriverPeer.java", &[dir]) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    the_slow_subscriber_is_named(dir);
}

/// Gaps, full windows and slow senders are transient on a real network, so the test creates the
/// counters that show them.
#[test]
fn gaps_full_windows_and_slow_senders_are_distinguished() {
    use type_id::{
        PUBLISHER_POSITION, RECEIVER_HWM, RECEIVER_POSITION, SENDER_LIMIT, SENDER_POSITION,
    };
    let driver = DriverProcess::start("bin-gaps", &[]);
    let mut client = driver.client();
    let channel = format!("aeron:udp?alias={}", "x".repeat(120));
    let streams: [&[(i32, i64)]; 5] = [
        &[(RECEIVER_HWM, 96), (RECEIVER_POSITION, 32)],
        &[
            (PUBLISHER_POSITION, 96),
            (SENDER_POSITION, 64),
            (SENDER_LIMIT, 64),
        ],
        &[
            (PUBLISHER_POSITION, 96),
            (SENDER_POSITION, 0),
            (SENDER_LIMIT, 96),
        ],
        &[(PUBLISHER_POSITION, 0), (SENDER_POSITION, 64)],
        &[(PUBLISHER_POSITION, i64::MAX), (SENDER_POSITION, i64::MIN)],
    ];
    let mut kept = Vec::new();
    for (stream_id, counters) in (1..).zip(streams) {
        let key = StreamKey {
            registration_id: i64::from(stream_id),
            session_id: -1,
            stream_id,
            channel: channel.as_bytes(),
        };
        for (type_id, value) in counters {
            let counter = client
                .add_counter(*type_id, &key.encode(), &key.label("made", None))
                .unwrap();
            counter.set(*value);
            kept.push(counter);
        }
    }
    let found = rows(driver.dir(), "streams --session -1");
    assert_eq!(
        columns(&found, &["held_by", "backlog"]),
        json!([
            ["receiver", 64],
            ["flow control", 32],
            ["sender", 96],
            [null, 0],
            ["sender", i64::MAX]
        ])
    );
    assert_eq!(found[0]["channel"], channel);
    assert_eq!(look(driver.dir(), "top --interval 1ms").0, 0);
    let values = |line| columns(&rows(driver.dir(), line), &["value"]);
    assert_eq!(values("stat --stream 2 --type 2,12"), json!([[96], [64]]));
    assert_eq!(values("stat --label MADE --type 0,3"), json!([[96]]));
    assert_eq!(values("stat --channel ipc"), json!([]));
}

#[test]
fn errors_are_filtered_before_they_are_checked_for() {
    let driver = DriverProcess::start("bin-error-filters", &[]);
    let dir = driver.dir();
    driver
        .client()
        .add_publication("aeron:udp?endpoint=nowhere", 1)
        .unwrap_err();
    assert_eq!(
        columns(
            &rows(dir, "errors --text NOWHERE --since 60min"),
            &["count"]
        ),
        json!([[1]])
    );
    assert_eq!(look(dir, "errors --check --text elsewhere").0, 0);
    until("it is old", || {
        (look(dir, "errors --check --since 1ms").0 == 0).then_some(())
    });
    assert_eq!(look(dir, "errors --since 5000000").0, 2);
    assert_eq!(look(dir, &format!("errors --marks {dir}")).0, 1);
}

#[test]
fn the_log_command_shows_fragments_and_claims_and_skips_damage() {
    let driver = DriverProcess::start("bin-log-file", &[]);
    let mut client = driver.client();
    let _subscription = client.add_subscription("aeron:ipc", 1).unwrap();
    // Start 64 bytes before the end of the log buffer's last partition. The message does not fit
    // there, so it follows a padding frame and goes into the first partition.
    let channel = "aeron:ipc?mtu=64|term-length=64k|init-term-id=0|term-id=2|term-offset=65472";
    let mut publication = client.add_exclusive_publication(channel, 1).unwrap();
    let file = format!(
        "{}/publications/{}.logbuffer",
        driver.dir(),
        publication.registration_id()
    );
    until("it is taken", || publication.offer(&[0xab; 65]).ok());
    let _claim = publication.try_claim(1).unwrap();
    assert_eq!(
        columns(&frames(&file, &["--bytes", "2"]), &["type", "payload"]),
        json!([
            ["padding", ""],
            ["begin", "abab"],
            ["middle", "abab"],
            ["end", "ab"],
            ["claimed", "00"]
        ])
    );
    let (mut bytes, copy) = (fs::read(&file).unwrap(), format!("{file}.copy"));
    for length in [i32::MIN, i32::MAX, 0, 31] {
        bytes[..4].copy_from_slice(&length.to_le_bytes());
        fs::write(&copy, &bytes).unwrap();
        assert_eq!(frames(&copy, &[])[1]["type"], "middle");
    }
    for length in [0, 7, bytes.len() - 1] {
        fs::write(&copy, &bytes[..length]).unwrap();
        let complaint = text(&output(&["log", &copy]).stderr);
        assert!(complaint.contains("expected a log buffer"), "{complaint}");
    }
}

#[test]
fn top_restores_the_terminal_however_it_exits() {
    let driver = DriverProcess::start("bin-top", &[]);
    let line = r#"stty -g; sh -c 'echo $$; exec "$TOP" top'; echo; stty -g"#;
    for end in ["q", "\x03", "TERM"] {
        let mut script = Command::new("script");
        end_with_this_thread(&mut script);
        script.args(["-qfc", line, "/dev/null"]).env_clear();
        script.envs([
            ("TOP", env!("CARGO_BIN_EXE_taranis")),
            ("AERON_DIR", driver.dir()),
        ]);
        let Ok(mut script) = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn() else {
            return left_out("there is no `script` to give it a terminal");
        };
        let (mut screen, mut shown) = (BufReader::new(script.stdout.take().unwrap()), Vec::new());
        while !text(&shown).contains("q quit") {
            assert!(
                screen.read_until(b't', &mut shown).unwrap() > 0,
                "{}",
                text(&shown)
            );
        }
        let mut shown = text(&shown);
        if end == "TERM" {
            Command::new("kill")
                .args(shown.lines().nth(1))
                .status()
                .unwrap();
        } else {
            script
                .stdin
                .as_mut()
                .unwrap()
                .write_all(end.as_bytes())
                .unwrap();
        }
        until("it ends", || script.try_wait().unwrap());
        screen.read_to_string(&mut shown).unwrap();
        let modes = shown.lines().next().unwrap();
        assert!(
            shown.ends_with(&format!("\x1b[?7h\x1b[?25h\x1b[?1049l\r\n{modes}\r\n")),
            "{shown:?}"
        );
    }
}
