//! Tests of operational features: metrics, health checks, logging, man pages and the files in
//! `deploy/`.

use std::{
    collections::BTreeSet,
    fs,
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    process::{Command, Stdio},
};

use taranis_runtime::{
    signals::terminate,
    testing::{FreshDir, free_ports},
};

use crate::{
    harness::{DriverProcess, TIMEOUT, output, taranis, text, until},
    node::{MEMBERS, config},
    watching::{look, rows},
};

fn ask(endpoint: &str, request: &str) -> String {
    let mut socket = TcpStream::connect(endpoint).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(socket, "{request} HTTP/1.1\r\nHost: {endpoint}\r\n\r\n").unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer
}

#[test]
fn counters_are_scraped_while_other_scrapers_stall() {
    let endpoint = format!("127.0.0.1:{}", free_ports(1)[0]);
    let setting = format!("process.metrics_endpoint={endpoint}");
    let mut driver = DriverProcess::start(
        "bin-metrics",
        &[
            "--set",
            &setting,
            "--set",
            "process.threading_mode=ONE_CORE",
        ],
    );
    let mut client = driver.client();
    let counter = client.add_counter(1234, b"", "a \"b\"\\\n").unwrap();
    counter.set(-7);
    let _stalled: Vec<_> = (0..40)
        .map(|_| TcpStream::connect(&endpoint).unwrap())
        .collect();
    let publication = client.add_publication("aeron:ipc", 5).unwrap();
    let answer = ask(&endpoint, "GET /metrics");
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    assert!(
        head.contains(&format!("Content-Length: {}\r\n", body.len())),
        "{head}"
    );
    for part in [
        "\naeron_up 1\n",
        "\naeron_errors 0\n",
        "\naeron_pub_pos{id=",
        ",stream_id=\"5\",channel=\"aeron:ipc\"} 0\n",
        r#",type_id="1234",label="a \"b\"\\\n"} -7"#,
    ] {
        assert!(body.contains(part), "{part}\n{body}");
    }
    let series: BTreeSet<_> = body
        .lines()
        .map(|line| line.rsplit_once(' ').unwrap().0)
        .collect();
    assert_eq!(series.len(), body.lines().count(), "none is there twice");
    assert!(ask(&endpoint, "GET /").starts_with("HTTP/1.1 404 "));
    assert!(ask(&endpoint, "PUT /metrics").starts_with("HTTP/1.1 405 "));
    assert!(driver.threads().contains(&"metrics".to_owned()));
    drop((counter, publication, client));
    driver.signal("TERM");
    let (status, _, err) = driver.ended();
    assert_eq!((status.code(), err.as_str()), (Some(15), ""));
    let (status, closed) = look(driver.dir(), "stat --prometheus");
    assert!(status == 1 && closed.contains("\naeron_up 0\n"), "{closed}");
}

#[test]
fn a_metrics_endpoint_that_is_invalid_or_in_use_is_reported() {
    let (fresh, taken) = (
        FreshDir::in_shm("bin-no-metrics"),
        TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    for (endpoint, status) in [
        ("9404".to_owned(), 2),
        (taken.local_addr().unwrap().to_string(), 1),
    ] {
        let setting = format!("process.metrics_endpoint={endpoint}");
        let refused = output(&[
            "driver",
            "--set",
            &setting,
            "--dir",
            fresh.join("driver").to_str().unwrap(),
        ]);
        assert_eq!(refused.status.code(), Some(status));
        assert!(text(&refused.stderr).contains(&format!("`{endpoint}`")));
    }
}

/// Runs the command lines from the systemd unit and the Containerfile, with the test's own
/// directories and ports.
#[test]
fn a_deployed_node_gets_healthy_and_says_that_it_leads() {
    let deploy = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy");
    let line = |file: &str, begin: &str| {
        let all = fs::read_to_string(format!("{deploy}/{file}")).unwrap();
        all.split_once(begin)
            .unwrap()
            .1
            .lines()
            .next()
            .unwrap()
            .to_owned()
    };
    let words = |begin| serde_json::from_str::<Vec<String>>(&line("Containerfile", begin)).unwrap();
    let (start, check) = (words("\nCMD "), words(" CMD ")[1..].join(" "));
    assert_eq!(
        line("taranis.service", "\nEnvironment=PROGRAM="),
        "/usr/local/bin/taranis"
    );
    assert_eq!(
        line("taranis.service", "ExecStart=/usr/bin/env ${PROGRAM} "),
        start.join(" ")
    );
    let (disk, shm) = (
        FreshDir::on_disk("bin-deploy"),
        FreshDir::in_shm("bin-deploy"),
    );
    let dir = &format!("{}/driver", shm.path().display());
    // A member records its identity beside its settings.
    fs::copy(format!("{deploy}/node.toml"), disk.join("node.toml")).unwrap();
    let etc = disk.path().to_str().unwrap();
    let mut node = taranis(&[])
        .args(start.iter().map(|word| word.replace("/etc/taranis", etc)))
        .args(["--set", &format!("cluster.members={MEMBERS}")])
        .env("AERON_DIR", dir)
        .current_dir(disk.path())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    until("it is healthy", || (look(dir, &check).0 == 0).then_some(()));
    assert_eq!(look(dir, "health --expect leader").0, 0);
    let page = look(dir, "top --interval 1ms").1;
    for part in [
        "\nmember   LEADER ACTIVE, term 0,",
        "\nRECORDING ",
        "\nquorum ",
        "  CAUSE\n",
        "  conductor  ",
    ] {
        assert!(page.contains(part), "{part}\n{page}");
    }
    terminate(&mut node).unwrap();
    until("it ends", || node.try_wait().unwrap());
    let log = text(&node.wait_with_output().unwrap().stderr);
    assert_eq!(
        log.matches(" INFO member 0 leads in term 0\n").count(),
        1,
        "{log}"
    );
    assert!(!log.contains(" -> "), "steps are of the next level: {log}");
}

#[test]
fn a_member_without_a_majority_is_not_healthy_and_says_whom_it_waits_for() {
    let disk = FreshDir::on_disk("bin-alone");
    // Provoke a member that never finds a majority. The other member's endpoints have port 0, so
    // the driver rejects every publication to it.
    let members = format!("cluster.members={MEMBERS}|1{}", &MEMBERS[1..]);
    let mut node = DriverProcess::start_command(
        "bin-alone",
        "node",
        &["--config", &config(&disk), "--set", &members],
    );
    let marks = format!(
        "errors --text cluster-mark.dat --marks {0}/cluster --marks {0}/archive",
        disk.path().display()
    );
    until("it canvasses", || {
        let (status, health) = look(node.dir(), "health");
        health
            .contains("electing (CANVASS)")
            .then(|| assert_eq!(status, 1))
    });
    // The member retries the rejected publication at intervals of at least a second. After four
    // errors, it has therefore logged that it is waiting.
    until("it has tried four times", || {
        let counts = rows(node.dir(), &marks)
            .into_iter()
            .filter_map(|it| it["count"].as_i64());
        (counts.sum::<i64>() >= 4).then_some(())
    });
    node.signal("TERM");
    let log = node.ended().2;
    for line in [
        "member 0 waits for ",
        "member 0 tries again: its stream to member 1\n",
    ] {
        assert!(log.contains(line), "{log}");
    }
}

#[test]
fn bash_completes_flags_and_each_command_has_a_man_page() {
    let script = r#"source <("$0" completions bash); COMP_WORDS=(taranis top --int) COMP_CWORD=2; _taranis taranis --int top; echo $COMPREPLY"#;
    let completed = Command::new("bash")
        .args(["-c", script, env!("CARGO_BIN_EXE_taranis")])
        .output();
    assert_eq!(text(&completed.unwrap().stdout), "--interval\n");
    let pages = FreshDir::on_disk("bin-man");
    assert!(
        output(&["man", "--into", pages.path().to_str().unwrap()])
            .status
            .success()
    );
    let page = fs::read_to_string(pages.join("taranis-cluster-transfer.1")).unwrap();
    assert!(page.contains(r"\-\-to"), "{page}");
    assert!(text(&output(&["man"]).stdout).contains(r"taranis\-top(1)"));
}
