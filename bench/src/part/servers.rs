//! The server processes of a comparison: a Taranis driver, archive or cluster node, and the offline
//! replay of a node. Each runs until its standard input closes.

use taranis_cluster::{
    cli::echo::Echo,
    node::{NodeBuilder, NodeSettings},
    replay::{RecordedLog, Replay},
    service::ClusteredService,
};

use super::{
    guarantees::require_disk,
    print_line,
    site::{self, Site},
    wait_for_end_of_input,
};
use crate::error::BenchError;

pub(super) fn driver(site: &Site) -> Result<(), BenchError> {
    let settings = site.settings(&site::driver(&site.aeron_dir))?;
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings)?;
    run(builder, &settings)
}

/// Replays the echo service over a node's directories, and prints the numbers of events and of responses.
pub(super) fn replay(cluster_dir: &str, archive_dir: &str) -> Result<(), BenchError> {
    let log = RecordedLog::open(cluster_dir, archive_dir)?;
    let (mut events, mut outputs) = (0_u64, 0);
    Replay::new(&log, Echo)?.run(|step| {
        events += 1;
        outputs += step.outputs.len();
    })?;
    print_line(&format!("DONE events={events} outputs={outputs}"))?;
    wait_for_end_of_input()
}

/// Runs a driver, and an archive that listens on `channel`.
pub(super) fn archive(site: &Site, channel: &str) -> Result<(), BenchError> {
    let settings = site.settings(&site::archive(&site.aeron_dir, &site.disk, channel))?;
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings)?;
    builder.add_archive(&settings)?;
    run(builder, &settings)
}

pub(super) fn node(
    site: &Site,
    membership: site::Membership<'_>,
    service: Box<dyn ClusteredService>,
) -> Result<(), BenchError> {
    let mut settings = site.settings(&site::node(&site.aeron_dir, &site.disk, membership))?;
    run(member(&mut settings, service)?, &settings)
}

/// Creates all components of a cluster member.
pub(super) fn member(
    settings: &mut NodeSettings,
    service: Box<dyn ClusteredService>,
) -> Result<NodeBuilder, BenchError> {
    settings.fill_from_members();
    if settings.archive.storage.file_sync_level > 0 {
        require_disk(&settings.archive.storage.dir, "the member")?;
    }
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(settings)?;
    builder.add_archive(settings)?;
    builder.add_member(settings, Some(service))?;
    Ok(builder)
}

fn run(builder: NodeBuilder, settings: &NodeSettings) -> Result<(), BenchError> {
    let running = builder.run(&settings.process)?;
    print_line(&format!("READY {}", running.backend()))?;
    wait_for_end_of_input()
}
