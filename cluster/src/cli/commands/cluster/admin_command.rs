//! The `taranis cluster` subcommands that give an admin command to a cluster or to one of its
//! nodes.

use std::{process::ExitCode, time::Duration};

use clap::{ArgGroup, Args};

use super::{NodeFlags, remote::RemoteFlags};
use crate::{
    admin::{
        local::{AdminCommand, Member, OperatorError},
        output::{Cell, Progress},
    },
    cli::commands::show_line,
    node::NodeError,
    program::number,
};

/// The flags of subcommands that send an admin command to a node.
#[derive(Debug, Args)]
pub(super) struct CommandTarget {
    #[command(flatten)]
    node: NodeFlags,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
}

/// The flags of subcommands that send an admin command to the leader, locally or over the network.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").args(["dir", "endpoints"])))]
pub(super) struct LeaderTarget {
    #[command(flatten)]
    local: CommandTarget,
    #[command(flatten)]
    remote: RemoteFlags,
}

/// The flags of `taranis cluster activate`.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis cluster activate 2 --endpoints 10.0.0.1:9002 --user ann")]
pub(super) struct Activate {
    /// The version. It cannot be lowered again.
    #[arg(value_name = "VERSION", value_parser = number::<u16>(1..=65_535))]
    service_version: u16,
    #[command(flatten)]
    leader: LeaderTarget,
}

impl Activate {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let (version, LeaderTarget { local, remote }) = (self.service_version, self.leader);
        if !remote.is_used(&local.node)? {
            return local.give(|leader, timeout| leader.activate(version, timeout));
        }
        let mut remote = remote.connect(local.node.cluster_id)?;
        local.print(&remote.activate(version, local.node.timeout())?)
    }
}

impl LeaderTarget {
    /// Sends a cluster-wide admin command to the leader, and prints the result.
    pub(super) fn command(self, command: AdminCommand) -> Result<ExitCode, NodeError> {
        let Self { local, remote } = self;
        if !remote.is_used(&local.node)? {
            return local.give(|leader, timeout| {
                leader.command_showing(command, timeout, Some(Progress::start()))
            });
        }
        let mut remote = remote.connect(local.node.cluster_id)?;
        local.print(&remote.command(command, local.node.timeout())?)
    }
}

impl CommandTarget {
    /// Runs an admin command on the node, and prints the result.
    pub(super) fn give<T: AsRef<str>>(
        self,
        command: impl FnOnce(&Member, Duration) -> Result<T, OperatorError>,
    ) -> Result<ExitCode, NodeError> {
        let member = Member::find(&self.node.dir()?, self.node.cluster_id)?;
        self.print(command(&member, self.node.timeout())?.as_ref())
    }

    fn print(&self, done: &str) -> Result<ExitCode, NodeError> {
        show_line(done, vec![("done", Cell::Text(done.to_owned()))], self.json)
    }
}
