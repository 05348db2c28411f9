//! Separate hosts for nodes and clients, built from network namespaces joined by a bridge.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, id},
};

use taranis_runtime::testing::skip::left_out;

/// The directory in which `ip netns exec` finds a namespace's replacements for files in `/etc`.
const FILES: &str = "/etc/netns";

/// Hosts that can reach only each other. Dropping this value deletes them.
pub(crate) struct Hosts {
    names: Vec<String>,
    bridge: String,
    addresses: Vec<String>,
    /// Whether the hosts address each other by hostname.
    are_named: bool,
}

impl Hosts {
    /// Creates `count` hosts. If this process may not create namespaces, prints the reason and
    /// returns `None`.
    pub(crate) fn make(test: &str, count: usize) -> Option<Self> {
        let prefix = format!("{test}-{}", id());
        let hosts = Self {
            names: (0..count).map(|at| format!("{prefix}-{at}")).collect(),
            bridge: format!("{prefix}-b"),
            addresses: (1..=count).map(|at| format!("10.83.0.{at}")).collect(),
            are_named: false,
        };
        if let Err(refused) = ip(&["netns", "add", &hosts.bridge]) {
            left_out(&format!("there are no network namespaces: {refused}"));
            return None;
        }
        let bridge = ["-n", &hosts.bridge, "link"];
        let on_bridge = |more: &[&str]| must(&[&bridge[..], more].concat());
        on_bridge(&["add", "bridge", "type", "bridge"]);
        on_bridge(&["set", "bridge", "up"]);
        for (at, name) in hosts.names.iter().enumerate() {
            let port = format!("port{at}");
            must(&["netns", "add", name]);
            must(&["-n", name, "link", "set", "lo", "up"]);
            on_bridge(&[
                "add", &port, "type", "veth", "peer", "name", "eth0", "netns", name,
            ]);
            on_bridge(&["set", &port, "up"]);
            hosts.set_connected(at, true);
            must(&["-n", name, "link", "set", "eth0", "up"]);
            hosts.give_address(at);
        }
        Some(hosts)
    }

    /// Makes the hosts address each other by hostname.
    pub(crate) fn named(mut self) -> Self {
        self.are_named = true;
        for name in &self.names {
            fs::create_dir_all(files_of(name)).unwrap();
        }
        self.write_hosts_files();
        self
    }

    /// Changes a host's IP address. The other hosts learn of it only through name resolution.
    pub(crate) fn readdress(&mut self, host: usize) {
        must(&["-n", &self.names[host], "addr", "flush", "dev", "eth0"]);
        self.addresses[host] = format!("10.83.0.{}", host + 101);
        self.give_address(host);
        self.write_hosts_files();
    }

    /// Cuts a host off from all others, or connects it again.
    pub(crate) fn set_connected(&self, host: usize, is_connected: bool) {
        let port = format!("port{host}");
        let master: &[&str] = if is_connected {
            &["master", "bridge"]
        } else {
            &["nomaster"]
        };
        must(&[&["-n", &self.bridge, "link", "set", &port], master].concat());
    }

    fn write_hosts_files(&self) {
        let names = self.names.iter().zip(&self.addresses);
        let lines: String = names
            .map(|(name, address)| format!("{address} {name}\n"))
            .collect();
        for name in &self.names {
            // Overwrite the file in place, because running processes have it bind-mounted.
            fs::write(files_of(name).join("hosts"), &lines).unwrap();
        }
    }

    /// Returns the number of hosts.
    pub(crate) fn count(&self) -> usize {
        self.names.len()
    }

    /// Returns a host's name if hostnames are in use, and otherwise its IP address.
    pub(crate) fn address(&self, host: usize) -> String {
        let known_by = if self.are_named {
            &self.names
        } else {
            &self.addresses
        };
        known_by[host].clone()
    }

    /// Returns a command that runs `program` on a host. The program keeps the child's process id.
    pub(crate) fn command(&self, host: usize, program: &str) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.names[host], program]);
        command
    }

    /// Returns a command that runs `program` where the interface `bridge` joins the hosts.
    #[cfg(feature = "encryption")]
    pub(crate) fn on_bridge(&self, program: &str) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.bridge, program]);
        command
    }

    fn give_address(&self, host: usize) {
        let address = format!("{}/24", self.addresses[host]);
        must(&[
            "-n",
            &self.names[host],
            "addr",
            "add",
            &address,
            "dev",
            "eth0",
        ]);
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for name in self.names.iter().chain([&self.bridge]) {
            // This fails if the namespace was never created.
            let _ = ip(&["netns", "del", name]);
            let _ = fs::remove_dir_all(files_of(name));
        }
        // This fails if the directory holds the files of other namespaces.
        let _ = fs::remove_dir(FILES);
    }
}

fn files_of(name: &str) -> PathBuf {
    Path::new(FILES).join(name)
}

fn must(arguments: &[&str]) {
    if let Err(refused) = ip(arguments) {
        panic!("ip {}: {refused}", arguments.join(" "));
    }
}

fn ip(arguments: &[&str]) -> Result<(), String> {
    let output = Command::new("ip").args(arguments).output();
    let output = output.map_err(|error| format!("ip: {error}"))?;
    let refused = || String::from_utf8_lossy(&output.stderr).trim().to_owned();
    output.status.success().then_some(()).ok_or_else(refused)
}
