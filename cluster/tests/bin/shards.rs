//! Tests of nodes that share a driver with other clusters and with old clients.

use std::{fs, process::Stdio};

use taranis_runtime::{
    signals::terminate,
    testing::{FreshDir, free_ports},
};
use taranis_transport::cnc::CNC_FILE;

use crate::{
    harness::{DriverProcess, output, taranis, text, until},
    messages::Killed,
    node::config,
    watching::look,
};

/// The settings that tell a second cluster from one with the defaults.
const SECOND: [(&str, &str); 4] = [
    ("cluster.cluster_id", "1"),
    ("cluster.service_stream_id", "204"),
    ("cluster.consensus_module_stream_id", "205"),
    ("archive.local_control_stream_id", "110"),
];

/// A cluster of one member on a running driver.
struct Shard<'a> {
    driver: &'a DriverProcess,
    disk: FreshDir,
    port: u16,
}

impl<'a> Shard<'a> {
    fn new(driver: &'a DriverProcess, test: &str) -> Self {
        let (disk, port) = (FreshDir::on_disk(test), free_ports(1)[0]);
        Self { driver, disk, port }
    }

    fn arguments(&self, settings: &[(&str, &str)]) -> Vec<String> {
        let members = format!("0,127.0.0.1:{}{}", self.port, ",127.0.0.1:0".repeat(4));
        let own = [
            ("cluster.members", &*members),
            ("cluster.log_channel", "aeron:udp?term-length=64k"),
            ("archive.segment_file_length", "1m"),
        ];
        let flags = (own.iter().chain(settings)).map(|(key, value)| format!("--set={key}={value}"));
        let (dir, config) = (self.driver.dir(), config(&self.disk));
        let command = ["node", "--no-driver", "--dir", dir, "--config", &config];
        command.map(String::from).into_iter().chain(flags).collect()
    }

    /// Starts the node with no settings or with `SECOND`, and waits until it leads.
    fn start(&self, settings: &[(&str, &str)]) -> Killed {
        let mut command = taranis(&[]);
        command.args(self.arguments(settings)).stdout(Stdio::null());
        let mut running = Killed(command.spawn().unwrap());
        let cluster_id = settings.first().map_or("0", |it| it.1);
        let leads = format!("cluster leader --check --cluster-id {cluster_id}");
        until("it leads", || {
            assert_eq!(running.0.try_wait().unwrap(), None);
            (look(self.driver.dir(), &leads).0 == 0).then_some(())
        });
        running
    }

    /// Sends a bid, and checks its number in the auction.
    fn bid(&self, number: usize) {
        let line = format!("auction bid --endpoints 0=127.0.0.1:{}", self.port);
        let (_, shown) = look(self.driver.dir(), &line);
        assert!(shown.starts_with(&format!("bid {number}: ")), "{shown}");
    }

    /// Checks that a node with these settings is refused because of `conflict`, and that the
    /// message names all settings of a shard.
    fn is_refused(&self, settings: &[(&str, &str)], conflict: &str) {
        let message = refusal(&self.arguments(settings));
        assert!(message.contains(conflict), "{message}");
        assert!(SECOND.iter().all(|(key, _)| message.contains(key)));
    }
}

fn refusal(arguments: &[String]) -> String {
    let refused = output(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    text(&refused.stderr)
}

/// Returns the type ids of the events that a driver has broadcast to its clients.
fn events_of(driver: &DriverProcess) -> Vec<i32> {
    let cnc = fs::read(driver.dir.join(CNC_FILE)).unwrap();
    let int = |at: usize| i32::from_le_bytes(*cnc[at..].first_chunk().unwrap());
    let length = |at| usize::try_from(int(at)).unwrap();
    // The broadcast buffer follows the header and the buffer of commands.
    let (mut at, mut events) = (128 + length(4), Vec::new());
    while length(at) > 0 {
        events.push(int(at + 4));
        at += length(at).next_multiple_of(8);
    }
    events
}

#[test]
fn a_second_cluster_on_a_driver_needs_its_own_streams_and_then_keeps_its_own_data() {
    let driver = DriverProcess::start("bin-shards", &[]);
    let [first, second] = ["bin-shard-0", "bin-shard-1"].map(|test| Shard::new(&driver, test));
    let _first = first.start(&[]);
    first.bid(1);
    for (missing, _) in SECOND {
        let others: Vec<_> = SECOND.into_iter().filter(|it| it.0 != missing).collect();
        second.is_refused(&others, &format!("{missing}=`"));
    }
    let members = format!("0,127.0.0.1:{}{}", first.port, ",127.0.0.1:0".repeat(4));
    let same_port = [&SECOND[..], &[("cluster.members", &members)]].concat();
    second.is_refused(&same_port, "ingress endpoint");
    let mut archive = second.arguments(&[("archive.control_channel_enabled", "false")]);
    archive[0] = "archive".to_owned();
    assert!(refusal(&archive).contains("archive.local_control_stream_id=`10`"));

    for number in 1..=2 {
        let mut running = second.start(&SECOND);
        second.bid(number);
        let (_, members) = look(driver.dir(), "cluster members --cluster-id 1");
        assert!(members.contains(&format!(":{}", second.port)), "{members}");
        terminate(&mut running.0).unwrap();
        assert!(until("it ends", || running.0.try_wait().unwrap()).success());
    }
    first.bid(2);
}

/// Aeron's components and those of older releases take no locks. A plain client stands in for them.
#[test]
fn a_node_is_refused_if_another_program_uses_one_of_its_streams() {
    let driver = DriverProcess::start("bin-shard-foreign", &[]);
    let shard = Shard::new(&driver, "bin-shard-foreign");
    let mut other = driver.client();
    let _archive = other.add_subscription("aeron:ipc", 10).unwrap();
    shard.is_refused(&[], "archive.local_control_stream_id=`10`");
    let _module = other.add_publication("aeron:ipc", 104).unwrap();
    shard.is_refused(&SECOND[3..], "cluster.service_stream_id=`104`");
}

/// Some clients end when their driver broadcasts an event that they do not know, even if it is meant
/// for another client.
#[test]
fn a_member_causes_no_event_that_old_clients_do_not_know() {
    const ON_CLIENT_TIMEOUT: i32 = 0x0F0A;
    let driver = DriverProcess::start("bin-old-events", &[]);
    let shard = Shard::new(&driver, "bin-old-events");
    let _running = shard.start(&[]);
    shard.bid(1);
    let newest = events_of(&driver).into_iter().max().unwrap();
    assert!(newest <= ON_CLIENT_TIMEOUT, "{newest:#x}");
}

#[test]
#[expect(clippy::disallowed_types, reason = "the test binds the port itself")]
fn a_driver_ends_the_streams_of_a_killed_member_without_a_timeout_and_keeps_the_others() {
    let timeouts = [
        "--set=driver.client_liveness_timeout=1000s",
        "--set=driver.publication_unblock_timeout=2000s",
    ];
    let driver = DriverProcess::start("bin-presence", &timeouts);
    let (first, second) = (
        Shard::new(&driver, "presence-0"),
        Shard::new(&driver, "presence-1"),
    );
    let (killed, _running) = (first.start(&[]), second.start(&SECOND));
    drop(killed);
    until("its port is closed", || {
        std::net::UdpSocket::bind(("127.0.0.1", first.port)).ok()
    });
    second.bid(1);
}
