//! The `taranis cluster` subcommands that give an admin command to a cluster or to one of its
//! nodes.

use std::{process::ExitCode, time::Duration};

use clap::Args;
use taranis_cluster::{
    node::NodeError,
    operator::{AdminCommand, Cell, Member, OperatorError},
};

use super::Node;

/// The flags of subcommands that send an admin command to a node.
#[derive(Debug, Args)]
pub(super) struct CommandTarget {
    #[command(flatten)]
    node: Node,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
}

impl CommandTarget {
    /// Sends a cluster-wide admin command to the leader.
    pub(super) fn order(self, order: AdminCommand) -> Result<ExitCode, NodeError> {
        self.give(|leader, timeout| leader.order(order, timeout))
    }

    /// Runs an admin command on the node, and prints the result.
    pub(super) fn give<T: AsRef<str>>(
        self,
        order: impl FnOnce(&Member, Duration) -> Result<T, OperatorError>,
    ) -> Result<ExitCode, NodeError> {
        let member = Member::find(&self.node.dir()?, self.node.cluster_id)?;
        let done = order(&member, self.node.timeout())?;
        let done = done.as_ref();
        crate::CLI.print(&if self.json {
            crate::json::line(&Cell::Fields(vec![("done", Cell::Text(done.to_owned()))]))
        } else {
            format!("{done}\n")
        })?;
        Ok(ExitCode::SUCCESS)
    }
}
