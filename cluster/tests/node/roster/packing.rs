//! Tests of packed requests and kept outcomes, on real nodes and beside Java and the last release
//! (09 §19.4 O 10, O 11).

use std::{env, fs, os::unix::fs::symlink, process::Command};

use taranis_cluster::{
    client::{ClientEvent, ClusterClient},
    demo::auction::Auction,
    replay::{Event, EventKind, RecordedLog, Replay},
    service::ClusteredService as _,
};
use taranis_runtime::{
    clock::Now,
    testing::{FreshDir, power, skip::left_out},
};
use taranis_transport::client::Client;

use super::Cluster;
use crate::{
    bid::{Answer, Bid, SESSIONS_OWN},
    bidder::{ClientDriver, context},
    harness::{LONG_TIMEOUTS, Nodes, SETTINGS, until},
    remount::{run, with_image_in_mount_namespace},
    snapshots::{take_snapshot, taken},
    upgrade::{make_leader, released_binary, start_released},
    with_java_members::{forget_marks, program, start_java},
};

const ALL: [usize; 3] = [0, 1, 2];
const WINDOW: usize = 1_000;

/// A client with a window of bids. Each answer must be that of the next bid, which must have counted once.
struct Gateway {
    cluster: ClusterClient,
    sent: i64,
    answered: i64,
    /// The number of answers that were reported as lost.
    lost: i64,
    client: Client,
    driver: ClientDriver,
}

impl Gateway {
    fn start(test: &str, nodes: &Nodes) -> Self {
        let (driver, context) = (ClientDriver::start(test), context(&nodes.ingress_endpoints));
        Self {
            cluster: ClusterClient::new(context).unwrap().with_window(WINDOW),
            sent: 0,
            answered: 0,
            lost: 0,
            client: driver.client(),
            driver,
        }
    }

    fn poll(&mut self) {
        let polled = self
            .cluster
            .poll(self.client.aeron(), Now::read(), |event| match event {
                ClientEvent::Message { payload, .. } => {
                    let answer = Answer::decode(payload).unwrap();
                    self.answered += 1;
                    assert_eq!(
                        [answer.bid_id - SESSIONS_OWN, answer.number],
                        [self.answered; 2]
                    );
                }
                ClientEvent::ResponsesLost { first, last, .. } => {
                    assert_eq!(first.cast_signed(), self.answered + 1);
                    self.lost += (last - first + 1).cast_signed();
                    self.answered = last.cast_signed();
                }
                _ => {}
            });
        polled.unwrap();
    }

    fn offer_up_to(&mut self, last: i64) {
        let bid = |number| Bid {
            id: SESSIONS_OWN + number,
            customer_id: 1,
            price: number,
        };
        while self.sent < last
            && (self
                .cluster
                .offer(&bid(self.sent + 1).encode(0), Now::read()))
            .is_ok()
        {
            self.sent += 1;
        }
    }

    /// Sends `count` more bids, and waits for all answers.
    fn bid(&mut self, nodes: &Nodes, count: i64) {
        let last = self.sent + count;
        nodes.until("all bids are answered", || {
            (0..100).for_each(|_| self.poll());
            self.offer_up_to(last);
            (self.answered == last && self.cluster.committed() == Some(last.cast_unsigned()))
                .then_some(())
        });
    }

    /// Sends bids until member `id` has committed a pack.
    fn bid_until_packed(&mut self, nodes: &Nodes, id: usize) {
        nodes.until("a pack is committed", || {
            self.bid(nodes, 500);
            events(&log_of(nodes, id))
                .iter()
                .any(is_packed)
                .then_some(())
        });
    }

    /// Has all members apply more bids, whose answers are lost with the client's media driver.
    fn lose_answers(&mut self, nodes: &Nodes) {
        // An idle client sends each bid at once.
        self.poll();
        let last = self.sent + WINDOW as i64;
        nodes.until("the members have applied the bids", || {
            self.offer_up_to(last);
            let counts = ALL.iter().map(|id| nodes.auction(*id).map(|it| it.count));
            counts.min().flatten().filter(|count| *count == last)
        });
        self.replace_driver();
    }

    fn replace_driver(&mut self) {
        let driver = ClientDriver::start("packing-client");
        (self.client, self.driver) = (driver.client(), driver);
    }
}

fn log_of(nodes: &Nodes, id: usize) -> RecordedLog {
    RecordedLog::open(nodes.cluster_dir(id), nodes.archive_dir(id)).unwrap()
}

fn events(log: &RecordedLog) -> Vec<Event> {
    let mut events = log.events().unwrap();
    std::iter::from_fn(|| events.read().unwrap().cloned()).collect()
}

/// Returns whether the event's position shows that a later request shares its entry.
fn is_packed(event: &Event) -> bool {
    event.position % 32 != 0
}

#[test]
fn a_packed_log_survives_kills_and_shows_single_requests_to_every_tool() {
    let test = "roster-packing";
    let mut cluster = Cluster::configure(test, None, 3, &ALL, &LONG_TIMEOUTS);
    cluster.found(&ALL);
    let mut gateway = Gateway::start(test, &cluster.nodes);
    gateway.bid_until_packed(&cluster.nodes, 0);
    gateway.lose_answers(&cluster.nodes);
    take_snapshot(&cluster.nodes, &ALL, 0);
    ALL.into_iter().for_each(|id| cluster.nodes.kill(id));
    ALL.into_iter().for_each(|id| cluster.nodes.start_node(id));
    gateway.bid(&cluster.nodes, 5_000);
    assert_eq!(gateway.lost, 0);
    let digest = cluster.nodes.await_bids(gateway.sent)[0].digest;
    ALL.into_iter().for_each(|id| cluster.nodes.terminate(id));

    let log = log_of(&cluster.nodes, 0);
    let all = events(&log);
    assert!(all.is_sorted_by(|a, b| a.position < b.position));
    let bids: Vec<_> = all
        .iter()
        .filter(|it| it.kind == EventKind::Message)
        .collect();
    let prices = bids
        .iter()
        .map(|it| Bid::decode(&it.payload).unwrap().price);
    assert!(prices.eq(1..=gateway.sent));
    for log in [log.clone(), log.clone().with_snapshot(log.snapshots()[0])] {
        let mut replay = Replay::new(&log, Auction::new()).unwrap();
        replay.run(|_| {}).unwrap();
        assert_eq!(replay.service().digest(), Some(digest.cast_unsigned()));
    }

    // This request is the second of its pack, and another follows it.
    let is_second = |it: &&[&Event]| {
        it[0].position + 1 < it[1].position
            && it[1].position + 1 == it[2].position
            && is_packed(it[2])
    };
    let &[earlier, _, second] = bids.windows(3).rfind(is_second).unwrap() else {
        unreachable!()
    };
    let at = second.position;
    let shown = cluster.expect(
        cluster.offline(0, &format!("log --from {at} --to {at}")),
        0,
        "message",
    );
    assert_eq!(shown.matches("message").count(), 1, "{shown}");
    let into = cluster.nodes.config(0).with_file_name("restored");
    let plan = format!("restore --before {at} --into {}", into.display());
    cluster.expect(
        cluster.offline(0, &format!("{plan} --json")),
        1,
        r#""dropped_with_pack": 1}"#,
    );
    let restore = format!("{plan} --accept-loss");
    cluster.expect(
        cluster.offline(0, &restore),
        0,
        "and 1 of its requests precede the chosen point",
    );
    let restored = RecordedLog::open(into.join("cluster"), into.join("archive")).unwrap();
    let mut kept = events(&restored).into_iter();
    assert_eq!(
        kept.rfind(|it| it.kind == EventKind::Message).as_ref(),
        Some(earlier)
    );
}

#[test]
#[ignore = "run by the test below, in a mount namespace of its own"]
fn child_whose_disk_loses_its_power() {
    let (image, disk) = (
        env::var(SETTINGS).unwrap(),
        FreshDir::on_disk("packing-power-disk"),
    );
    let mount = || {
        run(Command::new("mount")
            .args(["-o", "loop", &image])
            .arg(disk.path()))
    };
    // The kernel closes a killed process's files with a delay.
    let unmount = || {
        until("the disk is unmounted", || {
            run(Command::new("umount").arg(disk.path())).ok()
        })
    };
    let made = run(Command::new("mkfs.ext4").args(["-q", &image]));
    if let Err(refusal) = made.and_then(|()| mount()) {
        return left_out(&format!("no disk can be mounted: {refusal}"));
    }
    let mut cluster = Cluster::configure("packing-power", None, 1, &[0], &LONG_TIMEOUTS);
    for (name, dir) in [
        ("archive", cluster.nodes.archive_dir(0)),
        ("cluster", cluster.nodes.cluster_dir(0)),
    ] {
        fs::create_dir(disk.join(name)).unwrap();
        symlink(disk.join(name), dir).unwrap();
    }
    cluster.found(&[0]);
    let nodes = &mut cluster.nodes;
    let mut gateway = Gateway::start("packing-power", nodes);
    gateway.bid_until_packed(nodes, 0);
    for cut in 0..env::var("TARANIS_POWER_CUTS").map_or(3, |it| it.parse().unwrap()) {
        if cut % 3 == 1 {
            take_snapshot(nodes, &[0], taken(nodes, 0));
        }
        let least = gateway.answered + 3_000 + 377 * cut;
        nodes.until("bids are answered, and more are in flight", || {
            (0..1_000).find(|_| {
                gateway.poll();
                gateway.offer_up_to(i64::MAX);
                gateway.answered >= least
            })
        });
        power::cut(disk.path()).unwrap();
        // After the cut, the file system briefly reports success for writes that it loses, which a machine
        // without power cannot do. So the client reads no further answer of this run.
        nodes.kill(0);
        gateway.replace_driver();
        unmount();
        mount().unwrap();
        nodes.start_node(0);
        gateway.bid(nodes, 1);
    }
    assert_eq!(
        (gateway.lost, nodes.await_bids(gateway.sent)[0].count),
        (0, gateway.sent)
    );
    nodes.terminate(0);
    unmount();
}

#[test]
fn packed_bids_are_applied_and_answered_once_across_power_cuts() {
    with_image_in_mount_namespace(
        "roster::packing::child_whose_disk_loses_its_power",
        512 << 20,
    );
}

/// Packs requests, makes the member static, and starts it with Java: once before a snapshot, and once after it. Each
/// time it must log a refusal, and leave the files usable.
#[test]
#[ignore = "long"]
fn a_java_member_refuses_a_packed_log_and_its_snapshots() {
    if program().command().is_none() {
        return;
    }
    let test = "packing-java";
    let mut cluster = Cluster::configure(test, None, 1, &[0], &LONG_TIMEOUTS);
    cluster.found(&[0]);
    let mut gateway = Gateway::start(test, &cluster.nodes);
    gateway.bid_until_packed(&cluster.nodes, 0);
    cluster.nodes.terminate(0);
    cluster.expect(cluster.offline(0, "static"), 0, "is static\n");
    cluster.set(0, &[0], "");
    let nodes = &mut cluster.nodes;
    let packed = |nodes: &Nodes| {
        events(&log_of(nodes, 0))
            .into_iter()
            .filter(is_packed)
            .count()
    };
    let before = packed(nodes);
    for _ in 0..2 {
        let logged = nodes.log(0).len();
        start_java(nodes, 0);
        let has_refused = || {
            nodes.log(0)[logged..]
                .contains("incompatible")
                .then_some(())
        };
        until("Java refuses", has_refused);
        assert!(!nodes.has_settled(0), "{}", nodes.logs());
        nodes.kill(0);
        forget_marks(nodes, 0);
        // The driver's heartbeat would have to time out first.
        let _ = fs::remove_dir_all(nodes.driver_dir(0));
        nodes.start_node(0);
        gateway.bid(nodes, 2_000);
        take_snapshot(nodes, &[0], taken(nodes, 0));
        nodes.terminate(0);
    }
    assert_eq!((gateway.lost, packed(nodes)), (0, before));
}

#[test]
#[ignore = "needs TARANIS_RELEASED_BINARY"]
fn each_release_reads_the_packs_of_the_other_and_repeats_its_outcomes() {
    let (test, released) = ("packing-upgrade", released_binary());
    let mut cluster = Cluster::configure(test, None, 3, &ALL, &LONG_TIMEOUTS);
    cluster.name_founder(0);
    [0, 1]
        .into_iter()
        .for_each(|id| cluster.nodes.start_node(id));
    start_released(&mut cluster.nodes, 2, &released);
    cluster.await_roles(&ALL, &[]);
    make_leader(&cluster.nodes, 0);
    let mut gateway = Gateway::start(test, &cluster.nodes);
    gateway.bid_until_packed(&cluster.nodes, 0);
    gateway.lose_answers(&cluster.nodes);
    take_snapshot(&cluster.nodes, &ALL, 0);
    gateway.bid(&cluster.nodes, 5_000);

    // The release takes the outcomes from its snapshot, and leads.
    cluster.nodes.terminate(2);
    let logged = cluster.nodes.log(2).len();
    start_released(&mut cluster.nodes, 2, &released);
    cluster.await_roles(&ALL, &[]);
    assert!(cluster.nodes.log(2)[logged..].contains("starts from a snapshot"));
    make_leader(&cluster.nodes, 2);
    gateway.bid(&cluster.nodes, 5_000);
    gateway.lose_answers(&cluster.nodes);
    gateway.bid(&cluster.nodes, 5_000);

    make_leader(&cluster.nodes, 0);
    for id in [1, 2] {
        gateway.bid(&cluster.nodes, 5_000);
        cluster.nodes.terminate(id);
        cluster.nodes.start_node(id);
        cluster.await_roles(&ALL, &[]);
    }
    gateway.bid(&cluster.nodes, 5_000);
    let auctions = cluster.nodes.await_bids(gateway.sent);
    assert_eq!((&auctions[..], gateway.lost), (&[auctions[0]; 3][..], 0));
}
