//! Runs cluster nodes as child processes and reads their counters. By default each node runs the
//! example auction service, whose client messages are called bids.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use taranis_cluster::{module::monitoring::statistics::IMPAIRED, program::local_node::LocalNode};
use taranis_runtime::{
    mem::counters::CountersReader, signals::end_with_this_thread, testing::FreshDir,
};
use taranis_transport::counters::type_id;

pub(crate) use taranis_runtime::testing::{TIMEOUT, free_ports, until};

use crate::hosts::Hosts;

/// The number of ports that each member uses.
const PORTS: usize = 6;

/// Aeron's default heartbeat timeout and a startup canvass timeout of twice that, for tests in
/// which no member should time out.
pub(crate) const LONG_TIMEOUTS: [(&str, &str); 2] = [
    ("cluster", "leader_heartbeat_timeout = \"10s\""),
    ("cluster", "startup_canvass_timeout = \"20s\""),
];

/// The default threading mode. Other tests use `AUTO`, which saves a small machine most wake-ups.
pub(crate) const DEDICATED: (&str, &str) = ("process", "threading_mode = \"DEDICATED\"");

/// The first line of the settings of a node whose addresses are not on the loopback interface.
pub(crate) const UNENCRYPTED: &str = "encryption.mode = \"off\"\n";

/// The state of one node's auction, read from its counters of types 1201 to 1203.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Auction {
    pub(crate) count: i64,
    pub(crate) digest: i64,
    pub(crate) position: i64,
}

/// A cluster of `taranis node` processes. All are killed when it is dropped.
pub(crate) struct Nodes {
    nodes: Vec<Node>,
    /// One network namespace per node and one for clients, or `None` if everything runs on the
    /// local machine.
    hosts: Option<Hosts>,
    pub(crate) ingress_endpoints: String,
    _shm: FreshDir,
    _disk: FreshDir,
}

struct Node {
    config: PathBuf,
    driver_dir: PathBuf,
    process: LocalNode,
    /// The command that has started the process last.
    command: Option<Command>,
}

impl Node {
    /// Returns whether the process was started and has exited.
    fn has_ended(&self) -> bool {
        let pid = self.process.pid();
        let stat = pid.map(|pid| fs::read_to_string(format!("/proc/{pid}/stat")));
        // The process state follows the name. `Z` means that it has exited and has not been waited
        // for.
        stat.is_some_and(|stat| stat.is_ok_and(|stat| stat.contains(") Z ")))
    }
}

impl Nodes {
    /// Starts `count` nodes with short timeouts and small buffers. `more` holds extra settings as (section, line)
    /// pairs.
    ///
    /// Two section names are special. `absent` names the host of an additional member that never
    /// starts, and `responses` gives each member an archive response endpoint.
    pub(crate) fn start(test: &str, count: usize, more: &[(&str, &str)]) -> Self {
        Self::start_at(test, None, count, more)
    }

    /// Starts one node on each host except the last, which is for clients.
    pub(crate) fn start_on(hosts: Hosts, test: &str, more: &[(&str, &str)]) -> Self {
        let count = hosts.count() - 1;
        Self::start_at(test, Some(hosts), count, more)
    }

    fn start_at(test: &str, hosts: Option<Hosts>, count: usize, more: &[(&str, &str)]) -> Self {
        let mut cluster = Self::configure(test, hosts, count, more);
        for id in 0..count {
            cluster.start_node(id);
        }
        cluster
    }

    /// Writes the nodes' configuration files as `start` does, but starts no node.
    pub(crate) fn configure(
        test: &str,
        hosts: Option<Hosts>,
        count: usize,
        more: &[(&str, &str)],
    ) -> Self {
        let (shm, disk) = (FreshDir::in_shm(test), FreshDir::on_disk(test));
        let ports = free_ports(count * PORTS);
        let endpoint = |id: usize, at: usize| {
            format!("{}:{}", address(hosts.as_ref(), id), ports[id * PORTS + at])
        };
        let used = PORTS - usize::from(more.iter().all(|(at, _)| *at != "responses"));
        let mut members: Vec<String> = (0..count)
            .map(|id| {
                let endpoints: Vec<String> = (0..used).map(|at| endpoint(id, at)).collect();
                format!("{id},{}", endpoints.join(","))
            })
            .collect();
        let absent = more.iter().filter(|(at, _)| *at == "absent");
        members.extend(absent.map(|(_, host)| {
            let endpoints = [1, 2, 3, 4, 5].map(|port| format!("{host}:{port}"));
            format!("{count},{}", endpoints.join(","))
        }));
        let ingress: Vec<String> = (0..count)
            .map(|id| format!("{id}={}", endpoint(id, 0)))
            .collect();
        let nodes = (0..count).map(|id| {
            let driver_dir = shm.join(format!("driver{id}"));
            let config = disk.join(format!("node{id}.toml"));
            let text = config_text(id, &members.join("|"), &driver_dir, disk.path(), more);
            let is_on_network = hosts.is_some() || more.iter().any(|(_, it)| it.contains("=224."));
            let first = if is_on_network { UNENCRYPTED } else { "" };
            fs::write(&config, format!("{first}{text}")).unwrap();
            Node {
                process: LocalNode::new(config.with_extension("log")),
                config,
                driver_dir,
                command: None,
            }
        });
        Self {
            nodes: nodes.collect(),
            hosts,
            ingress_endpoints: ingress.join(","),
            _shm: shm,
            _disk: disk,
        }
    }

    pub(crate) fn start_node(&mut self, id: usize) {
        let mut command = self.command(id);
        command
            .env_clear()
            .args(["--log-level", "info", "node", "--config"])
            .arg(&self.nodes[id].config);
        self.spawn(id, command);
    }

    /// Starts `command` as node `id`. Its standard error is appended to the node's log.
    pub(crate) fn spawn(&mut self, id: usize, mut command: Command) {
        command.stdout(Stdio::null());
        self.nodes[id].command = Some(command);
        self.respawn(id);
    }

    /// Starts a stopped node with the same command as before.
    pub(crate) fn respawn(&mut self, id: usize) {
        let node = &mut self.nodes[id];
        node.process.start(node.command.as_mut().unwrap()).unwrap();
    }

    pub(crate) fn count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns a command that runs `taranis` on the clients' host.
    pub(crate) fn client_command(&self) -> Command {
        self.command(self.nodes.len())
    }

    /// Returns a command that runs `taranis` on a host.
    pub(crate) fn command(&self, host: usize) -> Command {
        let taranis = env!("CARGO_BIN_EXE_taranis");
        let Some(hosts) = &self.hosts else {
            return Command::new(taranis);
        };
        let mut command = hosts.command(host, taranis);
        command.env("TARANIS_ENCRYPTION", "off");
        command
    }

    /// Returns the hosts of nodes that run in network namespaces.
    pub(crate) fn hosts(&self) -> &Hosts {
        self.hosts.as_ref().unwrap()
    }

    /// Returns the address of the clients' host.
    pub(crate) fn client_address(&self) -> String {
        address(self.hosts.as_ref(), self.nodes.len())
    }

    /// Changes the IP address of a stopped node's host.
    pub(crate) fn readdress(&mut self, id: usize) {
        assert!(!self.is_started(id));
        self.hosts.as_mut().unwrap().readdress(id);
    }

    /// Kills a node, as a crash would.
    pub(crate) fn kill(&mut self, id: usize) {
        self.nodes[id].process.kill().unwrap();
    }

    /// Stops a node with SIGTERM, and asserts that it exits successfully.
    pub(crate) fn terminate(&mut self, id: usize) {
        assert!(self.is_started(id));
        let process = &mut self.nodes[id].process;
        process.terminate().unwrap();
        let status = until("a node ends", || process.try_exit().unwrap());
        assert!(
            status.success(),
            "node {id} ended with {status}: {}",
            self.log(id)
        );
    }

    /// Waits until a node exits by itself with a failure status, and returns its log.
    pub(crate) fn await_end(&mut self, id: usize) -> String {
        assert!(self.is_started(id));
        let process = &mut self.nodes[id].process;
        let status = until("a node ends by itself", || process.try_exit().unwrap());
        assert!(!status.success(), "{status}: {}", self.log(id));
        self.log(id)
    }

    /// Waits until a node exits successfully after a cluster shutdown or abort.
    pub(crate) fn await_good_end(&mut self, id: usize) {
        let deadline = Instant::now() + TIMEOUT;
        while !self.nodes[id].has_ended() {
            assert!(
                Instant::now() < deadline,
                "node {id} did not end with its cluster\n{}",
                self.logs()
            );
            thread::sleep(Duration::from_millis(20));
        }
        let status = until("a node ends", || self.nodes[id].process.try_exit().unwrap());
        assert!(status.success(), "{status}: {}", self.log(id));
    }

    /// Returns whether a node was started, and has not been killed or awaited since.
    pub(crate) fn is_started(&self, id: usize) -> bool {
        self.nodes[id].process.pid().is_some()
    }

    /// Returns whether a node has exited, and has not been awaited since.
    pub(crate) fn has_ended(&self, id: usize) -> bool {
        self.nodes[id].has_ended()
    }

    pub(crate) fn pid(&self, id: usize) -> u32 {
        self.nodes[id].process.pid().unwrap()
    }

    /// Returns a node's driver directory.
    pub(crate) fn driver_dir(&self, id: usize) -> PathBuf {
        self.nodes[id].driver_dir.clone()
    }

    /// Returns the directory of a node's consensus module and services.
    pub(crate) fn cluster_dir(&self, id: usize) -> PathBuf {
        self.nodes[id].config.with_file_name(format!("cluster{id}"))
    }

    /// Returns everything that a node has logged.
    pub(crate) fn log(&self, id: usize) -> String {
        self.nodes[id].process.log()
    }

    /// Waits until there is a leader, and returns its id.
    pub(crate) fn await_leader(&self) -> usize {
        let alive = |id: &usize| self.is_started(*id);
        self.until("a node leads", || {
            (0..self.nodes.len()).filter(alive).find(|id| {
                self.counter(*id, type_id::CLUSTER_NODE_ROLE) == Some(2)
                    && self.counter(*id, type_id::ELECTION_STATE) == Some(17)
            })
        })
    }

    /// Waits until all nodes have completed their election, and returns the leader's id. A new
    /// cluster needs every member to take part in its first election (09 §19.4 D), so killing a
    /// member earlier would block the others.
    pub(crate) fn await_first_leader(&self) -> usize {
        let all_in = || (0..self.nodes.len()).all(|id| self.can_vote(id));
        self.until("all nodes are in the cluster", || all_in().then_some(()));
        self.await_leader()
    }

    /// Waits until every node has applied at least `count` bids, and returns their auction states.
    pub(crate) fn await_bids(&self, count: i64) -> Vec<Auction> {
        (0..self.nodes.len())
            .map(|id| {
                self.until(&format!("node {id} has {count} bids"), || {
                    self.auction(id).filter(|auction| auction.count >= count)
                })
            })
            .collect()
    }

    pub(crate) fn auction(&self, id: usize) -> Option<Auction> {
        Some(Auction {
            count: self.counter(id, 1_201)?,
            digest: self.counter(id, 1_202)?,
            position: self.counter(id, 1_203)?,
        })
    }

    /// Returns the value of a running node's first counter of a type.
    pub(crate) fn counter(&self, id: usize, wanted: i32) -> Option<i64> {
        let counters = self.counters(id)?;
        let mut all = counters.iter();
        all.find(|counter| counter.type_id() == wanted)
            .map(|counter| counter.value())
    }

    /// Returns the counters of a running node.
    pub(crate) fn counters(&self, id: usize) -> Option<CountersReader> {
        let node = &self.nodes[id];
        node.process.counters(&node.driver_dir)
    }

    /// Formats all counters of a node, one per line.
    fn counter_lines(&self, id: usize) -> String {
        let counters = self.counters(id);
        let all = counters.iter().flat_map(CountersReader::iter);
        all.map(|counter| format!("{:>20} {}\n", counter.value(), counter.label()))
            .collect()
    }

    /// Deletes the cluster and archive directories of a stopped node.
    pub(crate) fn wipe(&self, id: usize) {
        assert!(!self.is_started(id));
        for dir in [self.cluster_dir(id), self.archive_dir(id)] {
            fs::remove_dir_all(dir).unwrap();
        }
    }

    /// Like [`Self::wipe`], and also deletes the node's record of its cluster, so that it is a new node.
    pub(crate) fn make_new(&self, id: usize) {
        self.wipe(id);
        for entry in fs::read_dir(self.config(id).parent().unwrap()).unwrap() {
            let entry = entry.unwrap();
            if (entry.file_name().to_string_lossy()).starts_with(&format!("member-{id}-")) {
                fs::remove_file(entry.path()).unwrap();
            }
        }
    }

    /// Returns a node's archive directory.
    pub(crate) fn data_dirs(&self, id: usize) -> DataDirs {
        DataDirs {
            archive: self.archive_dir(id),
            cluster: self.cluster_dir(id),
        }
    }

    pub(crate) fn archive_dir(&self, id: usize) -> PathBuf {
        self.nodes[id].config.with_file_name(format!("archive{id}"))
    }

    /// Returns whether a running node has completed its election.
    pub(crate) fn has_settled(&self, id: usize) -> bool {
        self.counter(id, type_id::ELECTION_STATE) == Some(17)
    }

    /// Returns whether a node could replace its leader. A new or wiped one cannot just after its election.
    pub(crate) fn can_vote(&self, id: usize) -> bool {
        self.has_settled(id) && self.counter(id, IMPAIRED) != Some(1)
    }

    /// Returns the number of segment files in a node's archive.
    pub(crate) fn log_segments(&self, id: usize) -> usize {
        let files = fs::read_dir(self.archive_dir(id)).unwrap();
        let names = files.map(|file| file.unwrap().file_name());
        names
            .filter(|name| name.to_string_lossy().ends_with(".rec"))
            .count()
    }

    pub(crate) fn config(&self, id: usize) -> &Path {
        &self.nodes[id].config
    }

    /// Returns the logs and counters of all nodes, for failure messages.
    pub(crate) fn logs(&self) -> String {
        let ids = 0..self.nodes.len();
        let logs: Vec<String> = ids
            .map(|id| format!("--- node {id}\n{}{}", self.log(id), self.counter_lines(id)))
            .collect();
        // A summary of failures shows only the first lines.
        let last_warning = |id| {
            let log = self.log(id);
            let last = log.lines().rfind(|it| !it.contains(" INFO "));
            let state = self.counter(id, type_id::ELECTION_STATE);
            format!("node {id}: election state {state:?}, last warning {last:?}\n")
        };
        (0..self.nodes.len()).map(last_warning).collect::<String>() + &logs.join("\n")
    }

    /// Waits for a condition. Panics with the nodes' logs on a timeout or if a node exits.
    pub(crate) fn until<T>(&self, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(value) = condition() {
                return value;
            }
            if Instant::now() > deadline {
                panic!("timed out waiting for: {what}\n{}", self.logs());
            }
            let ended = self.nodes.iter().position(Node::has_ended);
            assert!(
                ended.is_none(),
                "{what}: node {ended:?} ended\n{}",
                self.logs()
            );
            thread::sleep(Duration::from_millis(20));
        }
    }
}

fn address(hosts: Option<&Hosts>, host: usize) -> String {
    hosts.map_or_else(|| "127.0.0.1".to_owned(), |hosts| hosts.address(host))
}

fn config_text(
    id: usize,
    members: &str,
    driver: &Path,
    disk: &Path,
    more: &[(&str, &str)],
) -> String {
    let (driver, disk) = (driver.display(), disk.display());
    let of = |section: &str| {
        let lines = more.iter().filter(|(at, _)| *at == section);
        lines
            .map(|(_, line)| format!("{line}\n"))
            .collect::<String>()
    };
    let or = |section: &str, key: &str, default: &str| {
        let mut given = more.iter().filter(|(at, _)| *at == section);
        if given.any(|(_, line)| line.split([' ', '=']).next() == Some(key)) {
            return String::new();
        }
        format!("{key} = \"{default}\"\n")
    };
    let admin = Some(of("admin")).filter(|lines| !lines.is_empty());
    let admin = admin.map(|it| format!("[admin]\n{it}")).unwrap_or_default();
    format!(
        "[process]\n{}{}\
         [driver]\ndir = \"{driver}\"\nterm_buffer_length = \"1m\"\nipc_term_buffer_length = \"1m\"\n\
         counters_buffer_length = \"1m\"\n{}\
         [archive]\ndir = \"{disk}/archive{id}\"\n\
         {}{}\
         [cluster]\ndir = \"{disk}/cluster{id}\"\nmember_id = {id}\nmembers = \"{members}\"\n\
         {}{}{}{}election_timeout = \"500ms\"\n{}{admin}",
        or("process", "threading_mode", "AUTO"),
        of("process"),
        of("driver"),
        or("archive", "segment_file_length", "4m"),
        of("archive"),
        or("cluster", "service", "auction"),
        or("cluster", "log_channel", "aeron:udp?term-length=1m"),
        or("cluster", "leader_heartbeat_timeout", "1s"),
        or("cluster", "startup_canvass_timeout", "2s"),
        of("cluster"),
    )
}

/// The environment variable that passes settings to a child process, one per line.
pub(crate) const SETTINGS: &str = "TARANIS_TEST_SETTINGS";

/// Runs an ignored test of this binary as a child process, which does not outlive the calling
/// thread.
pub(crate) fn start_child(test: &str, settings: &str) -> Child {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--exact", test, "--ignored", "--nocapture"])
        .env(SETTINGS, settings)
        .stdout(Stdio::piped());
    end_with_this_thread(&mut command);
    command.spawn().unwrap()
}

/// The two directories in which a node stores its data.
pub(crate) struct DataDirs {
    pub(crate) archive: PathBuf,
    pub(crate) cluster: PathBuf,
}

impl DataDirs {
    /// Returns the directories `archive` and `cluster` in `parent`.
    pub(crate) fn under(parent: &Path) -> Self {
        Self {
            archive: parent.join("archive"),
            cluster: parent.join("cluster"),
        }
    }
}
