//! A cluster on separate hosts turns encryption on and changes every key while it serves a client.
//! Captures of its traffic before and after show what that hides.

use std::fs;

use taranis_transport::counters::type_id;

use super::{
    ALL, Keys,
    capture::{self, Capture, contains},
    generate, run,
};
use crate::{
    bidder::Bidder,
    harness::{LONG_TIMEOUTS, Nodes},
    hosts::Hosts,
    logins::USERS,
    restart::restart_all,
    transfers::transfer,
};

const TEST: &str = "node-encryption";
const SOME: usize = 200;
/// The credentials of the admin, and those that members present to each other's archives.
const PASSWORDS: [&str; 2] = ["ann:secret", "node:members"];

struct Cluster {
    bidder: Bidder,
    nodes: Nodes,
    keys: Keys,
}

/// What a capture has revealed.
#[derive(Debug, PartialEq, Eq)]
struct Revealed {
    plain_frames: bool,
    bids: bool,
    passwords: [bool; 2],
}

impl Cluster {
    fn await_progress(&self) {
        self.bidder.await_more(&self.nodes, SOME);
        self.nodes.await_bids(self.bidder.answered() as i64);
        self.nodes.await_first_leader();
    }

    /// Restarts one driver after the other in another mode, the client's last.
    fn roll(&mut self, mode: &str) {
        for id in ALL {
            self.nodes.terminate(id);
            self.keys.start_node(&mut self.nodes, id, mode);
            self.await_progress();
        }
        let flags = self.keys.flags("client", mode);
        let test = format!("{TEST}-{mode}");
        self.bidder.replace_driver(&test, &self.nodes, &flags);
        self.await_progress();
    }

    /// Replaces all keys in the manual's three steps.
    fn change_keys(&self) {
        let old = fs::read(self.keys.path("trusted")).unwrap();
        let new = generate();
        let lines: String = new[..5].iter().map(|it| it.trust_line() + "\n").collect();
        let both = [&old, lines.as_bytes()].concat();
        self.step("has 10 keys", || self.keys.replace("trusted", &both));
        self.step("key is now", || self.keys.install(&new));
        self.step("has 5 keys", || self.keys.trust(&[&new]));
    }

    /// Changes files, and waits until every driver has logged that it has read them.
    fn step(&self, logged: &str, change: impl FnOnce()) {
        change();
        self.nodes.until(logged, || {
            let mut logs = ALL.map(|id| self.nodes.log(id)).to_vec();
            logs.push(self.bidder.driver_log());
            logs.iter().all(|log| log.contains(logged)).then_some(())
        });
        self.await_progress();
    }

    /// Captures bids, an admin command, and a member that copies the log from the leader's archive.
    fn capture(&mut self, mode: &str) -> Revealed {
        self.bidder.hold(&self.nodes);
        let first = self.bidder.answered();
        let leader = self.nodes.await_first_leader();
        let (away, successor) = ((leader + 1) % 3, (leader + 2) % 3);
        self.nodes.terminate(away);
        let capture = Capture::start(&self.nodes);
        self.bidder.resume();
        self.bidder.await_more(&self.nodes, SOME);
        self.bidder.hold(&self.nodes);
        let key = (mode == "require").then_some("operator");
        let mut snapshot = self.keys.tool(&self.nodes, key, "snapshot");
        snapshot.env("TARANIS_ADMIN_CREDENTIALS", PASSWORDS[0]);
        let (is_done, text) = run(&mut snapshot);
        assert!(is_done, "{text}\n{}", self.nodes.logs());
        // The absent member then lacks the end of an earlier term, which only an archive has.
        let (is_done, text) = transfer(&self.nodes, leader, &successor.to_string());
        assert!(is_done, "{text}\n{}", self.nodes.logs());
        self.keys.start_node(&mut self.nodes, away, mode);
        self.bidder.hold_and_compare(&self.nodes);
        self.nodes.await_first_leader();
        let payloads = capture.finish(&self.nodes);
        self.bidder.resume();

        assert!(payloads.iter().map(Vec::len).sum::<usize>() > SOME * 3 * 64);
        let shows = |part: &[u8]| payloads.iter().any(|it| contains(it, part));
        Revealed {
            plain_frames: payloads.iter().any(|it| !(0x81..=0x8A).contains(&it[4])),
            bids: shows(&self.bidder.bytes_of(first)[..24]),
            passwords: PASSWORDS.map(|it| shows(it.as_bytes())),
        }
    }
}

#[test]
#[ignore = "long"]
fn a_cluster_turns_encryption_on_under_load_and_then_reveals_no_bid_and_no_password() {
    let hosts = capture::is_available().then(|| Hosts::make("encryption", ALL.len() + 1));
    let Some(hosts) = hosts.flatten() else {
        return;
    };
    let keys = Keys::new(TEST);
    keys.replace("users", USERS.as_bytes());
    let users = format!("users = {:?}", keys.path("users"));
    let admin = format!("[admin]\n{users}");
    let credentials = format!("credentials = {:?}", PASSWORDS[1]);
    let mut more = LONG_TIMEOUTS.to_vec();
    more.extend([
        ("archive", &*users),
        ("archive", &credentials),
        ("cluster", &admin),
    ]);
    let nodes = Nodes::start_on(hosts, TEST, &more);
    nodes.await_first_leader();
    let mut cluster = Cluster {
        bidder: Bidder::start(TEST, &nodes, 64..=288),
        nodes,
        keys,
    };
    let revealed = |all| Revealed {
        plain_frames: all,
        bids: all,
        passwords: [all; 2],
    };
    assert_eq!(cluster.capture("off"), revealed(true));
    cluster.roll("prefer");
    cluster.roll("require");
    cluster.change_keys();
    assert_eq!(cluster.capture("require"), revealed(false));
    cluster.bidder.hold_and_compare(&cluster.nodes);
    for id in ALL {
        let forged = cluster.nodes.counter(id, type_id::AUTHENTICATION_FAILURES);
        assert_eq!(forged, Some(0));
    }
    restart_all(&mut cluster.nodes);
}
