//! Tests of members and backups that use credentials supplied by the application (08 §7.4).

use std::collections::BTreeMap;

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    sbe::Message as _,
};
use taranis_transport::{
    client::{ExclusivePublication, Pending},
    security::{AccessControl, Authenticator, CredentialsSupplier, Verdict},
};

use super::fixtures::{
    actors::{Caller, Shared},
    stage::{ALL, Stage},
};
use crate::{
    consensus::codecs::{SessionMessage, SessionMessageHeader},
    node::Credentials,
    testkit::sim::configs,
};

/// A token that is not valid text, so it could not be given as a setting.
const TOKEN: &[u8] = &[0xFF, 0];

/// Supplies the token as credentials, and answers a challenge by reversing its bytes.
#[derive(Clone)]
struct Tokens;

impl CredentialsSupplier for Tokens {
    fn encoded_credentials(&mut self) -> Vec<u8> {
        TOKEN.to_vec()
    }

    fn on_challenge(&mut self, encoded_challenge: &[u8]) -> Vec<u8> {
        encoded_challenge.iter().rev().copied().collect()
    }
}

/// An authenticator that decides by a session's id and initial credentials. A session that is
/// challenged must respond with `ba`.
struct TestAuthenticator(BTreeMap<i64, Vec<u8>>, fn(i64, &[u8]) -> Verdict);

impl Authenticator for TestAuthenticator {
    fn on_connect_request(&mut self, id: i64, shown: &[u8], _: i64) {
        self.0.insert(id, shown.to_vec());
    }

    fn on_connected_session(&mut self, id: i64, _: i64) -> Verdict {
        (self.1)(id, &self.0[&id])
    }

    fn on_challenge_response(&mut self, id: i64, shown: &[u8], now_ms: i64) {
        self.on_connect_request(id, shown, now_ms);
    }

    fn on_challenged_session(&mut self, id: i64, _: i64) -> Verdict {
        match &*self.0[&id] {
            b"ba" => Verdict::Authenticated(Vec::new()),
            _ => Verdict::Undecided,
        }
    }
}

pub(super) fn door(judge: fn(i64, &[u8]) -> Verdict) -> AccessControl {
    AccessControl {
        authenticator: Some(Box::new(TestAuthenticator(BTreeMap::new(), judge))),
        ..AccessControl::default()
    }
}

#[test]
fn a_member_heals_and_a_challenged_backup_copies_where_archives_demand_a_token() {
    let mut stage = Stage::new(1);
    stage.prepare = |builder| {
        builder.set_archive_access_control(door(|_, shown| match shown {
            TOKEN => Verdict::Authenticated(Vec::new()),
            _ => Verdict::Rejected,
        }));
        // The session ids of backups are negative, unlike those of clients.
        builder.set_cluster_access_control(door(|id, shown| match (id, shown) {
            (0.., _) => Verdict::Authenticated(Vec::new()),
            (_, TOKEN) => Verdict::Challenge(b"ab".to_vec()),
            _ => Verdict::Rejected,
        }));
        builder.set_archive_credentials(Credentials::new(Tokens));
        builder.set_backup_credentials(Credentials::new(Tokens));
    };
    let follower = (stage.start_all() + 1) % 3;
    stage.purge(&ALL);
    stage.replace_disk(follower);
    stage.settle();
    assert_eq!(stage.snapshots(follower).len(), 1, "it has not healed");
    stage.back_up();
}

/// An intruder, which sends messages to all members over its own publications, guessing the first
/// few term and session ids. None of them may be applied. The same agent also runs the legitimate
/// client (`caller`).
struct Guesser {
    caller: Caller,
    adding: Vec<Pending<ExclusivePublication>>,
    publications: Vec<ExclusivePublication>,
    sent: Shared,
    due_ns: i64,
}

impl Agent for Guesser {
    fn name(&self) -> &str {
        "guesser"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.adding.retain_mut(|pending| {
            let added = pending.poll().unwrap();
            added.map(|it| self.publications.push(it)).is_none()
        });
        if cycle.now.mono_ns >= self.due_ns {
            self.due_ns = cycle.now.mono_ns + 2_000_000;
            for guess in 0..8 {
                let header = SessionMessageHeader {
                    leadership_term_id: guess / 2,
                    cluster_session_id: 1 + guess % 2,
                    timestamp: 0,
                };
                let payload = b"a guess.";
                let message = SessionMessage { header, payload }.to_vec();
                for publication in &mut self.publications {
                    self.sent.add(publication.offer(&message).is_ok().into());
                }
            }
        }
        cycle.wake.at(self.due_ns);
        self.caller.do_work(cycle)
    }
}

#[test]
fn another_client_cannot_use_a_session_before_or_after_a_change_of_leader() {
    let mut stage = Stage::new(2);
    stage.prepare = |builder| {
        builder.set_cluster_access_control(door(|_, _| Verdict::Authenticated(Vec::new())))
    };
    assert_stranger_is_kept_out(stage);
}

/// Without an authenticator, the client's session has id 1, which is among the ids that `Guesser`
/// tries. Its messages must be ignored all the same.
#[test]
fn another_client_that_knows_the_id_cannot_use_the_session_of_a_taranis_client() {
    assert_stranger_is_kept_out(Stage::new(2));
}

fn assert_stranger_is_kept_out(mut stage: Stage) {
    let leader = stage.start_all();
    let (context, members) = (configs::client(&stage.members), stage.members.clone());
    let (calls, sent, stream_id) = (
        stage.calls.clone(),
        Shared::default(),
        context.ingress_stream_id,
    );
    stage.start_client(context, |aeron, connect| {
        let adding = members.iter().map(|member| {
            let channel = format!("aeron:udp?term-length=64k|endpoint={}", member.ingress);
            aeron.async_add_exclusive_publication(&channel, stream_id)
        });
        Guesser {
            adding: adding.collect::<Result<_, _>>().unwrap(),
            caller: Caller::new(aeron, connect, calls),
            publications: Vec::new(),
            sent: sent.clone(),
            due_ns: 0,
        }
    });
    stage.calls.left.set(1);
    stage.until("it is answered", |stage| stage.calls.left.get() <= 0);
    stage.snapshot(&ALL);

    // The real client is idle, so the messages with guessed ids are the first to reach the new
    // leader.
    stage.kill(leader);
    stage.until("another leads", |stage| {
        stage.cluster.observer.leader().is_some()
    });
    stage.start(leader);
    let enough = sent.get() + 2_000;
    stage.until("the stranger is heard", |_| sent.get() > enough);
    assert_eq!(stage.count(), 1);
    stage.call(3);
    stage.settle();
    assert!((4..=5).contains(&stage.count()), "one may be sent again");
}
