//! Tests of the output stream's readers, and of waiting for a client's descriptor, against a node process.

use std::{env, process::Child, time::Duration};

use rustix::event::{PollFd, PollFlags, poll};
use taranis_cluster::{
    client::{ClientEvent, ClusterClient},
    node::{NodeBuilder, NodeSettings},
    replay::{RecordedLog, Replay},
    service::{ClientSession, Cluster, ClusteredService, Output, ServiceError},
};
use taranis_runtime::{clock::Now, config::Nanos, testing::peer::Peer};

use crate::{
    bidder::{ClientDriver, context},
    harness::{Nodes, SETTINGS, TIMEOUT, start_child},
};

/// Echoes each message, and publishes it.
struct Publishing;

impl ClusteredService for Publishing {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        cluster.publish(message)?;
        Ok(session.unwrap().send(cluster, message)?)
    }
}

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child_that_publishes() {
    let settings = env::var(SETTINGS).unwrap();
    let (aeron_dir, cluster_dir) = settings.split_once('\n').unwrap();
    let settings = NodeSettings::default()
        .with_aeron_dir(aeron_dir)
        .with_cluster_dir(cluster_dir);
    let mut builder = NodeBuilder::new().unwrap();
    builder
        .add_service(&settings, Box::new(Publishing))
        .unwrap();
    builder.run(&settings.process).unwrap().wait().unwrap();
}

fn start(test: &str) -> (Nodes, Child) {
    let nodes = Nodes::start(test, 1, &[("cluster", "service = \"none\"")]);
    let directories = [nodes.driver_dir(0), nodes.cluster_dir(0)];
    let directories = directories.map(|dir| dir.display().to_string());
    let service = start_child("output::child_that_publishes", &directories.join("\n"));
    nodes.await_leader();
    (nodes, service)
}

/// Runs a command that is a client of the cluster, and returns its output or its error.
fn run(nodes: &Nodes, driver: &ClientDriver, arguments: &[&str]) -> Result<String, String> {
    let mut command = nodes.client_command();
    command
        .args(arguments)
        .args(["--endpoints", &nodes.ingress_endpoints, "--aeron-dir"]);
    // In a member's container, a client inherits this setting of the member.
    command.env("AERON_CLUSTER_EGRESS_CHANNEL", "aeron:udp?term-length=1m");
    let output = command.arg(driver.dir()).output().unwrap();
    let [stdout, stderr] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    output.status.success().then_some(stdout).ok_or(stderr)
}

#[test]
fn the_command_an_offline_replay_and_aerons_archive_client_read_the_same_stream() {
    let (mut nodes, mut service) = start("node-output");
    let (driver, long) = (ClientDriver::start("node-output"), "x".repeat(5_000));
    drop(driver.client());
    let messages = ["first", &long, "last"];
    run(&nodes, &driver, &[&["request"], &messages[..]].concat()).unwrap();
    let printed = run(&nodes, &driver, &["consume", "--cursors", "--count", "3"]).unwrap();
    let (cursors, copied): (Vec<_>, Vec<_>) =
        printed.lines().filter_map(|it| it.split_once(' ')).unzip();
    assert_eq!(copied, messages);
    let resume = |cursor| {
        run(
            &nodes,
            &driver,
            &["consume", "--from", cursor, "--count", "1"],
        )
    };
    assert_eq!(resume(cursors[1]).unwrap(), "last\n");
    let refused = resume("64-0123456789abcdef").unwrap_err();
    assert!(
        refused.contains("is not in the output stream of member 0"),
        "{refused}"
    );
    assert!(resume("64").unwrap_err().contains("16 hexadecimal digits"));

    let driver_dir = nodes.driver_dir(0);
    let arguments = [driver_dir.to_str().unwrap(), "3"];
    if let Some(mut java) = Peer::java("tests/peers/OutputPeer.java", &arguments) {
        java.ready(TIMEOUT).unwrap();
        let mut hash_before = "0000000000000000";
        for (cursor, message) in cursors.iter().zip(messages) {
            let (position, hash) = cursor.split_once('-').unwrap();
            let expected = format!("{position} {hash_before} {}", message.len());
            assert_eq!(java.line(TIMEOUT).unwrap(), expected);
            hash_before = hash;
        }
    }

    nodes.terminate(0);
    assert!(service.wait().unwrap().success());
    let (log, mut published) = (
        RecordedLog::open(nodes.cluster_dir(0), nodes.archive_dir(0)).unwrap(),
        Vec::new(),
    );
    let replayed = Replay::new(&log, Publishing).unwrap().run(|step| {
        let is_published = |it: &&Output| matches!(it, Output::Published(_));
        published.extend(step.outputs.iter().filter(is_published).cloned());
    });
    replayed.unwrap();
    assert_eq!(published, messages.map(|it| Output::Published(it.into())));
}

/// Every wait is longer than the test may take, so only the descriptor can end it.
#[test]
fn a_clients_descriptor_becomes_readable_with_each_response() {
    let (mut nodes, mut service) = start("node-descriptor");
    let driver = ClientDriver::start("node-descriptor");
    let (aeron, mut context) = (driver.client(), context(&nodes.ingress_endpoints));
    context.keep_alive_interval = Nanos(3_600_000_000_000);
    let (aeron, mut client) = (
        aeron.aeron(),
        ClusterClient::new(context).unwrap().with_window(1),
    );
    let (mut offered, mut responses, mut wake_ups) = (0, 0, 0);
    client.descriptor().unwrap();
    while wake_ups < 200 {
        let count = |event: ClientEvent<'_>| {
            responses += u64::from(matches!(event, ClientEvent::Message { .. }))
        };
        client.poll(aeron, Now::read(), count).unwrap();
        if client.committed() == Some(offered) {
            assert_eq!(responses, offered);
            offered += u64::from(client.offer(b"tick", Now::read()).is_ok());
        }
        let timeout = client.prepare_to_wait(aeron, Now::read());
        let mut entries = [PollFd::from_borrowed_fd(
            client.descriptor().unwrap(),
            PollFlags::IN,
        )];
        let is_readable = poll(
            &mut entries,
            Some(&timeout.min(TIMEOUT).try_into().unwrap()),
        )
        .unwrap()
            == 1;
        if timeout > Duration::from_secs(1_000) {
            assert!(is_readable, "a wake-up is lost");
            wake_ups += 1;
        }
        assert!(offered < 100_000, "the client is always polled");
    }
    assert!(responses > 10, "the descriptor stays readable");
    nodes.terminate(0);
    assert!(service.wait().unwrap().success());
}
