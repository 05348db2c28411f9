//! Tests of the example auction service with several clients, each of which numbers its own bids.

use taranis_cluster::client::ClusterContext;
use taranis_runtime::testing::peer::Peer;

use crate::{
    bid::{Answer, Bid},
    bidder::{ClientDriver, connect, context},
    harness::{Nodes, TIMEOUT},
    with_a_java_client::await_line,
};

/// Starts `taranis auction bid` on the driver of node 0.
fn bid(nodes: &Nodes, flags: &str) -> Peer {
    let mut command = nodes.client_command();
    command
        .env("AERON_CLUSTER_MESSAGE_TIMEOUT", "1min")
        .args(["auction", "bid", "--endpoints", &nodes.ingress_endpoints])
        .args(flags.split(' '))
        .arg("--dir")
        .arg(nodes.driver_dir(0));
    Peer::start("bid", command).unwrap()
}

#[test]
fn a_second_customers_first_bid_counts_from_the_command_and_from_the_tutorials_client() {
    let nodes = Nodes::start("node-customers", 1, &[]);
    nodes.await_leader();
    for (flags, expected) in [
        (
            "--customer 5 --price 50",
            "bid 1: 50 is accepted; customer 5 leads with 50",
        ),
        (
            "--customer 6",
            "bid 2: 1 is too low; customer 5 leads with 50",
        ),
    ] {
        let mut command = bid(&nodes, flags);
        assert_eq!(command.line(TIMEOUT).unwrap(), expected);
        assert!(command.finish(TIMEOUT).unwrap().success());
    }
    let driver = nodes.driver_dir(0);
    let arguments = [&nodes.ingress_endpoints, driver.to_str().unwrap()];
    let Some(mut tutorial) = Peer::java("tests/peers/TutorialPeer.java", &arguments) else {
        return;
    };
    // The fields are the session, the bid's number, the winner, the price and whether the bid was
    // accepted.
    let [first, second] = [" 0,7, 700, true)", " 0,8, 800, true)"].map(|expected| {
        let line = await_line(&mut tutorial, "SessionMessage(");
        let (session, rest) = line.split_once(',').unwrap();
        assert_eq!(rest, expected);
        session.parse::<i64>().unwrap()
    });
    assert_eq!(second, first + 1);
    assert_eq!(nodes.await_bids(4)[0].count, 4);
}

#[test]
fn a_request_outlives_its_leader_and_its_bid_counts_once() {
    let mut nodes = Nodes::start("node-request", 3, &[]);
    let leader = nodes.await_first_leader();
    let driver = ClientDriver::start("node-request");
    let context = ClusterContext {
        new_leader_timeout: Some(TIMEOUT.into()),
        request_timeout: TIMEOUT.into(),
        ..context(&nodes.ingress_endpoints)
    };
    let mut cluster = connect(driver.client(), context);
    let mut number_of = |id| {
        let bid = Bid {
            id,
            customer_id: 7,
            price: id,
        };
        let answer = cluster.request(&bid.encode(0)).unwrap();
        Answer::decode(answer).unwrap().number
    };
    assert_eq!(number_of(1), 1);
    nodes.kill(leader);
    assert_eq!([2, 1, 3].map(number_of), [2, 1, 3]);
}
