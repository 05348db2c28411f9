//! Tests in which Aeron backs up a Taranis cluster and vice versa, and members of both
//! implementations are restored from the backups (09 §18; check 25). Client messages are bids to
//! the example auction service.

use std::{fs, ops::RangeInclusive, path::Path};

use taranis_runtime::testing::{FreshDir, peer::Peer};
use taranis_transport::counters::type_id;

use crate::{
    backup_node::{BackupNode, counter_of, restore},
    backups::{committed, members},
    bidder::Bidder,
    harness::{DataDirs, Nodes, TIMEOUT},
    restart::restart_all,
    snapshots::{take_snapshot, taken},
    with_a_java_client::{BIDS, await_line},
    with_a_java_service::{await_own, service_on},
};

const SOME: usize = 1_000;
const SIZES: RangeInclusive<usize> = 400..=1_200;
const ALL: [usize; 3] = [0, 1, 2];

/// Returns the consensus endpoints of all members, separated by commas.
fn consensus_endpoints(members: &str) -> String {
    let members = members.split(['"', '|']);
    let endpoints = members.filter_map(|member| member.split(',').nth(2));
    endpoints.collect::<Vec<_>>().join(",")
}

#[test]
fn our_cluster_is_restored_from_a_backup_that_aeron_has_taken() {
    let mut nodes = Nodes::start("backup-by-java", 3, &[("responses", "")]);
    nodes.await_first_leader();
    let theirs = nodes.config(0).with_file_name("theirs");
    let endpoints = consensus_endpoints(&members(&nodes));
    let arguments = [theirs.to_str().unwrap(), &endpoints];
    let Some(mut java) = Peer::java("tests/peers/BackupPeer.java", &arguments) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    let bidder = Bidder::start("backup-by-java", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    take_snapshot(&nodes, &ALL, taken(&nodes, 0));
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    let log_position = committed(&nodes);
    nodes.until("Aeron's backup has the snapshot and the whole log", || {
        let output_text = await_line(&mut java, "AT ");
        let numbers: Vec<i64> = output_text
            .split(' ')
            .map(|one| one.parse().unwrap())
            .collect();
        (numbers[0] == 5 && numbers[1] >= log_position && numbers[2] >= 1).then_some(())
    });
    java.finish(TIMEOUT).unwrap();
    let backed_up = DataDirs::under(&theirs);
    for id in ALL {
        nodes.kill(id);
        restore(&backed_up, &nodes.data_dirs(id));
    }
    for id in ALL {
        nodes.start_node(id);
    }
    nodes.await_first_leader();
    bidder.hold_and_compare(&nodes);
    println!(
        "peer-row: peer=java-cluster-backup direction=ours-to-java-and-back transport=udp messages={} bytes={log_position}",
        bidder.answered()
    );
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    restart_all(&mut nodes);
}

/// Runs Aeron's Java client to send bids, and returns the rest of its `DONE` line.
fn bid(endpoints: &str, driver: &Path) -> String {
    let arguments = [endpoints, &BIDS.to_string(), driver.to_str().unwrap()];
    let mut bidder = Peer::java("tests/peers/BidderPeer.java", &arguments).unwrap();
    bidder.ready(TIMEOUT).unwrap();
    await_line(&mut bidder, "DONE")
}

#[test]
#[ignore = "long"]
fn aeron_and_taranis_members_start_from_our_backup_of_an_aeron_cluster() {
    let fresh = FreshDir::on_disk("backup-of-java");
    // This Taranis member stays down until it is restored from the backup, at the end of the test.
    let mut nodes = Nodes::start("backup-of-java", 1, &[("cluster", "service = \"none\"")]);
    nodes.kill(0);
    let start = |name: &str| {
        let directory = fresh.join(name);
        let arguments = [directory.to_str().unwrap(), "1"];
        Peer::java("tests/peers/ModulePeer.java", &arguments)
    };
    let (driver, cluster) = (fresh.join("one/0/driver"), fresh.join("one/0/cluster"));
    let Some(mut modules) = start("one") else {
        return;
    };
    let endpoints = modules.ready(TIMEOUT).unwrap();
    let mut service = service_on(&driver, &cluster).unwrap();
    service.ready(TIMEOUT).unwrap();
    let client = fresh.join("client");
    bid(&endpoints, &client);
    await_own(&mut service, BIDS);
    let members = fs::read_to_string(fresh.join("one/members")).unwrap();
    let members = format!("members = \"{members}\"");
    let mut backup = BackupNode::start("backup-of-java", &members, &[]);
    modules.send("snapshot 0").unwrap();
    assert_eq!(modules.line(TIMEOUT).unwrap(), "OK");
    backup.await_snapshots(1);
    let done = bid(&endpoints, &client);
    await_own(&mut service, 2 * BIDS);
    let log_position = counter_of(&driver, modules.pid(), type_id::COMMIT_POSITION);
    backup.await_position(log_position.unwrap());
    backup.terminate();
    service.finish(TIMEOUT).unwrap();
    modules.finish(TIMEOUT).unwrap();

    let (driver, restored) = (
        fresh.join("two/0/driver"),
        DataDirs::under(&fresh.join("two/0")),
    );
    backup.restore(&restored);
    let mut modules = start("two").unwrap();
    modules.ready(TIMEOUT).unwrap();
    let mut service = service_on(&driver, &restored.cluster).unwrap();
    assert_eq!(service.ready(TIMEOUT).unwrap(), BIDS.to_string());
    await_own(&mut service, 2 * BIDS);
    service.finish(TIMEOUT).unwrap();
    modules.finish(TIMEOUT).unwrap();

    backup.restore(&nodes.data_dirs(0));
    nodes.start_node(0);
    let mut service = nodes.until("there is a driver", || {
        nodes.counter(0, 0)?;
        service_on(&nodes.driver_dir(0), &nodes.cluster_dir(0))
    });
    assert_eq!(service.ready(TIMEOUT).unwrap(), BIDS.to_string());
    nodes.await_leader();
    await_own(&mut service, 2 * BIDS);
    let (messages, bytes) = done.split_once(' ').unwrap();
    println!(
        "peer-row: peer=java-cluster-backup direction=java-to-ours-and-back transport=udp messages={messages} bytes={bytes}"
    );
}
