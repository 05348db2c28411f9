// Sends requests to the `service` or `scheduler` example, through that node's driver.
use std::error::Error;

use taranis::cluster::{BlockingClient, ClusterContext, endpoints_from_env};
use taranis::{client::Context, config::system_environment};

fn main() -> Result<(), Box<dyn Error>> {
    let context = ClusterContext::new(endpoints_from_env("0=localhost:9002")).with_env()?;
    let mut cluster = BlockingClient::connect(Context::from_env(system_environment)?, context)?;
    for word in ["thunder", "lightning"] {
        println!("{}", cluster.request(word.as_bytes())?.escape_ascii());
    }
    cluster.close();
    Ok(())
}
