//! The settings of the simulator's processes: those that it shares with the test kit, and its own.

use std::path::Path;

use taranis_cluster::node::simulated::internals::{sections, take_toml};
use taranis_runtime::config::{Bytes, Nanos};
use taranis_transport::cnc::Lengths;

pub(super) use taranis_cluster::node::simulated::configs::*;
use taranis_cluster::{
    client::ClusterContext,
    node::{
        Members, NodeSettings, encryption::EncryptionSection, settings::production::ProductionNode,
    },
};

/// The directory of a production member's settings, which is on another disk.
pub(super) const CONFIG_DIR: &str = "/etc/taranis";
const NEW_LEADER_TIMEOUT: Nanos = Nanos(30_000_000_000);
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

/// Like [`members`], with the machines' hostnames instead of their addresses.
pub(super) fn named_members(count: usize) -> Members {
    members_at(count, |machine, port| format!("node{}:{port}", machine - 1))
}

/// Returns the settings that `init-config --production` writes for a member. They differ only in the
/// buffers, and in the threads, keys, passwords and size of the disk, which a simulated machine provides in
/// its own way.
pub(super) fn production(members: &Members, member: usize) -> NodeSettings {
    let node = ProductionNode {
        members,
        data_dir: DATA_DIR,
        metrics_port: 9_404,
    };
    let (mut settings, path) = (
        NodeSettings::default(),
        Path::new(CONFIG_DIR).join("node.toml"),
    );
    let faults = take_toml(&mut settings, &path, &node.member_settings(member, "", ""));
    assert!(
        faults.is_empty(),
        "the generated settings are invalid: {faults:?}"
    );
    sections(&mut settings).admin.users = None;
    sections(&mut settings).output.retention_percent = 0;
    *sections(&mut settings).encryption = EncryptionSection::default();
    settings.archive.storage.segment_file_length = SEGMENT;
    settings.cluster.context.ingress_channel = "aeron:udp?term-length=64k".to_owned();
    settings.cluster.context.log_channel = "aeron:udp?term-length=256k".to_owned();
    with_small_driver(settings)
}

/// Returns the client's settings for connecting to the cluster.
pub(super) fn client(members: &Members) -> ClusterContext {
    ClusterContext {
        ingress_channel: "aeron:udp?term-length=64k".to_owned(),
        ingress_endpoints: members.ingress_endpoints(),
        egress_channel: format!("aeron:udp?endpoint={}|term-length=64k", endpoint(CLIENT, 0)),
        message_timeout: NEW_LEADER_TIMEOUT,
        new_leader_timeout: Some(NEW_LEADER_TIMEOUT),
        client_name: "bidder".to_owned(),
        ..ClusterContext::default()
    }
}
