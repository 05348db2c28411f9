//! Tests a rolling upgrade of a cluster with a roster, a learner and an exactly-once client.

use std::process::Command;

use super::Cluster;
use crate::{
    exactly_once::ExactBidder,
    harness::LONG_TIMEOUTS,
    restart::restart_all,
    upgrade::{make_leader, released_binary, start_released},
};

const VOTERS: [usize; 3] = [0, 1, 2];
const LEARNER: usize = 3;

/// Each release passes the other's requests to the leader, and repeats the other's answers.
#[test]
#[ignore = "needs TARANIS_RELEASED_BINARY; `.ci/run full` builds that binary and runs this test"]
fn members_change_and_requests_apply_once_while_both_releases_run() {
    let (test, released) = ("roster-upgrade", released_binary());
    let by_release = |current: Command| {
        let mut command = Command::new(&released);
        command.args(current.get_args());
        command
    };
    let mut cluster = Cluster::configure(test, None, 4, &VOTERS, &LONG_TIMEOUTS);
    cluster.expect(by_release(cluster.offline(0, "init")), 0, "founds cluster");
    for id in [0, 1, 2, LEARNER] {
        start_released(&mut cluster.nodes, id, &released);
    }
    cluster.await_roles(&VOTERS, &[]);
    cluster.eventually(cluster.local(0, "add #3"), 0, "");
    cluster.await_roles(&VOTERS, &[LEARNER]);

    let mut bidder = ExactBidder::start(test, &cluster.nodes);
    let mut last = bidder.ask(1).unwrap().number;
    for (upgraded, successor) in [(LEARNER, 1), (2, 2), (1, 0), (0, 1)] {
        last = bidder.lose_answer(&cluster.nodes, last + 1);
        cluster.nodes.terminate(upgraded);
        cluster.nodes.start_node(upgraded);
        cluster.await_roles(&VOTERS, &[LEARNER]);
        make_leader(&cluster.nodes, successor);
        let answer = bidder.outcome().unwrap();
        assert_eq!((answer.bid_id, answer.number), (last, last));

        cluster.eventually(cluster.local(2, "promote 3"), 0, "");
        cluster.await_roles(&[0, 1, 2, LEARNER], &[]);
        cluster.eventually(by_release(cluster.local(0, "demote 3")), 0, "");
        cluster.await_roles(&VOTERS, &[LEARNER]);
        last += 1;
        assert_eq!(bidder.ask(last).unwrap().number, last);
    }
    let auctions = cluster.nodes.await_bids(last);
    assert_eq!(auctions, [auctions[0]; 4]);
    assert_eq!(auctions[0].count, last);
    restart_all(&mut cluster.nodes);
}
