//! The auction example: a service that attaches to a running driver and consensus module, from
//! Aeron or Taranis, and a client that sends bids.
//!
//! ```text
//! cargo run --example auction -- serve <aeron directory> <cluster directory>
//! cargo run --example auction -- bid <aeron directory> <id=host:port,…> <customer id> <number of bids>
//! ```
//!
//! The service and the client are in `cluster/src/auction`, because the `taranis` command uses them
//! too. Start with `mod.rs` there.
#![forbid(unsafe_code)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a program that shows what it does"
)]

use std::{error::Error, process::ExitCode};

use taranis_cluster::{
    auction::{Auction, bidder},
    client::{AeronCluster, ClusterContext},
    node::{Flag, NodeBuilder, NodeSettings},
};
use taranis_runtime::config::system_environment;
use taranis_transport::client::{Client, Context, Handlers};

fn main() -> ExitCode {
    if let Err(error) = run() {
        eprintln!("auction: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match *arguments {
        ["serve", aeron_dir, cluster_dir] => serve(aeron_dir, cluster_dir),
        ["bid", aeron_dir, endpoints, customer_id, bids] => {
            let (customer_id, bids) = (customer_id.parse()?, bids.parse()?);
            let client = Client::launch(Context::new(aeron_dir), Handlers::default())?;
            let cluster =
                AeronCluster::with_client(client, ClusterContext::new(endpoints).with_env()?)?;
            bidder::run(cluster, customer_id, 1, bids, |line| print!("{line}"))
        }
        _ => Err("serve <aeron directory> <cluster directory>, or \
                  bid <aeron directory> <endpoints> <customer id> <number of bids>"
            .into()),
    }
}

/// Runs only the service, until its consensus module stops or a signal arrives. A failure is
/// returned, so that it sets the exit status.
pub(crate) fn serve(aeron_dir: &str, cluster_dir: &str) -> Result<(), Box<dyn Error>> {
    let flag = |key, dir| Flag::parse(&format!("{key}={dir}"));
    let flags = [
        flag("driver.dir", aeron_dir)?,
        flag("cluster.dir", cluster_dir)?,
    ];
    let settings = NodeSettings::load(&[], system_environment, &flags)?;
    let mut parts = NodeBuilder::new()?;
    parts.add_service(&settings, Box::new(Auction::new()))?;
    let reason = parts.run(&settings.process)?.wait()?;
    println!("ended by {} {}", reason.by, reason.why);
    Ok(())
}
