//! One node of `taranis dev`, as a child process.

use std::{
    fmt, fs,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
};

use taranis_cluster::{node::NodeError, operator::Condition};
use taranis_runtime::{
    clock::Now,
    mem::RegionMapper,
    signals::{end_with_this_thread, terminate},
};
use taranis_transport::tools::stat::Stat;

use super::POLL_INTERVAL;
use crate::{
    CLI,
    member_files::{self, system},
};

/// The settings that suit three nodes on one machine: small buffers, and a quick failover.
const SETTINGS: [&str; 5] = [
    "driver.term_buffer_length=4m",
    "driver.ipc_term_buffer_length=4m",
    "cluster.log_channel=aeron:udp?term-length=4m",
    "cluster.leader_heartbeat_timeout=2s",
    "cluster.startup_canvass_timeout=4s",
];
/// How long a killed node stays down. It is long enough for the others to elect a leader.
const RESTART_DELAY_NS: i64 = 4_000_000_000;
/// How long the nodes may take to exit after SIGTERM.
const STOP_TIMEOUT_NS: i64 = 15_000_000_000;
/// The number of log lines that are shown for a failed node.
const LAST_LINES: usize = 5;

/// A node's process, which is killed on drop.
pub(super) struct NodeProcess {
    pub(super) id: i32,
    pub(super) driver: PathBuf,
    command: Command,
    log: PathBuf,
    state: State,
}

enum State {
    Running(Child),
    Killed { restart_ns: i64 },
    Stopped,
}

impl NodeProcess {
    /// Starts the member `id`, whose settings file is in `root`.
    ///
    /// The node gets its own process group, so that a terminal's Ctrl-C does not reach it. Its
    /// environment is cleared, because variables would override its settings.
    pub(super) fn start(
        program: &Path,
        (root, driver): (&Path, PathBuf),
        id: i32,
    ) -> Result<Self, NodeError> {
        let log = root.join(format!("node-{id}.log"));
        let open = || fs::OpenOptions::new().create(true).append(true).open(&log);
        let mut command = Command::new(program);
        command
            .args(["node", "--config", &member_files::name(id), "--dir"])
            .arg(&driver)
            .args(SETTINGS.iter().flat_map(|setting| ["--set", setting]))
            .current_dir(root)
            .env_clear()
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(open().map_err(system(&log))?)
            .stderr(open().map_err(system(&log))?);
        end_with_this_thread(&mut command);
        let state = State::Running(command.spawn().map_err(system(program))?);
        Ok(Self {
            id,
            driver,
            command,
            log,
            state,
        })
    }

    pub(super) fn has_stopped(&self) -> bool {
        matches!(self.state, State::Stopped)
    }

    /// Returns whether the node leads, or `None` if it is neither a leader nor a healthy follower.
    pub(super) fn leads(&self) -> Option<bool> {
        let State::Running(child) = &self.state else {
            return None;
        };
        let stat = Stat::open(&RegionMapper::of_files_to_read(), &self.driver).ok()?;
        let sample = stat.sample(Now::read());
        let member = Condition::all_of(&sample)
            .into_iter()
            .find(|it| it.part == "member")?;
        // The counters of a killed process remain until its successor replaces them.
        (sample.pid == i64::from(child.id()) && member.is_healthy).then_some(member.leads)
    }

    /// Notices the node's exit, and restarts a killed node. An exit with an error is an error.
    pub(super) fn supervise(&mut self, is_ready: bool) -> Result<(), NodeError> {
        let (id, now_ns) = (self.id, Now::read().mono_ns);
        match &mut self.state {
            State::Running(child) => match child.try_wait().map_err(system(&self.log))? {
                None => {}
                Some(status) if status.success() => {
                    CLI.print_info(&format!("Node {id} has stopped.\n"));
                    self.state = State::Stopped;
                }
                Some(status) if status.code().is_none() && is_ready => {
                    CLI.print_info(&format!(
                        "Node {id} was killed ({status}), and will restart.\n"
                    ));
                    self.state = State::Killed {
                        restart_ns: now_ns + RESTART_DELAY_NS,
                    };
                }
                Some(status) => return Err(self.failure(status)),
            },
            State::Killed { restart_ns } if now_ns >= *restart_ns => {
                let child = self.command.spawn();
                let program = Path::new(self.command.get_program());
                self.state = State::Running(child.map_err(system(program))?);
                CLI.print_info(&format!("Restarted {self}\n"));
            }
            State::Killed { .. } | State::Stopped => {}
        }
        Ok(())
    }

    fn failure(&self, status: ExitStatus) -> NodeError {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<_> = log
            .lines()
            .map(|it| it.trim_start_matches("taranis: "))
            .collect();
        let last = lines[lines.len().saturating_sub(LAST_LINES)..].join("\n");
        let advice = if last.contains("UDP port") {
            "\nFor a new cluster on free ports, run: taranis dev --port 0"
        } else {
            ""
        };
        NodeError::Fault {
            by: format!("node {}", self.id),
            why: format!("it has ended ({status}). Its log ends with:\n{last}{advice}"),
        }
    }

    fn child(&mut self) -> Option<&mut Child> {
        match &mut self.state {
            State::Running(child) => Some(child),
            State::Killed { .. } | State::Stopped => None,
        }
    }
}

/// Asks all nodes to stop, and waits for them.
pub(super) fn stop_all(nodes: &mut [NodeProcess]) -> Result<(), NodeError> {
    let failed = || system(Path::new("stopping the nodes"));
    for child in nodes.iter_mut().filter_map(NodeProcess::child) {
        terminate(child).map_err(failed())?;
    }
    let deadline_ns = Now::read().mono_ns + STOP_TIMEOUT_NS;
    for child in nodes.iter_mut().filter_map(NodeProcess::child) {
        while child.try_wait().map_err(failed())?.is_none() {
            if Now::read().mono_ns >= deadline_ns {
                tracing::warn!("process {} does not stop, and is killed", child.id());
                child.kill().and_then(|()| child.wait()).map_err(failed())?;
            }
            thread::park_timeout(POLL_INTERVAL);
        }
    }
    Ok(())
}

impl fmt::Display for NodeProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}: driver {}", self.id, self.driver.display())?;
        match &self.state {
            State::Running(child) => write!(f, ", process {}", child.id()),
            State::Killed { .. } | State::Stopped => Ok(()),
        }
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        if let Some(child) = self.child() {
            // The process may already have exited.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
