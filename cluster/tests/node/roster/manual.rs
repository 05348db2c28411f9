//! Runs the commands in `docs/membership.md` as they are written there, on production clusters.
//!
//! Each machine of the page is a directory and a loopback address. A line that ends in `# on HOST`
//! runs on that machine, and any other line on the operator's. A machine's `etc` stands for `/etc/taranis`.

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
    restart::{Members, restart_all},
};

const PAGE: &str = include_str!("../../../../docs/membership.md");
/// The page's addresses, without their last number.
const NETWORK: &str = "10.0.0.";
/// Stand-ins for the programs that need other machines or root. A command under `sudo` either
/// installs a member's directory, or works on the installed member.
const STAND_INS: &str = r#"
    scp() {
        [ "$1" != -r ] || shift
        for to; do :; done
        mkdir -p "../${to%:}"
        for file; do [ "$file" = "$to" ] || cp -pR "$file" "../${to%:}" || return; done
    }
    sudo() {
        mkdir -p etc
        case "$*" in
        "taranis cluster install "*) cp -p "$4"/* etc;;
        *) "$@" --config etc;;
        esac
    }
"#;
/// Writes the directories of the cluster that the page begins with. Its members run the example auction.
const CONFIGURE: &str = r#"
    taranis cluster init-config --production --example --hosts 10.0.0.1,10.0.0.2,10.0.0.3 --into prod --data-dir "${PWD%/*}/data"
    mkdir -p target/release && touch target/release/kv
"#;
const INSTALL: &str = "
    for n in 0 1 2; do scp -r prod/node-$n 10.0.0.$((n + 1)):; done
    sudo taranis cluster install node-0    # on 10.0.0.1
    sudo taranis cluster install node-1    # on 10.0.0.2
    sudo taranis cluster install node-2    # on 10.0.0.3
";
const ADMIN: &str = "prod/admin/run taranis cluster";
const REQUEST: &str = "prod/client/run taranis request";
/// Settings that make the nodes small, and quick to replace a member's disk.
const NODE_VARIABLES: [(&str, &str); 3] = [
    ("AERON_CLUSTER_LOG_CHANNEL", "aeron:udp?term-length=1m"),
    ("AERON_ARCHIVE_SEGMENT_FILE_LENGTH", "4m"),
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
    /// The running nodes, by the last number of their address.
    nodes: BTreeMap<u8, Child>,
    /// The last number of the address at which each member was installed last.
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
        let script = format!("exec >>{log} 2>&1\n{STAND_INS}\n{line}");
        let mut command = Command::new("/bin/sh");
        end_with_this_thread(&mut command);
        command
            .args(["-ec", &script.replace(NETWORK, &self.network)])
            .current_dir(self.home(host))
            .env_clear()
            .env("PATH", format!("{}:/usr/bin:/bin", programs.display()))
            .env("AERON_DIR", self.shm.join(host.unwrap_or(0).to_string()))
            .env("AERON_TERM_BUFFER_LENGTH", "1m")
            .env("AERON_IPC_TERM_BUFFER_LENGTH", "1m")
            .stdin(Stdio::null());
        if let Some(host) = host {
            command.envs(NODE_VARIABLES);
            let metrics = format!("{}{host}:9404", self.network);
            command.env("TARANIS_METRICS_ENDPOINT", metrics);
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
            if line.starts_with("sudo systemctl start taranis ") {
                self.start(host.unwrap());
            } else if line.starts_with("sudo systemctl stop taranis ") {
                self.stop(host.unwrap());
            } else if line.starts_with(ADMIN) {
                output += &self.succeed(line);
                // The page says that each of these commands can be repeated.
                self.succeed(line);
            } else {
                let (ran, fails) = (self.execute(host, line), line.ends_with("status 1"));
                assert_eq!(ran.status, Some(i32::from(fails)), "{line}: {}", ran.text);
                output += &ran.text;
            }
            if let Some(rest) = line.strip_prefix("sudo taranis cluster install node-") {
                let id = rest.split_once(' ').unwrap().0.parse().unwrap();
                self.hosts.insert(id, host.unwrap());
                self.start(host.unwrap());
            }
        }
        output
    }

    fn start(&mut self, host: u8) {
        let node = self.spawn(Some(host), "exec taranis node --config etc", "log");
        assert!(self.nodes.insert(host, node).is_none());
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
        fs::remove_dir_all(self.disk.join(format!("data/node-{id}"))).unwrap();
    }

    /// Waits until the cluster has exactly these members, and all of them are healthy voters.
    fn await_voters(&self, via: u8, ids: &[i64]) {
        let line = format!("{ADMIN} status --wait --json --endpoints {NETWORK}{via}:9002");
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
        let transfer = format!("{ADMIN} transfer --to {id} --endpoints {endpoint}");
        until(&transfer, || {
            let ran = self.execute(None, &transfer);
            (ran.status == Some(0) || ran.text.contains("to itself")).then_some(())
        });
        self.succeed(&format!(
            "{REQUEST} --endpoints {id}={endpoint} --hex {BID}"
        ));
        self.succeed(&format!("{ADMIN} snapshot --endpoints {endpoint}"));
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
        self.disk.join(format!("data/node-{id}/cluster"))
    }

    fn stop(&mut self, id: usize) {
        self.stop(self.hosts[&id]);
    }

    fn start_again(&mut self, id: usize) {
        self.start(self.hosts[&id]);
    }

    fn request(&self, id: usize, hex: &str) -> bool {
        let endpoint = format!("{id}={NETWORK}{}:9002", self.hosts[&id]);
        let line = format!("{REQUEST} --endpoints {endpoint} --hex {hex}");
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
        "Adding a member",
        "Replacing a machine",
        "Repeating and cancelling",
        "Moving a member",
        "Losing a majority",
        "Static members",
    ];
    let count: usize = sections.iter().map(|it| blocks(it, "sh").len()).sum();
    assert_eq!(PAGE.matches("```sh").count(), count);
}

#[test]
#[ignore = "takes too long for every run; `.ci/run long-runs` runs it"]
fn a_cluster_is_founded_changed_and_recovered_as_the_page_says() {
    let mut site = Site::new(0);
    site.run(CONFIGURE);
    site.run(INSTALL);
    site.await_voters(1, &[0, 1, 2]);
    site.serve_by(1, 2);

    let [add, install] = steps("Adding a member");
    assert!(site.run(add).contains("voters [0, 1, 2], learners [3]"));
    site.run(install);
    let [replace, revoke] = steps("Replacing a machine");
    assert!(site.run(replace).contains("keys revoke node-1"));
    site.await_exit(2);
    site.run(revoke);
    let status = site.succeed(&format!("{ADMIN} status --wait"));
    assert!(
        status.contains("member 3 has 0 of 1 revocations"),
        "{status}"
    );
    site.await_voters(1, &[0, 2, 3]);
    site.serve_by(3, 4);

    let [cancel] = steps("Repeating and cancelling");
    assert!(site.run(cancel).contains("directory of member 4"));
    site.await_voters(1, &[0, 2, 3]);

    site.lose_disk(0, 1);
    site.start(1);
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
    const SECTION: &str = "Static members";
    const NODES: [(usize, u8); 3] = [(0, 1), (1, 2), (2, 3)];
    let mut site = Site::new(1);
    site.run(CONFIGURE);
    site.run(r"sed -i '/^\[membership\]/,/^$/d' prod/*/node.toml");
    site.run(INSTALL);
    site.await_voters(1, &[0, 1, 2]);

    let settings = NODES.map(|(_, host)| {
        let path = site.home(Some(host)).join("etc/node.toml");
        let before = fs::read_to_string(&path).unwrap();
        fs::write(&path, before.clone() + blocks(SECTION, "toml")[0]).unwrap();
        site.stop(host);
        site.start(host);
        site.await_voters(host, &[0, 1, 2]);
        (path, before)
    });
    until("all members have a roster", || {
        let has_one = |(id, _): &(usize, u8)| {
            crate::identity::record_in(&site.cluster_dir(*id)).contains("standing=roster")
        };
        NODES.iter().all(has_one).then_some(())
    });
    site.serve_by(2, 3);
    restart_all(&mut site);

    NODES.iter().for_each(|(_, host)| site.stop(*host));
    let [back] = steps(SECTION);
    site.run(back);
    for ((_, host), (path, before)) in NODES.into_iter().zip(settings) {
        fs::write(path, before).unwrap();
        site.start(host);
    }
    site.await_voters(1, &[0, 1, 2]);
    site.serve_by(1, 2);
    restart_all(&mut site);
}
