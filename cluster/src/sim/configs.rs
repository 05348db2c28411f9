//! The settings of the simulated processes. They resemble the demo's, but use small buffers.

use std::path::PathBuf;

use taranis_runtime::{
    config::{Bytes, Nanos},
    sim::Settings,
};
use taranis_transport::cnc::Lengths;

use crate::{
    client::ClusterContext,
    node::{Member, Members, NodeSettings, ThreadingMode},
};

/// Where a machine has its driver's directory.
pub(super) const AERON_DIR: &str = "/dev/shm/aeron";
/// Where a machine has what survives its driver.
pub(super) const DATA_DIR: &str = "/data";
/// Number of the client's machine; members are 1, 2 and 3.
pub(super) const CLIENT: u8 = 9;
/// Where members take what clients send.
pub(super) const INGRESS_PORT: u16 = 20_110;
/// Where they hear each other.
pub(super) const CONSENSUS_PORT: u16 = 20_220;
/// Where followers take the log.
pub(super) const LOG_PORT: u16 = 20_330;

const HEARTBEAT_TIMEOUT: Nanos = Nanos(1_000_000_000);
const ELECTION_TIMEOUT: Nanos = Nanos(500_000_000);
const CANVASS_TIMEOUT: Nanos = Nanos(4_000_000_000);
const NEW_LEADER_TIMEOUT: Nanos = Nanos(30_000_000_000);
const TERM: Bytes = Bytes(256 << 10);
const SEGMENT: Bytes = Bytes(512 << 10);

/// The world: one datagram of a hundred is lost, and threads wait as those of a node do.
pub(super) fn world(seed: u64) -> Settings {
    let mut settings = Settings::seeded(seed);
    settings.link.loss_ppm = 10_000;
    settings.bells = true;
    settings.longest_idle_ns = 10_000_000;
    settings
}

/// The layout of every driver's CnC file, which says so itself only after it was created.
pub(super) fn cnc_lengths() -> Lengths {
    let values = driver().driver.counters_buffer_length.0;
    Lengths {
        counters_values: usize::try_from(values).unwrap_or(usize::MAX),
        ..Lengths::default()
    }
}

/// The address of a machine.
pub(super) fn ip(machine: u8) -> [u8; 4] {
    [10, 0, 0, machine]
}

fn endpoint(machine: u8, port: u16) -> String {
    format!("10.0.0.{machine}:{port}")
}

/// The machine of a member.
pub(super) fn machine_of(member: usize) -> u8 {
    u8::try_from(member + 1).unwrap_or(u8::MAX)
}

/// So many members, each on a machine of its own.
pub(super) fn members(count: usize) -> Members {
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

/// The settings of a member, whose agents share threads as that mode says.
pub(super) fn node(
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
    settings.fill_from_members();
    settings
}

/// Those of a driver, in a process with one thread.
pub(super) fn driver() -> NodeSettings {
    let mut settings = NodeSettings::default();
    settings.process.threading_mode = ThreadingMode::OneCore;
    settings.driver.dir = Some(AERON_DIR.into());
    settings.driver.counters_buffer_length = Bytes(1 << 20);
    settings.driver.term_buffer_length = TERM;
    settings.driver.ipc_term_buffer_length = TERM;
    settings
}

/// The client's way to the cluster.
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
