//! A client of the store, with a media driver of its own.

use std::{error::Error, process};

use taranis::cluster::{BlockingClient, ClusterContext};
use taranis::node::{NodeBuilder, NodeSettings, ThreadingMode};
use taranis::{Bytes, client::Context};

/// The first endpoint of each member.
const INGRESS: &str = "0=localhost:9002,1=localhost:9102,2=localhost:9202";

/// Sends each request to the cluster, and prints the response.
pub fn run(requests: &[&str]) -> Result<(), Box<dyn Error>> {
    let mut settings = NodeSettings::default()
        .with_aeron_dir(format!("/dev/shm/kv-client-{}", process::id()))
        .with_threading_mode(ThreadingMode::Shared)
        .with_term_length(Bytes(1 << 20))
        .with_env()?;
    settings.driver.dir_delete_on_shutdown = true;
    let mut builder = NodeBuilder::new()?;
    builder.add_driver(&settings)?;
    let driver = builder.run(&settings.process)?;
    let result = send(&settings, requests);
    driver.stop()?;
    result
}

fn send(settings: &NodeSettings, requests: &[&str]) -> Result<(), Box<dyn Error>> {
    let driver = Context::new(settings.aeron_dir());
    let context = ClusterContext::new(INGRESS).with_env()?;
    let mut cluster = BlockingClient::connect(driver, context)?;
    for request in requests {
        let response = cluster.request(request.as_bytes())?;
        println!("{request}: {}", String::from_utf8_lossy(response));
    }
    cluster.close();
    Ok(())
}
