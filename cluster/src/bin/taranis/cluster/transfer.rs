//! The `taranis cluster` subcommand that transfers the leadership to another member.

use std::process::ExitCode;

use clap::Args;
use taranis_cluster::{
    node::NodeError,
    operator::{Cell, Member},
};

use super::look::Members;

/// The flags of `taranis cluster transfer`.
#[derive(Debug, Args)]
pub(super) struct Transfer {
    /// The id of the new leader. Default: any member that has the whole log.
    #[arg(long, value_name = "ID")]
    to: Option<i32>,
    #[command(flatten)]
    leader: Members,
}

impl Transfer {
    /// Transfers the leadership, and prints the new leader.
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let Members { node, .. } = &self.leader;
        let member = Member::find(&node.dir()?, node.cluster_id)?;
        let leader = member.transfer(self.to, &self.leader.control(), node.timeout())?;
        if self.leader.json {
            let fields = vec![("leader", Cell::Number(leader.into()))];
            crate::CLI.print(&crate::json::line(&Cell::Fields(fields)))?;
        } else {
            crate::CLI.print(&format!("member {leader} leads\n"))?;
        }
        Ok(ExitCode::SUCCESS)
    }
}
