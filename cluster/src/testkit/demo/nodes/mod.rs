//! Management of the demo's nodes as child processes. They are killed when the demo returns or
//! panics.

pub(super) mod configs;
pub(super) mod directories;
pub(super) mod supervisor;
pub(super) mod views;

use std::{
    fs,
    os::unix::process::CommandExt as _,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use taranis_runtime::{
    clock::Now,
    signals::{end_with_this_thread, terminate},
};

use super::error::DemoError;

/// How long the nodes may take to exit after `SIGTERM`.
const STOP_TIMEOUT_NS: i64 = 15_000_000_000;
/// The interval at which a stopping process is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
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
    output: PathBuf,
    child: Option<Child>,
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
        fs::create_dir_all(directory)
            .map_err(DemoError::system(directory.display().to_string()))?;
        let path = directory.join("node.toml");
        fs::write(&path, config).map_err(DemoError::system(path.display().to_string()))?;
        self.nodes.push(DemoNode {
            config: path,
            output: directory.join("output.log"),
            child: None,
            may_exit: false,
        });
        Ok(())
    }

    /// Starts a node that is not running, and returns its process id.
    ///
    /// The node gets its own process group, so that only the demo receives a terminal's Ctrl-C. Its
    /// environment is cleared, because variables would override its configuration. It exits when
    /// the calling thread does, even if the demo is killed.
    pub(super) fn start(&mut self, member: usize) -> Result<u32, DemoError> {
        let program = self.program.clone();
        let node = self.node(member);
        let output_path = node.output.display().to_string();
        let output = fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(&node.output)
            .map_err(DemoError::system(output_path.clone()))?;
        let error_output = output.try_clone().map_err(DemoError::system(output_path))?;
        let mut command = Command::new(&program);
        command
            .arg("node")
            .arg("--config")
            .arg(&node.config)
            .env_clear()
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(error_output);
        end_with_this_thread(&mut command);
        let child = command
            .spawn()
            .map_err(DemoError::system(program.display().to_string()))?;
        let pid = child.id();
        node.child = Some(child);
        Ok(pid)
    }

    /// Kills a node with `SIGKILL` and waits for it to exit.
    pub(super) fn kill(&mut self, member: usize) -> Result<(), DemoError> {
        let Some(mut child) = self.node(member).child.take() else {
            return Ok(());
        };
        let killed = child.kill().and_then(|()| child.wait());
        killed
            .map(|_| ())
            .map_err(DemoError::system(format!("killing node {member}")))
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
        let memory = node
            .child
            .as_ref()
            .map_or(0, |child| own_memory(child.id()));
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
        self.node(member).child.is_some()
    }

    /// Returns an error if any started node has exited unexpectedly.
    pub(super) fn check(&mut self) -> Result<(), DemoError> {
        for (member, node) in self.nodes.iter_mut().enumerate() {
            let Some(child) = &mut node.child else {
                continue;
            };
            let ended = child
                .try_wait()
                .map_err(DemoError::system(format!("node {member}")))?;
            match ended {
                Some(status) if status.success() && node.may_exit => node.child = None,
                Some(status) => return Err(ended_by_itself(member, status, &node.output)),
                None => {}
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
            if let Some(child) = &mut node.child {
                terminate(child).map_err(DemoError::system(format!("stopping node {member}")))?;
            }
        }
        let deadline_ns = Now::read().mono_ns + STOP_TIMEOUT_NS;
        for (member, node) in self.nodes.iter_mut().enumerate() {
            let Some(child) = &mut node.child else {
                continue;
            };
            let status = loop {
                let ended = child
                    .try_wait()
                    .map_err(DemoError::system(format!("node {member}")))?;
                if let Some(status) = ended {
                    break status;
                }
                check()?;
                if Now::read().mono_ns > deadline_ns {
                    return Err(DemoError::Timeout {
                        waiting_for: "a node to exit after SIGTERM",
                        seconds: STOP_TIMEOUT_NS / 1_000_000_000,
                        seen: format!("output of node {member}:\n{}", last_lines(&node.output)),
                    });
                }
                thread::park_timeout(POLL_INTERVAL);
            };
            node.child = None;
            if !status.success() {
                return Err(ended_by_itself(member, status, &node.output));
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
            .map(|(member, node)| format!("node {member}:\n{}", last_lines(&node.output)))
            .collect();
        texts.join("\n")
    }

    fn node(&mut self, member: usize) -> &mut DemoNode {
        self.nodes
            .get_mut(member)
            .expect("members are counted from 0 without gaps")
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            if let Some(child) = &mut node.child {
                // The process may already have exited.
                let _ = child.kill();
            }
        }
        for node in &mut self.nodes {
            if let Some(mut child) = node.child.take() {
                let _ = child.wait();
            }
        }
    }
}

fn ended_by_itself(member: usize, status: ExitStatus, output: &Path) -> DemoError {
    DemoError::NodeEnded {
        member,
        status: status.to_string(),
        said: last_lines(output),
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

fn last_lines(output: &Path) -> String {
    let text = fs::read_to_string(output).unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    let from = lines.len().saturating_sub(LAST_LINES);
    let lines: Vec<_> = lines
        .iter()
        .skip(from)
        .map(|line| format!("  {line}"))
        .collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use std::{os::unix::fs::PermissionsExt as _, path::PathBuf};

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
