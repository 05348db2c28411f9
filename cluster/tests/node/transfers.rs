//! Leaders that hand over while clients bid (09 §19.4): no answered bid is lost, and whoever was named leads.

use crate::{bidder::Bidder, harness::Nodes};

/// Bids that are answered between two transfers.
const SOME: usize = 400;
const SIZES: (usize, usize) = (32, 288);

/// `taranis cluster transfer` at a node; whether it succeeded, and what it said.
pub(crate) fn transfer(nodes: &Nodes, at: usize, to: &str) -> (bool, String) {
    let mut command = nodes.client_command();
    command.args(["cluster", "transfer", "--to", to, "--dir"]);
    let output = command.arg(nodes.driver_dir(at)).output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(said).unwrap())
}

#[test]
fn the_leadership_goes_round_under_load_and_no_answered_bid_is_lost() {
    let nodes = Nodes::start("node-transfers", 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start("node-transfers", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    for _ in 0..6 {
        // Who hands over has to be back before it can lead again.
        let leader = nodes.await_first_leader();
        let next = (leader + 1) % 3;
        let (is_done, said) = transfer(&nodes, leader, &next.to_string());
        assert!(is_done, "{said}\n{}", nodes.logs());
        assert_eq!(said, format!("member {next} leads\n"));
        bidder.await_more(&nodes, SOME);
    }
    let leader = nodes.await_first_leader();
    let follower = (leader + 1) % 3;
    for (at, to, why) in [
        (
            leader,
            "7",
            "member 7 does not lead: there is none; members are 0, 1, 2",
        ),
        (
            leader,
            &*leader.to_string(),
            "it is the leader that is to hand over",
        ),
        (follower, "0", "this node does not lead its cluster"),
    ] {
        let (is_done, said) = transfer(&nodes, at, to);
        assert!(!is_done && said.contains(why), "{said}");
    }
    bidder.hold_and_compare(&nodes);
}

/// Nobody can have its whole log: it goes on, and says whom it waited for.
#[test]
fn a_leader_leads_on_where_the_named_member_is_away() {
    let mut nodes = Nodes::start("node-no-transfer", 3, &[]);
    let leader = nodes.await_first_leader();
    let bidder = Bidder::start("node-no-transfer", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    let away = (leader + 1) % 3;
    nodes.kill(away);
    let (is_done, said) = transfer(&nodes, leader, &away.to_string());
    assert!(!is_done, "{said}");
    assert!(
        said.contains(&format!("member {away} does not lead")),
        "{said}"
    );
    bidder.await_more(&nodes, SOME);
    assert_eq!(nodes.await_leader(), leader);
    nodes.start_node(away);
    bidder.hold_and_compare(&nodes);
}
