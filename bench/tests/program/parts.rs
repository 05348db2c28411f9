//! Starts the child processes of a comparison one by one.

use std::process::Command;

use taranis_runtime::testing::{FreshDir, TIMEOUT, free_ports, peer::Peer};

use crate::program;

/// Returns the arguments with which a Taranis or Java program runs a member.
pub(crate) fn member(fresh: &FreshDir, id: usize, members: &str) -> [String; 5] {
    let path = |name: &str| fresh.join(format!("{name}{id}")).display().to_string();
    [
        path("driver"),
        path("files"),
        id.to_string(),
        members.to_owned(),
        "0".to_owned(),
    ]
}

pub(crate) fn ready(command: Command) -> Peer {
    let mut part = Peer::start("part", command).unwrap();
    part.ready(TIMEOUT).unwrap();
    part
}

/// Starts a cluster of one member with `command`, and returns it with its ingress endpoint.
pub(crate) fn only_member(fresh: &FreshDir, mut command: Command) -> (Peer, String) {
    let endpoints: Vec<_> = free_ports(5)
        .iter()
        .map(|port| format!("127.0.0.1:{port}"))
        .collect();
    command.args(member(fresh, 0, &format!("0,{}", endpoints.join(","))));
    (ready(command), endpoints[0].clone())
}

pub(crate) fn taranis(part: &str) -> Command {
    let mut command = Command::new(program());
    command.args(["part", part]);
    command
}
