//! Runs the example auction service in our container on Aeron's consensus module. Our clients send
//! it bids (08, check 17).

use std::{path::PathBuf, time::Instant};

use taranis_cluster::{
    client::{BlockingClient, ClientEvent, ClusterClient, ClusterContext},
    service::{ClientSession, Cluster, ClusteredService, ServiceContext, ServiceError},
};
use taranis_runtime::{
    config::Nanos,
    mem::{
        FileRegions, RegionSource as _,
        mark_file::{Kind, MarkFileReader, Readiness},
    },
    testing::{FreshDir, peer::Peer},
};
use taranis_sim::{TimerWorkload, TimerWorkloadCounters, TimerWorkloadState};
use taranis_transport::{
    client::{Client, Context, Handlers},
    counters::type_id,
};

use crate::{
    auction::{
        Auction, COUNT_TYPE, DIGEST_TYPE, POSITION_TYPE,
        bid::{Answer, Bid, SESSIONS_OWN, digest},
    },
    harness::{OurContainer, OurDriver, TIMEOUT, until},
};

const BIDS: i64 = 10_000;

pub(crate) struct JavaModules {
    pub(crate) peer: Peer,
    endpoints: String,
    pub(crate) fresh: FreshDir,
}

impl JavaModules {
    fn start(test: &str, nodes: usize) -> Option<Self> {
        Self::start_in(FreshDir::on_disk(test), nodes)
    }

    fn start_in(fresh: FreshDir, nodes: usize) -> Option<Self> {
        Self::start_with(fresh, nodes, 1)
    }

    /// Starts `nodes` Java nodes that each expect `services` services.
    pub(crate) fn start_with(fresh: FreshDir, nodes: usize, services: usize) -> Option<Self> {
        let path = fresh.path().to_str().unwrap();
        let arguments = [path, &nodes.to_string(), &services.to_string()];
        let mut peer = Peer::java("tests/peers/ModulePeer.java", &arguments)?;
        let endpoints = peer.ready(TIMEOUT).unwrap();
        Some(Self {
            peer,
            endpoints,
            fresh,
        })
    }

    pub(crate) fn driver(&self, node: usize) -> PathBuf {
        self.fresh.join(format!("{node}/driver"))
    }

    fn auction(&self, node: usize) -> OurContainer {
        self.container(node, Box::new(Auction::new()))
    }

    fn container(&self, node: usize, service: Box<dyn ClusteredService>) -> OurContainer {
        let context = ServiceContext {
            cluster_dir: self.fresh.join(format!("{node}/cluster")),
            ..ServiceContext::default()
        };
        let service = TimerWorkload::around(service).on_aerons();
        OurContainer::start(&self.driver(node), context, Box::new(service))
    }

    pub(crate) fn client(&self, node: usize) -> Client {
        Client::launch(Context::new(self.driver(node)), Handlers::default()).unwrap()
    }

    pub(crate) fn context(&self) -> ClusterContext {
        ClusterContext {
            ingress_channel: "aeron:udp?term-length=64k".to_owned(),
            ingress_endpoints: self.endpoints.clone(),
            egress_channel: "aeron:udp?endpoint=127.0.0.1:0".to_owned(),
            message_timeout: Nanos(30_000_000_000),
            ..ClusterContext::default()
        }
    }

    fn mark(&self) -> MarkFileReader {
        let path = self.fresh.join("0/cluster/cluster-mark-service-0.dat");
        MarkFileReader::open(FileRegions.open(&path).unwrap(), Kind::Cluster).unwrap()
    }

    pub(crate) fn ask(&mut self, command: &str) {
        self.peer.send(command).unwrap();
        assert_eq!(self.peer.line(TIMEOUT).unwrap(), "OK", "{command}");
    }
}

fn bid(number: i64) -> Bid {
    Bid {
        id: SESSIONS_OWN + number,
        customer_id: number % 7,
        price: number * 37 % 1_009,
    }
}

/// Returns the length of a bid. Every 500th bid is long enough to be fragmented.
pub(crate) fn size(number: i64) -> usize {
    usize::try_from(24 + number % 257 + i64::from(number % 500 == 0) * 5_000).unwrap()
}

pub(crate) fn counter(client: &Client, type_id: i32) -> i64 {
    let counters = client.aeron().counters();
    let mut found = counters
        .iter()
        .filter(|counter| counter.type_id() == type_id);
    found.next().unwrap().value()
}

/// Waits until a member's `TimerWorkload`, which wraps the auction, has no pending task, and
/// returns its state. Each task is a timer in Aeron's module followed by a service message.
fn timer_workload(observer: &Client) -> TimerWorkloadState {
    until("the timer workload is done", || {
        let shown = TimerWorkloadCounters::find(observer.aeron().counters())?.shown();
        (shown.done > 0 && shown.left == 0).then_some(shown)
    })
}

/// Opens the only session of a blocking client.
pub(crate) fn connect(client: Client, context: ClusterContext) -> BlockingClient {
    let cluster = ClusterClient::new(context).unwrap().without_reconnection();
    BlockingClient::with_client(client, cluster).unwrap()
}

/// Sends the bids, and polls until all of them are answered.
pub(crate) fn bid_for_all(
    cluster: &mut BlockingClient,
    bids: impl Iterator<Item = i64>,
) -> Vec<(Answer, usize)> {
    let mut answers = Vec::new();
    let take = |answers: &mut Vec<(Answer, usize)>, event: ClientEvent<'_>| {
        if let ClientEvent::Message { payload, .. } = event {
            answers.push((Answer::decode(payload).unwrap(), payload.len()));
        }
    };
    let mut sent = 0;
    for number in bids {
        let bytes = bid(number).encode(size(number));
        cluster
            .offer(&bytes, |event| take(&mut answers, event))
            .unwrap();
        sent += 1;
    }
    let deadline = Instant::now() + TIMEOUT;
    while answers.len() < sent {
        cluster.poll(|event| take(&mut answers, event)).unwrap();
        assert!(Instant::now() < deadline, "{} of {sent}", answers.len());
    }
    answers
}

#[test]
fn the_auction_answers_every_bid_in_order() {
    let Some(java) = JavaModules::start("auction-java", 1) else {
        return;
    };
    let auction = java.auction(0);
    let client = java.client(0);
    let observer = java.client(0);
    let mut cluster = connect(client, java.context());
    let answers = bid_for_all(&mut cluster, 1..=BIDS);

    let (mut best_price, mut winner, mut all, mut bytes) = (0, -1, 0, 0);
    for (number, (answer, length)) in (1..).zip(&answers) {
        let bid = bid(number);
        let is_accepted = bid.price > best_price;
        if is_accepted {
            (best_price, winner) = (bid.price, bid.customer_id);
        }
        let expected = Answer {
            bid_id: bid.id,
            winner,
            best_price,
            is_accepted,
            number,
        };
        assert_eq!(
            (answer, *length),
            (&expected, size(number).max(40)),
            "bid {number}"
        );
        all = digest(all, number, bid.id, &bid.encode(size(number)));
        bytes += length;
    }
    assert_eq!(counter(&observer, COUNT_TYPE), BIDS);
    assert_eq!(counter(&observer, DIGEST_TYPE), all.cast_signed());
    assert!(counter(&observer, POSITION_TYPE) > BIDS * 64);
    // The workload cancels one in eight of its timers, so only the others complete.
    assert_eq!(timer_workload(&observer).done, BIDS / 8 * 7);

    let again = bid_for_all(&mut cluster, [3, 5, BIDS + 1].into_iter());
    let numbers: Vec<i64> = again.iter().map(|(answer, _)| answer.number).collect();
    assert_eq!(
        numbers,
        [3, 5, BIDS + 1],
        "a repeated bid has its old number"
    );
    assert_eq!(counter(&observer, COUNT_TYPE), BIDS + 1);

    println!(
        "peer-row: peer=java-consensus-module direction=ours-to-java-to-our-service-and-back transport=udp messages={BIDS} bytes={bytes}"
    );
    cluster.close();
    auction.has_no_fault();
    auction.stop();
}

/// A service that does not implement snapshots.
struct WithoutSnapshots(Auction);

impl ClusteredService for WithoutSnapshots {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.0.on_start(cluster)
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        self.0
            .on_session_message(cluster, session, timestamp, message)
    }
}

#[test]
fn a_cluster_continues_after_the_service_refuses_a_snapshot_and_stops_on_abort() {
    let Some(mut java) = JavaModules::start("auction-snapshot", 1) else {
        return;
    };
    let auction = java.container(0, Box::new(WithoutSnapshots(Auction::new())));
    let client = java.client(0);
    let mut cluster = connect(client, java.context());
    bid_for_all(&mut cluster, 1..=10);
    java.ask("snapshot 0");
    let fault = auction.fault();
    assert!(
        fault.contains("a snapshot was asked for at log position"),
        "{fault}"
    );
    let answers = bid_for_all(&mut cluster, 11..=20);
    assert_eq!(answers.last().unwrap().0.number, 20);

    java.peer.send("mark 0").unwrap();
    let mark = java.peer.line(TIMEOUT).unwrap();
    let expected = format!(
        "MARK member=0 service=0 type=CONTAINER name=clustered-service-0-0 dir={} control=aeron:ipc?term-length=128k active=true \
         errors=1",
        java.driver(0).display(),
    );
    assert_eq!(
        mark, expected,
        "Aeron's reader of mark files understands ours"
    );
    let mark = java.mark();
    java.ask("abort 0");
    let reason = auction.join();
    assert_eq!(reason.why, "the consensus module ended the service");
    assert_eq!(java.peer.line(TIMEOUT).unwrap(), "TERMINATED 0");
    let ended = Readiness::Ready {
        version: 768,
        activity_ms: -1,
    };
    assert_eq!(
        mark.readiness(),
        ended,
        "the mark file says that its owner ended"
    );
}

#[test]
fn the_consensus_module_ends_with_its_service() {
    let Some(mut java) = JavaModules::start("auction-dies", 1) else {
        return;
    };
    let auction = java.auction(0);
    let client = java.client(0);
    let mut cluster = connect(client, java.context());
    bid_for_all(&mut cluster, 1..=10);
    // The module must terminate once the service stops. The service's first ack named our client,
    // and the module watches that client's heartbeat counter (08 §1.7).
    auction.stop();
    assert_eq!(java.peer.line(TIMEOUT).unwrap(), "TERMINATED 0");
}

#[test]
fn the_service_ends_with_its_consensus_module() {
    let Some(java) = JavaModules::start("auction-orphan", 1) else {
        return;
    };
    let auction = java.auction(0);
    let client = java.client(0);
    let mut cluster = connect(client, java.context());
    bid_for_all(&mut cluster, 1..=10);
    // The driver, archive and module shut down in order, so the module's counters are freed before
    // the driver stops.
    java.peer.finish(TIMEOUT).unwrap();
    let reason = auction.join();
    let expected = [
        "the consensus module ended the service",
        "unexpected Aeron close",
    ];
    assert!(expected.contains(&&*reason.why), "{reason:?}");
}

/// Returns the bid count, digest and log position of a member's auction.
fn progress(observer: &Client) -> [i64; 3] {
    [COUNT_TYPE, DIGEST_TYPE, POSITION_TYPE].map(|type_id| counter(observer, type_id))
}

#[test]
fn three_members_apply_the_same_bids_and_go_on_with_a_new_leader() {
    const BEFORE: i64 = 2_000;
    const AFTER: i64 = 2_000;
    let Some(mut java) = JavaModules::start("auction-three", 3) else {
        return;
    };
    let auctions = [0, 1, 2].map(|node| java.auction(node));
    let observers = [0, 1, 2].map(|node| java.client(node));
    let ours = OurDriver::start("auction-three-client");
    let client = ours.client();
    let mut cluster = connect(client, java.context());
    let answers = bid_for_all(&mut cluster, 1..=BEFORE);
    assert_eq!(answers.last().unwrap().0.number, BEFORE);
    let mut all = until("all members have applied all bids", || {
        let all = [0, 1, 2].map(|node| progress(&observers[node]));
        all.iter()
            .all(|[count, ..]| *count == BEFORE)
            .then_some(all)
    });
    assert!(all.iter().all(|one| *one == all[0]), "{all:?}");

    let leader = usize::try_from(cluster.session().unwrap().leader_member_id()).unwrap();
    java.ask(&format!("close {leader}"));
    let deadline = Instant::now() + TIMEOUT;
    let mut is_led = false;
    while !is_led {
        cluster
            .poll(|event| is_led = matches!(event, ClientEvent::NewLeader { .. }))
            .unwrap();
        assert!(Instant::now() < deadline, "no new leader");
    }
    // Resend the last ten bids, which the new leader must recognise as duplicates.
    let answers = bid_for_all(&mut cluster, BEFORE - 9..=BEFORE + AFTER);
    let numbers = answers.iter().map(|(answer, _)| answer.number);
    assert!(numbers.eq(BEFORE - 9..=BEFORE + AFTER));
    let survivors = [(leader + 1) % 3, (leader + 2) % 3];
    until("the survivors have applied all bids", || {
        all = [0, 1, 2].map(|node| progress(&observers[node]));
        let is_there = |node: &usize| all[*node][0] == BEFORE + AFTER;
        survivors.iter().all(is_there).then_some(())
    });
    assert_eq!(all[survivors[0]], all[survivors[1]]);
    let done = survivors.map(|node| timer_workload(&observers[node]));
    assert_eq!(done[0], done[1]);
    println!(
        "peer-row: peer=java-consensus-modules-of-three direction=ours-to-java-to-our-services-and-back transport=udp messages={} bytes={}",
        BEFORE + AFTER + 10,
        (1..=BEFORE + AFTER).map(size).sum::<usize>()
    );
    cluster.close();
    for auction in auctions {
        auction.stop();
    }
}

#[test]
fn a_restarted_service_replays_the_log_and_does_not_answer_again() {
    const BIDS: i64 = 1_000;
    let Some(java) = JavaModules::start("auction-restart", 1) else {
        return;
    };
    let auction = java.auction(0);
    let client = java.client(0);
    let observer = java.client(0);
    let mut cluster = connect(client, java.context());
    bid_for_all(&mut cluster, 1..=BIDS);
    cluster.close();
    let before = (progress(&observer), timer_workload(&observer));
    java.peer.finish(TIMEOUT).unwrap();
    auction.join();

    let Some(java) = JavaModules::start_in(java.fresh, 1) else {
        return;
    };
    let auction = java.auction(0);
    let client = java.client(0);
    let observer = java.client(0);
    let mut cluster = connect(client, java.context());
    let now = (progress(&observer), timer_workload(&observer));
    assert_eq!(now, before, "the state is that of before");
    let answers = bid_for_all(&mut cluster, [7, BIDS + 1].into_iter());
    let numbers: Vec<i64> = answers.iter().map(|(answer, _)| answer.number).collect();
    assert_eq!(numbers, [7, BIDS + 1]);
    auction.has_no_fault();
    cluster.close();
    auction.stop();
}

/// Aeron's module must accept our service's snapshot ack, and the restarted service must load the
/// recording that the ack named (08 §5.4, 09 §14.5).
#[test]
fn a_service_starts_from_its_snapshot_with_aerons_module() {
    const BIDS: i64 = 2_500;
    let Some(mut java) = JavaModules::start("auction-from-snapshot", 1) else {
        return;
    };
    let auction = java.auction(0);
    let client = java.client(0);
    let observer = java.client(0);
    let mut cluster = connect(client, java.context());
    bid_for_all(&mut cluster, 1..=BIDS);
    java.ask("snapshot 0");
    until("the module has a snapshot", || {
        (counter(&observer, type_id::SNAPSHOT_COUNT) == 1).then_some(())
    });
    bid_for_all(&mut cluster, BIDS + 1..=BIDS + 10);
    cluster.close();
    let before = progress(&observer);
    auction.has_no_fault();
    java.peer.finish(TIMEOUT).unwrap();
    auction.join();

    let Some(java) = JavaModules::start_in(java.fresh, 1) else {
        return;
    };
    let auction = java.auction(0);
    let client = java.client(0);
    let observer = java.client(0);
    let mut cluster = connect(client, java.context());
    assert_eq!(progress(&observer), before, "the state is that of before");
    let answers = bid_for_all(&mut cluster, [7, BIDS + 11].into_iter());
    let numbers: Vec<i64> = answers.iter().map(|(answer, _)| answer.number).collect();
    assert_eq!(numbers, [7, BIDS + 11], "what was in the snapshot is known");
    auction.has_no_fault();
    cluster.close();
    auction.stop();
}
