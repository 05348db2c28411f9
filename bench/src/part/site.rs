//! The directories and settings of the Taranis components in a comparison.
//!
//! Settings are lists of `section.key=value`, so that this build and an older `taranis` binary get
//! exactly the same ones.

use std::path::{Path, PathBuf};

use taranis_cluster::node::{Flag, NodeSettings};
use taranis_runtime::config::system_environment;

use super::guarantees::Guarantees;
use crate::error::BenchError;

/// Where a child process keeps its files, and which settings the user has added.
#[derive(Clone, Debug)]
pub(super) struct Site {
    /// The driver's directory, in shared memory. Further drivers use it with an extension.
    pub(super) aeron_dir: PathBuf,
    /// The path for durable files.
    pub(super) disk: PathBuf,
    /// The settings of `--set`.
    pub(super) overrides: Vec<String>,
}

impl Site {
    /// Returns the site of one of several components in this process.
    pub(super) fn named(&self, name: &str) -> Self {
        Self {
            aeron_dir: self.aeron_dir.with_extension(name),
            disk: self.disk.with_extension(name),
            overrides: self.overrides.clone(),
        }
    }

    /// Applies `TARANIS_*` variables, then `own`, and then the user's settings. `AERON_*` variables
    /// are ignored, because they would affect only some of the compared systems.
    pub(super) fn settings(&self, own: &[String]) -> Result<NodeSettings, BenchError> {
        let lookup = |name: &str| system_environment(name).filter(|_| name.starts_with("TARANIS_"));
        let flags = parse_flags(own.iter().chain(&self.overrides))?;
        Ok(NodeSettings::load(&[], lookup, &flags)?)
    }
}

/// Parses settings of the form `section.key=value`.
pub(crate) fn parse_flags<'a>(
    settings: impl IntoIterator<Item = &'a String>,
) -> Result<Vec<Flag>, BenchError> {
    let flags = settings.into_iter().map(|text| Flag::parse(text));
    let flags: Result<_, _> = flags.collect();
    flags.map_err(|error| BenchError::Settings(error.to_string()))
}

/// Returns the settings of a driver with one thread, and with Aeron's receive buffer and so its window.
pub(crate) fn driver(aeron_dir: &Path) -> Vec<String> {
    vec![
        format!("driver.dir={}", aeron_dir.display()),
        "process.threading_mode=SHARED".to_owned(),
        "driver.socket_so_rcvbuf=128k".to_owned(),
    ]
}

/// Returns the settings of an archive that listens on `channel`, and of its driver. Like Java's, it syncs
/// and has checksums.
pub(crate) fn archive(aeron_dir: &Path, dir: &Path, channel: &str) -> Vec<String> {
    let mut settings = driver(aeron_dir);
    settings.extend(Guarantees::Synced.to_vec());
    settings.extend([
        "archive.max_concurrent_recordings=100".to_owned(),
        format!("archive.dir={}", dir.display()),
        format!("archive.control_channel={channel}"),
        "archive.replication_channel=aeron:udp?endpoint=127.0.0.1:0".to_owned(),
    ]);
    settings
}

/// The cluster configuration that both Taranis and Java nodes receive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Membership<'a> {
    /// This node's member id.
    pub(crate) member: usize,
    /// The member list, in Aeron's format.
    pub(crate) members: &'a str,
    pub(crate) guarantees: Guarantees,
}

/// Returns the settings of a node. They are Aeron's defaults, except for the guarantees, timeouts that
/// all compared implementations share, and short terms that warm up quickly.
pub(crate) fn node(aeron_dir: &Path, dir: &Path, membership: Membership<'_>) -> Vec<String> {
    let common = [
        "process.threading_mode=AUTO",
        "driver.term_buffer_length=4m",
        "driver.ipc_term_buffer_length=4m",
        "archive.segment_file_length=64m",
        "archive.replication_channel=aeron:udp?endpoint=127.0.0.1:0",
        "cluster.ingress_channel=aeron:udp?term-length=1m",
        "cluster.log_channel=aeron:udp?term-length=4m",
        "cluster.replication_channel=aeron:udp?endpoint=127.0.0.1:0",
        "cluster.leader_heartbeat_timeout=1s",
        "cluster.election_timeout=500ms",
        "cluster.startup_canvass_timeout=4s",
    ];
    let own = [
        format!("driver.dir={}", aeron_dir.display()),
        format!("archive.dir={}", dir.join("archive").display()),
        format!("cluster.dir={}", dir.join("cluster").display()),
        format!("cluster.member_id={}", membership.member),
        format!("cluster.members={}", membership.members),
    ];
    let guarantees = membership.guarantees.to_vec();
    [&common.map(str::to_owned)[..], &own, &guarantees].concat()
}
