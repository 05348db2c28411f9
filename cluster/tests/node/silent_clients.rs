//! Clients that look away while their cluster changes (08 §4.5).

use std::time::{Duration, Instant};

use taranis_cluster::client::{AeronCluster, ClusterContext, State};
use taranis_runtime::{clock::Now, config::Nanos};

use crate::{
    bidder::{ClientDriver, context},
    harness::Nodes,
};

/// Several time-outs of a leader, and less than the one of a session.
const LONG: Duration = Duration::from_secs(5);

/// A client that asks late still finds the new leader.
#[test]
fn a_client_that_polls_nothing_over_a_change_of_leader_goes_on_with_the_new_one() {
    let mut nodes = Nodes::start("node-looks-away", 3, &[]);
    let leader = nodes.await_first_leader();
    let driver = ClientDriver::start("node-looks-away");
    let mut client = driver.client();
    let context = ClusterContext {
        // Whoever looks away does not see how long an election takes on a busy machine.
        new_leader_timeout: Some(Nanos(60_000_000_000)),
        ..context(&nodes.ingress_endpoints)
    };
    let mut cluster = AeronCluster::connect(&mut client, context).unwrap();
    nodes.kill(leader);
    let deadline = Instant::now() + LONG;
    nodes.until("time passes", || (Instant::now() > deadline).then_some(()));
    let session = cluster.session();
    nodes.until("the client goes on with it", || {
        session.poll(Now::read(), |_| {}).unwrap();
        let is_there = session.state() == State::Connected;
        (is_there && session.leader_member_id() != leader as i32).then_some(())
    });
}
