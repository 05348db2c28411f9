//! Tests of leadership transfer while a client sends bids to the example auction service
//! (09 §19.4). No answered bid may be lost, and the named member must become the leader.

use std::{collections::BTreeSet, ops::RangeInclusive, sync::mpsc, thread, time::Duration};

use taranis_cluster::client::{BlockingClient, ClientEvent, ClusterContext};
use taranis_runtime::{clock::Now, config::Nanos};

use crate::{
    bid::{Answer, BID_LENGTH, Bid},
    bidder::{Bidder, ClientDriver, connect, context},
    harness::{LONG_TIMEOUTS, Nodes, TIMEOUT},
    restart::restart_all,
};

/// The number of bids that are answered between two transfers.
const SOME: usize = 400;
const SIZES: RangeInclusive<usize> = 32..=288;

/// Runs `taranis cluster transfer` on node `at`. Returns whether it succeeded, and its output.
pub(crate) fn transfer(nodes: &Nodes, at: usize, to: &str) -> (bool, String) {
    let mut command = nodes.client_command();
    command.args(["cluster", "transfer", "--to", to, "--dir"]);
    let output = command.arg(nodes.driver_dir(at)).output().unwrap();
    let output_text = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8(output_text).unwrap(),
    )
}

#[test]
fn repeated_leadership_transfers_under_load_lose_no_answered_bid() {
    let mut nodes = Nodes::start("node-transfers", 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-transfers", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    for _ in 0..6 {
        // Wait until all members have completed their election, because the previous leader must
        // rejoin before it can lead again.
        let leader = nodes.await_first_leader();
        let next = (leader + 1) % 3;
        let (is_done, output_text) = transfer(&nodes, leader, &next.to_string());
        assert!(is_done, "{output_text}\n{}", nodes.logs());
        assert_eq!(output_text, format!("member {next} leads\n"));
        bidder.await_more(&nodes, SOME);
    }
    let leader = nodes.await_first_leader();
    let follower = (leader + 1) % 3;
    for (at, to, why) in [
        (
            leader,
            "7",
            "has not moved to member 7: there is no such member; the members are 0, 1, 2",
        ),
        (
            leader,
            &*leader.to_string(),
            "the leader cannot transfer the leadership to itself",
        ),
        (follower, "0", "this node does not lead its cluster"),
    ] {
        let (is_done, output_text) = transfer(&nodes, at, to);
        assert!(!is_done && output_text.contains(why), "{output_text}");
    }
    bidder.hold_and_compare(&nodes);
    restart_all(&mut nodes);
}

/// The absent target cannot catch up, so the leader stays and reports which member it waited for.
#[test]
fn a_leader_stays_if_the_transfer_target_is_down() {
    let mut nodes = Nodes::start("node-no-transfer", 3, &[]);
    let leader = nodes.await_first_leader();
    let bidder = Bidder::start("node-no-transfer", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    let away = (leader + 1) % 3;
    nodes.kill(away);
    let (is_done, output_text) = transfer(&nodes, leader, &away.to_string());
    assert!(!is_done, "{output_text}");
    assert!(
        output_text.contains(&format!("has not moved to member {away}")),
        "{output_text}"
    );
    bidder.await_more(&nodes, SOME);
    assert_eq!(nodes.await_leader(), leader);
    nodes.start_node(away);
    bidder.hold_and_compare(&nodes);
}

/// Keeps bids in flight, without resending any, until a new leader has answered some. Calls
/// `on_busy` once, and returns the numbers that the auction gave the answered bids.
fn bid_across_a_new_leader(cluster: &mut BlockingClient, on_busy: impl Fn()) -> BTreeSet<i64> {
    const WINDOW: usize = 200;
    let (mut numbers, mut under_way, mut enough) = (BTreeSet::new(), 0, usize::MAX);
    let (mut id, deadline) = (0, std::time::Instant::now() + TIMEOUT);
    while numbers.len() < enough {
        assert!(
            std::time::Instant::now() < deadline,
            "no new leader answers"
        );
        let bid = Bid {
            id,
            customer_id: 1,
            price: id,
        };
        let session = cluster.session().unwrap();
        if under_way < WINDOW && session.offer(&bid.encode(BID_LENGTH), Now::read()).is_ok() {
            (id, under_way) = (id + 1, under_way + 1);
            continue;
        }
        let polled = cluster.idle_for(Duration::ZERO, |event| match event {
            ClientEvent::Message { payload, .. } => {
                numbers.insert(Answer::decode(payload).unwrap().number);
                under_way = under_way.saturating_sub(1);
                if numbers.len() == SOME {
                    on_busy();
                }
            }
            ClientEvent::NewLeader { .. } => (under_way, enough) = (0, numbers.len() + 5 * SOME),
            _ => {}
        });
        polled.unwrap();
    }
    numbers
}

/// A leader that is stopped must first answer every bid that it has applied, or a client would
/// resend such a bid.
#[test]
fn a_leader_answers_all_that_it_has_applied_before_sigterm_stops_it() {
    for members in [3, 1] {
        let test = format!("node-sigterm-{members}");
        let mut nodes = Nodes::start(&test, members, &LONG_TIMEOUTS);
        let leader = nodes.await_first_leader();
        let driver = ClientDriver::start(&test);
        let context = ClusterContext {
            new_leader_timeout: Some(Nanos::from(TIMEOUT)),
            ..context(&nodes.ingress_endpoints)
        };
        let (is_busy, has_become_busy) = mpsc::channel();
        let numbers = thread::scope(|scope| {
            let bidding = scope.spawn(|| {
                let mut cluster = connect(driver.client(), context);
                bid_across_a_new_leader(&mut cluster, move || is_busy.send(()).unwrap())
            });
            has_become_busy.recv().unwrap();
            nodes.terminate(leader);
            nodes.start_node(leader);
            bidding.join().unwrap()
        });
        let unanswered = numbers.last().unwrap() - i64::try_from(numbers.len()).unwrap();
        assert_eq!(unanswered, 0, "{}", nodes.logs());
    }
}
