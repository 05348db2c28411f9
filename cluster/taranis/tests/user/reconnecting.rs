//! Tests of a client that reconnects by itself to a cluster in another process.

use std::{
    env,
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
    time::Duration,
};

use taranis::{
    client::Context,
    cluster::{
        BlockingClient, ClientEvent, ClusterClient, ClusterConnection, ClusterContext,
        ClusterError, Reconnection,
    },
    config::system_environment,
    node::{Flag, NodeBuilder, NodeSettings, Running},
};
use taranis_runtime::testing::{TIMEOUT, until, wait_for};

use crate::programs::Fixture;

/// A node that is killed when it is dropped.
struct Node(Child);

impl Node {
    fn start(place: &Fixture, session_timeout: &str) -> Self {
        let mut command = place.command("service");
        command.env("AERON_CLUSTER_SESSION_TIMEOUT", session_timeout);
        Self(command.spawn().unwrap())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts the client's own driver, which notices a dead leader after a second.
pub fn start_driver(place: &Fixture) -> Running {
    let flags = [
        "driver.publication_connection_timeout=1s",
        "driver.term_buffer_length=1m",
        "process.threading_mode=SHARED",
    ];
    let settings = NodeSettings::load(&[], |_| None, &flags.map(|it| Flag::parse(it).unwrap()));
    let settings = settings.unwrap().with_aeron_dir(place.shm.join("client"));
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    builder.run(&settings.process).unwrap()
}

fn context(place: &Fixture, keep_alive_interval: Duration) -> ClusterContext {
    ClusterContext {
        keep_alive_interval: keep_alive_interval.into(),
        request_timeout: TIMEOUT.into(),
        new_leader_timeout: Some(Duration::from_millis(100).into()),
        ..ClusterContext::new(&place.ingress)
    }
}

fn connect(place: &Fixture, keep_alive_interval: Duration) -> BlockingClient {
    let context = context(place, keep_alive_interval);
    BlockingClient::connect(Context::new(place.shm.join("client")), context).unwrap()
}

fn ask(cluster: &mut BlockingClient, word: &str) {
    let is_answer = |message: &[u8]| message.starts_with(word.as_bytes());
    cluster
        .request_matching(word.as_bytes(), is_answer)
        .unwrap();
}

fn poll(cluster: &mut BlockingClient) -> Option<Reconnection> {
    let mut reported = None;
    let polled = cluster.poll(|event| {
        if let ClientEvent::Reconnected(reconnection) = event {
            assert_eq!(event.may_have_lost(), reconnection.offered > 0);
            reported = Some(reconnection.clone());
        }
    });
    polled.unwrap();
    reported
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn unanswered_client() {
    let endpoints = system_environment("AERON_CLUSTER_INGRESS_ENDPOINTS").unwrap();
    ClusterConnection::open(&endpoints).unwrap_err();
}

#[test]
fn a_blocking_client_without_an_answer_names_the_likely_causes_while_it_waits_and_at_the_end() {
    let place = Fixture::new("reconnect-unanswered");
    let (_driver, dir) = (start_driver(&place), place.shm.join("client"));
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args(["--exact", "reconnecting::unanswered_client", "--ignored"])
        .env_clear()
        .env("AERON_DIR", &dir)
        .env("AERON_CLUSTER_INGRESS_ENDPOINTS", &place.ingress)
        .stdout(Stdio::null())
        .stderr(Stdio::piped());
    let mut child = Node(command.spawn().unwrap());

    let context = ClusterContext {
        request_timeout: Duration::from_millis(100).into(),
        ..ClusterContext::new(&place.ingress)
    };
    let error = BlockingClient::connect(Context::new(dir), context)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("ingress endpoints") && error.contains("client's key"),
        "{error}"
    );

    let mut lines = BufReader::new(child.0.stderr.take().unwrap()).lines();
    let warning = lines.next().expect("the client warns").unwrap();
    let start = format!("taranis: the cluster at {} has not opened", place.ingress);
    assert!(warning.starts_with(&start), "{warning}");
}

#[test]
fn a_silent_client_gets_a_new_session_after_its_timeout() {
    let place = Fixture::new("reconnect-silent");
    let (_node, _driver) = (Node::start(&place, "1s"), start_driver(&place));
    let mut cluster = connect(&place, Duration::from_secs(3_600));
    let reconnection = until("the session times out", || {
        poll(&mut cluster).filter(|it| it.why.ends_with("TIMEOUT"))
    });
    assert_ne!(reconnection.old_session_id, reconnection.new_session_id);
    assert_eq!(reconnection.offered, 0);
    ask(&mut cluster, "again");
    // The session may time out again meanwhile. The example service has no queries.
    let refusal = cluster.query(b"count").unwrap_err().to_string();
    assert!(refusal.contains("does not implement on_query"), "{refusal}");
}

#[test]
fn a_client_outlives_its_cluster_and_its_driver_and_says_what_may_be_lost() {
    let place = Fixture::new("reconnect-restarts");
    let (node, driver) = (Node::start(&place, "1min"), start_driver(&place));
    let mut cluster = connect(&place, Duration::from_millis(100));
    cluster.offer(b"before", |_| {}).unwrap();

    drop(node);
    wait_for("the session ends", || {
        poll(&mut cluster);
        cluster.session().is_none()
    });
    let _node = Node::start(&place, "1min");
    ask(&mut cluster, "cluster");
    let reconnection = cluster.take_reconnection().unwrap();
    assert!(reconnection.why.contains("leader"), "{reconnection}");
    assert!(!reconnection.resends_request, "{reconnection}");
    assert_eq!(reconnection.offered, 1);
    while cluster.take_reconnection().is_some() {}

    driver.stop().unwrap();
    let _driver = start_driver(&place);
    ask(&mut cluster, "driver");
    assert!(cluster.take_reconnection().is_some());
}

#[test]
fn a_client_without_reconnection_stays_closed() {
    let place = Fixture::new("reconnect-never");
    let (_node, _driver) = (Node::start(&place, "1s"), start_driver(&place));
    for is_exactly_once in [false, true] {
        let client = ClusterClient::new(context(&place, Duration::from_secs(3_600)));
        let client = client.unwrap().without_reconnection();
        let client = if is_exactly_once {
            client.exactly_once()
        } else {
            client
        };
        let driver = Context::new(place.shm.join("client"));
        let mut cluster = BlockingClient::connect_with(driver, client).unwrap();
        let errors = [
            until("the session times out", || cluster.poll(|_| {}).err()),
            cluster.request(b"again").unwrap_err(),
            cluster.offer(b"again", |_| {}).unwrap_err(),
            cluster.query(b"again").unwrap_err(),
        ];
        assert!(
            errors
                .iter()
                .all(|it| matches!(it, ClusterError::Closed { .. })),
            "{errors:?}"
        );
    }
}
