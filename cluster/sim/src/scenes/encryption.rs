//! Tests of clusters whose drivers encrypt their traffic.

use std::net::SocketAddr;

use crate::machine::Operated as _;
use taranis_cluster::node::simulated::internals::sections;
use taranis_transport::{client::ImageHandlers, driver::encryption::PrivateKey};

use super::*;
use taranis_cluster::consensus::codecs::{
    ingress::SessionConnectRequest,
    query::{Query, push_query},
};

/// The names and groups of the members, the backup, the stage's client and two further clients.
const DRIVERS: [(&str, &str); 7] = [
    ("member-0", "members"),
    ("member-1", "members"),
    ("member-2", "members"),
    ("backup", "members"),
    ("caller", "clients"),
    ("ann", "clients"),
    ("bob", "clients"),
];

fn key_file(driver: usize, version: usize) -> String {
    let (name, group) = DRIVERS[driver];
    format!("taranis-private-key {name} key{driver}{version:x<38}A {group}")
}

/// Writes a driver's key of one version, and a trust file with every driver's keys of `trusted`.
fn write_keys(stage: &mut Stage, driver: usize, host: HostId, own: usize, trusted: &[usize]) {
    let line = |driver, version| {
        let key = PrivateKey::parse(key_file(driver, version).as_bytes());
        key.unwrap().trust_line() + "\n"
    };
    let all = trusted
        .iter()
        .flat_map(|it| (0..DRIVERS.len()).map(|driver| line(driver, *it)));
    for (path, text) in [("/key", key_file(driver, own)), ("/trusted", all.collect())] {
        let simulation = &mut stage.cluster.simulation;
        (simulation.write_file(host, Path::new(path), text.as_bytes())).unwrap();
    }
}

/// Writes the keys of the members, the backup and the stage's client.
fn write_all_keys(stage: &mut Stage, own: usize, trusted: &[usize]) {
    let machines = stage.cluster.machines.iter().chain([&stage.client]);
    let hosts: Vec<_> = machines.map(|machine| machine.host).collect();
    for (driver, host) in hosts.into_iter().enumerate() {
        write_keys(stage, driver, host, own, trusted);
    }
}

fn stage_with_keys(seed: u64) -> Stage {
    let mut stage = Stage::new(seed);
    write_all_keys(&mut stage, 0, &[0]);
    stage
}

fn require(settings: &mut NodeSettings) {
    let section = sections(settings).encryption;
    section.mode = Some(EncryptionMode::Require);
    (section.key, section.trusted) = (Some("/key".into()), Some("/trusted".into()));
}

fn prefer(settings: &mut NodeSettings) {
    require(settings);
    sections(settings).encryption.mode = Some(EncryptionMode::Prefer);
}

/// Counts the plain datagrams from now on.
fn count_plain(stage: &mut Stage) -> Shared {
    stage.count_on_wire(|datagram| (datagram.bytes[4] == 0).into())
}

/// Restarts the members one by one with other settings, while the client waits for answers.
fn roll(stage: &mut Stage, set: fn(&mut NodeSettings)) {
    stage.set = set;
    for member in ALL {
        stage.calls.left.set(30);
        stage.until("some are answered", |stage| stage.calls.left.get() < 28);
        stage.terminate(member);
        stage.start(member);
        stage.until("all are answered", |stage| stage.calls.left.get() == 0);
        stage.settle();
    }
}

#[test]
fn a_cluster_under_load_turns_encryption_on_and_changes_every_key() {
    let (mut stage, _) = stage_with_keys(1).started();
    stage.call(10);
    for set in [prefer, require] {
        roll(&mut stage, set);
        // The client's driver is restarted too, so the client opens a new session.
        stage.client.terminate();
        stage.until("it has ended", |it| !it.client.is_alive(&it.simulation));
        (stage.client.process, stage.set_client) = (None, set);
        stage.call(10);
    }

    let plain = count_plain(&mut stage);
    let before = stage.state(0).term;
    for (own, trusted) in [(0, &[0, 1][..]), (1, &[0, 1]), (1, &[1])] {
        write_all_keys(&mut stage, own, trusted);
        for _ in 0..10 {
            stage.call(1);
            stage.run_for(SECOND_NS / 10);
        }
    }
    stage.settle();
    assert_eq!(stage.count(), 10 + 2 * (3 * 30 + 10) + 30);
    assert_eq!((plain.get(), stage.state(0).term), (0, before));
}

#[test]
fn catch_up_snapshot_install_and_backup_send_nothing_plain() {
    let mut stage = stage_with_keys(2);
    (stage.set, stage.set_client) = (require, require);
    let plain = count_plain(&mut stage);
    let first = stage.start_all();
    stage.purge(&ALL);
    stage.replace_disk(first);
    stage.settle();
    stage.call(5);
    stage.back_up();
    assert_eq!(plain.get(), 0);
    let refused = ALL.map(|it| stage.counter(it, type_id::REFUSED_KEYS));
    assert_eq!(refused, [Some(0); 3]);
}

#[test]
fn ats_on_the_log_channel_applies_to_followers_and_to_catch_up() {
    const PLAIN: &str = "aeron:udp?term-length=64k|ats=false";
    const SEALED: &str = "aeron:udp?term-length=64k|ats=true";
    const MULTICAST: &str = "aeron:udp?term-length=64k|endpoint=224.0.1.1:9|ats=true";
    for (set, channel, dropped) in [
        (require as fn(&mut _), PLAIN, 0),
        (prefer, SEALED, 1),
        (prefer, MULTICAST, 0),
    ] {
        let mut stage = stage_with_keys(4);
        (stage.set, stage.set_client, stage.log_channel) = (set, set, channel);
        let follower = (stage.start_all() + 1) % ALL.len();
        stage.kill(follower);
        stage.call(5);
        stage.rejoin(follower);
        assert_eq!(stage.count(), 5);
        let count = |stage: &Stage| stage.counter(follower, type_id::PLAIN_DATAGRAMS_DROPPED);
        assert_eq!(count(&stage), Some(0), "{channel}");
        let log = SocketAddr::from(([10, 0, 0, machine_of(follower)], LOG_PORT));
        let stranger = SocketAddr::from(([10, 0, 0, CLIENT], 1));
        stage.simulation.inject(0, stranger, log, &[0; 32]);
        stage.run_for(SECOND_NS / 10);
        assert_eq!(count(&stage), Some(dropped), "{channel}");
    }
}

/// Returns the channel to a member's port.
fn at(member: usize, port: u16) -> String {
    format!("aeron:udp?endpoint={}:{port}", address(member))
}

fn connect_request(response_channel: &str, response_stream_id: i32) -> Vec<u8> {
    let request = SessionConnectRequest {
        correlation_id: 1,
        response_stream_id,
        version: 3 << 8,
        response_channel,
        encoded_credentials: &[],
        client_info: "",
    };
    request.to_vec()
}

/// A message for a stream on a channel.
type Letter = (String, i32, Vec<u8>);

/// A client that sends whatever the test gives it, and counts the messages on its egress.
fn raw(aeron: Aeron, egress: String, letters: Receiver<Letter>, received: Shared) -> impl Agent {
    let adding = aeron.async_add_subscription(&egress, 102, ImageHandlers::default());
    let (mut adding, mut egress, mut sending) = (Some(adding.unwrap()), None, None);
    // The publications, and the message that the last one has not taken yet.
    let (mut open, mut unsent) = (Vec::new(), None);
    agent("raw", move |cycle| {
        cycle.wake.at(cycle.now.mono_ns + 1_000_000);
        if let Some(added) = adding.as_mut().and_then(|it| it.poll().unwrap()) {
            (adding, egress) = (None, Some(added));
        }
        let polled = egress.as_mut().map_or(0, |it| it.poll(10, |_| {}));
        received.add(polled as i64);
        let mut work = polled;
        if let Ok((channel, stream_id, message)) = letters.try_recv() {
            let pending = aeron.async_add_publication(&channel, stream_id);
            (sending, work) = (Some((pending.unwrap(), message)), work + 1);
        }
        if let Some(added) = sending.as_mut().and_then(|it| it.0.poll().unwrap()) {
            unsent = sending.take().map(|it| it.1);
            open.push(added);
        }
        let last = open.last();
        let sent = unsent.take_if(|it| last.is_some_and(|last| last.offer(it).is_ok()));
        work + usize::from(sent.is_some())
    })
}

/// Starts a raw client on a machine of its own. Returns its letter box, its egress channel and the
/// number of messages that it has received.
fn start_raw(stage: &mut Stage, driver: usize) -> (Sender<Letter>, String, Shared) {
    let number = 20 + driver as u8;
    let mut machine = Machine::new(&mut stage.cluster.simulation, DRIVERS[driver].0, number);
    write_keys(stage, driver, machine.host, 0, &[0]);
    let mut settings = configs::driver();
    require(&mut settings);
    let egress = format!("aeron:udp?endpoint=10.0.0.{number}:9000");
    let ((sender, letters), received) = (channel(), Shared::default());
    let make = |aeron| raw(aeron, egress.clone(), letters, received.clone());
    let started = machine.start_client(&mut stage.simulation, &settings, "bidder", make);
    started.unwrap();
    (sender, egress, received)
}

#[test]
fn a_client_reaches_neither_the_members_channels_nor_the_session_of_another() {
    let mut stage = stage_with_keys(3);
    stage.set = require;
    stage.service = |counting| Box::new(Register(counting));
    let plain = count_plain(&mut stage);
    let first = stage.start_all();
    let context = stage.settings(first).cluster.context;
    let ingress = |member, message| (at(member, INGRESS_PORT), context.ingress_stream_id, message);
    let ((ann, egress, received), (bob, ..)) = (start_raw(&mut stage, 5), start_raw(&mut stage, 6));

    // Like Aeron's clients, this one has no resume token. It also asks for plain responses.
    let request = connect_request(&format!("{egress}|ats=false"), 102);
    ann.send(ingress(first, request)).unwrap();
    stage.until("the session is open", |_| received.get() == 1);
    let (channel, stream_id) = (at(first, CONSENSUS_PORT), context.consensus_stream_id);
    bob.send((channel, stream_id, vec![0; 8])).unwrap();
    stage.until("the key is refused", |it| {
        it.counter(first, type_id::REFUSED_KEYS) > Some(0)
    });

    stage.settle();
    stage.restart(first);
    let leader = stage.settle();
    stage.until("the client knows the new leader", |_| received.get() > 1);
    stage.run_for(SECOND_NS / 10);
    let received_before = received.get();
    let counters = stage.counters(leader);
    let session = counters
        .iter()
        .find(|it| it.type_id() == type_id::CLUSTER_SESSION);
    let key = session.unwrap().key();
    let cluster_session_id = i64::from_le_bytes(key[4..12].try_into().unwrap());
    let header = SessionMessageHeader {
        leadership_term_id: stage.state(leader).term,
        cluster_session_id,
        timestamp: 0,
    };
    for (client, count) in [(&bob, 0), (&ann, 1)] {
        let message = [header.to_vec(), vec![0; 8]].concat();
        client.send(ingress(leader, message)).unwrap();
        stage.run_for(SECOND_NS / 5);
        assert_eq!(stage.count(), count);
    }
    assert_eq!((received.get(), plain.get()), (received_before + 1, 0));

    let mut entries = Vec::new();
    push_query(&mut entries, b"count");
    let query = Query {
        cluster_session_id,
        first_id: 1,
        log_position: 0,
        service_id: 0,
        is_linearizable: true,
        is_plain: false,
        entries: &entries,
    };
    let follower = (leader + 1) % ALL.len();
    for (client, answers) in [(&bob, 0), (&ann, 1)] {
        client.send(ingress(follower, query.to_vec())).unwrap();
        stage.run_for(SECOND_NS / 2);
        assert_eq!(received.get(), received_before + 1 + answers);
    }
}

#[test]
fn a_client_does_not_choose_where_the_leader_writes_or_what_it_binds() {
    let mut stage = stage_with_keys(5);
    // Under `prefer`, no check of keys keeps the leader from writing to a member.
    stage.set = |settings| {
        prefer(settings);
        settings.cluster.context.ingress_channel += "|ats=true";
    };
    let leader = stage.start_all();
    let context = stage.settings(leader).cluster.context;
    let (ann, egress, received) = start_raw(&mut stage, 5);
    let follower = (leader + 1) % ALL.len();
    let binding = format!("{egress}|control=10.0.0.1:7|tags=5,6|linger=99s");
    let channels = [
        (at(follower, CONSENSUS_PORT), context.consensus_stream_id),
        (at(follower, LOG_PORT), context.log_stream_id),
        (at(follower, 8_010), 10),
        ("aeron:ipc?term-length=64k".to_owned(), 10),
        (binding, 102),
    ];
    for (channel, response_stream_id) in channels {
        let request = connect_request(&format!("{channel}|alias=ann"), response_stream_id);
        let ingress = at(leader, INGRESS_PORT);
        ann.send((ingress, context.ingress_stream_id, request))
            .unwrap();
        stage.run_for(SECOND_NS / 10);
    }
    let counters = stage.counters(leader);
    let limits = counters
        .iter()
        .filter(|it| it.type_id() == type_id::PUBLISHER_LIMIT);
    let labels = limits.map(|it| it.label());
    let labels: Vec<_> = labels.filter(|it| it.contains("alias=ann")).collect();
    let expected = format!("{egress}|alias=ann|peers=ann|ats=true");
    assert_eq!(labels.len(), 1, "{labels:#?}");
    assert!(labels[0].ends_with(&expected), "{labels:#?}");
    assert_eq!(received.get(), 1);
}
