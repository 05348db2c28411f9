//! A client of the dictionary.

use std::error::Error;

use taranis_cluster::client::{AeronCluster, ClusterContext};
use taranis_transport::client::{Client, Context, Handlers};

/// Sends each definition or lookup in turn, and returns the responses. A request that is unanswered
/// when the leader changes is resent.
pub(crate) fn ask(
    aeron_dir: &str,
    ingress_endpoints: &str,
    words: &[&str],
) -> Result<Vec<String>, Box<dyn Error>> {
    let client = Client::launch(Context::new(aeron_dir), Handlers::default())?;
    let mut cluster =
        AeronCluster::with_client(client, ClusterContext::new(ingress_endpoints).with_env()?)?;
    let mut answers = Vec::new();
    for said in words {
        let answer = cluster.request(said.as_bytes())?;
        answers.push(String::from_utf8_lossy(answer).into_owned());
    }
    cluster.close();
    Ok(answers)
}
