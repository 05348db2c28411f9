//! Services that are written as the manual shows, on a node in this process.

use std::fs;

use taranis::cluster::{ClientSession, Cluster, ClusteredService, ServiceError};
use taranis_runtime::testing::{TIMEOUT, wait_for};

use crate::{
    clients::{connect, start_with},
    programs::Fixture,
};

/// Schedules one timer for each `order` message, and answers a `query` message with the number of
/// timers.
struct OneTimerEach(i64);

impl ClusteredService for OneTimerEach {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        match (message, session) {
            (b"order", _) => {
                self.0 += 1;
                cluster.schedule_timer(self.0, cluster.time() + 60_000)?;
            }
            (b"query", Some(session)) => {
                session.offer_within(cluster, TIMEOUT, &self.0.to_le_bytes())?;
            }
            _ => return Err("the service does not know this message".into()),
        }
        Ok(())
    }
}

/// The timer requests fill several term buffers of the stream to the consensus module. After the
/// restart, the service sends them again as fast as it can replay the log. The node must survive
/// both bursts.
#[test]
fn a_node_survives_one_timer_for_each_message_and_their_replay() {
    const ORDERS: i64 = 20_000;
    let place = Fixture::new("user-timers");
    for orders in [ORDERS, 0] {
        let (node, client) = start_with(&place, OneTimerEach(0));
        let mut cluster = connect(&client, &place, TIMEOUT);
        for _ in 0..orders {
            let sent = cluster.offer(b"order", |_| {});
            assert_eq!(node.reason(), None);
            sent.unwrap();
        }
        let answer = cluster.request(b"query").map(|answer| answer.to_vec());
        assert_eq!(node.reason(), None);
        assert_eq!(answer.unwrap(), ORDERS.to_le_bytes());
        drop((cluster, client));
        node.stop().unwrap();
    }
}

#[test]
fn a_node_reports_the_failure_of_its_service_and_not_what_follows_from_it() {
    let place = Fixture::new("user-cause");
    let (node, client) = start_with(&place, OneTimerEach(0));
    let mut cluster = connect(&client, &place, TIMEOUT);
    cluster.offer(b"nonsense", |_| {}).unwrap();
    wait_for("the consensus module has lost its service", || {
        let mark = fs::read(place.disk.join("cluster/cluster-mark.dat")).unwrap();
        String::from_utf8_lossy(&mark).contains("service=0 has stopped with an error")
    });
    let cause = "the service does not know this message";
    let reason = node.reason().unwrap();
    assert!(reason.why.ends_with(cause), "{reason:?}");
    assert!(reason.why.starts_with("on_session_message"), "{reason:?}");
    let error = node.wait().unwrap_err().to_string();
    assert!(error.contains(cause), "{error}");
}
