//! Runs the commands in `docs/membership.md` as they are written there, on encrypted clusters.
//!
//! Each machine of the page is a directory and a loopback address. A line that ends in `# on HOST`
//! runs on that machine, and any other line on the operator's.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::{self, Child, Command, Stdio},
};

use serde_json::Value;
use taranis_runtime::{
    signals::{end_with_this_thread, terminate},
    testing::{FreshDir, until},
};

use super::Ran;
use crate::{
    backup_node::counter_of,
    logins::USERS,
    restart::{Members, restart_all},
};

const PAGE: &str = include_str!("../../../../docs/membership.md");
/// The page's addresses, without their last number.
const NETWORK: &str = "10.0.0.";
/// Stand-ins for the two programs that need other machines or a terminal.
const STAND_INS: &str = r#"
    htpasswd() { echo "$ANN" > "$3"; }
    scp() {
        for to; do :; done
        mkdir -p "../${to%:}"
        for file; do [ "$file" = "$to" ] || cp -p "$file" "../${to%:}" || return; done
    }
"#;
/// Settings that make the nodes small, and quick to replace a member's disk.
const NODE_VARIABLES: [(&str, &str); 4] = [
    ("AERON_CLUSTER_LOG_CHANNEL", "aeron:udp?term-length=1m"),
    ("AERON_ARCHIVE_SEGMENT_FILE_LENGTH", "4m"),
    ("AERON_CLUSTER_LEADER_HEARTBEAT_TIMEOUT", "3s"),
    ("AERON_CLUSTER_STARTUP_CANVASS_TIMEOUT", "6s"),
];
const BID: &str = "010000000000000007000000000000006400000000000000";

/// Returns the code blocks of one language in a section of the page.
fn blocks(heading: &str, language: &str) -> Vec<&'static str> {
    let (_, rest) = PAGE.split_once(&format!("\n## {heading}\n")).unwrap();
    let section = rest.split("\n## ").next().unwrap();
    let fenced = section.split("```").skip(1).step_by(2);
    let of_language = |block: &'static str| block.strip_prefix(language)?.strip_prefix('\n');
    fenced.filter_map(of_language).collect()
}

/// Returns the shell blocks of a section, which must have exactly `N`.
fn steps<const N: usize>(heading: &str) -> [&'static str; N] {
    blocks(heading, "sh").try_into().unwrap()
}

/// The machines of the page.
struct Site {
    /// The loopback addresses that take the place of [`NETWORK`].
    network: String,
    /// The `export` lines that the operator's shell has run.
    exports: String,
    /// The running nodes, by the last number of their address.
    nodes: BTreeMap<u8, Child>,
    /// The last number of the address at which each member was started last.
    hosts: BTreeMap<usize, u8>,
    shm: FreshDir,
    disk: FreshDir,
}

impl Site {
    /// Creates machines whose addresses no other process and no other `number` uses.
    fn new(number: u32) -> Self {
        let (pid, name) = (process::id(), format!("manual-{number}"));
        Self {
            network: format!("127.{}.{}.", 1 + number * 120 + pid / 256 % 120, pid % 256),
            exports: String::new(),
            nodes: BTreeMap::new(),
            hosts: BTreeMap::new(),
            shm: FreshDir::in_shm(&name),
            disk: FreshDir::on_disk(&name),
        }
    }

    /// Returns the working directory of a machine, or of the operator.
    fn home(&self, host: Option<u8>) -> PathBuf {
        let name = host.map_or_else(
            || "operator".to_owned(),
            |it| format!("{}{it}", self.network),
        );
        let home = self.disk.join(name);
        fs::create_dir_all(&home).unwrap();
        home
    }

    /// Starts a shell that runs `line`, and appends its output to `log` in its working directory.
    fn spawn(&self, host: Option<u8>, line: &str, log: &str) -> Child {
        let programs = Path::new(env!("CARGO_BIN_EXE_taranis")).parent().unwrap();
        let exports = if host.is_none() {
            self.exports.as_str()
        } else {
            ""
        };
        let script = format!("exec >>{log} 2>&1\n{STAND_INS}\n{exports}\n{line}");
        let ann = USERS.lines().find(|line| line.starts_with("ann:"));
        let mut command = Command::new("/bin/sh");
        end_with_this_thread(&mut command);
        command
            .args(["-ec", &script.replace(NETWORK, &self.network)])
            .current_dir(self.home(host))
            .env_clear()
            .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
            .env("ANN", ann.unwrap())
            .env("AERON_TERM_BUFFER_LENGTH", "1m")
            .env("AERON_IPC_TERM_BUFFER_LENGTH", "1m")
            .stdin(Stdio::null());
        if let Some(host) = host {
            command.envs(NODE_VARIABLES);
            command.env("AERON_DIR", self.shm.join(host.to_string()));
        }
        command.spawn().unwrap()
    }

    fn execute(&self, host: Option<u8>, line: &str) -> Ran {
        let output = self.home(host).join("output");
        fs::write(&output, "").unwrap();
        let mut child = self.spawn(host, line, "output");
        Ran {
            status: until(line, || child.try_wait().unwrap()).code(),
            text: fs::read_to_string(output).unwrap(),
        }
    }

    /// Repeats a command of the operator until it succeeds, because a loaded machine can make a
    /// member seem unreachable. Returns its output.
    fn succeed(&self, line: &str) -> String {
        until(line, || {
            let ran = self.execute(None, line);
            println!("{line}: {ran:?}");
            (ran.status == Some(0)).then_some(ran.text)
        })
    }

    /// Runs the lines of a block, and returns their output.
    fn run(&mut self, block: &str) -> String {
        let mut output = String::new();
        for line in block.replace("\\\n", "").lines().map(str::trim) {
            let place = line.split_once(&format!("# on {NETWORK}"));
            let host = place.map(|(_, rest)| rest.split(',').next().unwrap().parse().unwrap());
            if line.starts_with("export ") {
                self.exports += &format!("{line}\n");
            } else if let Some(rest) = line.strip_prefix("taranis node --config node-") {
                let id = rest.split_once('.').unwrap().0.parse().unwrap();
                self.hosts.insert(id, host.unwrap());
                let node = self.spawn(host, &format!("exec {line}"), "log");
                assert!(self.nodes.insert(host.unwrap(), node).is_none());
            } else if line.contains("--endpoints") {
                output += &self.succeed(line);
                // The page says that each of these commands can be repeated.
                self.succeed(line);
            } else {
                let (ran, fails) = (self.execute(host, line), line.ends_with("status 1"));
                assert_eq!(ran.status, Some(i32::from(fails)), "{line}: {}", ran.text);
                output += &ran.text;
            }
        }
        output
    }

    fn start(&mut self, id: usize, host: u8) {
        self.run(&format!(
            "taranis node --config node-{id}.toml # on {NETWORK}{host}"
        ));
    }

    fn stop(&mut self, host: u8) {
        terminate(self.nodes.get_mut(&host).unwrap()).unwrap();
        self.await_exit(host);
    }

    fn await_exit(&mut self, host: u8) {
        let node = self.nodes.get_mut(&host).unwrap();
        assert!(until("a node exits", || node.try_wait().unwrap()).success());
        self.nodes.remove(&host);
    }

    /// Kills a node, and deletes its data.
    fn lose_disk(&mut self, id: usize, host: u8) {
        let mut node = self.nodes.remove(&host).unwrap();
        node.kill().unwrap();
        node.wait().unwrap();
        fs::remove_dir_all(self.home(Some(host)).join(format!("node-{id}"))).unwrap();
    }

    /// Waits until the cluster has exactly these members, and all of them are healthy voters.
    fn await_voters(&self, via: u8, ids: &[i64]) {
        let line = format!("taranis cluster status --wait --json --endpoints {NETWORK}{via}:9002");
        until(&format!("the voters are {ids:?}"), || {
            let text = self.succeed(&format!("{line} 2>/dev/null"));
            let rows: Vec<Value> = serde_json::from_str(&text).unwrap();
            let voters = rows.iter().filter(|row| row["votes"] != false);
            let mut voters: Vec<_> = voters.map(|row| row["id"].as_i64().unwrap()).collect();
            voters.sort_unstable();
            (rows.len() == ids.len() && voters == ids).then_some(())
        });
    }

    /// Makes a member the leader, and checks that it serves a client and an admin.
    fn serve_by(&self, id: usize, host: u8) {
        let endpoint = format!("{NETWORK}{host}:9002");
        let transfer = format!("taranis cluster transfer --to {id} --endpoints {endpoint}");
        until(&transfer, || {
            let ran = self.execute(None, &transfer);
            (ran.status == Some(0) || ran.text.contains("to itself")).then_some(())
        });
        self.succeed(&format!(
            "taranis request --endpoints {id}={endpoint} --hex {BID}"
        ));
        self.succeed(&format!("taranis cluster snapshot --endpoints {endpoint}"));
    }
}

impl Members for Site {
    fn running(&self) -> Vec<usize> {
        let hosts = self.hosts.iter();
        let running = hosts.filter(|(_, host)| self.nodes.contains_key(host));
        running.map(|(id, _)| *id).collect()
    }

    fn counter(&self, id: usize, type_id: i32) -> Option<i64> {
        let host = self.hosts[&id];
        let driver = self.shm.join(host.to_string());
        counter_of(&driver, self.nodes[&host].id(), type_id)
    }

    fn cluster_dir(&self, id: usize) -> PathBuf {
        let home = self.home(Some(self.hosts[&id]));
        home.join(format!("node-{id}/cluster"))
    }

    fn stop(&mut self, id: usize) {
        self.stop(self.hosts[&id]);
    }

    fn start_again(&mut self, id: usize) {
        self.start(id, self.hosts[&id]);
    }

    fn request(&self, id: usize, hex: &str) -> bool {
        let endpoint = format!("{id}={NETWORK}{}:9002", self.hosts[&id]);
        let line = format!("taranis request --endpoints {endpoint} --hex {hex}");
        self.execute(None, &line).status == Some(0)
    }

    fn until<T>(&self, what: &str, condition: impl FnMut() -> Option<T>) -> T {
        until(what, condition)
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        for (host, mut node) in std::mem::take(&mut self.nodes) {
            // The node may have exited already.
            let _ = node.kill().and_then(|()| node.wait());
            let log = fs::read_to_string(self.home(Some(host)).join("log"));
            println!("the log of host {host}:\n{}", log.unwrap_or_default());
        }
    }
}

#[test]
fn the_tests_below_run_every_block_of_the_page() {
    let sections = [
        "Starting a cluster by hand",
        "Turning it on in an existing cluster",
        "Adding a member",
        "Replacing a machine",
        "Repeating and cancelling",
        "Moving a member",
        "Losing a majority",
    ];
    let count: usize = sections.iter().map(|it| blocks(it, "sh").len()).sum();
    assert_eq!(PAGE.matches("```sh").count(), count);
}

#[test]
#[ignore = "takes too long for every run; `.ci/run long-runs` runs it"]
fn a_cluster_is_founded_changed_and_recovered_as_the_page_says() {
    let mut site = Site::new(0);
    for block in steps::<3>("Starting a cluster by hand") {
        site.run(block);
    }
    site.await_voters(1, &[0, 1, 2]);
    site.serve_by(1, 2);

    let [add] = steps("Adding a member");
    assert!(site.run(add).contains("voters [0, 1, 2], learners [3]"));
    let [replace, revoke] = steps("Replacing a machine");
    assert!(site.run(replace).contains("its name is node-1"));
    site.await_exit(2);
    site.run(revoke);
    let trusted = fs::read_to_string(site.home(Some(4)).join("trusted")).unwrap();
    assert!(!trusted.contains("node-1") && trusted.contains("node-3"));
    site.await_voters(1, &[0, 2, 3]);
    site.serve_by(3, 4);

    let [cancel] = steps("Repeating and cancelling");
    assert!(site.run(cancel).contains("member_id = 4"));
    site.await_voters(1, &[0, 2, 3]);

    site.lose_disk(0, 1);
    site.start(0, 1);
    site.await_voters(1, &[0, 2, 3]);

    site.stop(3);
    fs::rename(site.home(Some(3)), site.home(Some(6))).unwrap();
    let [moving] = steps("Moving a member");
    site.run(moving);
    site.await_voters(6, &[0, 2, 3]);
    site.serve_by(2, 6);
    restart_all(&mut site);

    site.lose_disk(0, 1);
    site.lose_disk(2, 6);
    site.stop(4);
    for block in steps::<3>("Losing a majority") {
        site.run(block);
    }
    site.await_voters(4, &[0, 2, 3]);
    site.serve_by(0, 1);
    restart_all(&mut site);
}

#[test]
#[ignore = "takes too long for every run; `.ci/run long-runs` runs it"]
fn the_roster_is_turned_on_and_off_as_the_page_says() {
    const SECTION: &str = "Turning it on in an existing cluster";
    const NODES: [(usize, u8); 3] = [(0, 1), (1, 2), (2, 3)];
    let mut site = Site::new(1);
    let [configure, _, connect] = steps("Starting a cluster by hand");
    site.run(&configure.replace(" --roster", ""));
    NODES.iter().for_each(|(id, host)| site.start(*id, *host));
    site.run(connect);
    site.await_voters(1, &[0, 1, 2]);

    let settings = NODES.map(|(id, host)| {
        let path = site.home(Some(host)).join(format!("node-{id}.toml"));
        let before = fs::read_to_string(&path).unwrap();
        fs::write(&path, before.clone() + blocks(SECTION, "toml")[0]).unwrap();
        site.stop(host);
        site.start(id, host);
        site.await_voters(host, &[0, 1, 2]);
        (path, before)
    });
    until("all members have a roster", || {
        let has_one = |(id, host): &(usize, u8)| {
            let file = format!("node-{id}/cluster/roster.dat");
            let text = fs::read_to_string(site.home(Some(*host)).join(file));
            text.unwrap().contains("standing=roster")
        };
        NODES.iter().all(has_one).then_some(())
    });
    site.serve_by(2, 3);
    restart_all(&mut site);

    NODES.iter().for_each(|(_, host)| site.stop(*host));
    let [back] = steps(SECTION);
    site.run(back);
    for ((id, host), (path, before)) in NODES.into_iter().zip(settings) {
        fs::write(path, before).unwrap();
        site.start(id, host);
    }
    site.await_voters(1, &[0, 1, 2]);
    site.serve_by(1, 2);
    restart_all(&mut site);
}
