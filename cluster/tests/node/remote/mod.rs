//! Tests of remote administration: `taranis cluster --endpoints` against real nodes.

mod commands;
mod protocol;
mod slow;
mod status;

use std::{
    fs,
    process::{Command, Stdio},
};

use serde_json::Value;
use taranis_runtime::{signals::end_with_this_thread, testing::FreshDir};

use crate::{harness::Nodes, logins::USERS};

/// The credentials of the only user in `admin.users`.
pub(crate) const ANN: &str = "ann:secret";

/// A directory with users files. `admins` has the user `ann`, and `clients` the user `node`.
pub(crate) struct Users(FreshDir);

impl Users {
    pub(crate) fn new(test: &str) -> Self {
        let dir = FreshDir::on_disk(&format!("{test}-users"));
        for (file, user) in [("admins", "ann:"), ("clients", "node:")] {
            let line = USERS.lines().find(|line| line.starts_with(user));
            fs::write(dir.join(file), line.unwrap()).unwrap();
        }
        Self(dir)
    }

    /// Returns the line of settings that names one of the files.
    pub(crate) fn setting(&self, file: &str) -> String {
        format!("users = \"{}\"", self.0.join(file).display())
    }
}

/// Starts a configured node with a line in its `[admin]` section.
pub(crate) fn start_with(nodes: &mut Nodes, id: usize, line: &str) {
    let config = fs::read_to_string(nodes.config(id)).unwrap();
    let (config, _) = config.split_once("[admin]").unwrap_or((&config, ""));
    fs::write(nodes.config(id), format!("{config}[admin]\n{line}\n")).unwrap();
    nodes.start_node(id);
}

fn endpoint(nodes: &Nodes, id: usize) -> &str {
    let entry = nodes.ingress_endpoints.split(',').nth(id).unwrap();
    entry.split_once('=').unwrap().1
}

/// Returns `taranis cluster WORDS`, sent through member `via`.
pub(crate) fn tool(nodes: &Nodes, via: usize, credentials: &str, words: &str) -> Command {
    let mut command = nodes.client_command();
    end_with_this_thread(&mut command);
    command
        .env("TARANIS_ADMIN_CREDENTIALS", credentials)
        .arg("cluster")
        .args(words.split(' '))
        .args(["--endpoints", endpoint(nodes, via)])
        .stdin(Stdio::null());
    command
}

/// Runs a command, asserts its exit status, and returns its standard output and standard error.
#[track_caller]
pub(crate) fn run(nodes: &Nodes, mut command: Command, status: i32) -> (String, String) {
    let output = command.output().unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    let code = output.status.code();
    assert_eq!(
        code,
        Some(status),
        "{command:?}: {out}{err}\n{}",
        nodes.logs()
    );
    (out, err)
}

/// Asks member `via` for the status until the members' rows are as expected, and returns them.
pub(crate) fn await_status(
    nodes: &Nodes,
    via: usize,
    what: &str,
    is_expected: impl Fn(&[Value]) -> bool,
) -> Vec<Value> {
    nodes.until(what, || {
        let output = tool(nodes, via, "", "status --json").output().unwrap();
        let rows: Vec<Value> = serde_json::from_slice(&output.stdout).ok()?;
        is_expected(&rows).then_some(rows)
    })
}

/// Waits until a node has logged a line with all of these parts.
fn await_line(nodes: &Nodes, id: usize, parts: &[&str]) {
    nodes.until(&format!("node {id} logs {parts:?}"), || {
        let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
        nodes.log(id).lines().any(has_all).then_some(())
    });
}

#[track_caller]
pub(crate) fn has(text: &str, expected: &str) {
    assert!(text.contains(expected), "`{expected}` is not in: {text}");
}
