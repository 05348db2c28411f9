//! The `taranis cluster` subcommand that makes nodes check their recordings for damage.

use std::process::ExitCode;

use clap::{ArgGroup, Args};

use super::{NodeFlags, remote::RemoteFlags};
use crate::{
    cli::{commands::show, remote::scrub::scrub_members, scrub::scrub_node},
    node::NodeError,
};

/// The flags of `taranis cluster scrub`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").args(["dir", "endpoints"])))]
#[command(mut_arg("timeout", |it| it.default_value("86400")))]
pub(super) struct Scrub {
    /// With --endpoints, scrub only this member. Default: all members.
    #[arg(long, value_name = "ID", conflicts_with = "dir")]
    member: Option<i32>,
    #[command(flatten)]
    node: NodeFlags,
    /// Print the output as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    remote: RemoteFlags,
}

impl Scrub {
    pub(super) fn run(self) -> Result<ExitCode, NodeError> {
        let node = &self.node;
        let (table, are_sound) = if self.member.is_some() || self.remote.is_used(node)? {
            let mut remote = self.remote.connect(node.cluster_id)?;
            scrub_members(&mut remote, self.member, node.timeout())?
        } else {
            scrub_node(&node.dir()?, node.cluster_id, node.timeout())?
        };
        show(&table, self.json)?;
        Ok(ExitCode::from(u8::from(!are_sound)))
    }
}
