//! The `taranis cluster` subcommand that transfers the leadership to another member.

use std::process::ExitCode;

use clap::Args;
use taranis_cluster::{
    node::NodeError,
    operator::{Cell, Member},
};

use super::look::Members;

/// The node that leads, and who is to lead.
#[derive(Debug, Args)]
pub(super) struct Transfer {
    /// The member that is to lead; any that has the whole log, unless given.
    #[arg(long, value_name = "ID")]
    to: Option<i32>,
    #[command(flatten)]
    leader: Members,
}

impl Transfer {
    /// Says who leads then.
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let Members { node, .. } = &self.leader;
        let member = Member::find(&node.dir()?, node.cluster_id)?;
        let leader = member.transfer(self.to, &self.leader.control(), node.timeout())?;
        if self.leader.json {
            let fields = vec![("leader", Cell::Number(leader.into()))];
            crate::CLI.say(&crate::json::line(&Cell::Fields(fields)))?;
        } else {
            crate::CLI.say(&format!("member {leader} leads\n"))?;
        }
        Ok(ExitCode::SUCCESS)
    }
}
