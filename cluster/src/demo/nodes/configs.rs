//! The settings of the demo's nodes and of its client.

use std::path::Path;

use taranis_runtime::config::{Bytes, Nanos};

use super::directories::Directories;
use crate::{
    demo::error::DemoError,
    node::{Member, Members, NodeSettings, ThreadingMode},
    program::ports::{PORTS_NAME, free_ports},
};

/// The number of members in the demo's cluster.
pub(crate) const NODES: usize = 3;
/// The id of the node that replaces a member.
pub(crate) const SPARE: usize = NODES;
/// The number of ports that a member needs: ingress, consensus, log and archive.
const PORTS: usize = 4;

/// The time after which followers consider a silent leader to have failed.
pub(crate) const HEARTBEAT_TIMEOUT: Nanos = Nanos(1_000_000_000);
/// The time limit for one round of voting.
pub(crate) const ELECTION_TIMEOUT: Nanos = Nanos(500_000_000);
/// How long a starting node waits for all other members.
pub(crate) const CANVASS_TIMEOUT: Nanos = Nanos(4_000_000_000);
/// How long the client waits for a new leader, which is enough for several elections.
pub(crate) const NEW_LEADER_TIMEOUT: Nanos = Nanos(30_000_000_000);

const LOG_TERM: &str = "512k";
const TERM: Bytes = Bytes(4 << 20);
/// The archive's segment length. It is small, so that a few seconds of bids fill several segments
/// that can be purged after a snapshot.
const SEGMENT: Bytes = Bytes(512 << 10);
/// The number of snapshots that a node keeps. It keeps its log from the oldest of them on.
pub(crate) const SNAPSHOTS_KEPT: usize = 2;

/// Returns three members that use free ports on the loopback interface, without and with the spare.
pub(crate) fn members() -> Result<(Members, Members), DemoError> {
    let ports = free_ports((NODES + 1) * PORTS).map_err(DemoError::system(PORTS_NAME))?;
    let member = |(id, ports): (i32, &[u16; PORTS])| {
        let [ingress, consensus, log, archive] = ports.map(|port| format!("127.0.0.1:{port}"));
        Member {
            id,
            ingress,
            consensus,
            log,
            catchup: "127.0.0.1:0".to_owned(),
            archive,
            archive_response: None,
            egress_response: None,
        }
    };
    let all: Vec<_> = (0..).zip(ports.as_chunks().0).map(member).collect();
    let list = |members| Members::new(members).expect("ids count up, and endpoints have ports");
    Ok((list(all.iter().take(NODES).cloned().collect()), list(all)))
}

/// Returns the settings of one member.
pub(crate) fn node(directories: &Directories, members: &Members, member: usize) -> NodeSettings {
    let mut settings = driver(&directories.aeron(member));
    settings.process.threading_mode = ThreadingMode::Auto;
    settings.tuning.low_latency = true;
    let archive = &mut settings.archive;
    archive.storage.dir = directories.node(member).join("archive");
    archive.storage.segment_file_length = SEGMENT;
    archive.server.replication_channel = "aeron:udp?endpoint=127.0.0.1:0".to_owned();
    let cluster = &mut settings.cluster.context;
    cluster.dir = directories.node(member).join("cluster");
    cluster.member_id = i32::try_from(member).unwrap_or(i32::MAX);
    cluster.members = Some(members.clone());
    cluster.ingress_channel = "aeron:udp?term-length=1m".to_owned();
    cluster.log_channel = format!("aeron:udp?term-length={LOG_TERM}");
    cluster.replication_channel = "aeron:udp?endpoint=127.0.0.1:0".to_owned();
    cluster.leader_heartbeat_timeout = HEARTBEAT_TIMEOUT;
    cluster.election_timeout = ELECTION_TIMEOUT;
    cluster.startup_canvass_timeout = CANVASS_TIMEOUT;
    cluster.snapshots_kept = SNAPSHOTS_KEPT;
    // The demo kills only processes, never the machine, so the log can be purged at once.
    cluster.purge_delay = Nanos(0);
    settings.fill_from_members();
    settings
}

/// Returns the settings of a small driver, suitable for a few streams on a shared machine.
pub(crate) fn driver(aeron_dir: &Path) -> NodeSettings {
    let mut settings = NodeSettings::default();
    settings.process.threading_mode = ThreadingMode::Shared;
    settings.driver.dir = Some(aeron_dir.to_owned());
    settings.driver.term_buffer_length = TERM;
    settings.driver.ipc_term_buffer_length = TERM;
    settings
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::node::ProcessRole;

    /// The generated settings are valid, and a node reads them back unchanged from TOML.
    #[test]
    fn generated_settings_are_valid_and_round_trip_through_toml() {
        let directories = Directories::make(None).unwrap();
        let (members, _) = members().unwrap();
        assert_eq!(members.iter().count(), NODES);
        for member in 0..NODES {
            let settings = node(&directories, &members, member);
            settings.check(ProcessRole::Node).unwrap();
            fs::create_dir_all(directories.node(member)).unwrap();
            let file = directories.node(member).join("node.toml");
            fs::write(&file, settings.to_toml()).unwrap();
            let read = NodeSettings::load(&[file], |_| None, &[]).unwrap();
            assert_eq!(read, settings);
        }
        let root = directories.node(0).parent().unwrap().to_owned();
        drop(directories);
        assert!(!root.exists());
    }
}
