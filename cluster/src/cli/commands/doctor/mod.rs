//! The `taranis doctor` command, which checks a host for low-latency use.

mod activity;
mod cpu;
mod disturbances;
mod network;
mod numa;
mod other_threads;
mod storage;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, fmt::Write as _, process::ExitCode, thread, time::Duration};

use crate::{
    admin::output::Table,
    cli::commands::{CLI, installed, json},
    node::{
        NodeError, NodeSettings,
        checks::{
            check_machine,
            finding::{Finding, Status},
            host::Host,
            limits::cores_of_node,
            own_node::OwnNode,
            role_of,
        },
    },
    program::settings::SettingsFlags,
};
use clap::Args;
use taranis_runtime::pin;
use taranis_transport::{
    tools::printable,
    uri::{ChannelUri, quantity::parse_size},
};

use activity::Activity;

/// How long the command watches the pinned cores and their siblings.
const WATCH_TIME: Duration = Duration::from_millis(250);

/// Check this host for a node, and say what to change.
///
/// It runs the checks of a starting node: settings, names, addresses, ports, the MTU, directories, shared
/// memory, disk space, and the limits of the node's cgroup. For low latency, it also checks isolated cores
/// and what disturbs them (other pinned threads, SMT siblings, the timer tick, interrupts, a distant network
/// card), the CPU governor, the clock source, socket buffer limits, io_uring, mount options and the fsync
/// time. Without settings, it takes those of the installed node, if there is one. It changes nothing, and
/// exits with status 1 if a check fails.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis doctor --config node.toml")]
pub(crate) struct Doctor {
    #[command(flatten)]
    settings: SettingsFlags,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
    /// Exit with status 1 after a warning too.
    #[arg(long)]
    strict: bool,
}

impl Doctor {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let Some(settings) = installed::readable_or(&self.settings).load_unchecked()? else {
            return Ok(ExitCode::SUCCESS);
        };
        let report = Report::of(&settings);
        CLI.print(&if self.json {
            json::table(&report.to_table())
        } else {
            report.to_text()
        })?;
        let fails = report.count(Status::Fail) > 0 || self.strict && report.count(Status::Warn) > 0;
        Ok(ExitCode::from(u8::from(fails)))
    }
}

/// The findings of all checks, with the checks' names.
pub(crate) struct Report(Vec<(&'static str, Finding)>);

impl Report {
    /// Runs all checks on this host.
    pub(crate) fn of(settings: &NodeSettings) -> Self {
        let host = Host::new("/");
        let node = OwnNode::of(&settings.aeron_dir());
        let cores = cores_of_node(&host, node).unwrap_or_else(|| pin::allowed_cores().to_vec());
        let threads = cpu::Threads::of(settings, &cores);
        let interfaces = || numa::interfaces_of(settings);
        let pause = || thread::park_timeout(WATCH_TIME);
        let mut findings = check_machine(settings, role_of(settings), node);
        findings.extend(of_cores(&host, &threads, node, interfaces, pause));
        findings.extend([
            ("clock-source", cpu::clock_source(&host)),
            ("socket-buffers", network::socket_buffers(&host, settings)),
            ("io-uring", network::io_uring(settings)),
            (
                "locked-memory",
                storage::locked_memory(storage::lockable(&host, node), settings),
            ),
            (
                "mount-options",
                storage::mount_options(&host, &settings.archive.storage.dir),
            ),
            ("fsync", storage::fsync(&host, settings)),
        ]);
        Self(findings)
    }

    fn count(&self, status: Status) -> usize {
        self.0.iter().filter(|(_, it)| it.status == status).count()
    }

    pub(crate) fn to_text(&self) -> String {
        let mut text = String::new();
        for (check, it) in &self.0 {
            // Writing to a `String` cannot fail.
            let _ = writeln!(text, "{:<8} {check:<15} {}", it.status.name(), it.found);
            if let Some(advice) = &it.advice {
                let _ = writeln!(text, "{:8} -> {advice}", "");
            }
        }
        let counts = [Status::Ok, Status::Unknown, Status::Warn, Status::Fail]
            .map(|status| format!("{} {}", self.count(status), status.name()));
        printable::lines(&format!("{text}\n{}\n", counts.join(", ")))
    }

    fn to_table(&self) -> Table {
        Table::of(&self.0)
            .column("check", |(check, _)| *check)
            .column("status", |(_, it)| it.status.name())
            .column("found", |(_, it)| it.found.as_str())
            .column("advice", |(_, it)| it.advice.as_deref())
            .build()
    }
}

/// Runs the checks of the cores. If a thread is pinned, it watches the host during `pause`, and asks
/// for the network `interfaces` that the node uses.
fn of_cores(
    host: &Host,
    threads: &cpu::Threads,
    own: OwnNode,
    interfaces: impl FnOnce() -> BTreeSet<String>,
    pause: impl FnOnce(),
) -> Vec<(&'static str, Finding)> {
    let [others, siblings, tick, interrupts, numa] = if threads.cores().is_empty() {
        [(); 5].map(|()| Finding::ok("not checked, because no thread is pinned"))
    } else {
        let activity = Activity::during(host, pause);
        [
            other_threads::check(host, threads, own),
            disturbances::siblings(host, threads, &activity),
            disturbances::timer_tick(host, threads),
            disturbances::interrupts(host, threads, &activity),
            numa::check(host, threads, &interfaces()),
        ]
    };
    vec![
        ("isolated-cores", cpu::isolation(host, threads)),
        ("other-threads", others),
        ("smt-siblings", siblings),
        ("timer-tick", tick),
        ("interrupts", interrupts),
        ("numa-node", numa),
        ("governor", cpu::governor(host, threads)),
    ]
}

/// Returns the largest value of a size parameter in a member's log and ingress channels. It is 0 if
/// the settings are not a member's.
fn channel_size(settings: &NodeSettings, key: &str) -> u64 {
    let module = &settings.cluster.context;
    let size = |channel: &String| parse_size(ChannelUri::parse(channel).ok()?.get(key)?);
    let channels = [&module.log_channel, &module.ingress_channel];
    let largest = channels.into_iter().filter_map(size).max();
    largest.filter(|_| module.members.is_some()).unwrap_or(0)
}
