//! A cluster of the released build, which runs on a network without encryption, reaches the current
//! build and its defaults while it serves a client.

use std::{
    fs,
    path::{Path, PathBuf},
};

use taranis_transport::counters::type_id;

use super::{ALL, DRIVERS, Keys, run};
use crate::{
    bidder::Bidder,
    harness::{Nodes, UNENCRYPTED},
    hosts::Hosts,
    restart::restart_all,
    upgrade::{make_leader, released_binary},
};

/// The number of bids that the cluster must answer after each step.
const SOME: usize = 400;
const PREFER: &str = "mode = \"prefer\"\n";

struct Cluster {
    bidder: Bidder,
    nodes: Nodes,
    released: PathBuf,
}

impl Cluster {
    fn start(test: &str) -> Option<Self> {
        let hosts = Hosts::make(test, ALL.len() + 1)?;
        let mut nodes = Nodes::configure(test, Some(hosts), ALL.len(), &[]);
        let released = released_binary();
        for id in ALL {
            start(&mut nodes, id, &released);
        }
        nodes.await_first_leader();
        let cluster = Self {
            bidder: Bidder::start(test, &nodes, 32..=288),
            nodes,
            released,
        };
        cluster.await_progress();
        Some(cluster)
    }

    fn await_progress(&self) {
        self.bidder.await_more(&self.nodes, SOME);
        self.nodes.await_bids(self.bidder.answered() as i64);
        self.nodes.await_first_leader();
    }

    /// Restarts one member after the other with the current build, the leader last.
    fn roll(&mut self) {
        let last = self.nodes.await_leader();
        for id in [(last + 1) % 3, (last + 2) % 3, last] {
            make_leader(&self.nodes, last);
            self.nodes.terminate(id);
            self.bidder.await_more(&self.nodes, SOME);
            self.nodes.start_node(id);
            self.await_progress();
        }
    }

    /// Checks that each answered bid was applied once, and that the cluster survives a restart.
    fn finish(mut self) {
        self.bidder.hold_and_compare(&self.nodes);
        let (bids, sessions) = (self.bidder.answered(), self.bidder.sessions());
        println!("the cluster answered {bids} bids over {sessions} sessions");
        restart_all(&mut self.nodes);
    }
}

fn edit(nodes: &Nodes, id: usize, change: impl FnOnce(String) -> String) {
    let path = nodes.config(id);
    fs::write(path, change(fs::read_to_string(path).unwrap())).unwrap();
}

fn start(nodes: &mut Nodes, id: usize, binary: &Path) {
    let mut command = nodes.hosts().command(id, binary.to_str().unwrap());
    command.env_clear().args(["--log-level", "info", "node"]);
    command.arg("--config").arg(nodes.config(id));
    nodes.spawn(id, command);
}

#[test]
#[ignore = "needs TARANIS_RELEASED_BINARY; `.ci/run full` builds that binary and runs this test"]
fn a_plain_cluster_on_a_network_is_encrypted_in_two_passes_and_loses_no_bid() {
    let test = "node-upgrade-keys";
    let Some(mut cluster) = Cluster::start(test) else {
        return;
    };
    let keys = Keys::new(test);
    for id in ALL {
        let (key, trusted) = (keys.path(DRIVERS[id].0), keys.path("trusted"));
        let section = format!("[encryption]\n{PREFER}key = {key:?}\ntrusted = {trusted:?}\n");
        edit(&cluster.nodes, id, |text| {
            text.replace(UNENCRYPTED, "") + &section
        });
    }
    // A machine may reboot before it has the new binary.
    let rebooted = cluster.nodes.await_leader();
    cluster.nodes.kill(rebooted);
    start(&mut cluster.nodes, rebooted, &cluster.released);
    cluster.await_progress();
    cluster.roll();

    let flags = keys.flags("client", "");
    let driver = format!("{test}-encrypted");
    (cluster.bidder).replace_driver(&driver, &cluster.nodes, &flags);
    cluster.await_progress();

    for id in ALL {
        edit(&cluster.nodes, id, |text| text.replace(PREFER, ""));
    }
    cluster.roll();
    let nodes = &cluster.nodes;
    let (is_done, text) = run(&mut keys.tool(nodes, Some("operator"), "status"));
    assert!(is_done && text.contains("LEADER"), "{text}");
    nodes.until("every member drops a stranger's requests", || {
        let (is_done, text) = run(&mut keys.tool(nodes, None, "status --timeout 1"));
        assert!(!is_done, "{text}");
        let drops = |id: &usize| nodes.counter(*id, type_id::PLAIN_DATAGRAMS_DROPPED) > Some(0);
        ALL.iter().all(drops).then_some(())
    });
    cluster.finish();
}
