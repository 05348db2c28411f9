//! A Taranis cluster node whose service echoes every message.

use std::{io, path::Path, time::Duration};

use taranis_cluster::{
    node::{Members, NodeBuilder, NodeSettings, ThreadingMode},
    service::{ClientSession, Cluster, ClusteredService, ServiceError},
};
use taranis_runtime::config::{Bytes, Nanos};

use super::print_line;
use crate::error::BenchError;

const TIMEOUT: Duration = Duration::from_secs(5);
const LOG_TERM: Bytes = Bytes(4 << 20);
const SEGMENT: Bytes = Bytes(64 << 20);

/// The cluster configuration that both Taranis and Java nodes receive.
#[derive(Clone, Debug)]
pub(super) struct Membership {
    /// This node's member id.
    pub(super) member: i32,
    /// The member list, in Aeron's format.
    pub(super) members: String,
    /// The archive's file sync level: 0 for no sync, 1 to sync data, 2 to sync data and metadata.
    pub(super) sync_level: u32,
}

struct Echo;

impl ClusteredService for Echo {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        if let Some(client) = session {
            client.offer_within(cluster, TIMEOUT, message)?;
        }
        Ok(())
    }
}

/// Runs a node until standard input closes. Its shared-memory files are in `aeron_dir`, and all
/// other files are in `dir`.
pub(super) fn node(
    aeron_dir: &Path,
    dir: &Path,
    membership: &Membership,
) -> Result<(), BenchError> {
    let settings = settings(aeron_dir, dir, membership)?;
    let mut parts = NodeBuilder::without_signals();
    parts.add_driver(&settings)?;
    parts.add_archive(&settings)?;
    parts.add_member(&settings, Some(Box::new(Echo)))?;
    let running = parts.run(&settings.process)?;
    print_line(&format!("READY {}", running.backend()))?;
    io::copy(&mut io::stdin(), &mut io::sink()).map_err(BenchError::system("standard input"))?;
    Ok(())
}

/// Returns the node's settings. They are Aeron's defaults, except for timeouts that all compared
/// implementations share and short terms that warm up quickly.
fn settings(
    aeron_dir: &Path,
    dir: &Path,
    membership: &Membership,
) -> Result<NodeSettings, BenchError> {
    let members = &membership.members;
    let refused = || BenchError::Settings(format!("{members}: invalid member list"));
    let mut settings = super::settings()?;
    settings.process.threading_mode = ThreadingMode::Auto;
    settings.driver.dir = Some(aeron_dir.to_owned());
    settings.driver.term_buffer_length = LOG_TERM;
    settings.driver.ipc_term_buffer_length = LOG_TERM;
    let archive = &mut settings.archive;
    archive.storage.dir = dir.join("archive");
    archive.storage.segment_file_length = SEGMENT;
    archive.storage.file_sync_level = membership.sync_level;
    archive.storage.catalog_file_sync_level = membership.sync_level;
    archive.server.replication_channel = "aeron:udp?endpoint=127.0.0.1:0".to_owned();
    let cluster = &mut settings.cluster.context;
    cluster.dir = dir.join("cluster");
    cluster.member_id = membership.member;
    cluster.members = Some(members.parse::<Members>().map_err(|_| refused())?);
    cluster.ingress_channel = "aeron:udp?term-length=1m".to_owned();
    cluster.log_channel = "aeron:udp?term-length=4m".to_owned();
    cluster.replication_channel = "aeron:udp?endpoint=127.0.0.1:0".to_owned();
    cluster.leader_heartbeat_timeout = Nanos(1_000_000_000);
    cluster.election_timeout = Nanos(500_000_000);
    cluster.startup_canvass_timeout = Nanos(4_000_000_000);
    settings.fill_from_members();
    Ok(settings)
}
