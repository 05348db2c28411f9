//! The wait of a node for a running driver to forget the node that used it before.
//!
//! The driver keeps a stopped consensus module's stream to its services for a few seconds. A new
//! service would read the old module's last message there, which tells it to stop. After a kill,
//! the driver also keeps the module's counters, which make a new module refuse to start.

use std::{thread, time::Duration};

use taranis_cluster::{
    NOTICE,
    node::{ModuleChoice, NodeSettings},
};
use taranis_runtime::{clock::Now, mem::RegionMapper};
use taranis_transport::{
    counters::type_id,
    tools::{sample::Life, stat::Stat},
};

/// How long the driver may take to free the streams of a client that it has timed out.
const CLEAN_UP_NS: i64 = 10_000_000_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until the driver has no stream from a consensus module to its services. It gives up on a
/// module that stays alive, which the new module then reports.
pub(crate) fn await_end(settings: &NodeSettings) {
    if settings.cluster.parts.module == ModuleChoice::None {
        return;
    }
    // A driver that has not started yet has no earlier node.
    let Ok(stat) = Stat::open(&RegionMapper::of_files_to_read(), &settings.aeron_dir()) else {
        return;
    };
    let has_predecessor = || {
        let sample = stat.sample(Now::read());
        let limits = sample.of_type(type_id::PUBLISHER_LIMIT);
        let mut streams = limits.filter_map(|limit| limit.stream());
        sample.life == Life::Alive
            && streams.any(|stream| {
                stream.stream_id == settings.cluster.context.service_stream_id
                    && stream.channel.starts_with(b"aeron:ipc")
            })
    };
    if !has_predecessor() {
        return;
    }
    tracing::info!(target: NOTICE, "waiting for the driver to drop the streams of an earlier node");
    let timeout_ns = settings.driver.client_liveness_timeout.0;
    let deadline_ns = (Now::read().mono_ns + CLEAN_UP_NS).saturating_add(timeout_ns);
    while has_predecessor() && Now::read().mono_ns < deadline_ns {
        thread::park_timeout(POLL_INTERVAL);
    }
}
