//! Management of the demo's nodes as child processes. They are killed when the demo returns or
//! panics.

pub(super) mod configs;
pub(super) mod directories;
pub(super) mod supervisor;
pub(super) mod views;

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, ExitStatus},
};

use taranis_runtime::{
    clock::Now,
    io::permissions::{create_directories, write_file},
};

use super::error::DemoError;
use crate::program::local_node::LocalNode;

/// How long the nodes may take to exit after `SIGTERM`.
const STOP_TIMEOUT_NS: i64 = 15_000_000_000;
/// How often the caller is asked whether to go on waiting for that.
const CHECK_INTERVAL_NS: i64 = 20_000_000;
/// The number of output lines that are shown for a failed node.
const LAST_LINES: usize = 12;

/// The nodes' child processes, each with a configuration file and an output file. Dropping this
/// value kills the processes and waits for them to exit.
#[derive(Debug)]
pub(crate) struct Nodes {
    program: PathBuf,
    nodes: Vec<DemoNode>,
}

#[derive(Debug)]
struct DemoNode {
    config: PathBuf,
    process: LocalNode,
    /// Whether the node is expected to exit with status 0 by itself.
    may_exit: bool,
}

impl Nodes {
    /// Creates an empty set of nodes that will run `program`.
    pub(super) fn new(program: &Path) -> Self {
        Self {
            program: program.to_owned(),
            nodes: Vec::new(),
        }
    }

    /// Adds a node without starting it, and writes `config` to `node.toml` in its directory.
    pub(super) fn add(&mut self, directory: &Path, config: &str) -> Result<(), DemoError> {
        create_directories(directory)
            .map_err(DemoError::system(directory.display().to_string()))?;
        let path = directory.join("node.toml");
        write_file(&path, config).map_err(DemoError::system(path.display().to_string()))?;
        self.nodes.push(DemoNode {
            config: path,
            process: LocalNode::new(directory.join("output.log")),
            may_exit: false,
        });
        Ok(())
    }

    /// Starts a node that is not running, and returns its process id.
    pub(super) fn start(&mut self, member: usize) -> Result<u32, DemoError> {
        let mut command = Command::new(&self.program);
        let failed = DemoError::system(self.program.display().to_string());
        let node = self.node(member);
        command
            .args(["node", "--set", "cluster.service=auction", "--config"])
            .arg(&node.config);
        node.process.start_isolated(&mut command).map_err(failed)
    }

    /// Kills a node with `SIGKILL` and waits for it to exit.
    pub(super) fn kill(&mut self, member: usize) -> Result<(), DemoError> {
        let killed = self.node(member).process.kill();
        killed.map_err(DemoError::system(format!("killing node {member}")))
    }

    /// Deletes a killed node's archive and cluster directories, but keeps its configuration.
    pub(super) fn wipe(&mut self, member: usize) -> Result<(), DemoError> {
        for name in ["archive", "cluster"] {
            let directory = self.node(member).config.with_file_name(name);
            let removed = fs::remove_dir_all(&directory);
            removed.map_err(DemoError::system(directory.display().to_string()))?;
        }
        Ok(())
    }

    /// Returns whether a node still has the first segment of its log, which is recording 0 in its
    /// archive.
    pub(super) fn has_first_segment(&mut self, member: usize) -> bool {
        let config = &self.node(member).config;
        config.with_file_name("archive").join("0-0.rec").exists()
    }

    /// Returns a node's private memory and the total size of its archive's files, in bytes.
    pub(super) fn sizes(&mut self, member: usize) -> (u64, u64) {
        let node = self.node(member);
        let memory = node.process.pid().map_or(0, own_memory);
        let archive = node.config.with_file_name("archive");
        let files = fs::read_dir(archive).into_iter().flatten().flatten();
        let lengths = files.filter_map(|file| Some(file.metadata().ok()?.len()));
        (memory, lengths.sum())
    }

    /// Lets a node exit with status 0, because it is being removed from its cluster.
    pub(super) fn allow_exit(&mut self, member: usize) {
        self.node(member).may_exit = true;
    }

    /// Returns whether a node was running at the last check.
    pub(super) fn is_running(&mut self, member: usize) -> bool {
        self.node(member).process.pid().is_some()
    }

    /// Returns an error if any started node has exited unexpectedly.
    pub(super) fn check(&mut self) -> Result<(), DemoError> {
        for (member, node) in self.nodes.iter_mut().enumerate() {
            let ended = node.process.try_exit();
            match ended.map_err(DemoError::system(format!("node {member}")))? {
                Some(status) if !(status.success() && node.may_exit) => {
                    return Err(node.ended(member, status));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Sends `SIGTERM` to all nodes and waits for them to exit, unless `check` fails first. Returns
    /// an error if a node does not exit in time or with status 0. Any remaining nodes are killed on
    /// drop.
    pub(super) fn stop(
        &mut self,
        mut check: impl FnMut() -> Result<(), DemoError>,
    ) -> Result<(), DemoError> {
        for (member, node) in self.nodes.iter_mut().enumerate() {
            let sent = node.process.terminate();
            sent.map_err(DemoError::system(format!("stopping node {member}")))?;
        }
        let deadline_ns = Now::read().mono_ns + STOP_TIMEOUT_NS;
        for (member, node) in self.nodes.iter_mut().enumerate() {
            while node.process.pid().is_some() {
                let ended = node
                    .process
                    .await_exit(Now::read().mono_ns + CHECK_INTERVAL_NS);
                match ended.map_err(DemoError::system(format!("node {member}")))? {
                    Some(status) if status.success() => {}
                    Some(status) => return Err(node.ended(member, status)),
                    None if Now::read().mono_ns > deadline_ns => {
                        return Err(DemoError::Timeout {
                            waiting_for: "a node to exit after SIGTERM",
                            seconds: STOP_TIMEOUT_NS / 1_000_000_000,
                            seen: format!("output of node {member}:\n{}", node.last_lines()),
                        });
                    }
                    None => check()?,
                }
            }
        }
        Ok(())
    }

    /// Returns the last lines of each node's output.
    pub(super) fn last_output(&self) -> String {
        let texts: Vec<_> = self
            .nodes
            .iter()
            .enumerate()
            .map(|(member, node)| format!("node {member}:\n{}", node.last_lines()))
            .collect();
        texts.join("\n")
    }

    fn node(&mut self, member: usize) -> &mut DemoNode {
        self.nodes
            .get_mut(member)
            .expect("members are counted from 0 without gaps")
    }
}

impl DemoNode {
    fn ended(&self, member: usize, status: ExitStatus) -> DemoError {
        DemoError::NodeEnded {
            member,
            status: status.to_string(),
            output: self.last_lines(),
        }
    }

    fn last_lines(&self) -> String {
        self.process
            .last_lines(LAST_LINES, |line| format!("  {line}"))
    }
}

/// Returns the resident anonymous memory of a process in bytes, or 0 if it has exited.
fn own_memory(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"));
    let kilobytes = line.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    kilobytes.map_or(0, |kilobytes: u64| kilobytes << 10)
}

#[cfg(test)]
mod tests {
    use std::{os::unix::fs::PermissionsExt as _, path::PathBuf, thread};

    use taranis_runtime::testing::FreshDir;

    use super::*;

    /// Writes a shell script that stands in for `taranis node`.
    fn stub(fresh: &FreshDir, script: &str) -> PathBuf {
        let path = fresh.join("stub");
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        path
    }

    fn nodes(fresh: &FreshDir, script: &str) -> (Nodes, Vec<u32>) {
        let mut nodes = Nodes::new(&stub(fresh, script));
        let pids = (0..3).map(|member| {
            nodes.add(&fresh.join(format!("{member}")), "").unwrap();
            loop {
                match nodes.start(member) {
                    Ok(pid) => break pid,
                    // Retry, because a child process that another test is starting can briefly hold
                    // the script open for writing.
                    Err(error) => assert!(error.to_string().contains("Text file busy"), "{error}"),
                }
            }
        });
        let pids = pids.collect();
        (nodes, pids)
    }

    fn is_alive(pid: &u32) -> bool {
        Path::new(&format!("/proc/{pid}")).exists()
    }

    const SLEEP: &str = "exec /bin/sleep 600";

    #[test]
    fn no_node_process_is_left_even_after_a_panic() {
        let fresh = FreshDir::on_disk("demo-nodes");
        let pids = std::panic::catch_unwind(|| {
            let (nodes, pids) = nodes(&fresh, SLEEP);
            assert!(pids.iter().all(is_alive));
            let _nodes = nodes;
            std::panic::panic_any(pids);
        });
        let pids = pids.unwrap_err().downcast::<Vec<u32>>().unwrap();
        assert!(!pids.iter().any(is_alive));
    }

    #[test]
    fn a_node_that_exits_is_reported_with_its_status_and_output() {
        let fresh = FreshDir::on_disk("demo-nodes-end");
        let (mut nodes, _) = nodes(&fresh, "echo out of memory; exit 3");
        let error = loop {
            if let Err(error) = nodes.check() {
                break error.to_string();
            }
            thread::yield_now();
        };
        assert!(
            error.contains("exit status: 3") && error.contains("  out of memory"),
            "{error}"
        );
    }

    #[test]
    fn a_killed_node_can_be_restarted() {
        let fresh = FreshDir::on_disk("demo-nodes-again");
        let (mut nodes, mut pids) = nodes(&fresh, SLEEP);
        nodes.kill(1).unwrap();
        assert!(!is_alive(&pids[1]));
        nodes.check().unwrap();
        pids[1] = nodes.start(1).unwrap();
        assert!(pids.iter().all(is_alive));
        drop(nodes);
        assert!(!pids.iter().any(is_alive));
    }

    #[test]
    fn nodes_exit_when_they_are_stopped() {
        let fresh = FreshDir::on_disk("demo-nodes-stop");
        let script = "trap 'exit 0' TERM; echo ready; while :; do /bin/sleep 0.05; done";
        let (mut nodes, pids) = nodes(&fresh, script);
        for member in 0..3 {
            let output = fresh.join(format!("{member}/output.log"));
            while !fs::read_to_string(&output).unwrap().contains("ready") {
                thread::yield_now();
            }
        }
        nodes.stop(|| Ok(())).unwrap();
        assert!(!pids.iter().any(is_alive));
    }
}
