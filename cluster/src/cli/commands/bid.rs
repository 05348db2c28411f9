//! The `taranis auction` command, a client for the auction service that `taranis node` runs.

use std::{convert::identity, process::ExitCode};

use crate::{
    cli::{client::SessionFlags, commands::CLI},
    demo::auction::{bid::Answer, rounds::bid_through},
    node::NodeError,
    program::number,
};
use clap::{Args, Subcommand};
use taranis_runtime::clock::Now;

/// Use the auction, the example service that `taranis node` runs.
#[derive(Debug, Subcommand)]
pub(crate) enum Auction {
    Bid(Bid),
}

/// Send bids, and print the result of each. Without endpoints, the cluster is 0=localhost:9002.
#[derive(Debug, Args)]
#[command(
    after_help = "Example: taranis auction bid --endpoints 0=localhost:9002 --customer 7 --bids 5"
)]
pub(crate) struct Bid {
    #[command(flatten)]
    session: SessionFlags,
    /// The id of the customer that bids.
    #[arg(long, value_name = "ID", default_value_t = 1)]
    customer: i64,
    /// The price of the first bid. Each further bid is one more than the best price.
    #[arg(long, default_value_t = 1)]
    price: i64,
    /// The number of bids to send.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = number::<u32>(1..=1_000_000_000))]
    bids: u32,
}

impl Auction {
    pub(crate) fn run(self) -> Result<ExitCode, NodeError> {
        let Self::Bid(bid) = self;
        let plan = bid.session.plan(false)?;
        plan.with_client(identity, |client, connection| {
            let request = |request: &[u8]| {
                client.begin(request, Now::read());
                connection.check_signals()?;
                connection.pause(1)?;
                loop {
                    match client.poll(connection.client.aeron(), Now::read(), |_| {})? {
                        Some(answer) => return Ok(Answer::decode(answer)),
                        None => connection.wait()?,
                    }
                }
            };
            let tell = |line: &str| CLI.print_info(line);
            bid_through(request, bid.customer, bid.price, bid.bids, tell)
                .map_err(|why| plan.fault(why))
        })
    }
}
