//! Checks that a snapshot which outlasts the heartbeat timeout causes no election and closes no
//! session. Client messages are bids to the example auction service.

use std::{
    env,
    ops::RangeInclusive,
    process::Child,
    thread,
    time::{Duration, Instant},
};

use taranis_cluster::{
    node::{Flag, NodeBuilder, NodeSettings},
    service::{
        ClientSession, Cluster, ClusteredService, ServiceError, Snapshot, SnapshotReader,
        SnapshotWriter,
    },
};
use taranis_transport::counters::type_id;

use crate::{
    auction::Auction,
    bidder::Bidder,
    harness::{Nodes, SETTINGS, start_child},
    snapshots::{run_admin_command, taken},
};

const SOME: usize = 400;
const SIZES: RangeInclusive<usize> = 32..=288;
/// The duration of a snapshot, which is three times these nodes' heartbeat timeout.
const LONG: Duration = Duration::from_secs(3);
/// The time it takes to produce one message ("piece") of the snapshot.
const PIECE: Duration = Duration::from_micros(100);

/// The example auction service, with a snapshot of filler bytes that takes `LONG` to write. If
/// `is_at_once`, the service writes it in one blocking callback, and otherwise piece by piece.
struct LargeSnapshotService {
    auction: Auction,
    is_at_once: bool,
}

impl ClusteredService for LargeSnapshotService {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        self.auction.on_start(cluster)
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        self.auction
            .on_session_message(cluster, session, timestamp, message)
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        if self.is_at_once {
            return Ok(Snapshot::AtOnce);
        }
        let until = Instant::now() + LONG;
        let pieces = std::iter::repeat_with(|| {
            thread::sleep(PIECE);
            vec![7; 32]
        });
        Ok(Snapshot::InPieces(Box::new(
            pieces.take_while(move |_| Instant::now() < until),
        )))
    }

    fn write_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotWriter<'_>,
    ) -> Result<(), ServiceError> {
        let until = Instant::now() + LONG;
        while Instant::now() < until {
            snapshot.write(cluster, &[7; 32])?;
            cluster.idle()?;
        }
        Ok(())
    }

    fn on_load_snapshot(
        &mut self,
        _: &mut Cluster<'_>,
        _: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        Err("nobody starts again here".into())
    }
}

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child_that_is_a_service() {
    let settings = env::var(SETTINGS).unwrap();
    let (is_at_once, settings) = settings.split_once('\n').unwrap();
    let flags = settings.lines().map(|text| Flag::parse(text).unwrap());
    let settings = NodeSettings::load(&[], |_| None, &flags.collect::<Vec<_>>()).unwrap();
    let mut builder = NodeBuilder::new().unwrap();
    let service = LargeSnapshotService {
        auction: Auction::new(),
        is_at_once: is_at_once == "true",
    };
    builder.add_service(&settings, Box::new(service)).unwrap();
    builder.run(&settings.process).unwrap().wait().unwrap();
}

/// A service process. Dropping it kills the process.
struct Service(Child);

impl Drop for Service {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the number of bids that are answered while a snapshot is being taken.
fn answered_meanwhile(test: &str, is_at_once: bool) -> usize {
    let nodes = Nodes::start(test, 3, &[("cluster", "service = \"none\"")]);
    let _services = [0, 1, 2].map(|id| {
        nodes.until("there is a driver", || nodes.counter(id, 0));
        let (driver, cluster) = (nodes.driver_dir(id), nodes.cluster_dir(id));
        let (driver, cluster) = (driver.display(), cluster.display());
        let settings = format!("{is_at_once}\ndriver.dir={driver}\ncluster.dir={cluster}");
        let child = "slow_snapshots::child_that_is_a_service";
        Service(start_child(child, &settings))
    });
    let leader = nodes.await_first_leader();
    let terms = || [0, 1, 2].map(|id| nodes.counter(id, type_id::LEADERSHIP_TERM_ID));
    let before = terms();
    let bidder = Bidder::start(test, &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    let driver = nodes.driver_dir(leader);
    let answered = thread::scope(|scope| {
        let command = scope.spawn(|| run_admin_command(&nodes, "snapshot", &driver).unwrap());
        // Let the in-flight bids be answered before counting starts.
        thread::sleep(LONG / 3);
        let begun = bidder.answered();
        thread::sleep(LONG / 3);
        let answered = bidder.answered() - begun;
        assert_eq!(
            taken(&nodes, leader),
            0,
            "the snapshot should still be in progress"
        );
        command.join().unwrap();
        answered
    });
    nodes.until("all nodes have taken the snapshot", || {
        (0..3).all(|id| taken(&nodes, id) == 1).then_some(())
    });
    bidder.await_more(&nodes, SOME);
    bidder.hold_and_compare(&nodes);
    assert_eq!((terms(), bidder.sessions()), (before, 1));
    answered
}

#[test]
fn clients_are_served_while_services_write_long_snapshots_in_pieces() {
    assert!(answered_meanwhile("node-long-pieces", false) > 0);
}

#[test]
#[ignore = "long"]
fn a_service_that_writes_a_long_snapshot_at_once_is_waited_for() {
    assert_eq!(answered_meanwhile("node-long-at-once", true), 0);
}
