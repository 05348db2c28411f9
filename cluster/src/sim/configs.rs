//! The settings of the simulated processes. They resemble the demo's, but use small buffers.

use std::path::{Path, PathBuf};

use taranis_runtime::{
    config::{Bytes, Nanos},
    sim::Settings,
};
use taranis_transport::{cnc::Lengths, driver::encryption::EncryptionMode};

use crate::{
    client::ClusterContext,
    node::{
        Member, Members, NodeSettings, ThreadingMode, encryption::EncryptionSection,
        settings::production::ProductionNode,
    },
};

/// The media driver's directory on each machine.
pub(super) const AERON_DIR: &str = "/dev/shm/aeron";
/// The directory for each machine's persistent data.
pub(super) const DATA_DIR: &str = "/data";
/// The directory of a production member's settings, which is on another disk.
pub(super) const CONFIG_DIR: &str = "/etc/taranis";
/// The number of the client's machine. The nodes' machines count from 1.
pub(crate) const CLIENT: u8 = 9;
/// The port on which members receive ingress from clients.
pub(super) const INGRESS_PORT: u16 = 20_110;
/// The port on which members receive consensus messages.
pub(super) const CONSENSUS_PORT: u16 = 20_220;
/// The port on which followers receive the log.
pub(super) const LOG_PORT: u16 = 20_330;

const HEARTBEAT_TIMEOUT: Nanos = Nanos(1_000_000_000);
const ELECTION_TIMEOUT: Nanos = Nanos(500_000_000);
const CANVASS_TIMEOUT: Nanos = Nanos(4_000_000_000);
const NEW_LEADER_TIMEOUT: Nanos = Nanos(30_000_000_000);
const TERM: Bytes = Bytes(256 << 10);
const SEGMENT: Bytes = Bytes(512 << 10);

/// Returns the simulator's settings: 1% of datagrams are lost. As in a real node, idle threads park
/// until they are woken.
pub(crate) fn world(seed: u64) -> Settings {
    let mut settings = Settings::seeded(seed);
    settings.link.loss_ppm = 10_000;
    settings.wakers = true;
    settings.longest_idle_ns = 10_000_000;
    settings
}

/// The longest UDP payload on a network with an MTU of 1,280 bytes, and the drivers' MTU for it.
pub(super) const SMALL_DATAGRAM: usize = 1_252;
pub(super) const SMALL_MTU: Bytes = Bytes(1_184);

/// Returns the layout of every driver's CnC file, for use before the file exists.
pub(super) fn cnc_lengths() -> Lengths {
    let values = driver().driver.counters_buffer_length.0;
    Lengths {
        counters_values: usize::try_from(values).unwrap_or(usize::MAX),
        ..Lengths::default()
    }
}

/// Returns the IP address of a machine.
pub(super) fn ip(machine: u8) -> [u8; 4] {
    [10, 0, 0, machine]
}

fn endpoint(machine: u8, port: u16) -> String {
    format!("10.0.0.{machine}:{port}")
}

/// Returns the number of a member's machine.
pub(crate) fn machine_of(member: usize) -> u8 {
    u8::try_from(member + 1).unwrap_or(u8::MAX)
}

/// Returns a list of `count` members, each on its own machine.
pub(crate) fn members(count: usize) -> Members {
    members_at(count, endpoint)
}

/// Like [`members`], with the machines' hostnames instead of their addresses.
pub(super) fn named_members(count: usize) -> Members {
    members_at(count, |machine, port| format!("node{}:{port}", machine - 1))
}

fn members_at(count: usize, endpoint: fn(u8, u16) -> String) -> Members {
    let members = (0..count).map(|member| {
        let machine = machine_of(member);
        Member {
            id: i32::from(machine) - 1,
            ingress: endpoint(machine, INGRESS_PORT),
            consensus: endpoint(machine, CONSENSUS_PORT),
            log: endpoint(machine, LOG_PORT),
            catchup: endpoint(machine, 0),
            archive: endpoint(machine, 8_010),
            archive_response: None,
            egress_response: None,
        }
    });
    Members::new(members.collect()).expect("ids count up, and the endpoints have ports")
}

/// Returns the settings of a member that neither syncs nor has frame checksums, so that a power failure
/// leaves the most for recovery to do. Plans and scenes turn them on.
pub(crate) fn node(
    members: &Members,
    member: usize,
    threading_mode: ThreadingMode,
) -> NodeSettings {
    let mut settings = node_with_default_storage(members, member, threading_mode);
    let storage = &mut settings.archive.storage;
    (storage.file_sync_level, storage.record_checksum) = (0, None);
    settings
}

/// Returns the settings of a member with the given threading mode.
pub(crate) fn node_with_default_storage(
    members: &Members,
    member: usize,
    threading_mode: ThreadingMode,
) -> NodeSettings {
    let mut settings = driver();
    settings.process.threading_mode = threading_mode;
    let (machine, data) = (machine_of(member), PathBuf::from(DATA_DIR));
    let replication = format!("aeron:udp?endpoint={}", endpoint(machine, 0));
    let archive = &mut settings.archive;
    archive.storage.dir = data.join("archive");
    archive.storage.segment_file_length = SEGMENT;
    archive.server.replication_channel = replication.clone();
    let cluster = &mut settings.cluster.context;
    cluster.dir = data.join("cluster");
    cluster.member_id = i32::from(machine) - 1;
    cluster.members = Some(members.clone());
    cluster.ingress_channel = "aeron:udp?term-length=64k".to_owned();
    cluster.log_channel = "aeron:udp?term-length=256k".to_owned();
    cluster.replication_channel = replication;
    cluster.leader_heartbeat_timeout = HEARTBEAT_TIMEOUT;
    cluster.election_timeout = ELECTION_TIMEOUT;
    cluster.startup_canvass_timeout = CANVASS_TIMEOUT;
    settings
}

/// Returns the settings that `init-config --production` writes for a member. They differ only in the
/// buffers, and in the threads, keys, passwords and size of the disk, which a simulated machine provides in
/// its own way.
pub(crate) fn production(members: &Members, member: usize) -> NodeSettings {
    let node = ProductionNode {
        members,
        data_dir: DATA_DIR,
        metrics_port: 9_404,
    };
    let (mut settings, path) = (
        NodeSettings::default(),
        Path::new(CONFIG_DIR).join("node.toml"),
    );
    let faults = settings.take_toml(&path, "node.toml", &node.member_settings(member, "", ""));
    assert!(
        faults.is_empty(),
        "the generated settings are invalid: {faults:?}"
    );
    settings.admin.users = None;
    settings.output.retention_percent = 0;
    settings.encryption = EncryptionSection::default();
    settings.archive.storage.segment_file_length = SEGMENT;
    settings.cluster.context.ingress_channel = "aeron:udp?term-length=64k".to_owned();
    settings.cluster.context.log_channel = "aeron:udp?term-length=256k".to_owned();
    with_small_driver(settings)
}

/// Returns the settings of a driver in a single-threaded process.
pub(crate) fn driver() -> NodeSettings {
    with_small_driver(NodeSettings::default())
}

fn with_small_driver(mut settings: NodeSettings) -> NodeSettings {
    settings.process.threading_mode = ThreadingMode::OneCore;
    settings.encryption.mode = Some(EncryptionMode::Off);
    settings.driver.dir = Some(AERON_DIR.into());
    settings.driver.counters_buffer_length = Bytes(1 << 20);
    settings.driver.term_buffer_length = TERM;
    settings.driver.ipc_term_buffer_length = TERM;
    settings
}

/// Returns the client's settings for connecting to the cluster.
pub(super) fn client(members: &Members) -> ClusterContext {
    let endpoints: Vec<_> = members
        .iter()
        .map(|member| format!("{}={}", member.id, member.ingress))
        .collect();
    ClusterContext {
        ingress_channel: "aeron:udp?term-length=64k".to_owned(),
        ingress_endpoints: endpoints.join(","),
        egress_channel: format!("aeron:udp?endpoint={}|term-length=64k", endpoint(CLIENT, 0)),
        message_timeout: NEW_LEADER_TIMEOUT,
        new_leader_timeout: Some(NEW_LEADER_TIMEOUT),
        client_name: "bidder".to_owned(),
        ..ClusterContext::default()
    }
}
