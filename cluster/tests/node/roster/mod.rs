//! Tests of membership changes: the `taranis cluster` commands against real nodes (09 §19.4 K).

mod commands;
mod history;
#[cfg(feature = "encryption")]
mod manual;
mod offline;
mod packing;
mod under_load;
mod upgrade;

use std::{
    fs,
    process::{Command, Stdio},
};

use serde_json::Value;
use taranis_runtime::signals::end_with_this_thread;

use crate::{harness::Nodes, hosts::Hosts, logins::USERS};

/// The counter type with a member's role, and two of its values.
const MEMBER_ROLE: i32 = 2_138;
const VOTER: i64 = 1;
const LEARNER: i64 = 2;
const ROSTER: &str = "mode = \"roster\"";

/// Nodes whose settings differ in their lists of members.
struct Cluster {
    nodes: Nodes,
    /// Each node's entry in `cluster.members`.
    entries: Vec<String>,
}

/// What a command has printed, and its exit status.
#[derive(Debug)]
struct Ran {
    status: Option<i32>,
    text: String,
}

impl Cluster {
    /// Writes the settings of `count` nodes that use a roster and list the members `listed`.
    fn configure(
        test: &str,
        hosts: Option<Hosts>,
        count: usize,
        listed: &[usize],
        more: &[(&str, &str)],
    ) -> Self {
        let nodes = Nodes::configure(test, hosts, count, more);
        let config = fs::read_to_string(nodes.config(0)).unwrap();
        let (_, members) = config.split_once("members = \"").unwrap();
        let members = members.split_once('"').unwrap().0;
        let entries = members.split('|').map(str::to_owned).collect();
        let ann = USERS.lines().find(|line| line.starts_with("ann:"));
        fs::write(nodes.config(0).with_file_name("admins"), ann.unwrap()).unwrap();
        let cluster = Self { nodes, entries };
        (0..count).for_each(|id| cluster.set(id, listed, ROSTER));
        cluster
    }

    /// Founds a cluster of `voters` on the first of them, and waits until all of them vote.
    fn found(&mut self, voters: &[usize]) {
        self.name_founder(voters[0]);
        voters.iter().for_each(|id| self.nodes.start_node(*id));
        self.await_roles(voters, &[]);
    }

    /// Makes a node's settings name it as the founder.
    fn name_founder(&self, id: usize) {
        let path = self.nodes.config(id);
        let config = fs::read_to_string(path).unwrap();
        fs::write(
            path,
            config.replace(ROSTER, &format!("{ROSTER}\nfounder = {id}")),
        )
        .unwrap();
    }

    /// Sets a node's `[membership]` section, and lists it and the members `listed`.
    fn set(&self, id: usize, listed: &[usize], membership: &str) {
        let path = self.nodes.config(id);
        let config = fs::read_to_string(path).unwrap();
        let config = config.split("[admin]").next().unwrap();
        let old = config.lines().find(|it| it.starts_with("members = "));
        let ids = (0..self.entries.len()).filter(|it| *it == id || listed.contains(it));
        let entries: Vec<_> = ids.map(|it| &*self.entries[it]).collect();
        let members = format!("members = \"{}\"", entries.join("|"));
        let (config, admins) = (
            config.replace(old.unwrap(), &members),
            path.with_file_name("admins"),
        );
        let sections = format!("[admin]\nusers = {admins:?}\n[membership]\n{membership}\n");
        fs::write(path, config + &sections).unwrap();
    }

    fn ingress(&self, id: usize) -> &str {
        self.entries[id].split(',').nth(1).unwrap()
    }

    /// Returns `taranis cluster WORDS` on a host. `#ID` stands for that node's entry.
    fn tool(&self, host: usize, words: &str) -> Command {
        let mut command = self.nodes.command(host);
        end_with_this_thread(&mut command);
        let words = words.split(' ').map(|word| match word.strip_prefix('#') {
            Some(id) => &self.entries[id.parse::<usize>().unwrap()],
            None => word,
        });
        command.arg("cluster").args(words).stdin(Stdio::null());
        command
    }

    /// Returns a command that goes through a node's driver.
    fn local(&self, id: usize, words: &str) -> Command {
        let mut command = self.tool(id, words);
        command.arg("--dir").arg(self.nodes.driver_dir(id));
        command
    }

    /// Returns a command that an admin sends from the clients' host to these nodes.
    fn remote(&self, via: &[usize], words: &str) -> Command {
        let endpoints: Vec<_> = via.iter().map(|id| self.ingress(*id)).collect();
        let mut command = self.tool(self.entries.len(), words);
        command.args(["--endpoints", &endpoints.join(",")]);
        command.env("TARANIS_ADMIN_CREDENTIALS", "ann:secret");
        command
    }

    /// Returns a command that takes a node's settings.
    fn offline(&self, id: usize, words: &str) -> Command {
        let mut command = self.tool(id, words);
        command.arg("--config").arg(self.nodes.config(id));
        command
    }

    /// Runs a command, asserts its exit status and a part of its output, and returns the output.
    #[track_caller]
    fn expect(&self, mut command: Command, status: i32, part: &str) -> String {
        let ran = run(&mut command);
        assert!(
            ran.status == Some(status) && ran.text.contains(part),
            "expected status {status} and `{part}` of {command:?}: {ran:?}\n{}",
            self.nodes.logs()
        );
        ran.text
    }

    /// Repeats a command until it ends as expected. On a loaded machine a member can be silent for
    /// long enough to cause an election or another refusal, after which an operator asks again.
    #[track_caller]
    fn eventually(&self, mut command: Command, status: i32, part: &str) {
        let deadline = std::time::Instant::now() + crate::harness::TIMEOUT;
        loop {
            let ran = run(&mut command);
            if ran.status == Some(status) && ran.text.contains(part) {
                return;
            }
            assert!(
                std::time::Instant::now() < deadline,
                "expected status {status} and `{part}` of {command:?}: {ran:?}\n{}",
                self.nodes.logs()
            );
            println!("{command:?} is repeated after: {ran:?}");
            std::thread::sleep(std::time::Duration::from_millis(100));
        }
    }

    /// Returns the roles in a node's counters, sorted by member id.
    fn roles(&self, id: usize) -> Option<Vec<(usize, i64)>> {
        let counters = self.nodes.counters(id)?;
        let roles = counters.iter().filter(|it| it.type_id() == MEMBER_ROLE);
        let mut roles: Vec<_> = roles.map(|it| (it.key()[8].into(), it.value())).collect();
        roles.sort_unstable();
        Some(roles)
    }

    /// Waits until each of these members that runs has joined, and has a roster of just them.
    fn await_roles(&self, voters: &[usize], learners: &[usize]) {
        let voting = voters.iter().map(|id| (*id, VOTER));
        let mut expected: Vec<_> = voting
            .chain(learners.iter().map(|id| (*id, LEARNER)))
            .collect();
        expected.sort_unstable();
        let has_them = |id: usize| {
            self.nodes.has_settled(id)
                && self.nodes.counter(id, MEMBER_ROLE + 1) > Some(0)
                && self.roles(id).as_ref() == Some(&expected)
        };
        let what = format!("the voters are {voters:?} and the learners {learners:?}");
        self.nodes.until(&what, || {
            let ids = expected.iter().map(|(id, _)| *id);
            let mut running = ids.filter(|id| self.nodes.is_started(*id));
            running.all(has_them).then_some(())
        });
    }

    /// Sends bids through a member, and waits for their answers.
    fn bid(&self, via: usize, count: usize) {
        let mut command = self.nodes.client_command();
        end_with_this_thread(&mut command);
        let endpoints = format!("{via}={}", self.ingress(via));
        command.args(["auction", "bid", "--bids", &count.to_string()]);
        command.args(["--endpoints", &endpoints]);
        command.arg("--dir").arg(self.nodes.driver_dir(via));
        command.env("AERON_CLUSTER_MESSAGE_TIMEOUT", "1min");
        self.expect(command, 0, "");
    }

    /// Waits until a node has applied at least `count` bids. A resent bid may count twice.
    fn await_bids(&self, id: usize, count: i64) {
        self.nodes
            .until(&format!("node {id} has {count} bids"), || {
                self.nodes.auction(id).filter(|it| it.count >= count)
            });
    }

    /// Waits until a node has logged a line with all of these parts.
    fn await_line(&self, id: usize, parts: &[&str]) {
        self.nodes.until(&format!("node {id} logs {parts:?}"), || {
            let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
            self.nodes.log(id).lines().any(has_all).then_some(())
        });
    }
}

fn run(command: &mut Command) -> Ran {
    let output = command.output().unwrap();
    Ran {
        status: output.status.code(),
        text: String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    }
}

/// Runs a command that prints a table as JSON, and returns the rows.
fn rows(mut command: Command) -> Option<Vec<Value>> {
    serde_json::from_slice(&command.arg("--json").output().unwrap().stdout).ok()
}
