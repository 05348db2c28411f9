//! One node of the `dev` command, as a child process.

use std::{
    fmt,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
};

use taranis_runtime::{clock::Now, mem::RegionMapper};
use taranis_transport::tools::{sample::Sample, stat::Stat};

use crate::{
    admin::local::Condition,
    module::monitoring::problem::{Area, Problem},
    node::NodeError,
    program::{
        CLI,
        local_node::LocalNode,
        member_files::{self, system},
    },
};

/// The advice for a directory that another build has written.
const AFRESH: &str = "To keep the data, undo the change, or put it into a new version of the service. \
    To start afresh, choose another --dir.";

/// The settings that suit three nodes on one machine: small buffers, and a quick failover.
const SETTINGS: [&str; 7] = [
    // A program with a service of its own runs that.
    "cluster.service=auction",
    "driver.term_buffer_length=4m",
    // The line above bounds the egress, and a local client may ask for IPC.
    "cluster.egress_channel=",
    "driver.ipc_term_buffer_length=4m",
    "cluster.log_channel=aeron:udp?term-length=4m",
    "cluster.leader_heartbeat_timeout=1s",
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
    process: LocalNode,
    /// The number of lines that earlier runs have left in the log.
    old_lines: usize,
    /// When the node restarts, if it has been killed.
    restart_ns: Option<i64>,
}

impl NodeProcess {
    /// Starts the member `id`, whose settings file is in `root`.
    pub(super) fn start(
        program: &Path,
        flags: &[&str],
        root: &Path,
        driver: PathBuf,
        id: i32,
    ) -> Result<Self, NodeError> {
        let mut command = Command::new(program);
        command
            .args(["node", "--config", &member_files::name(id), "--dir"])
            .arg(&driver)
            .args(SETTINGS.iter().flat_map(|setting| ["--set", setting]))
            .args(flags)
            .current_dir(root);
        let mut process = LocalNode::new(root.join(format!("node-{id}.log")));
        let old_lines = process.log().lines().count();
        process
            .start_isolated(&mut command)
            .map_err(system(program))?;
        Ok(Self {
            id,
            driver,
            command,
            process,
            old_lines,
            restart_ns: None,
        })
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.process.pid().is_none() && self.restart_ns.is_none()
    }

    /// Returns whether the node leads, or `None` if it is neither a leader nor a healthy follower.
    pub(super) fn leads(&self) -> Option<bool> {
        let member = Condition::all_of(&self.sample()?)
            .into_iter()
            .find(|it| it.part == "member")?;
        member.is_healthy.then_some(member.leads)
    }

    fn sample(&self) -> Option<Sample> {
        let pid = self.process.pid()?;
        let stat = Stat::open(&RegionMapper::of_files_to_read(), &self.driver).ok()?;
        // The counters of a killed process remain until its successor replaces them.
        Some(stat.sample(Now::read())).filter(|it| it.pid == i64::from(pid))
    }

    /// Returns whether the node has found that its build treats the old log differently.
    fn differs(&self) -> bool {
        self.sample().is_some_and(|sample| {
            let problems = sample.of_type(Area::History.type_id());
            (problems.filter_map(|it| Problem::of(it.value))).any(Problem::is_disqualifying)
        })
    }

    fn warnings(&self) -> Vec<String> {
        let log = self.process.log();
        let lines = log.lines().skip(self.old_lines);
        lines
            .filter_map(|line| Some(line.split_once(' ')?.1.strip_prefix(" WARN ")?.to_owned()))
            .collect()
    }

    /// Notices the node's exit, and restarts a killed node. An exit with an error is an error, and so is a
    /// first replay that differs.
    pub(super) fn supervise(&mut self, is_ready: bool) -> Result<(), NodeError> {
        let (id, now_ns) = (self.id, Now::read().mono_ns);
        let program = PathBuf::from(self.command.get_program());
        if self.restart_ns.take_if(|at_ns| now_ns >= *at_ns).is_some() {
            let started = self.process.start_isolated(&mut self.command);
            started.map_err(system(&program))?;
            CLI.print_info(&format!("Restarted {self}\n"));
        }
        match self.process.try_exit().map_err(system(&program))? {
            None if !is_ready && self.differs() => {
                return Err(NodeError::Fault {
                    by: format!("node {id}"),
                    why: format!(
                        "this build treats the old log differently than the build that has written it, so \
                         the cluster does not start.\n{AFRESH}"
                    ),
                });
            }
            None => {}
            Some(status) if status.success() => {
                CLI.print_info(&format!("Node {id} has stopped.\n"))
            }
            Some(status) if status.code().is_none() && is_ready => {
                CLI.print_info(&format!(
                    "Node {id} was killed ({status}), and will restart.\n"
                ));
                self.restart_ns = Some(now_ns + RESTART_DELAY_NS);
            }
            Some(status) => return Err(self.failure(status)),
        }
        Ok(())
    }

    fn failure(&self, status: ExitStatus) -> NodeError {
        let show = |line: &str| line.trim_start_matches("taranis: ").to_owned();
        let last = self.process.last_lines(LAST_LINES, show);
        let advice = if last.contains("UDP port") {
            let name = Path::new(self.command.get_program()).file_name();
            let name = name.unwrap_or_default().display();
            format!("\nFor a new cluster on free ports, run `{name} dev --port 0`.")
        } else if last.contains("Typed::then") || last.contains("but this build supports") {
            format!("\n{AFRESH}")
        } else {
            String::new()
        };
        NodeError::Fault {
            by: format!("node {}", self.id),
            why: format!("it has ended ({status}). Its log ends with:\n{last}{advice}"),
        }
    }
}

/// Returns the warnings that every running node has logged. They are about the build, the settings or the host,
/// whereas those of a single node come from the order in which the nodes have started.
pub(super) fn common_warnings(nodes: &[NodeProcess]) -> Vec<String> {
    let running = nodes.iter().filter(|node| !node.has_stopped());
    let common = running.map(NodeProcess::warnings).reduce(|mut all, own| {
        all.retain(|warning| own.contains(warning));
        all
    });
    common.unwrap_or_default()
}

/// Asks all nodes to stop, and waits for them.
pub(super) fn stop_all(nodes: &mut [NodeProcess]) -> Result<(), NodeError> {
    let failed = || system(Path::new("stopping the nodes"));
    for node in &mut *nodes {
        node.process.terminate().map_err(failed())?;
    }
    let deadline_ns = Now::read().mono_ns + STOP_TIMEOUT_NS;
    for NodeProcess { process, .. } in nodes {
        process.await_exit(deadline_ns).map_err(failed())?;
        if let Some(pid) = process.pid() {
            tracing::warn!("process {pid} does not stop, and is killed");
            process.kill().map_err(failed())?;
        }
    }
    Ok(())
}

impl fmt::Display for NodeProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}: driver {}", self.id, self.driver.display())?;
        let pid = self.process.pid();
        pid.map_or(Ok(()), |pid| write!(f, ", process {pid}"))
    }
}
