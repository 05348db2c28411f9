//! The `taranis auction` command, a client for the auction service that `taranis node` runs.

use std::{error::Error, path::PathBuf, process::ExitCode};

use clap::{Args, Subcommand};
use taranis_cluster::{
    __private::check_driver_against_variables,
    client::{AeronCluster, ClusterContext, ClusterError, Connect, Endpoints},
    command_line::number,
    node::NodeError,
};
use taranis_runtime::{
    clock::Now,
    config::{ConfigError, system_environment},
};
use taranis_transport::client::{Client, Context, Handlers};

use crate::bidder;

/// The ingress endpoint of the single-member cluster that `taranis node --help` gives as an
/// example.
const ALONE: &str = "0=localhost:9002";

/// Use the auction, the example service that `taranis node` runs.
#[derive(Debug, Subcommand)]
pub(crate) enum Auction {
    Bid(Bid),
}

/// Send bids through a running driver, and print the result of each.
#[derive(Debug, Args)]
#[command(
    after_help = "Example: taranis auction bid --endpoints 0=localhost:9002 --customer 7 --bids 5"
)]
pub(crate) struct Bid {
    /// The driver's directory. Default: AERON_DIR, or else /dev/shm/aeron-$USER.
    #[arg(long = "aeron-dir", visible_alias = "dir", value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The members' ingress endpoints. Default: AERON_CLUSTER_INGRESS_ENDPOINTS, or else
    /// 0=localhost:9002.
    #[arg(
        long = "endpoints",
        alias = "ingress-endpoints",
        value_name = "ID=HOST:PORT,…"
    )]
    ingress_endpoints: Option<Endpoints>,
    /// The channel for responses, needed if members are on other machines. Example:
    /// aeron:udp?endpoint=THIS-HOST:0.
    #[arg(long, value_name = "CHANNEL")]
    egress_channel: Option<String>,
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
        let contexts = bid.contexts().map_err(|error| {
            NodeError::Settings(vec![ConfigError::Contradiction(error.to_string())])
        })?;
        bid.send(contexts).map_err(|error| NodeError::Fault {
            by: "bid".to_owned(),
            why: error.to_string(),
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

impl Bid {
    fn contexts(&self) -> Result<(Context, ClusterContext), Box<dyn Error>> {
        let mut client = Context::from_env(system_environment)?;
        client.aeron_dir = self.dir.clone().unwrap_or(client.aeron_dir);
        let mut cluster = ClusterContext::new(ALONE).with_env()?;
        if let Some(endpoints) = &self.ingress_endpoints {
            cluster.ingress_endpoints = endpoints.to_string();
        }
        cluster.egress_channel = self
            .egress_channel
            .clone()
            .unwrap_or(cluster.egress_channel);
        // Validate the context now, so that errors are reported before waiting for a driver.
        match Connect::new(cluster.clone(), Now::read()) {
            Ok(_) => Ok((client, cluster)),
            Err(
                error @ ClusterError::NotSet {
                    key: "egress_channel",
                    ..
                },
            ) => Err(format!("{error}; give it with --egress-channel").into()),
            Err(error) => Err(error.into()),
        }
    }

    fn send(&self, (client, cluster): (Context, ClusterContext)) -> Result<(), Box<dyn Error>> {
        let directory = client.aeron_dir.clone();
        let client = Client::launch(client, Handlers::default())?;
        check_driver_against_variables(&directory)?;
        let cluster = AeronCluster::with_client(client, cluster)?;
        let tell = |line: &str| crate::CLI.print_info(line);
        bidder::run(cluster, self.customer, self.price, self.bids, tell)
    }
}
