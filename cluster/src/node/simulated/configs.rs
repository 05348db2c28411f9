//! The settings of the simulated processes. They use small buffers and short timeouts.

use std::path::PathBuf;

use taranis_runtime::{
    config::{Bytes, Nanos},
    sim::Settings,
};
use taranis_transport::driver::encryption::EncryptionMode;

use crate::node::{Member, Members, NodeSettings, ThreadingMode};

/// The media driver's directory on each machine.
pub const AERON_DIR: &str = "/dev/shm/aeron";
/// The directory for each machine's persistent data.
pub const DATA_DIR: &str = "/data";
/// The number of the client's machine. The nodes' machines count from 1.
pub const CLIENT: u8 = 9;
/// The port on which members receive ingress from clients.
pub const INGRESS_PORT: u16 = 20_110;
/// The port on which members receive consensus messages.
pub const CONSENSUS_PORT: u16 = 20_220;
/// The port on which followers receive the log.
pub const LOG_PORT: u16 = 20_330;

const HEARTBEAT_TIMEOUT: Nanos = Nanos(1_000_000_000);
const ELECTION_TIMEOUT: Nanos = Nanos(500_000_000);
const CANVASS_TIMEOUT: Nanos = Nanos(4_000_000_000);
const TERM: Bytes = Bytes(256 << 10);
/// The length of the archives' segments.
pub const SEGMENT: Bytes = Bytes(512 << 10);

/// Returns the simulator's settings: 1% of datagrams are lost. As in a real node, idle threads park
/// until they are woken.
pub fn world(seed: u64) -> Settings {
    let mut settings = Settings::seeded(seed);
    settings.link.loss_ppm = 10_000;
    settings.wakers = true;
    settings.longest_idle_ns = 10_000_000;
    settings
}

/// Returns the IP address of a machine.
pub fn ip(machine: u8) -> [u8; 4] {
    [10, 0, 0, machine]
}

/// Returns the endpoint of a port on a machine.
pub fn endpoint(machine: u8, port: u16) -> String {
    format!("10.0.0.{machine}:{port}")
}

/// Returns the number of a member's machine.
pub fn machine_of(member: usize) -> u8 {
    u8::try_from(member + 1).unwrap_or(u8::MAX)
}

/// Returns a list of `count` members, each on its own machine.
pub fn members(count: usize) -> Members {
    members_at(count, endpoint)
}

/// Like [`members`], with the endpoints that `endpoint` returns for a machine and a port.
pub fn members_at(count: usize, endpoint: fn(u8, u16) -> String) -> Members {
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

/// Returns the settings of a member with the given threading mode.
pub fn node(members: &Members, member: usize, threading_mode: ThreadingMode) -> NodeSettings {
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

/// Returns the settings of a driver in a single-threaded process.
pub fn driver() -> NodeSettings {
    with_small_driver(NodeSettings::default())
}

/// Gives a process one thread, no encryption, and a driver with small buffers.
pub fn with_small_driver(mut settings: NodeSettings) -> NodeSettings {
    settings.process.threading_mode = ThreadingMode::OneCore;
    settings.encryption.mode = Some(EncryptionMode::Off);
    settings.driver.dir = Some(AERON_DIR.into());
    settings.driver.counters_buffer_length = Bytes(1 << 20);
    settings.driver.term_buffer_length = TERM;
    settings.driver.ipc_term_buffer_length = TERM;
    settings
}
