//! The `taranis demo` command, which runs a local three-node cluster through a failover and
//! verifies the result.

use std::{io, path::PathBuf, process::ExitCode};

use clap::Args;
use taranis_runtime::signals::Signals;

use crate::{
    demo::{self, DemoError, Options, Sizes},
    program::number,
};

const MESSAGES: u32 = 50_000;
const MESSAGES_QUICK: u32 = 5_000;

/// Run a local three-node cluster, kill its leader under load, and verify that nothing is lost.
///
/// Each node is a process with a media driver, an archive, a consensus module and an auction
/// service. A fourth node replaces a member while the cluster serves. The leader is killed halfway
/// through the bids, and is then restarted and catches up.
///
/// The exit status is 0 only if every acknowledged bid is on all three nodes, exactly once and in
/// the same order. Ctrl-C stops all nodes and cleans up.
#[derive(Debug, Args)]
#[command(
    verbatim_doc_comment,
    after_help = "Example: taranis demo --quick --json result.json"
)]
pub(crate) struct Demo {
    /// The number of bids to send. Default: 50000, or 5000 with --quick. With --minutes, the number
    /// of bids in an initial burst.
    #[arg(long, value_name = "N", value_parser = number::<u32>(10..=1_000_000))]
    messages: Option<u32>,
    /// Bids per second.
    #[arg(long, value_name = "R", default_value_t = 5_000, value_parser = number::<u32>(1..=1_000_000))]
    rate: u32,
    /// Run for this many minutes, kill a node every minute, and verify that neither memory use nor
    /// the log grows.
    #[arg(long, value_name = "M", value_parser = number::<u32>(1..=1_440), conflicts_with_all = ["quick", "json"])]
    minutes: Option<u32>,
    /// The minimum and maximum size of a bid, in bytes.
    #[arg(long, value_name = "MIN..MAX", default_value = "32..288", value_parser = Sizes::parse)]
    size: Sizes,
    /// Send fewer bids, to finish in a few seconds.
    #[arg(long)]
    quick: bool,
    /// Keep the nodes' files in this directory, which must be empty or not exist.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Write the result to this file as JSON.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

impl Demo {
    pub(crate) fn run(self) -> Result<ExitCode, DemoError> {
        // Install the handlers first, so that a signal cannot leave processes or files behind.
        let signals = Signals::take_over().map_err(DemoError::system("signal handlers"))?;
        let program = std::env::current_exe().map_err(DemoError::system("this program's path"))?;
        let messages = match self.minutes {
            Some(minutes) => {
                (self.rate.saturating_mul(minutes * 60)).saturating_add(self.messages.unwrap_or(0))
            }
            None if self.quick => self.messages.unwrap_or(MESSAGES_QUICK),
            None => self.messages.unwrap_or(MESSAGES),
        };
        let options = Options {
            program,
            messages,
            rate: self.rate,
            sizes: self.size,
            replaces_member: self.minutes.is_none(),
            dir: self.dir,
            json: self.json,
            signals: Some(signals),
        };
        let verdict = match self.minutes {
            Some(minutes) => demo::soak(&options, minutes, &mut io::stdout())?.verdict,
            None => demo::run(&options, &mut io::stdout())?.verdict,
        };
        Ok(if verdict.holds() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}
