//! Tests of `taranis pub`, `sub` and `request`.

use std::{
    io::{BufRead as _, BufReader, Read as _, Write as _},
    path::Path,
    process::{Child, Command, Output, Stdio},
    thread,
};

use taranis_cluster::demo::auction::bid::{Answer, Bid};
use taranis_runtime::{
    signals::{end_with_this_thread, terminate},
    testing::{FreshDir, free_ports, skip::left_out},
};

use crate::{
    harness::{DriverProcess, taranis, text, until},
    node::config,
};

/// Starts a command whose default driver directory is `dir`, with pipes for all three streams.
fn start(dir: &Path, arguments: &[&str]) -> Child {
    let mut command = taranis(arguments);
    command.env("AERON_DIR", dir).stdin(Stdio::piped());
    command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Gives a command its whole input, and waits for it to exit.
fn finish(mut child: Child, input: &[u8]) -> Output {
    let (mut stdin, mut stdout) = (child.stdin.take().unwrap(), child.stdout.take());
    thread::scope(|scope| {
        // A command that fails does not read all of its input.
        scope.spawn(move || drop(stdin.write_all(input)));
        let reader = scope.spawn(move || {
            let mut bytes = Vec::new();
            stdout
                .as_mut()
                .map(|it| it.read_to_end(&mut bytes).unwrap());
            bytes
        });
        let mut child = Killed(child);
        let status = until("the command ends", || child.0.try_wait().unwrap());
        let mut stderr = Vec::new();
        child
            .0
            .stderr
            .take()
            .unwrap()
            .read_to_end(&mut stderr)
            .unwrap();
        Output {
            status,
            stdout: reader.join().unwrap(),
            stderr,
        }
    })
}

/// A child that is killed on drop, so that its pipes close when a test fails.
pub(crate) struct Killed(pub(crate) Child);

impl Drop for Killed {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn succeeded(output: Output) -> Vec<u8> {
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    output.stdout
}

/// Runs a subscriber and a publisher with the given input, and returns what the subscriber printed.
fn carry(dir: &Path, subscriber: &[&str], publisher: &[&str], input: &[u8]) -> Vec<u8> {
    let (subscriber, publisher) = (start(dir, subscriber), start(dir, publisher));
    thread::scope(|scope| {
        let received = scope.spawn(|| finish(subscriber, b""));
        succeeded(finish(publisher, input));
        succeeded(received.join().unwrap())
    })
}

/// Returns lines that are longer together than a term.
fn many_lines() -> String {
    (0..20_000)
        .map(|number| format!("{number:0200}\n"))
        .collect()
}

#[test]
fn without_a_driver_every_line_arrives_over_udp() {
    let fresh = FreshDir::in_shm("bin-pub-udp");
    let (dir, lines) = (fresh.join("driver"), many_lines());
    let channel = format!("aeron:udp?endpoint=127.0.0.1:{}", free_ports(1)[0]);
    let subscriber = ["sub", &channel, "--count", "20000"];
    let received = carry(&dir, &subscriber, &["pub", &channel], lines.as_bytes());
    assert!(received == lines.as_bytes());
    assert!(!dir.exists(), "both drivers were private");
}

#[test]
fn without_a_driver_an_ipc_subscriber_runs_one_for_the_publisher_and_removes_it() {
    let fresh = FreshDir::in_shm("bin-pub-ipc");
    let (dir, lines) = (fresh.join("driver"), many_lines());
    thread::scope(|scope| {
        let mut subscriber = Killed(start(&dir, &["sub", "aeron:ipc"]));
        let (mut output, mut received) =
            (subscriber.0.stdout.take().unwrap(), vec![0; lines.len()]);
        let reader = scope.spawn(move || output.read_exact(&mut received).map(|()| received));
        until("the driver is there", || {
            dir.join("cnc.dat").exists().then_some(())
        });
        succeeded(finish(start(&dir, &["pub", "aeron:ipc"]), lines.as_bytes()));
        until("all lines are there", || reader.is_finished().then_some(()));
        assert!(reader.join().unwrap().unwrap() == lines.as_bytes());
        terminate(&mut subscriber.0).unwrap();
        assert!(until("it ends", || subscriber.0.try_wait().unwrap()).success());
    });
    assert!(!dir.exists());
}

#[test]
fn binary_messages_pass_through_pipes_unchanged() {
    let driver = DriverProcess::start("bin-pub-binary", &[]);
    let bytes: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    let ipc = |command, more: &[&'static str]| [&[command, "aeron:ipc"], more].concat();
    let subscriber = ipc("sub", &["--stream=1", "--count=1", "--raw"]);
    let publisher = ipc("pub", &["--stream=1", "--raw"]);
    assert!(carry(&driver.dir, &subscriber, &publisher, &bytes) == bytes);
    let subscriber = ipc("sub", &["--stream=2", "--count=5", "--hex"]);
    let publisher = ipc("pub", &["--stream=2", "--hex"]);
    let received = carry(
        &driver.dir,
        &subscriber,
        &publisher,
        b"00 0A ff\r\n\n01\r02\r1b",
    );
    assert_eq!(text(&received), "000aff\n\n01\n02\n1b\n");

    let mut subscriber = start(&driver.dir, &ipc("sub", &["--stream=3"]));
    drop(subscriber.stdout.take());
    let publisher = start(&driver.dir, &ipc("pub", &["--stream=3", "unread"]));
    succeeded(finish(publisher, b""));
    assert_eq!(
        text(&finish(subscriber, b"").stderr),
        "",
        "a closed pipe is no error"
    );
}

#[test]
fn a_terminal_gets_only_printable_text() {
    let driver = DriverProcess::start("bin-pub-terminal", &[]);
    let mut terminal = Command::new("script");
    end_with_this_thread(&mut terminal);
    terminal
        .args([
            "-qec",
            "\"$TARANIS\" sub aeron:ipc --raw --count 1",
            "/dev/null",
        ])
        .env_clear()
        .envs([
            ("TARANIS", env!("CARGO_BIN_EXE_taranis")),
            ("AERON_DIR", driver.dir()),
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let Ok(terminal) = terminal.spawn() else {
        return left_out("the program `script` is missing");
    };
    let mut terminal = Killed(terminal);
    let message = ["é\"\x1b[2J\r\n\\\u{9b}\u{202e}".as_bytes(), b"\xff"].concat();
    succeeded(finish(
        start(&driver.dir, &["pub", "aeron:ipc", "--raw"]),
        &message,
    ));
    until("it ends", || terminal.0.try_wait().unwrap());
    let mut shown = String::new();
    terminal
        .0
        .stdout
        .take()
        .unwrap()
        .read_to_string(&mut shown)
        .unwrap();
    assert_eq!(shown.trim_end(), r#"é"\x1b[2J\r\n\\\u{9b}\u{202e}\xff"#);
}

#[test]
fn what_cannot_be_sent_is_explained() {
    let driver = DriverProcess::start("bin-pub-refused", &[]);
    let long = vec![b'x'; 200_000];
    for (arguments, input, status, complaint) in [
        (
            "pub udp://a:1",
            &b""[..],
            2,
            "invalid value 'udp://a:1' for '<CHANNEL>'",
        ),
        (
            "pub aeron:ipc --hex 00 0g",
            b"",
            2,
            "message 2: `g` is not a hexadecimal digit",
        ),
        (
            "pub aeron:ipc --hex",
            b"123",
            1,
            "message 1: it has 3 digits",
        ),
        (
            "pub aeron:ipc",
            &long,
            1,
            "has 200000 bytes; expected at most 131072",
        ),
        (
            "pub aeron:ipc --timeout 1 x",
            b"",
            1,
            "no subscriber within --timeout 1",
        ),
        ("sub aeron:udp", b"", 1, "stream 1001 of aeron:udp: "),
    ] {
        let arguments: Vec<_> = arguments.split(' ').collect();
        let refused = finish(start(&driver.dir, &arguments), input);
        let stderr = text(&refused.stderr);
        assert!(stderr.contains(complaint), "{arguments:?}: {stderr}");
        assert_eq!(refused.status.code(), Some(status), "{stderr}");
    }
}

#[test]
fn a_node_with_the_echo_service_returns_requests_and_queries() {
    let (disk, ports) = (FreshDir::on_disk("bin-echo"), free_ports(1));
    let ingress = format!("127.0.0.1:{}", ports[0]);
    let members = format!("cluster.members=0,{ingress}{}", ",127.0.0.1:0".repeat(4));
    let arguments = ["--config", &config(&disk), "--set", &members, "--echo"];
    let without_service = [&["node"], &arguments[..], &["--set=cluster.service=none"]].concat();
    let refused = finish(start(&disk.join("unused"), &without_service), b"");
    assert_eq!(refused.status.code(), Some(2));
    assert!(text(&refused.stderr).contains("cluster.service is `none`"));

    let node = DriverProcess::start_command("bin-echo", "node", &arguments);
    for more in [&["a", "bc"][..], &["--query", "a", "bc"]] {
        let request = [&["request", "--endpoints", &ingress], more].concat();
        let responses = succeeded(finish(start(&node.dir, &request), b""));
        assert_eq!(text(&responses), "a\nbc\n");
    }
}

#[test]
fn requests_are_answered_one_by_one_with_and_without_a_driver() {
    let (disk, ports) = (FreshDir::on_disk("bin-request"), free_ports(1));
    let ingress = format!("127.0.0.1:{}", ports[0]);
    let members = format!("cluster.members=0,{ingress}{}", ",127.0.0.1:0".repeat(4));
    let (config, callers) = (config(&disk), "cluster.max_callers=1");
    let arguments = ["--config", &config, "--set", &members, "--set", callers];
    let node = DriverProcess::start_command("bin-request", "node", &arguments);
    let request = ["request", "--endpoints", &format!("0={ingress}")];
    let bid = |id, price| {
        Bid {
            id,
            customer_id: 7,
            price,
        }
        .encode(0)
    };

    let alone = start(
        &disk.join("no-driver"),
        &[&request[..], &["--raw"]].concat(),
    );
    let answer = Answer::decode(&succeeded(finish(alone, &bid(1, 10)))).unwrap();
    assert_eq!((answer.number, answer.best_price), (1, 10));

    // Each response arrives while the input is still open.
    let mut talking = start(&node.dir, &[&request[..], &["--hex"]].concat());
    let mut responses = BufReader::new(talking.stdout.take().unwrap()).lines();
    for id in 2..=3 {
        let line: String = bid(id, 10 * id)
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        writeln!(talking.stdin.as_mut().unwrap(), "{line}").unwrap();
        let response = responses.next().unwrap().unwrap();
        assert!(
            response.ends_with(&format!("0{id}00000000000000")),
            "{response}"
        );
    }
    succeeded(finish(talking, b""));

    let query = |more: &[&str]| finish(start(&node.dir, &[&request[..], more].concat()), b"");
    assert_eq!(succeeded(query(&["--query", "price", "bids"])), b"30\n3\n");
    let anywhere = ["--query", "--member", "0", "--at-least", "0", "winner"];
    assert_eq!(succeeded(query(&anywhere)), b"7\n");
    let rejected = query(&["--query", "colour"]);
    assert!(text(&rejected.stderr).contains("`colour` is not a query"));
    assert_eq!(rejected.status.code(), Some(1));

    // No earlier command has kept the only place among the callers.
    for (id, flag) in [(4, "--exactly-once"), (5, "--at-least-once")] {
        let once = [&request[..], &["--raw", flag]].concat();
        let answer = succeeded(finish(start(&node.dir, &once), &bid(id, 10 * id)));
        assert_eq!(Answer::decode(&answer).unwrap().number, id);
    }
}

#[test]
fn requests_and_bids_log_in_with_the_flags_of_the_admin_commands() {
    let (disk, ports) = (FreshDir::on_disk("bin-request-user"), free_ports(1));
    let (ingress, config) = (format!("127.0.0.1:{}", ports[0]), config(&disk));
    let members = format!("cluster.members=0,{ingress}{}", ",127.0.0.1:0".repeat(4));
    let (users, password) = (disk.join("users"), disk.join("password"));
    let hash = "$2y$04$aIEZqjCT4k.SKjGG5o4EIepZ/3XZPdkygEcbsFsoXxIfRzPig0GYG";
    std::fs::write(&users, format!("ann:{hash}\n")).unwrap();
    let users = format!("cluster.users={}", users.display());
    let closed = "--set=archive.control_channel_enabled=false";
    let arguments = [
        "--config", &config, "--set", &members, "--set", &users, closed,
    ];
    let node = DriverProcess::start_command("bin-request-user", "node", &arguments);
    for (content, status, complaint) in [
        ("secret\r\n", 0, ""),
        ("wrong\n", 1, "failed authentication\n"),
        ("secret \n", 1, "the password ends with a space"),
        ("", 2, "the file is empty"),
        ("\nsecret\n", 2, "the first line is empty"),
    ] {
        std::fs::write(&password, content).unwrap();
        for command in ["request --query bids", "auction bid"] {
            let line = format!("{command} --endpoints {ingress} --user ann --password-file");
            let arguments: Vec<_> = line.split(' ').chain(password.to_str()).collect();
            let ended = finish(start(&node.dir, &arguments), b"");
            assert_eq!(ended.status.code(), Some(status), "{ended:?}");
            assert!(text(&ended.stderr).contains(complaint), "{ended:?}");
        }
    }
}
