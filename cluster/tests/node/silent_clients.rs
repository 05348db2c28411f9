//! Tests of clients that do not poll during a leader change (08 §4.5).

use std::time::{Duration, Instant};

use taranis_cluster::client::{ClusterContext, State};
use taranis_runtime::{clock::Now, config::Nanos};

use crate::{
    bidder::{ClientDriver, connect, context},
    harness::Nodes,
};

/// A pause of several leader heartbeat timeouts, but shorter than the session timeout.
const LONG: Duration = Duration::from_secs(5);

/// A client that polls late still finds the new leader.
#[test]
fn a_client_that_does_not_poll_during_a_change_of_leader_finds_the_new_one() {
    let mut nodes = Nodes::start("node-looks-away", 3, &[]);
    let leader = nodes.await_first_leader();
    let driver = ClientDriver::start("node-looks-away");
    let context = ClusterContext {
        // An election can take long on a busy machine.
        new_leader_timeout: Some(Nanos(60_000_000_000)),
        ..context(&nodes.ingress_endpoints)
    };
    let mut cluster = connect(driver.client(), context);
    nodes.kill(leader);
    let deadline = Instant::now() + LONG;
    nodes.until("time passes", || (Instant::now() > deadline).then_some(()));
    let session = cluster.session().unwrap();
    nodes.until("the client connects to the new leader", || {
        session.poll(Now::read(), |_| {}).unwrap();
        let is_there = session.state() == State::Connected;
        (is_there && session.leader_member_id() != leader as i32).then_some(())
    });
}
