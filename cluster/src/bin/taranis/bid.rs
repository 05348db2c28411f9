//! The `taranis auction` command, a client for the auction service that `taranis node` runs.

use std::{error::Error, path::PathBuf, process::ExitCode};

use clap::{Args, Subcommand};
use taranis_cluster::{
    client::{AeronCluster, ClusterContext, Connect, Endpoints},
    command_line::number,
    node::NodeError,
};
use taranis_runtime::{
    clock::Now,
    config::{ConfigError, system_environment},
};
use taranis_transport::client::{Client, Context, Handlers};

use crate::bidder;

/// Where the cluster of one in the help of `taranis node` is.
const ALONE: &str = "0=localhost:9002";

/// Talk to the auction, the service of `taranis node`.
#[derive(Debug, Subcommand)]
pub(crate) enum Auction {
    Bid(Bid),
}

/// Bid over a driver that runs, and print what came of each bid.
#[derive(Debug, Args)]
#[command(
    after_help = "Example: taranis auction bid --ingress-endpoints 0=localhost:9002 --customer 7 --bids 5"
)]
pub(crate) struct Bid {
    /// The driver's directory; that of AERON_DIR, or /dev/shm/aeron-$USER, unless given.
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The members; those of AERON_CLUSTER_INGRESS_ENDPOINTS, or 0=localhost:9002, unless given.
    #[arg(long, value_name = "ID=HOST:PORT,…")]
    ingress_endpoints: Option<Endpoints>,
    /// Where members on other machines answer, as aeron:udp?endpoint=THIS-HOST:0.
    #[arg(long, value_name = "CHANNEL")]
    egress_channel: Option<String>,
    /// Who bids.
    #[arg(long, value_name = "ID", default_value_t = 1)]
    customer: i64,
    /// The first bid's price; each further one is one more than the best.
    #[arg(long, default_value_t = 1)]
    price: i64,
    /// How many bids.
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
        // What is wrong with them is said before a driver is waited for.
        Connect::new(cluster.clone(), Now::read())?;
        Ok((client, cluster))
    }

    fn send(&self, (client, cluster): (Context, ClusterContext)) -> Result<(), Box<dyn Error>> {
        let cluster = AeronCluster::over(Client::launch(client, Handlers::default())?, cluster)?;
        let tell = |line: &str| crate::CLI.mention(line);
        bidder::run(cluster, self.customer, self.price, self.bids, tell)
    }
}
