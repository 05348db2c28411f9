//! Tests of client authentication on cluster nodes (08 §7.4, 09 §6.3).

use std::{collections::BTreeMap, fs};

use taranis_cluster::node::{Flag, NodeBuilder, NodeSettings, ProcessRole};
use taranis_runtime::testing::{FreshDir, peer::Peer};
use taranis_transport::{
    counters::type_id,
    security::{AccessControl, Authenticator, AuthorisationService, Verdict},
};

use crate::harness::{Nodes, TIMEOUT};

/// A users file with Windows line endings, from `htpasswd -B -C 4` with the passwords `secret` and
/// `members`.
pub(crate) const USERS: &str = "# who may\r\nann:$2y$04$aIEZqjCT4k.SKjGG5o4EIepZ/3XZPdkygEcbsFsoXxIfRzPig0GYG\r\nnode:$2y$04$U7wz6tlhF2I8L1Uax7bxuuWkJDdEpz//keNS1CY.0qLHKUJvghPdW\r\n";

/// Aeron's Java client, which connects with the credentials in each line that the test sends it.
struct Login(Peer);

impl Login {
    fn start(nodes: &Nodes) -> Option<Self> {
        let driver_dir = nodes.driver_dir(0).with_file_name("java-client");
        let arguments = [&*nodes.ingress_endpoints, driver_dir.to_str().unwrap()];
        let mut peer = Peer::java("tests/peers/LoginPeer.java", &arguments)?;
        peer.ready(TIMEOUT).unwrap();
        Some(Self(peer))
    }

    fn expect_reply(&mut self, login: &str, expected: &str) {
        self.0.send(login).unwrap();
        let line = self.0.line(TIMEOUT).unwrap();
        assert!(line.starts_with(expected), "{login}: {line}");
    }
}

const REJECTED: &str = "AuthenticationException ERROR - session failed authentication";

#[test]
fn a_cluster_with_users_admits_only_them_and_its_members_replicate_from_each_other() {
    let fresh = FreshDir::on_disk("node-users-file");
    let file = fresh.join("users");
    fs::write(&file, USERS).unwrap();
    let users = format!("users = \"{}\"", file.display());
    let more = [
        ("cluster", users.as_str()),
        ("archive", users.as_str()),
        ("archive", "credentials = \"node:members\""),
    ];
    let mut nodes = Nodes::start("node-users", 3, &more);
    let leader = nodes.await_first_leader();
    let Some(mut java) = Login::start(&nodes) else {
        return;
    };
    java.expect_reply("ann:secret -", "OPEN");
    java.expect_reply(
        "ann:secret - snapshot",
        "OPEN UNAUTHORISED_ACCESS Execution of the SNAPSHOT request was not authorised",
    );
    java.expect_reply("ann:guess -", REJECTED);
    java.expect_reply("eve:secret -", REJECTED);
    // The wiped member must log in to the new leader's archive to replicate the earlier term from
    // it.
    nodes.kill(leader);
    nodes.wipe(leader);
    nodes.await_leader();
    nodes.start_node(leader);
    let auctions = nodes.await_bids(1);
    assert!(auctions.iter().all(|auction| *auction == auctions[0]));
    let log = nodes.log(leader);
    assert!(log.contains("FOLLOWER_LOG_REPLICATION"), "{log}");
    java.expect_reply("ann:secret -", "OPEN");
}

#[test]
fn users_that_can_not_be_read_are_refused_by_their_setting() {
    let fresh = FreshDir::on_disk("node-users-refused");
    let file = fresh.join("users");
    let mut settings = NodeSettings::default();
    settings.archive.storage.dir = fresh.join("archive");
    settings.archive.access.users = Some(file.clone());
    let refused = settings.check(ProcessRole::Node).unwrap_err().to_string();
    assert!(
        refused.contains("archive.credentials is not set"),
        "{refused}"
    );
    let refusal = || {
        let refused = NodeBuilder::without_signals().add_archive(&settings);
        refused.unwrap_err().to_string()
    };
    let named = format!("archive.users=`{}` is refused: ", file.display());
    let missing = refusal();
    assert!(missing.starts_with(&named), "{missing}");
    fs::write(&file, "\nann\n").unwrap();
    let unread = refusal();
    assert!(
        unread.starts_with(&format!("{named}line 2: there is no `:`")),
        "{unread}"
    );
}

/// An authorisation service that allows only `bob` to make requests, such as for a snapshot.
struct TestAuthorisation;

impl AuthorisationService for TestAuthorisation {
    fn is_authorised(&mut self, _: i32, _: i32, _: Option<i32>, who: &[u8]) -> bool {
        who == b"bob"
    }
}

/// An authenticator that challenges `bob` to append a word to his name.
#[derive(Default)]
struct TestAuthenticator(BTreeMap<i64, Vec<u8>>);

impl Authenticator for TestAuthenticator {
    fn on_connect_request(&mut self, session_id: i64, encoded_credentials: &[u8], _: i64) {
        self.0.insert(session_id, encoded_credentials.to_vec());
    }

    fn on_connected_session(&mut self, session_id: i64, _: i64) -> Verdict {
        match &*self.0[&session_id] {
            b"bob" => Verdict::Challenge(b"word".to_vec()),
            _ => Verdict::Rejected,
        }
    }

    fn on_challenge_response(&mut self, session_id: i64, encoded_credentials: &[u8], _: i64) {
        self.0.insert(session_id, encoded_credentials.to_vec());
    }

    fn on_challenged_session(&mut self, session_id: i64, _: i64) -> Verdict {
        match &*self.0[&session_id] {
            b"bob" => Verdict::Undecided,
            b"bob:word" => Verdict::Authenticated(b"bob".to_vec()),
            _ => Verdict::Rejected,
        }
    }

    fn on_decided_session(&mut self, session_id: i64) {
        self.0.remove(&session_id);
    }
}

#[test]
fn a_java_client_answers_the_challenge_of_a_custom_authenticator() {
    let nodes = Nodes::start("node-challenge", 1, &[("cluster", "module = \"none\"")]);
    nodes.until("the node's driver is there", || nodes.counter(0, 0));
    let directory = nodes.cluster_dir(0).with_extension("module");
    let flags = [
        "cluster.module=own".to_owned(),
        format!("cluster.dir={}", directory.display()),
    ];
    let flags = flags.map(|text| Flag::parse(&text).unwrap());
    let files = [nodes.config(0).to_owned()];
    let settings = NodeSettings::load(&files, |_| None, &flags).unwrap();
    let mut builder = NodeBuilder::without_signals();
    builder.set_cluster_access_control(AccessControl {
        authenticator: Some(Box::<TestAuthenticator>::default()),
        authorisation: Some(Box::new(TestAuthorisation)),
    });
    builder.add_member(&settings, None).unwrap();
    let module = builder.run(&settings.process).unwrap();
    nodes.await_leader();
    if let Some(mut java) = Login::start(&nodes) {
        java.expect_reply("bob bob:", "OPEN");
        java.expect_reply("bob eve:", REJECTED);
        java.expect_reply("ann -", REJECTED);
        java.expect_reply("bob bob: snapshot", "OPEN OK");
        nodes.until("a snapshot is taken", || {
            (nodes.counter(0, type_id::SNAPSHOT_COUNT)? == 1).then_some(())
        });
    }
    drop(module);
}
