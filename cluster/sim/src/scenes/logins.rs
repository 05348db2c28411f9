//! Tests of members and backups that use credentials supplied by the application (08 §7.4).

use taranis_transport::{
    client::{ExclusivePublication, Pending},
    security::CredentialsSupplier,
};

use super::*;
use taranis_cluster::consensus::codecs::SessionMessage;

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

fn door(judge: fn(i64, &[u8]) -> Verdict) -> AccessControl {
    AccessControl {
        authenticator: Some(Box::new(TestAuthenticator(BTreeMap::new(), judge))),
        ..AccessControl::default()
    }
}

/// Makes a node authenticate the cluster's sessions with `judge`.
pub(super) fn guard(builder: &mut NodeBuilder, judge: fn(i64, &[u8]) -> Verdict) {
    builder.set_cluster_access_control(door(judge));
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
        guard(builder, |id, shown| match (id, shown) {
            (0.., _) => Verdict::Authenticated(Vec::new()),
            (_, TOKEN) => Verdict::Challenge(b"ab".to_vec()),
            _ => Verdict::Rejected,
        });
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
fn guesser(
    mut adding: Vec<Pending<ExclusivePublication>>,
    sent: Shared,
    mut caller: impl Script,
) -> impl Script {
    let (mut publications, mut due_ns) = (Vec::new(), 0);
    move |link, cycle| {
        adding.retain_mut(|pending| {
            let added = pending.poll().unwrap();
            added.map(|it| publications.push(it)).is_none()
        });
        if cycle.now.mono_ns >= due_ns {
            due_ns = cycle.now.mono_ns + 2_000_000;
            for guess in 0..8 {
                let header = SessionMessageHeader {
                    leadership_term_id: guess / 2,
                    cluster_session_id: 1 + guess % 2,
                    timestamp: 0,
                };
                let payload = b"a guess.";
                let message = SessionMessage { header, payload }.to_vec();
                for publication in &mut publications {
                    sent.add(publication.offer(&message).is_ok().into());
                }
            }
        }
        cycle.wake.at(due_ns);
        caller(link, cycle)
    }
}

#[test]
fn another_client_cannot_use_a_session_before_or_after_a_change_of_leader() {
    let mut stage = Stage::new(2);
    stage.prepare = |builder| guard(builder, |_, _| Verdict::Authenticated(Vec::new()));
    assert_stranger_is_kept_out(stage);
}

/// Without an authenticator, the client's session has id 1, which is among the ids that `guesser`
/// tries. Its messages must be ignored all the same.
#[test]
fn another_client_that_knows_the_id_cannot_use_the_session_of_a_taranis_client() {
    assert_stranger_is_kept_out(Stage::new(2));
}

fn assert_stranger_is_kept_out(mut stage: Stage) {
    let leader = stage.start_all();
    let (context, members) = (stage.context(), stage.members.clone());
    let (calls, sent) = (stage.calls.clone(), Shared::default());
    let stream_id = context.ingress_stream_id;
    stage.start_client(context, |aeron, connect| {
        let adding = members.iter().map(|member| {
            let channel = format!("aeron:udp?term-length=64k|endpoint={}", member.ingress);
            aeron.async_add_exclusive_publication(&channel, stream_id)
        });
        let adding = adding.collect::<Result<_, _>>().unwrap();
        Link::new(aeron, connect).run("guesser", guesser(adding, sent.clone(), caller(calls)))
    });
    stage.calls.left.set(1);
    stage.until("it is answered", |stage| stage.calls.left.get() <= 0);
    stage.snapshot(&ALL);

    // The real client is idle, so the messages with guessed ids are the first to reach the new
    // leader.
    stage.kill(leader);
    stage.await_leader();
    stage.start(leader);
    let enough = sent.get() + 2_000;
    stage.until("the stranger is heard", |_| sent.get() > enough);
    assert_eq!(stage.count(), 1);
    stage.call(3);
    stage.settle();
    assert!((4..=5).contains(&stage.count()), "one may be sent again");
}
