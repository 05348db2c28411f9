//! Tests of the test kit: it passes correct services, and explains what is wrong with others.

use std::{collections::BTreeMap, time::Duration};

use taranis::{
    Bytes,
    cluster::{
        ClientEvent, ClientSession, Cluster, ClusterClient, ClusteredService, Level, Query,
        QueryError, QueryOptions, Rejection, Role, ServiceError, Snapshot, SnapshotReader,
        SnapshotWriter,
    },
    testing::{Failure, FailureKind, Rng, ServiceTest, TestClient, TestCluster},
};

/// What is wrong or unusual about a [`Store`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Quirk {
    #[default]
    None,
    CountsSnapshotAtOnce,
    CountsSnapshotInPieces,
    ListsInHashOrder,
    OmitsWritesFromSnapshot,
    RespondsOnlyAsLeader,
    SavesMemberId,
    SchedulesByMemberId,
}

/// `KEY=VALUE` stores a value, `list` lists the keys, and `alarm` is answered when a timer expires.
#[derive(Debug, Default)]
struct Store {
    quirk: Quirk,
    entries: BTreeMap<String, String>,
    writes: u64,
}

fn test_of(quirk: Quirk) -> ServiceTest<Store> {
    ServiceTest::new(move || Store {
        quirk,
        ..Store::default()
    })
}

impl ClusteredService for Store {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let session = session.ok_or("there is no session")?;
        let response = match str::from_utf8(message).map_err(Rejection::new)? {
            "fail" => return Err("the store is broken".into()),
            "panic" => panic!("the store is surprised"),
            "alarm" => {
                let is_wrong = self.quirk == Quirk::SchedulesByMemberId;
                let skew = cluster.member_id().filter(|_| is_wrong).unwrap_or(0);
                cluster.schedule_timer(session.id(), timestamp + 500 + i64::from(skew))?;
                return Ok(());
            }
            "list" if self.quirk == Quirk::ListsInHashOrder => {
                #[expect(clippy::disallowed_types, reason = "this is the bug to be caught")]
                let hashed: std::collections::HashMap<_, _> = self.entries.iter().collect();
                format!("{:?} after {} writes", hashed.keys(), self.writes)
            }
            "list" => format!("{:?} after {} writes", self.entries.keys(), self.writes),
            request => {
                let (key, value) = request.split_once('=').ok_or("there is no `=`")?;
                self.entries.insert(key.to_owned(), value.to_owned());
                self.writes += 1;
                "stored".to_owned()
            }
        };
        if self.quirk != Quirk::RespondsOnlyAsLeader || cluster.role() == Role::Leader {
            session.offer_within(cluster, Duration::from_secs(1), response.as_bytes())?;
        }
        Ok(())
    }

    fn on_query(&self, query: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        let key = str::from_utf8(query.bytes).map_err(QueryError::rejected)?;
        let value = self.entries.get(key);
        answer.extend(
            value
                .ok_or_else(|| QueryError::rejected("no such key"))?
                .bytes(),
        );
        Ok(())
    }

    fn on_timer_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        id: i64,
        _: i64,
    ) -> Result<(), ServiceError> {
        if let Some(session) = cluster.client_session(id) {
            session.offer_within(cluster, Duration::from_secs(1), b"ring")?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        if self.quirk == Quirk::CountsSnapshotInPieces {
            self.writes += 1;
            let mut pieces = vec![self.writes.to_string().into_bytes()];
            let entries = self.entries.iter();
            pieces.extend(entries.map(|(key, value)| format!("{key}={value}").into_bytes()));
            return Ok(Snapshot::InPieces(Box::new(pieces.into_iter())));
        }
        Ok(Snapshot::AtOnce)
    }

    fn write_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotWriter<'_>,
    ) -> Result<(), ServiceError> {
        if self.quirk == Quirk::CountsSnapshotAtOnce {
            self.writes += 1;
        }
        if self.quirk == Quirk::SavesMemberId {
            let comment = format!("#{:?}", cluster.member_id());
            snapshot.write(cluster, comment.as_bytes())?;
        }
        if self.quirk != Quirk::OmitsWritesFromSnapshot {
            snapshot.write(cluster, self.writes.to_string().as_bytes())?;
        }
        for (key, value) in &self.entries {
            snapshot.write(cluster, format!("{key}={value}").as_bytes())?;
        }
        Ok(())
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        while let Some(piece) = snapshot.read(cluster)? {
            let piece = str::from_utf8(piece)?;
            if let Some((key, value)) = piece.split_once('=') {
                self.entries.insert(key.to_owned(), value.to_owned());
            } else if !piece.starts_with('#') {
                self.writes = piece.parse()?;
            }
        }
        Ok(())
    }
}

/// The tutorial's requests.
fn any_request(rng: &mut Rng) -> String {
    match rng.u8(..3) {
        0 => "list".to_owned(),
        _ => format!("{}={}", rng.char('a'..='j'), rng.u8(..)),
    }
}

#[track_caller]
fn assert_fails(outcome: Result<(), Failure>, kind: FailureKind, parts: &[&str]) -> String {
    let failure = outcome.unwrap_err();
    let report = failure.to_string();
    println!("{report}");
    assert_eq!(failure.kind(), kind);
    for part in parts {
        assert!(report.contains(part), "`{part}` is missing");
    }
    report
}

/// Some ten lists of up to ten keys would all have to come out in the same order on three members.
#[test]
fn iteration_over_a_hash_map_is_caught() {
    let test = test_of(Quirk::ListsInHashOrder).with_seeds([5]);
    let parts = [
        "the service is not deterministic: its output differs",
        "after the message `list` from a client, at log position ",
        "TARANIS_TEST_SEED=5 cargo test",
    ];
    let outcome = test.run_random(100, any_request);
    assert_fails(outcome, FailureKind::NonDeterminism, &parts);
}

#[test]
fn a_field_missing_from_a_snapshot_is_caught_and_the_seed_repeats_it() {
    let run = || {
        let outcome = test_of(Quirk::OmitsWritesFromSnapshot).run_random(100, any_request);
        let parts = [
            "a snapshot does not restore the same state: its output differs",
            "which has applied the whole log",
            "restored from the snapshot at ",
        ];
        assert_fails(outcome, FailureKind::Snapshot, &parts)
    };
    assert_eq!(run(), run());
}

#[test]
fn a_description_of_the_state_shows_the_field_that_no_output_shows() {
    let test = test_of(Quirk::OmitsWritesFromSnapshot).with_state(|store| format!("{store:?}"));
    let outcome = test.run(|cluster| {
        let client = cluster.connect()?;
        cluster.request(client, "a=1")?;
        cluster.snapshot()?;
        cluster.restart(0)
    });
    let parts = ["after loading the snapshot", "writes: 1", "writes: 0"];
    assert_fails(outcome, FailureKind::Snapshot, &parts);
}

#[test]
fn a_service_that_changes_its_state_while_it_saves_a_snapshot_passes() -> Result<(), Failure> {
    for quirk in [Quirk::CountsSnapshotAtOnce, Quirk::CountsSnapshotInPieces] {
        let test = test_of(quirk).with_state(|store| format!("{store:?}"));
        test.run(|cluster| {
            let client = cluster.connect()?;
            cluster.request(client, "a=1")?;
            cluster.snapshot()?;
            cluster.restart(0)
        })?;
    }
    Ok(())
}

#[test]
fn timers_and_snapshots_are_compared_between_members() {
    let outcome = test_of(Quirk::SchedulesByMemberId).run_random(4, |_| "alarm");
    assert_fails(outcome, FailureKind::NonDeterminism, &[" scheduled for "]);
    let outcome = test_of(Quirk::SavesMemberId).run(|cluster| cluster.snapshot());
    let parts = ["its snapshot differs", "the piece `#Some("];
    assert_fails(outcome, FailureKind::NonDeterminism, &parts);
    let test = test_of(Quirk::SavesMemberId).ignore_snapshot_bytes();
    test.run(|cluster| cluster.snapshot()).unwrap();
}

#[test]
fn a_service_that_responds_only_as_leader_passes() -> Result<(), Failure> {
    let test = test_of(Quirk::RespondsOnlyAsLeader).with_state(|store| format!("{store:?}"));
    test.with_seeds([4]).run_random(40, any_request)
}

#[test]
fn errors_panics_and_wrong_use_are_reported_with_their_steps() {
    let request = |text: &'static str| {
        test_of(Quirk::None).run(|cluster| {
            let client = cluster.connect()?;
            // A script cannot hide a failure of the cluster by ignoring it.
            let _ = cluster.request(client, text);
            Ok(())
        })
    };
    let parts = ["the store is broken", "client 0 requests `fail`"];
    assert_fails(request("fail"), FailureKind::MemberStopped, &parts);
    assert_fails(request("panic"), FailureKind::Panic, &["is surprised"]);
    let outcome = test_of(Quirk::None).run(|cluster| cluster.kill(3));
    assert_fails(outcome, FailureKind::Usage, &["expected 0, 1 or 2"]);
}

#[test]
fn a_script_covers_rejections_timers_partitions_and_an_installed_snapshot() {
    let test = test_of(Quirk::None).with_settings(|settings| {
        let mut settings = settings.with_term_length(Bytes(128 << 10));
        let cluster = &mut settings.cluster.context;
        (cluster.snapshots_kept, cluster.purge_delay.0) = (2, 0);
        settings
    });
    let outcome = test.run(|cluster| {
        let client = cluster.connect()?;
        let rejected = cluster.request(client, [0xFF]).unwrap_err();
        assert!(
            rejected.to_string().contains("rejected the request"),
            "{rejected}"
        );

        let leader = cluster.leader()?;
        cluster.partition(leader)?;
        assert_eq!(cluster.request(client, "a=1")?, b"stored");
        assert_ne!(cluster.leader()?, leader);
        cluster.heal()?;
        cluster.send(client, "alarm")?;
        cluster.run_for(Duration::from_millis(600))?;
        assert_eq!(cluster.take_messages(client), [b"ring"]);

        for _ in 0..12 {
            cluster.send(client, format!("a={}", "x".repeat(12_000)))?;
        }
        cluster.settle()?;
        cluster.snapshot()?;
        cluster.snapshot()?;
        cluster.run_for(Duration::from_millis(50))?;
        let follower = cluster.follower()?;
        cluster.replace_disk(follower)?;
        assert_eq!(cluster.request(client, "list")?, b"[\"a\"] after 13 writes");
        cluster.close(client)?;
        // This fails on purpose, so that the report shows the steps.
        cluster.send(client, "list")
    });
    let parts = ["client 0 is closed", "installs the leader's snapshot"];
    assert_fails(outcome, FailureKind::Usage, &parts);
}

#[test]
fn a_custom_client_learns_of_possible_loss_after_a_new_leader_and_a_new_session()
-> Result<(), Failure> {
    test_of(Quirk::None).run(|cluster| {
        let cluster_client = ClusterClient::new(cluster.client_context()).unwrap();
        let mut cluster_client = cluster_client.at_least_once();
        let (mut has_offered, mut has_new_leader, mut has_reconnected) = (false, false, false);
        cluster.start_client(move |aeron, now| {
            has_offered = has_offered || cluster_client.offer(b"a=1", now).is_ok();
            let mut is_first_new_leader = false;
            let response = cluster_client.poll(aeron, now, |event| match event {
                ClientEvent::NewLeader { .. } => {
                    assert!(event.may_have_lost());
                    is_first_new_leader = !std::mem::replace(&mut has_new_leader, true);
                }
                ClientEvent::Reconnected(reconnection) => {
                    assert!(event.may_have_lost() && reconnection.resends_request);
                    assert_eq!(reconnection.offered, 1);
                    has_reconnected = true;
                }
                _ => {}
            })?;
            if response.is_some() {
                assert!(has_reconnected, "the request was answered too early");
                return Ok(true);
            }
            if is_first_new_leader {
                // The response takes 500 ms, and the cluster is killed before that.
                cluster_client.begin(b"alarm", now);
            }
            Ok(false)
        });
        cluster.run_for(Duration::from_millis(300))?;
        let leader = cluster.leader()?;
        cluster.kill(leader)?;
        cluster.leader()?;
        cluster.run_for(Duration::from_millis(300))?;
        (0..3).try_for_each(|member| cluster.kill(member))?;
        cluster.run_for(Duration::from_secs(9))
    })
}

#[test]
fn a_script_queries_any_member_and_learns_why_a_query_fails() {
    let outcome = test_of(Quirk::None).run(|cluster| {
        let client = cluster.connect()?;
        cluster.request(client, "colour=red")?;
        let follower = QueryOptions::default().with_member(cluster.follower()? as i32);
        for options in [follower, follower.with_level(Level::AtLeast(0))] {
            assert_eq!(cluster.query_with(client, options, "colour")?, b"red");
        }
        let leader = cluster.leader()?;
        cluster.kill(leader)?;
        assert_eq!(cluster.query(client, "colour")?, b"red");
        let failure = cluster.query(client, "size").unwrap_err();
        assert_eq!(failure.kind(), FailureKind::Client);
        assert!(failure.to_string().contains("no such key"), "{failure}");
        cluster.restart(leader)
    });
    outcome.unwrap();
}

#[test]
fn every_client_is_answered_once_across_faults() {
    for connect in [TestCluster::connect, TestCluster::connect_exactly_once] {
        is_answered_once_across_faults(connect);
    }
}

fn is_answered_once_across_faults(connect: fn(&mut TestCluster) -> Result<TestClient, Failure>) {
    let tested = test_of(Quirk::None).with_seeds([1]).run(|cluster| {
        let client = connect(cluster)?;
        for writes in 1..=4 {
            cluster.inject_fault()?;
            assert_eq!(cluster.request(client, "key=value")?, b"stored");
            let expected = format!("[\"key\"] after {writes} writes");
            assert_eq!(cluster.request(client, "list")?, expected.as_bytes());
        }
        cluster.close(client)
    });
    tested.unwrap();
}
