//! A cluster on separate hosts grows, shrinks and has all its machines replaced, while it serves
//! clients and loses a process in each step.

use std::process::Stdio;

use super::{Cluster, ROSTER, history::Clients};
use crate::hosts::Hosts;

const NODES: usize = 8;
/// The number of answers that each client must get between two steps.
const SOME: usize = 30;

/// The process that is killed during a step.
#[derive(Clone, Copy)]
enum Victim {
    Leader,
    Node(usize),
}

/// A command, the process to kill during it, and the voters after it.
struct Step(&'static str, Victim, &'static [usize]);

const STEPS: [Step; 6] = [
    Step("add --voter #1 #2", Victim::Leader, &[0, 1, 2]),
    Step("add --voter #3 #4", Victim::Node(3), &[0, 1, 2, 3, 4]),
    Step("remove 1 3", Victim::Leader, &[0, 2, 4]),
    Step("replace 0 #5", Victim::Leader, &[2, 4, 5]),
    Step("replace 2 #6", Victim::Node(2), &[4, 5, 6]),
    Step("replace 4 #7", Victim::Leader, &[5, 6, 7]),
];

fn take_step(cluster: &mut Cluster, before: &[usize], Step(words, victim, after): &Step) {
    let acceptances = |cluster: &Cluster| -> usize {
        let count = |id| cluster.nodes.log(id).matches("accepts the change").count();
        (0..NODES).map(count).sum()
    };
    // A change is refused while a member seems silent, as it may on a loaded machine.
    let mut tool = loop {
        let earlier = acceptances(cluster);
        let mut command = cluster.remote(before, &format!("{words} --timeout 90"));
        let mut tool = command
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let is_accepted = crate::harness::until("a leader judges the request", || {
            let has_ended = tool.try_wait().unwrap().is_some();
            let is_accepted = acceptances(cluster) > earlier;
            (is_accepted || has_ended).then_some(is_accepted)
        });
        if is_accepted {
            break tool;
        }
        let refusal = String::from_utf8(tool.wait_with_output().unwrap().stderr).unwrap();
        assert!(
            refusal.contains("reachable"),
            "{refusal}\n{}",
            cluster.nodes.logs()
        );
    };
    for id in after.iter().filter(|id| !before.contains(id)) {
        cluster.set(*id, before, ROSTER);
        cluster.nodes.start_node(*id);
        // The step cannot end before the newcomer has caught up, which begins here.
        crate::harness::until("the newcomer has a roster", || {
            cluster
                .nodes
                .log(*id)
                .contains("has the roster")
                .then_some(())
        });
    }
    let leads = |id: &usize| cluster.nodes.counter(*id, 201) == Some(2);
    let victim = match victim {
        Victim::Node(id) => *id,
        Victim::Leader => crate::harness::until("a node leads", || (0..NODES).find(leads)),
    };
    cluster.nodes.kill(victim);
    cluster.nodes.start_node(victim);
    crate::harness::until("the command ends", || tool.try_wait().unwrap());
    let output = tool.wait_with_output().unwrap();
    let complaint = String::from_utf8(output.stderr).unwrap();
    assert!(
        output.status.success(),
        "{words}: {complaint}\n{}",
        cluster.nodes.logs()
    );
    for id in before.iter().filter(|id| !after.contains(id)) {
        cluster.nodes.await_good_end(*id);
    }
    cluster.await_roles(after, &[]);
}

#[test]
#[ignore = "takes too long for every run; `.ci/run long-runs` runs it"]
fn a_cluster_grows_shrinks_and_is_replaced_under_load_and_its_history_is_linearizable() {
    let Some(hosts) = Hosts::make("roster", NODES + 1) else {
        return;
    };
    // No session may end because the machine is slow.
    let patient = [("cluster", "session_timeout = \"90s\"")];
    let mut cluster = Cluster::configure("roster-load", Some(hosts), NODES, &[0], &patient);
    cluster.found(&[0]);
    // The clients know only the first machine, and learn of the others from the cluster.
    let endpoints = format!("0={}", cluster.ingress(0));
    let clients = Clients::start("roster-load", &cluster.nodes, &endpoints);
    let mut voters: &[usize] = &[0];
    for step in &STEPS {
        clients.await_more(&cluster.nodes, SOME);
        take_step(&mut cluster, voters, step);
        voters = step.2;
    }
    clients.await_more(&cluster.nodes, SOME);
    let (count, digest) = clients.finish();
    for id in voters {
        cluster.await_bids(*id, count);
        let auction = cluster.nodes.auction(*id).unwrap();
        assert_eq!(
            (auction.count, auction.digest),
            (count, digest),
            "node {id}"
        );
    }
}
