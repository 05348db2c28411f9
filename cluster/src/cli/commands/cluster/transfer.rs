//! The `taranis cluster` subcommand that transfers the leadership to another member.

use std::process::ExitCode;

use clap::{ArgGroup, Args};

use super::{inspect::Members, remote::RemoteFlags};
use crate::{
    admin::{local::Member, output::Cell},
    cli::commands::show_line,
    node::NodeError,
};

/// The flags of `taranis cluster transfer`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").args(["dir", "endpoints"])))]
pub(super) struct Transfer {
    /// The id of the new leader. Default: any member that has the whole log.
    #[arg(long, value_name = "ID")]
    to: Option<i32>,
    /// Transfer only if this member leads, and otherwise just print the leader. Use it before
    /// stopping that member.
    #[arg(long, value_name = "ID", conflicts_with = "dir")]
    from: Option<i32>,
    #[command(flatten)]
    leader: Members,
    #[command(flatten)]
    remote: RemoteFlags,
}

impl Transfer {
    /// Transfers the leadership, and prints the new leader.
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let Members { node, .. } = &self.leader;
        let leader = if self.from.is_some() || self.remote.is_used(node)? {
            let mut remote = self.remote.connect(node.cluster_id)?;
            remote.transfer(self.from, self.to, node.timeout())?
        } else {
            let member = Member::find(&node.dir()?, node.cluster_id)?;
            member.transfer(self.to, &self.leader.control()?, node.timeout())?
        };
        let fields = vec![("leader", Cell::Number(leader.into()))];
        show_line(&format!("member {leader} leads"), fields, self.leader.json)
    }
}
