//! The HTTP endpoints for monitoring: `/metrics`, `/livez` and `/readyz`.
//!
//! The server has its own thread in every thread layout. It shares only the counters' memory with
//! the node, and reads it as any external tool does.

pub mod agents;
mod archive;
mod cluster;
mod http;
mod probes;
pub(super) mod slow_notice;

use std::{
    num::NonZeroU16,
    path::{Path, PathBuf},
};

use taranis_runtime::{
    agent::Fault,
    clock::Now,
    cycle::Rng,
    halt::Halt,
    idle::IdleStrategy,
    invoker::Invoker,
    io::{BackendChoice, Backends},
    mem::{RegionMapper, space},
    pin::Core,
    runner::{Runners, ThreadPlan},
};
use taranis_transport::tools::{
    prometheus::{Labels, Metrics, Value},
    sample::Sample,
    stat::Stat,
};

use self::{
    agents::AgentTable,
    http::{NOT_FOUND, OK, Response, Server, UNAVAILABLE},
};
use super::{
    error::NodeError,
    secret_ids::hide_session_ids,
    settings::{NodeSettings, process::Process},
};

/// The interval between polls of the sockets.
const PAUSE_NS: u64 = 20_000_000;

/// A component that a process runs on its driver, with the directory of its files.
#[derive(Clone, Debug)]
pub(crate) struct Component {
    /// The name that `Condition::part` has for this component.
    part: &'static str,
    /// The section of the settings that names the directory.
    section: &'static str,
    directory: PathBuf,
}

impl Component {
    pub(super) fn archive(settings: &NodeSettings) -> Self {
        Self {
            part: "archive",
            section: "archive",
            directory: settings.archive.storage.dir.clone(),
        }
    }

    pub(super) fn member(settings: &NodeSettings) -> Self {
        Self {
            part: "member",
            section: "cluster",
            directory: settings.cluster.context.dir.clone(),
        }
    }

    pub(super) fn backup(settings: &NodeSettings) -> Self {
        Self {
            part: "backup",
            ..Self::member(settings)
        }
    }
}

pub(super) fn is_endpoint(text: &str) -> bool {
    let parts = text.rsplit_once(':');
    parts.is_some_and(|(host, port)| {
        !host.is_empty() && !host.contains('/') && port.parse::<NonZeroU16>().is_ok()
    })
}

/// Starts the server if `metrics_endpoint` is set. The server runs until the result is dropped. The
/// process is not ready before all `components` have started.
pub(super) fn serve(
    process: &Process,
    aeron_dir: &Path,
    components: &[Component],
    agents: &AgentTable,
    reserved: &[Core],
) -> Result<Option<Runners>, NodeError> {
    let Some(endpoint) = &process.metrics_endpoint else {
        return Ok(None);
    };
    let setting = format!("process.metrics_endpoint=`{endpoint}`");
    let refused = |cause| NodeError::system(&setting, cause);
    let names = RegionMapper::of_files_to_read();
    let endpoints = Endpoints {
        // Map the counters only once, because unmapping interrupts every core of the process.
        stat: Stat::open(&names, aeron_dir)?,
        aeron_dir: aeron_dir.to_owned(),
        components: components.to_vec(),
        agents: agents.clone(),
    };
    let handler = Box::new(move |path: &str, now| endpoints.get(path, now));
    let server = Server::bind(endpoint, handler).map_err(refused)?;
    let halt = Halt::new();
    let backend = Backends::choose(BackendChoice::Plain)?.maker(names, None)?;
    let on_fault = Box::new(|name: &str, fault: &Fault| tracing::warn!("{name}: {fault}"));
    let invoker = Invoker::new(
        vec![Box::new(server)],
        backend,
        Rng::new(),
        halt.clone(),
        on_fault,
    );
    let plan = ThreadPlan {
        name: Server::NAME.to_owned(),
        core: usize::try_from(process.helper_core).ok().map(Core),
        idle: IdleStrategy::Sleeping { park_ns: PAUSE_NS },
    };
    // Start the thread through `Runners`, because a plain thread would inherit the CPU affinity of
    // a pinned caller.
    let mut runners = Runners::new(halt);
    runners.reserve_cores(reserved);
    runners.start(plan, invoker).map_err(refused)?;
    Ok(Some(runners))
}

/// Returns the metrics that follow from a driver's counters alone.
pub fn metrics_of(mut sample: Sample) -> Metrics {
    let mut metrics = Metrics::default();
    hide_session_ids(&mut sample);
    for (name, help, count) in [
        (
            "taranis_driver_counters",
            "The counters in use.",
            sample.counters.len(),
        ),
        (
            "taranis_driver_counters_max",
            "The counters that fit into driver.counters_buffer_length.",
            sample.counters_max,
        ),
    ] {
        metrics.add(name, help, Vec::new(), Value::Gauge(count as i64));
    }
    archive::add(&mut metrics, &sample);
    cluster::add(&mut metrics, &sample);
    sample.counters.retain(|it| !cluster::is_statistic(it));
    metrics.add_counters(&sample);
    metrics
}

struct Endpoints {
    stat: Stat,
    aeron_dir: PathBuf,
    components: Vec<Component>,
    agents: AgentTable,
}

impl Endpoints {
    fn get(&self, path: &str, now: Now) -> Response {
        let sample = || self.stat.sample(now);
        match path {
            "/metrics" => (OK, self.metrics(sample())),
            "/livez" => verdict("live", probes::why_not_live(&sample()).as_slice()),
            "/readyz" => verdict("ready", &probes::why_not_ready(&sample(), &self.components)),
            _ => (
                NOT_FOUND,
                "expected /metrics, /livez or /readyz\n".to_owned(),
            ),
        }
    }

    fn metrics(&self, sample: Sample) -> String {
        let is_ready = probes::why_not_ready(&sample, &self.components).is_empty();
        let mut metrics = metrics_of(sample);
        let (help, ready) = ("Whether /readyz succeeds.", Value::Gauge(is_ready.into()));
        metrics.add("taranis_ready", help, Labels::new(), ready);
        self.agents.add_to(&mut metrics);
        add_disk(&mut metrics, "driver", &self.aeron_dir);
        for component in &self.components {
            add_disk(&mut metrics, component.section, &component.directory);
        }
        metrics.into_text()
    }
}

fn verdict(quality: &str, reasons: &[String]) -> Response {
    if reasons.is_empty() {
        return (OK, format!("{quality}\n"));
    }
    (
        UNAVAILABLE,
        format!("not {quality}\n{}\n", reasons.join("\n")),
    )
}

/// Adds the size and the free space of a directory's file system. The directory is not listed,
/// because that would take its lock and could delay the creation of a segment file.
fn add_disk(metrics: &mut Metrics, section: &str, path: &Path) {
    let sizes = [
        (
            "taranis_disk_size_bytes",
            "The size of the directory's file system.",
            space::total_bytes(path),
        ),
        (
            "taranis_disk_free_bytes",
            "The space that is available on the directory's file system.",
            space::free_bytes(path),
        ),
    ];
    for (name, help, bytes) in sizes {
        // A file system without a size reports `u64::MAX`, and has no such metrics.
        if let Some(bytes) = bytes.ok().and_then(|it| i64::try_from(it).ok()) {
            let labels = vec![
                ("directory", section.to_owned()),
                ("path", path.display().to_string()),
            ];
            metrics.add(name, help, labels, Value::Gauge(bytes));
        }
    }
}
