// Sends requests to the `service` or `own_loop` example, through that node's driver.
use std::error::Error;

use taranis::client::SharedClient;
use taranis::cluster::{AeronCluster, ClusterContext};

fn main() -> Result<(), Box<dyn Error>> {
    let context = ClusterContext::new("0=localhost:9002").with_env()?;
    let mut cluster = AeronCluster::with_client(SharedClient::from_env()?, context)?;
    for word in ["thunder", "lightning"] {
        println!("{}", cluster.request(word.as_bytes())?.escape_ascii());
    }
    cluster.close();
    Ok(())
}
