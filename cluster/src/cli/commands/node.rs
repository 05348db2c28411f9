//! The `taranis node` command, which runs a cluster member.

use std::process::ExitCode;

use clap::Args;

use crate::{
    cli::{client::refused, commands::auction::Auction, echo::Echo},
    node::{NodeError, NodeSettings, ServiceChoice, checks::example::check_example_service},
    program::node::NodeFlags,
    service::ClusteredService,
};

/// Run a cluster member until SIGTERM, SIGINT, a client or its consensus module stops it.
///
/// A node consists of a media driver, an archive, a consensus module and a service. The setting
/// process.threading_mode assigns them to threads.
///
/// Flags override AERON_* variables, which override configuration files. Use --print-config to
/// generate such a file.
#[derive(Debug, Args)]
#[command(
    verbatim_doc_comment,
    after_help = "Example of a single-member cluster:\n  taranis node --set cluster.service=auction --set cluster.members=0,localhost:9002,localhost:9003,localhost:9004,localhost:0,localhost:8010"
)]
pub(crate) struct Node {
    #[command(flatten)]
    flags: NodeFlags,
    /// Run a service that returns each message. `taranis-bench load`
    /// measures a cluster of such nodes.
    #[arg(long)]
    echo: bool,
}

impl Node {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        self.flags.run(
            |settings| self.check(settings),
            |builder, settings| builder.add_member(settings, self.service(settings)),
        )
    }

    fn check(&self, settings: &NodeSettings) -> Result<(), NodeError> {
        match (self.echo, settings.cluster.components.service) {
            (true, ServiceChoice::None) => Err(refused(
                "--echo runs a service in this process, but cluster.service is `none`; remove one of them".to_owned(),
            )),
            (false, ServiceChoice::Auction) => check_example_service(settings),
            (false, ServiceChoice::Own) => Err(refused(
                "`taranis node` has no service of its own. Start your service's program instead, or set \
                 cluster.service to `none` for a service in another process, or to `auction` for the example".to_owned(),
            )),
            _ => Ok(()),
        }
    }

    fn service(&self, settings: &NodeSettings) -> Option<Box<dyn ClusteredService>> {
        match settings.cluster.components.service {
            ServiceChoice::None => None,
            _ if self.echo => Some(Box::new(Echo)),
            _ => Some(Box::new(Auction::new())),
        }
    }
}
