//! Runs two Taranis services at different speeds on Aeron's Java consensus module (08 §5.5).

use std::time::Duration;

use taranis_cluster::service::{ClusteredService, ServiceContext};
use taranis_runtime::testing::FreshDir;
use taranis_transport::{client::Client, counters::type_id};

use crate::{
    auction::Auction,
    harness::{OurContainer, TIMEOUT, until},
    tally::{Tally, TallyCounts},
    with_a_java_consensus_module::{JavaModules, bid_for_all, connect, counter, size},
};

const BIDS: i64 = 5_000;

/// Starts two containers. The first service answers clients, and the second is slow.
fn start(java: &JavaModules) -> [OurContainer; 2] {
    [0, 1].map(|service_id| {
        let context = ServiceContext {
            service_id,
            cluster_dir: java.fresh.join("0/cluster"),
            ..ServiceContext::default()
        };
        let auction: Option<Box<dyn ClusteredService>> = match service_id {
            0 => Some(Box::new(Auction::new())),
            _ => None,
        };
        let pace = Duration::from_micros(if service_id == 0 { 0 } else { 100 });
        let tally = Tally::new(auction, pace);
        OurContainer::start(&java.driver(0), context, Box::new(tally))
    })
}

/// Waits until both services have the same state and no pending timers or messages, and returns
/// that state.
fn shown(observer: &Client, count: i64) -> TallyCounts {
    until("both services have caught up", || {
        let counters = observer.aeron().counters();
        let (first, second) = (TallyCounts::of(counters, 0)?, TallyCounts::of(counters, 1)?);
        let are_there = first == second && first.count == count && first.left == 0;
        are_there.then_some(first)
    })
}

#[test]
fn two_services_agree_and_each_starts_from_its_own_snapshot() {
    let java = JavaModules::start_with(FreshDir::on_disk("two-on-java"), 1, 2);
    let Some(mut java) = java else {
        return;
    };
    let services = start(&java);
    let (client, observer) = (java.client(0), java.client(0));
    let mut cluster = connect(client, java.context());
    bid_for_all(&mut cluster, 1..=BIDS);
    shown(&observer, BIDS);
    println!(
        "peer-row: peer=java-consensus-module direction=ours-to-java-to-two-of-our-services-and-back transport=udp messages={BIDS} bytes={}",
        (1..=BIDS).map(size).sum::<usize>()
    );
    java.ask("snapshot 0");
    until("the module has a snapshot", || {
        (counter(&observer, type_id::SNAPSHOT_COUNT) == 1).then_some(())
    });
    bid_for_all(&mut cluster, BIDS + 1..=BIDS + 10);
    cluster.close();
    let before = shown(&observer, BIDS + 10);
    services.iter().for_each(OurContainer::has_no_fault);
    java.peer.finish(TIMEOUT).unwrap();
    for service in services {
        service.join();
    }

    let Some(java) = JavaModules::start_with(java.fresh, 1, 2) else {
        return;
    };
    let services = start(&java);
    let (client, observer) = (java.client(0), java.client(0));
    let mut cluster = connect(client, java.context());
    assert_eq!(shown(&observer, BIDS + 10), before);
    bid_for_all(&mut cluster, BIDS + 11..=BIDS + 20);
    shown(&observer, BIDS + 20);
    cluster.close();
    for service in services {
        service.has_no_fault();
        service.stop();
    }
}
