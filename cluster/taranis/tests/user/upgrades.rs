//! Tests of the test kit with several builds of a service, and with queries.

use std::{iter, ops::RangeInclusive, time::Duration};

use taranis::{
    cluster::{
        ClientSession, Cluster, ClusteredService, Query, QueryError, ServiceError, Snapshot,
        SnapshotReader,
    },
    testing::{Failure, FailureKind, ServiceTest, TestCluster},
};

/// Adds the version in force for each request, or else `step`. Only queries show `last`.
#[derive(Default)]
struct Adder {
    step: Option<u16>,
    total: u16,
    last: Vec<u8>,
}

fn adding(step: Option<u16>) -> impl Fn() -> Adder {
    move || Adder {
        step,
        ..Adder::default()
    }
}

impl ClusteredService for Adder {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        self.total += self.step.unwrap_or(cluster.version());
        self.last = message.to_vec();
        let session = session.ok_or("there is no session")?;
        let total = self.total.to_string();
        session.offer_within(cluster, Duration::from_secs(1), total.as_bytes())?;
        Ok(())
    }

    fn on_version_change(
        &mut self,
        _: &mut Cluster<'_>,
        previous: u16,
    ) -> Result<(), ServiceError> {
        self.total += 100 * previous;
        Ok(())
    }

    fn versions(&self) -> RangeInclusive<u16> {
        1..=if self.step.is_some() { 1 } else { 2 }
    }

    fn on_query(&self, _: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        answer.extend(&self.last);
        Ok(())
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let piece = [cluster.version(), self.total]
            .map(u16::to_le_bytes)
            .concat();
        Ok(Snapshot::InPieces(Box::new(iter::once(piece))))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let words = snapshot.read(cluster)?.unwrap().as_chunks().0;
        let [version, total] = [words[0], words[1]].map(u16::from_le_bytes);
        assert_eq!(version, cluster.version());
        self.total = total;
        Ok(())
    }
}

#[track_caller]
fn assert_fails(outcome: Result<(), Failure>, kind: FailureKind, text: &str) {
    let failure = outcome.unwrap_err();
    assert!(
        failure.kind() == kind && failure.to_string().contains(text),
        "{failure}"
    );
}

#[test]
fn a_rolling_upgrade_switches_the_logic_at_the_activation() -> Result<(), Failure> {
    ServiceTest::new(adding(Some(1))).run(|cluster| {
        let client = cluster.connect()?;
        cluster.request(client, "")?;
        cluster.restart_with(0, adding(None))?;
        let refusal = "member 1 supports only version 1; member 2 supports only version 1";
        assert_fails(cluster.activate(2), FailureKind::Upgrade, refusal);
        cluster.snapshot()?;
        cluster.upgrade(adding(None))?;
        assert_eq!(cluster.request(client, "")?, b"2");
        cluster.activate(2)?;
        assert_eq!(cluster.request(client, "")?, b"104");
        cluster.restart(1)?;
        cluster.snapshot()?;
        cluster.restart(2)?;
        cluster.replace_disk(0)?;
        assert_eq!(cluster.request(client, "")?, b"106");
        Ok(())
    })
}

#[test]
fn a_build_that_replays_old_entries_with_new_logic_is_found() {
    let outcome = ServiceTest::new(adding(Some(1))).run(|cluster| {
        let client = cluster.connect()?;
        cluster.request(client, "one")?;
        cluster.upgrade(adding(Some(2)))
    });
    assert_fails(outcome, FailureKind::Upgrade, "after the message `one`");
}

#[test]
fn a_rollback_after_the_activation_stops_its_member() {
    let outcome = ServiceTest::new(adding(None)).run(|cluster| {
        cluster.activate(2)?;
        cluster.restart_with(0, adding(Some(1)))
    });
    assert_fails(
        outcome,
        FailureKind::MemberStopped,
        "supports only version 1",
    );
}

#[test]
fn a_field_that_only_queries_show_is_missed_in_a_snapshot() {
    let restore = |cluster: &mut TestCluster| {
        let client = cluster.connect()?;
        cluster.request(client, "kept?")?;
        cluster.snapshot()?;
        let follower = cluster.follower()?;
        cluster.restart(follower).map(|()| client)
    };
    let test = || ServiceTest::new(adding(None));
    let expected = "its answer to the query `last` differs";
    let outcome = test()
        .with_queries(["last"])
        .run(|it| restore(it).map(drop));
    assert_fails(outcome, FailureKind::Snapshot, expected);
    // The leader answers correctly, and the next request would overwrite the field.
    for overwrites in [false, true] {
        let script = |cluster: &mut TestCluster| {
            let client = restore(cluster)?;
            assert_eq!(cluster.query(client, "last")?, b"kept?");
            if overwrites {
                cluster.request(client, "new")?;
            }
            Ok(())
        };
        assert_fails(test().run(script), FailureKind::Snapshot, expected);
        test().ignore_query_answers().run(script).unwrap();
    }
}
