//! A client of the store, with a media driver of its own.

use std::{error::Error, process};

use taranis::client::{Context, Handlers, SharedClient};
use taranis::cluster::{AeronCluster, ClusterContext};
use taranis::node::{NodeBuilder, NodeSettings};

/// The first endpoint of each member.
const INGRESS: &str = "0=localhost:9002,1=localhost:9102,2=localhost:9202";

/// Sends each request to the cluster, and prints the response.
pub fn run(requests: &[&str]) -> Result<(), Box<dyn Error>> {
    let settings = NodeSettings::from_env(&[
        &format!("driver.dir=/dev/shm/kv-client-{}", process::id()),
        "driver.dir_delete_on_shutdown=true",
        "driver.term_buffer_length=1m",
        "process.threading_mode=SHARED",
    ])?;
    let mut builder = NodeBuilder::new()?;
    builder.add_driver(&settings)?;
    let driver = builder.run(&settings.process)?;
    let result = send(&settings, requests);
    driver.stop()?;
    result
}

fn send(settings: &NodeSettings, requests: &[&str]) -> Result<(), Box<dyn Error>> {
    let context = Context {
        aeron_dir: settings.aeron_dir(),
        ..Context::default()
    };
    let aeron = SharedClient::launch(context, Handlers::default())?;
    let context = ClusterContext::new(INGRESS).with_env()?;
    // An attempt to connect times out after 5 s, which can happen while the leader changes.
    let mut attempts = 1;
    let mut cluster = loop {
        match AeronCluster::with_client(&aeron, context.clone()) {
            Err(_) if attempts < 4 => attempts += 1,
            result => break result?,
        }
    };
    for request in requests {
        let response = cluster.request(request.as_bytes())?;
        println!("{request}: {}", String::from_utf8_lossy(response));
    }
    cluster.close();
    Ok(())
}
