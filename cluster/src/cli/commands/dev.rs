//! The `taranis dev` command, which runs a local three-node cluster to try things on.

use std::{env, process::ExitCode};

use clap::Args;

use crate::{cli::commands::messages::EXAMPLE_BID, node::NodeError, program::dev::DevProgram};

/// Run a local three-node cluster until Ctrl-C, and print how to use it.
///
/// Each node is a process with the example auction service. A node that is killed starts again
/// after a few seconds, so you can watch a failover.
#[derive(Debug, Args)]
#[command(after_help = "Example: taranis dev --dir my-cluster")]
pub(crate) struct Dev {
    #[command(flatten)]
    flags: crate::program::dev::Dev,
    /// Run a service that returns each message, instead of the auction. `taranis request` and
    /// `taranis-bench load` can then send any text.
    #[arg(long)]
    echo: bool,
}

impl Dev {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        self.flags.run(DevProgram {
            started_as: &env::args_os().next().unwrap_or_default(),
            node_flags: if self.echo { &["--echo"] } else { &[] },
            examples: Some(if self.echo {
                echo_examples
            } else {
                auction_examples
            }),
        })
    }
}

fn auction_examples([taranis, driver, endpoints]: [&str; 3]) -> String {
    format!(
        "The service is an auction, which takes only bids and publishes nothing. For other requests, \
         use `dev --echo`.\n  \
         {taranis} auction bid --aeron-dir {driver} --endpoints {endpoints} --bids 3\n  \
         {taranis} request --endpoints {endpoints} --hex {EXAMPLE_BID}\n\n"
    )
}

fn echo_examples([taranis, _, endpoints]: [&str; 3]) -> String {
    format!(
        "The service returns each message. `taranis-bench load` can measure it.\n  \
         {taranis} request --endpoints {endpoints} hello\n\n"
    )
}
