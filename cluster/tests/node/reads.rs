//! Tests of queries with real processes, with our client and with Aeron's (09 §19.4 Q).

use std::{
    collections::BTreeMap,
    fs::{self, File},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    io::Read,
    path::PathBuf,
    time::SystemTime,
};

use taranis_cluster::client::{ClusterContext, ClusterError, Level};
use taranis_runtime::{config::Nanos, testing::peer::Peer};

use crate::{
    bid::Bid,
    bidder::{ClientDriver, connect, context},
    harness::{LONG_TIMEOUTS, Nodes, TIMEOUT},
    with_a_java_client::await_line,
    with_a_java_service::service_on,
};

/// Returns a context whose session outlasts elections on a busy machine.
fn patient(nodes: &Nodes) -> ClusterContext {
    ClusterContext {
        new_leader_timeout: Some(Nanos::from(TIMEOUT)),
        request_timeout: Nanos::from(TIMEOUT),
        ..context(&nodes.ingress_endpoints)
    }
}

#[test]
fn each_member_reads_the_last_bid_before_and_after_the_leader_is_killed() {
    let timeout = [("cluster", "session_timeout = \"60s\"")];
    let mut nodes = Nodes::start("node-reads", 3, &timeout);
    let leader = nodes.await_first_leader();
    let driver = ClientDriver::start("node-reads");
    let mut cluster = connect(driver.client(), patient(&nodes));
    let (mut members, mut position) = (vec![0, 1, 2], 0);
    for price in 1..=40 {
        if price == 20 {
            nodes.kill(leader);
            members.retain(|member| *member != leader as i32);
            assert_eq!(cluster.query(b"price").unwrap().bytes, b"19");
        }
        let bid = Bid {
            id: price,
            customer_id: 7,
            price,
        };
        cluster.request(&bid.encode(0)).unwrap();
        let member = members[price as usize % members.len()];
        let answer = cluster.query_at(member, Level::Linearizable, b"price");
        let answer = answer.unwrap_or_else(|error| panic!("{error}\n{}", nodes.logs()));
        assert_eq!(answer.bytes, price.to_string().as_bytes());
        assert!(answer.log_position > position);
        position = answer.log_position;
        let answer = cluster.query_at(members[0], Level::AtLeast(position), b"bids");
        assert_eq!(answer.unwrap().bytes, price.to_string().as_bytes());
    }
    let rejected = cluster.query(b"colour").unwrap_err();
    assert!(
        matches!(rejected, ClusterError::QueryRejected { .. }),
        "{rejected}"
    );
}

/// Returns the time at which each durable file of the members was last written, and a hash of its
/// beginning, because a store to a mapping does not change that time. A mark file is shared memory.
fn written(nodes: &Nodes) -> BTreeMap<PathBuf, (SystemTime, u64)> {
    let directories = (0..3).flat_map(|id| [nodes.cluster_dir(id), nodes.archive_dir(id)]);
    let files = directories.flat_map(|it| fs::read_dir(it).unwrap().map(|it| it.unwrap().path()));
    let is_durable = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_str().unwrap();
        !name.contains("-mark")
    };
    let state = |path: PathBuf| {
        let (file, mut bytes) = (File::open(&path).ok()?, Vec::new());
        let time = file.metadata().ok()?.modified().ok()?;
        file.take(1 << 16).read_to_end(&mut bytes).ok()?;
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(bytes);
        Some((path, (time, hash)))
    };
    files.filter(is_durable).filter_map(state).collect()
}

#[test]
fn reads_write_to_no_file() {
    let mut settings = LONG_TIMEOUTS.to_vec();
    settings.push(("cluster", "session_timeout = \"60s\""));
    let nodes = Nodes::start("node-reads-files", 3, &settings);
    nodes.await_first_leader();
    let driver = ClientDriver::start("node-reads-files");
    let mut cluster = connect(driver.client(), patient(&nodes));
    // The members' start may still cause writes, but if reads did, no round would pass.
    let before = nodes.until("a round of reads leaves the files as they are", || {
        let before = written(&nodes);
        for member in (0..3).cycle().take(90) {
            cluster
                .query_at(member, Level::Linearizable, b"price")
                .unwrap();
        }
        (written(&nodes) == before).then_some(before)
    });
    let bid = Bid {
        id: 1,
        customer_id: 7,
        price: 1,
    };
    cluster.request(&bid.encode(0)).unwrap();
    assert_ne!(written(&nodes), before);
}

#[test]
fn a_java_client_reads_through_a_session_for_queries_09_19_4_q() {
    const BIDS: i64 = 200;
    let nodes = Nodes::start("node-java-reads", 3, &LONG_TIMEOUTS);
    nodes.await_first_leader();
    let driver_dir = nodes.driver_dir(0).with_file_name("java-client");
    let (bids, driver_dir) = (BIDS.to_string(), driver_dir.to_str().unwrap());
    let arguments = [&nodes.ingress_endpoints, &bids, driver_dir];
    let Some(mut reader) = Peer::java("tests/peers/ReaderPeer.java", &arguments) else {
        return;
    };
    let rejected = await_line(&mut reader, "REJECTED");
    assert!(
        rejected.starts_with("ERROR `colour` is not a query"),
        "{rejected}"
    );
    assert_eq!(await_line(&mut reader, "DONE"), bids);
    assert!(nodes.await_bids(BIDS).iter().all(|it| it.count == BIDS));
}

#[test]
fn a_query_to_a_java_service_is_unsupported() {
    let nodes = Nodes::start(
        "node-reads-java-service",
        1,
        &[("cluster", "service = \"none\"")],
    );
    nodes.until("there is a driver", || nodes.counter(0, 0));
    let Some(mut java) = service_on(&nodes.driver_dir(0), &nodes.cluster_dir(0)) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    nodes.await_leader();
    let driver = ClientDriver::start("node-reads-java-service");
    let mut cluster = connect(driver.client(), patient(&nodes));
    let error = cluster.query(b"price").unwrap_err().to_string();
    assert!(
        error.contains("unsupported: service 0 of member 0 runs in Aeron's"),
        "{error}"
    );
}
