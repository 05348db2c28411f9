//! Tests of `/metrics`, `/livez` and `/readyz`. `.ci/monitoring` checks them with Prometheus.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use taranis_runtime::{
    clock::Now,
    testing::{FreshDir, free_ports, wait_for},
};
use taranis_transport::counters::{COUNTER_TYPES, type_id};

use crate::{
    harness::{DriverProcess, TIMEOUT, until},
    watching::look,
};

/// A process that serves the HTTP endpoints.
struct Served {
    process: DriverProcess,
    endpoint: String,
    _disk: FreshDir,
}

impl Served {
    fn start(command: &str, settings: &[String]) -> Self {
        let disk = FreshDir::on_disk("bin-monitoring");
        let endpoint = format!("127.0.0.1:{}", free_ports(1)[0]);
        let own = [
            format!("process.metrics_endpoint={endpoint}"),
            format!("archive.dir={}", disk.join("archive").display()),
            format!("cluster.dir={}", disk.join("cluster").display()),
            "process.threading_mode=SHARED".to_owned(),
            "cluster.log_channel=aeron:udp?term-length=1m".to_owned(),
        ];
        let all = own.iter().chain(settings);
        let arguments: Vec<_> = all.flat_map(|it| ["--set", it]).collect();
        let process = DriverProcess::start_command("bin-monitoring", command, &arguments);
        until("it listens", || TcpStream::connect(&endpoint).ok());
        Self {
            process,
            endpoint,
            _disk: disk,
        }
    }

    /// Returns the status and the body of the response to a request.
    fn send(&self, request: &str) -> (u16, String) {
        let mut socket = TcpStream::connect(&self.endpoint).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head[9..12].parse().unwrap(), body.to_owned())
    }

    fn get(&self, target: &str) -> (u16, String) {
        self.send(&format!("GET {target} HTTP/1.1\r\n\r\n"))
    }

    fn await_ready(&self) {
        wait_for("it is ready", || {
            self.get("/readyz") == (200, "ready\n".into())
        });
    }

    #[track_caller]
    fn await_reason(&self, reason: &str) {
        wait_for(reason, || {
            let (status, body) = self.get("/readyz");
            status == 503 && body.contains(reason)
        });
    }

    /// Returns the value of the first series that begins with `series`.
    fn value(&self, series: &str) -> Option<f64> {
        let (_, body) = self.get("/metrics");
        let line = body.lines().find(|line| line.starts_with(series))?;
        line.rsplit_once(' ')?.1.parse().ok()
    }
}

/// Checks how the metrics of a leader with a dead follower change with bids and a snapshot.
fn check_leader(leader: &Served, ingress: &str, dead: usize) {
    let of_dead = |name| {
        let labels = format!(r#"{{cluster_id="0",member_id="{dead}"}}"#);
        leader.value(&format!("taranis_cluster_member_{name}{labels}"))
    };
    let start_ms = Now::read().epoch_ms();
    let bids = format!("auction bid --bids 20 --endpoints {ingress}");
    assert_eq!(look(leader.process.dir(), &bids).0, 0);
    wait_for("the dead member lags", || {
        of_dead("lag_bytes") >= Some(20.0 * 64.0) && of_dead("silence_seconds") >= Some(0.5)
    });
    let value = |name: &str| leader.value(&format!("taranis_cluster_{name}"));
    wait_for("commits are measured", || {
        value("commit_latency_seconds_count") > Some(0.0)
            && value("commit_latency_seconds_sum") > Some(0.0)
    });
    for stage in ["ingress", "record", "quorum", "apply"] {
        wait_for(stage, || {
            let (_, page) = leader.get("/metrics");
            let count = |line: &str| line.contains("stage_seconds_count") && !line.ends_with(" 0");
            page.lines()
                .any(|it| count(it) && it.contains(&format!(r#"stage="{stage}""#)))
        });
    }
    let (_, page) = look(leader.process.dir(), "top --interval 1ms");
    for stage in ["ingress", "record", "quorum", "apply"] {
        let row = |period| {
            let mut rows = page.lines().filter(|it| it.starts_with(stage));
            rows.find(|it| it.contains(period))
        };
        // The mean and the four percentiles each have a unit.
        let words = row("total").map(|it| it.split_whitespace().count());
        assert!(words == Some(13) && row("interval").is_some(), "{page}");
    }
    assert_eq!(value("members"), Some(3.0));
    assert_eq!(value("divergences_total"), Some(0.0));
    assert!(value("elections_total") >= Some(1.0));
    assert_eq!(value("snapshot_age_seconds"), None);
    let before = value("log_since_snapshot_bytes").unwrap();
    assert_eq!(look(leader.process.dir(), "cluster snapshot").0, 0);
    let age = until("a snapshot has an age", || value("snapshot_age_seconds"));
    assert!(age <= (Now::read().epoch_ms() - start_ms) as f64 / 1e3);
    wait_for("the log after it is short", || {
        value("log_since_snapshot_bytes").unwrap() < before
    });
}

#[test]
fn members_become_ready_together_and_the_leader_exports_cluster_metrics() {
    let at: Vec<_> = (free_ports(12)
        .iter()
        .map(|port| format!("127.0.0.1:{port}")))
    .collect();
    let member = |id: usize| {
        format!(
            "{id},{},127.0.0.1:0,{}",
            at[id * 4..][..3].join(","),
            at[id * 4 + 3]
        )
    };
    let members = format!("cluster.members={}", [0, 1, 2].map(member).join("|"));
    let start = |id| {
        Served::start(
            "node",
            &[
                members.clone(),
                format!("cluster.member_id={id}"),
                "cluster.ingress_channel=aeron:udp?channel-rcv-ts-offset=reserved".to_owned(),
            ],
        )
    };
    let of_backup = [members.clone(), "backup.endpoint=127.0.0.1:0".to_owned()];

    let mut nodes = vec![start(0)];
    let backup = Served::start("backup", &of_backup);
    nodes[0].await_reason("\nmember: electing (CANVASS)");
    nodes[0].await_reason("\nmember: impaired");
    assert_eq!(nodes[0].get("/livez"), (200, "live\n".to_owned()));
    assert_eq!(nodes[0].value("taranis_ready"), Some(0.0));
    backup.await_reason("\nbackup: BACKUP_QUERY");
    drop(backup);

    nodes.extend([1, 2].map(start));
    nodes.iter().for_each(Served::await_ready);
    let backup = Served::start("backup", &of_backup);
    backup.await_ready();
    drop(backup);
    let leads = |node: &Served| node.value("taranis_cluster_leader{") == Some(1.0);
    let leader = until("one leads", || nodes.iter().position(leads));
    let dead = (leader + 1) % 3;
    assert_eq!(nodes[dead].value("taranis_cluster_member_lag_bytes"), None);
    for directory in ["driver", "archive", "cluster"] {
        let of =
            |name| nodes[dead].value(&format!(r#"taranis_disk_{name}{{directory="{directory}""#));
        assert!(of("free_bytes").unwrap() <= of("size_bytes").unwrap());
    }
    nodes[dead].process.kill();
    check_leader(
        &nodes[leader],
        &format!("{leader}={}", at[leader * 4]),
        dead,
    );
}

/// A stall and a lag are hard to hold in a real member, so the test creates their counters.
#[test]
fn an_elected_member_is_not_ready_while_it_lags_is_impaired_or_stalls() {
    let served = Served::start("driver", &[]);
    served.await_ready();
    let mut client = served.process.client();
    let key = [0_i64, 3_600_000].map(i64::to_le_bytes).concat();
    let now_ms = Now::read().epoch_ms();
    let [_, election, lag, problem, heartbeat, impaired] = &[
        (type_id::CONSENSUS_MODULE_STATE, 1),
        (type_id::ELECTION_STATE, 17),
        (2_110, 0),
        (2_111, 0),
        (2_130, now_ms),
        (2_131, 0),
    ]
    .map(|(type_id, value)| {
        let counter = client.add_counter(type_id, &key, "Cluster made").unwrap();
        counter.set(value);
        counter
    });
    for (counter, value, reason) in [
        (election, 13, "replaying (FOLLOWER_CATCHUP)"),
        (lag, 7_000, "7,000 bytes behind"),
        (problem, 140_807, "the log's MTU of 1408 bytes"),
        (impaired, 1, "impaired"),
        (heartbeat, 0, "starting"),
        (heartbeat, now_ms - 3_600_000, "stalled"),
    ] {
        assert_eq!(served.get("/readyz").0, 200);
        let before = counter.get();
        counter.set(value);
        let (status, body) = served.get("/readyz");
        assert!(status == 503 && body.contains(reason), "{status} {body}");
        assert_eq!(served.get("/livez").0, 200);
        counter.set(before);
    }
}

#[test]
fn an_archive_becomes_ready_and_a_node_without_its_module_does_not() {
    let channel = "archive.control_channel=aeron:udp?endpoint=127.0.0.1:0".to_owned();
    Served::start("archive", &[channel]).await_ready();
    let members = format!("cluster.members={}", crate::node::MEMBERS);
    let parts = ["cluster.module=none", "cluster.service=none"].map(str::to_owned);
    let node = Served::start("node", &[&[members], &parts[..]].concat());
    let expected = "not ready\nmember: it is starting or has stopped\n";
    wait_for(expected, || {
        node.get("/readyz") == (503, expected.to_owned())
    });
}

#[test]
fn every_metric_has_help_and_a_type_and_follows_the_naming_rules() {
    let served = Served::start("driver", &[]);
    let mut client = served.process.client();
    // The driver acts on counters of its own types, so only the other types are added.
    let types = COUNTER_TYPES
        .iter()
        .map(|(id, _)| *id)
        .filter(|id| *id >= 100);
    let _counters: Vec<_> = (types.chain([1_234]))
        .map(|id| client.add_counter(id, b"", "made").unwrap())
        .inspect(|counter| counter.set(1_500_000_000))
        .collect();
    let metrics = served.get("/metrics").1;
    for (name, value) in [
        ("aeron_custom_value", "1500000000"),
        ("aeron_cluster_election_total", "1500000000"),
        ("aeron_cluster_max_cycle_time_seconds", "1.5"),
    ] {
        let (begin, end) = (format!("{name}{{id="), format!("\"made\"}} {value}"));
        let mut lines = metrics.lines();
        assert!(
            lines.any(|it| it.starts_with(&begin) && it.ends_with(&end)),
            "{name}"
        );
    }
    for line in metrics.lines().filter(|line| !line.starts_with('#')) {
        let name = line.split(['{', ' ']).next().unwrap();
        let (_, help) = metrics.split_once(&format!("# HELP {name} ")).unwrap();
        let kind = if name.ends_with("_total") {
            "counter"
        } else {
            "gauge"
        };
        assert!(help.starts_with(char::is_uppercase), "{name}");
        assert_eq!(help.lines().nth(1), Some(&*format!("# TYPE {name} {kind}")));
        assert!(
            !name.ends_with("_count") && !name.ends_with("_counter"),
            "{name}"
        );
        assert!(!name.contains("_ns"), "{name}");
    }
    let (_, printed) = look(served.process.dir(), "stat --type 1234 --prometheus");
    assert!(printed.contains("\naeron_custom_value{"), "{printed}");
}

#[test]
fn a_bad_http_request_gets_a_response_that_says_what_is_expected() {
    let served = Served::start("driver", &[]);
    let endless = format!("GET /{}", "x".repeat(8_192 - 5));
    for (request, status, body) in [
        ("HEAD /livez HTTP/1.0\r\n\r\n", 200, ""),
        ("GET /readyz?verbose HTTP/1.1\n\n", 200, "ready\n"),
        (
            "GET /healthz HTTP/1.1\r\n\r\n",
            404,
            "expected /metrics, /livez or /readyz\n",
        ),
        (
            "\x16\x03\x01",
            400,
            "invalid token; expected an HTTP/1 request\n",
        ),
        (&endless, 431, "expected at most 8192 bytes\n"),
    ] {
        assert_eq!(served.send(request), (status, body.to_owned()));
    }
}
