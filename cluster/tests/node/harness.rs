//! Nodes as processes of their own, and what their counters say.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use taranis_runtime::{
    mem::{RegionMapper, counters::CountersReader},
    signals::end_with_this_thread,
    testing::FreshDir,
};
use taranis_transport::{
    cnc::{CNC_FILE, CncProbe, probe_cnc},
    counters::type_id,
};

pub(crate) use taranis_runtime::testing::{TIMEOUT, free_ports, until};

use crate::hosts::Hosts;

/// Ports of one member.
const PORTS: usize = 6;

/// Aeron's time-out, for tests in which nobody is to be missed.
pub(crate) const CALM: [(&str, &str); 2] = [
    ("cluster", "leader_heartbeat_timeout = \"10s\""),
    ("cluster", "startup_canvass_timeout = \"20s\""),
];

/// What the auction of one node says (its counters 1201 to 1203).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Auction {
    pub(crate) count: i64,
    pub(crate) digest: i64,
    pub(crate) position: i64,
}

/// A cluster of `taranis node` processes. All are killed when it is dropped.
pub(crate) struct Nodes {
    nodes: Vec<Node>,
    /// One for each, and one for clients; none where all are on this machine.
    hosts: Option<Hosts>,
    pub(crate) ingress_endpoints: String,
    _shm: FreshDir,
    _disk: FreshDir,
}

struct Node {
    config: PathBuf,
    driver_dir: PathBuf,
    child: Option<Child>,
}

impl Node {
    /// Whether it was started and is no more.
    fn has_ended(&self) -> bool {
        let pid = self.child.as_ref().map(Child::id);
        let stat = pid.map(|pid| fs::read_to_string(format!("/proc/{pid}/stat")));
        // The state follows the name: a zombie is what nobody has waited for yet.
        stat.is_some_and(|stat| stat.is_ok_and(|stat| stat.contains(") Z ")))
    }
}

impl Nodes {
    /// Starts them with quick time-outs; `more` goes into the configuration of each. Under `absent` it names the host of one member more, which is not there;
    /// with `responses` each has a response endpoint for its archive.
    pub(crate) fn start(test: &str, count: usize, more: &[(&str, &str)]) -> Self {
        Self::start_at(test, None, count, more)
    }

    /// The same on a machine of its own for each but the last of these, which is for clients.
    pub(crate) fn start_on(hosts: Hosts, test: &str, more: &[(&str, &str)]) -> Self {
        let count = hosts.count() - 1;
        Self::start_at(test, Some(hosts), count, more)
    }

    fn start_at(test: &str, hosts: Option<Hosts>, count: usize, more: &[(&str, &str)]) -> Self {
        let mut cluster = Self::lay_out(test, hosts, count, more);
        for id in 0..count {
            cluster.start_node(id);
        }
        cluster
    }

    /// The same, and none of them started.
    pub(crate) fn lay_out(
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
            let text = config_text(id, &members.join("|"), (&driver_dir, disk.path()), more);
            fs::write(&config, text).unwrap();
            Node {
                config,
                driver_dir,
                child: None,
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

    /// Starts a program as a node; what it complains of goes into the node's log.
    pub(crate) fn spawn(&mut self, id: usize, mut command: Command) {
        let node = &mut self.nodes[id];
        end_with_this_thread(&mut command);
        let child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(
                fs::File::options()
                    .append(true)
                    .create(true)
                    .open(node.config.with_extension("log"))
                    .unwrap(),
            )
            .spawn()
            .unwrap();
        node.child = Some(child);
    }

    /// `taranis` where clients are.
    pub(crate) fn client_command(&self) -> Command {
        self.command(self.nodes.len())
    }

    fn command(&self, host: usize) -> Command {
        let taranis = env!("CARGO_BIN_EXE_taranis");
        let hosts = self.hosts.as_ref();
        hosts.map_or_else(
            || Command::new(taranis),
            |hosts| hosts.command(host, taranis),
        )
    }

    /// Where clients are reached.
    pub(crate) fn client_address(&self) -> String {
        address(self.hosts.as_ref(), self.nodes.len())
    }

    /// Gives the machine of a node that is down another address.
    pub(crate) fn readdress(&mut self, id: usize) {
        assert!(self.nodes[id].child.is_none());
        self.hosts.as_mut().unwrap().readdress(id);
    }

    /// Ends a node as a crash does.
    pub(crate) fn kill(&mut self, id: usize) {
        if let Some(mut child) = self.nodes[id].child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    /// Ends a node as an operator does; fails if it does not end well.
    pub(crate) fn terminate(&mut self, id: usize) {
        let mut child = self.nodes[id].child.take().unwrap();
        taranis_runtime::signals::terminate(&mut child).unwrap();
        let status = until("a node ends", || child.try_wait().unwrap());
        assert!(
            status.success(),
            "node {id} ended with {status}: {}",
            self.log(id)
        );
    }

    /// Waits until a node has ended by itself, which is no success; what it has told of its life.
    pub(crate) fn await_end(&mut self, id: usize) -> String {
        let mut child = self.nodes[id].child.take().unwrap();
        let status = until("a node ends by itself", || child.try_wait().unwrap());
        assert!(!status.success(), "{status}: {}", self.log(id));
        self.log(id)
    }

    /// Waits until a node has ended by itself, as its cluster was to.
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
        let status = self.nodes[id].child.take().unwrap().wait().unwrap();
        assert!(status.success(), "{status}: {}", self.log(id));
    }

    pub(crate) fn pid(&self, id: usize) -> u32 {
        self.nodes[id].child.as_ref().unwrap().id()
    }

    /// Where a node's driver is.
    pub(crate) fn driver_dir(&self, id: usize) -> PathBuf {
        self.nodes[id].driver_dir.clone()
    }

    /// Where a node's consensus module and services have their files.
    pub(crate) fn cluster_dir(&self, id: usize) -> PathBuf {
        self.nodes[id].config.with_file_name(format!("cluster{id}"))
    }

    /// What a node has told of its life.
    pub(crate) fn log(&self, id: usize) -> String {
        fs::read_to_string(self.nodes[id].config.with_extension("log")).unwrap_or_default()
    }

    /// Which node leads, once one does.
    pub(crate) fn await_leader(&self) -> usize {
        let alive = |id: &usize| self.nodes[*id].child.is_some();
        self.until("a node leads", || {
            (0..self.nodes.len()).filter(alive).find(|id| {
                self.counter(*id, type_id::CLUSTER_NODE_ROLE) == Some(2)
                    && self.counter(*id, type_id::ELECTION_STATE) == Some(17)
            })
        })
    }

    /// Which node leads, once all are in the cluster: a first start needs all members once (09 §19.4 D), and who is killed before
    /// is missed by the others.
    pub(crate) fn await_first_leader(&self) -> usize {
        let all_in = || (0..self.nodes.len()).all(|id| self.has_settled(id));
        self.until("all nodes are in the cluster", || all_in().then_some(()));
        self.await_leader()
    }

    /// The auctions of all nodes, once they have come to that many bids.
    pub(crate) fn await_bids(&self, count: i64) -> Vec<Auction> {
        (0..self.nodes.len())
            .map(|id| {
                self.until(&format!("node {id} has {count} bids"), || {
                    self.auction(id).filter(|auction| auction.count >= count)
                })
            })
            .collect()
    }

    fn auction(&self, id: usize) -> Option<Auction> {
        Some(Auction {
            count: self.counter(id, 1_201)?,
            digest: self.counter(id, 1_202)?,
            position: self.counter(id, 1_203)?,
        })
    }

    /// The first counter of a type, of a node that is there.
    pub(crate) fn counter(&self, id: usize, wanted: i32) -> Option<i64> {
        let counters = self.counters(id)?;
        let mut all = counters.iter();
        all.find(|counter| counter.type_id() == wanted)
            .map(|counter| counter.value())
    }

    /// All counters of a node that is there.
    pub(crate) fn counters(&self, id: usize) -> Option<CountersReader> {
        let node = &self.nodes[id];
        let cnc_file = node.driver_dir.join(CNC_FILE);
        let Ok(CncProbe::Found(cnc)) = probe_cnc(&RegionMapper::of_files(), &cnc_file) else {
            return None;
        };
        // One that was killed has left its counters behind.
        if cnc.pid() != i64::from(node.child.as_ref()?.id()) {
            return None;
        }
        let (values, metadata) = (cnc.counters_values(), cnc.counters_metadata());
        CountersReader::open(values.clone(), metadata.clone()).ok()
    }

    /// All counters of a node, a line each.
    fn counter_lines(&self, id: usize) -> String {
        let counters = self.counters(id);
        let all = counters.iter().flat_map(CountersReader::iter);
        all.map(|counter| format!("{:>20} {}\n", counter.value(), counter.label()))
            .collect()
    }

    /// Deletes what a node that is down has on disk.
    pub(crate) fn wipe(&self, id: usize) {
        assert!(self.nodes[id].child.is_none());
        for dir in [self.cluster_dir(id), self.archive_dir(id)] {
            fs::remove_dir_all(dir).unwrap();
        }
    }

    /// Where a node's archive is.
    pub(crate) fn archive_dir(&self, id: usize) -> PathBuf {
        self.nodes[id].config.with_file_name(format!("archive{id}"))
    }

    /// Whether a node that is there is out of its election.
    pub(crate) fn has_settled(&self, id: usize) -> bool {
        self.counter(id, type_id::ELECTION_STATE) == Some(17)
    }

    /// How many segment files a node's archive has.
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

    /// What all nodes have told, and their counters, for whoever failed.
    pub(crate) fn logs(&self) -> String {
        let ids = 0..self.nodes.len();
        let logs: Vec<String> = ids
            .map(|id| format!("--- node {id}\n{}{}", self.log(id), self.counter_lines(id)))
            .collect();
        logs.join("\n")
    }

    /// Waits for a condition; fails with what the nodes have told.
    pub(crate) fn until<T>(&self, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(value) = condition() {
                return value;
            }
            if Instant::now() > deadline {
                panic!("waited in vain: {what}\n{}", self.logs());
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

impl Drop for Nodes {
    fn drop(&mut self) {
        for id in 0..self.nodes.len() {
            self.kill(id);
        }
    }
}

fn address(hosts: Option<&Hosts>, host: usize) -> String {
    hosts.map_or_else(|| "127.0.0.1".to_owned(), |hosts| hosts.address(host))
}

fn config_text(
    id: usize,
    members: &str,
    (driver, disk): (&Path, &Path),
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
        if given.any(|(_, line)| line.starts_with(key)) {
            return String::new();
        }
        format!("{key} = \"{default}\"\n")
    };
    format!(
        "[process]\n{}\
         [driver]\ndir = \"{driver}\"\nterm_buffer_length = \"1m\"\nipc_term_buffer_length = \"1m\"\n{}\
         [archive]\ndir = \"{disk}/archive{id}\"\n\
         {}{}\
         [cluster]\ndir = \"{disk}/cluster{id}\"\nmember_id = {id}\nmembers = \"{members}\"\n\
         {}{}{}election_timeout = \"500ms\"\n{}",
        of("process"),
        of("driver"),
        or("archive", "segment_file_length", "4m"),
        of("archive"),
        or("cluster", "log_channel", "aeron:udp?term-length=1m"),
        or("cluster", "leader_heartbeat_timeout", "1s"),
        or("cluster", "startup_canvass_timeout", "2s"),
        of("cluster"),
    )
}

/// Where a child finds its settings, one a line.
pub(crate) const SETTINGS: &str = "TARANIS_TEST_SETTINGS";

/// Runs an ignored test of this file as a process of its own, which ends with this thread at the latest.
pub(crate) fn start_child(test: &str, settings: &str) -> Child {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--exact", test, "--ignored", "--nocapture"])
        .env(SETTINGS, settings)
        .stdout(Stdio::piped());
    end_with_this_thread(&mut command);
    command.spawn().unwrap()
}
