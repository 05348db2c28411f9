//! Tests of our cluster client against Aeron's Java cluster (08 §4).

use std::time::{Duration, Instant};

use taranis_cluster::{
    client::{
        BlockingClient, ClientEvent, ClusterClient, ClusterContext, ClusterError, ClusterSession,
        Connect, State,
    },
    consensus::codecs::AdminResponseCode,
};
use taranis_runtime::{
    clock::Now,
    config::Nanos,
    testing::{FreshDir, peer::Peer, until},
};
use taranis_transport::{
    client::{Client, Context, Handlers},
    security::{CredentialsSupplier, Secret},
};

use crate::bidder::connect;

const TIMEOUT: Duration = Duration::from_secs(60);
const MESSAGES: usize = 10_000;

struct JavaCluster {
    peer: Peer,
    endpoints: String,
    fresh: FreshDir,
}

impl JavaCluster {
    fn start(test: &str) -> Option<Self> {
        Self::start_with(test, &[])
    }

    fn start_with(test: &str, more: &[&str]) -> Option<Self> {
        let fresh = FreshDir::on_disk(test);
        let arguments = [&[fresh.path().to_str().unwrap()], more].concat();
        let mut peer = Peer::java("tests/peers/ClusterPeer.java", &arguments)?;
        let endpoints = peer.ready(TIMEOUT).unwrap();
        Some(Self {
            peer,
            endpoints,
            fresh,
        })
    }

    fn client(&self) -> Client {
        Client::launch(Context::new(self.fresh.join("driver")), Handlers::default()).unwrap()
    }

    fn context(&self) -> ClusterContext {
        ClusterContext {
            ingress_channel: "aeron:udp?term-length=64k".to_owned(),
            ingress_endpoints: self.endpoints.clone(),
            egress_channel: "aeron:udp?endpoint=127.0.0.1:0".to_owned(),
            message_timeout: Nanos(30_000_000_000),
            ..ClusterContext::default()
        }
    }
}

/// Makes one attempt to open a session.
fn open(
    client: &Client,
    context: ClusterContext,
    login: Option<FixedCredentials>,
) -> Result<ClusterSession, ClusterError> {
    let mut attempt = Connect::new(context, Now::read())?;
    if let Some(login) = login {
        attempt = attempt.with_credentials(Box::new(login));
    }
    until("the attempt ends", || {
        attempt.poll(client.aeron(), Now::read()).transpose()
    })
}

fn message(number: usize) -> Vec<u8> {
    let mut message = number.to_le_bytes().to_vec();
    message.resize(32 + number % 257, number as u8);
    message
}

#[test]
fn an_exactly_once_request_is_not_sent_to_a_java_leader() {
    let Some(java) = JavaCluster::start("cluster-client-once") else {
        return;
    };
    let client = java.client();
    let context = ClusterContext {
        request_timeout: Nanos(300_000_000),
        ..java.context()
    };
    let cluster = ClusterClient::from(open(&client, context, None).unwrap()).exactly_once();
    let mut cluster = BlockingClient::with_client(client, cluster).unwrap();
    let error = cluster.request(&message(1)).unwrap_err();
    let is_unsent = matches!(
        error,
        ClusterError::ExactlyOnceUnavailable {
            may_be_applied: false,
            ..
        }
    );
    assert!(
        is_unsent && error.to_string().contains("runs Aeron"),
        "{error}"
    );
}

#[test]
fn a_java_cluster_answers_every_message_in_order() {
    let Some(java) = JavaCluster::start("cluster-client") else {
        return;
    };
    let mut cluster = connect(java.client(), java.context());
    assert_eq!(cluster.session().unwrap().leader_member_id(), 0);
    assert_eq!(cluster.session().unwrap().state(), State::Connected);

    let (mut answered, mut bytes) = (0, 0);
    let mut take = |event: ClientEvent<'_>| {
        if let ClientEvent::Message { payload, .. } = event {
            assert_eq!(payload, message(answered), "answer {answered}");
            answered += 1;
            bytes += payload.len();
        }
        answered
    };
    for number in 0..MESSAGES {
        cluster
            .offer(&message(number), |event| {
                take(event);
            })
            .unwrap();
    }
    let deadline = Instant::now() + TIMEOUT;
    let mut seen = 0;
    while seen < MESSAGES {
        cluster.poll(|event| seen = take(event)).unwrap();
        assert!(Instant::now() < deadline, "{seen} of {MESSAGES} answers");
    }
    println!(
        "peer-row: peer=java-cluster direction=ours-to-java-and-back transport=udp messages={MESSAGES} bytes={bytes}"
    );
    assert_eq!(cluster.request(&message(7)).unwrap(), message(7));

    // Aeron ignores a query, which the client must find out without waiting for its timeout.
    let unsupported = cluster.query(b"price").unwrap_err().to_string();
    assert!(
        unsupported.contains("unsupported: the leader, member 0"),
        "{unsupported}"
    );

    // By default, Aeron authorises no client to request a snapshot.
    while cluster
        .session()
        .unwrap()
        .send_admin_request_to_take_a_snapshot(7, Now::read())
        .is_err()
    {
        assert!(Instant::now() < deadline, "the admin request is not taken");
    }
    let response = until("the admin request is answered", || {
        cluster.poll(|_| {}).unwrap();
        cluster.session().unwrap().take_admin_response()
    });
    assert_eq!(
        (response.correlation_id, response.code),
        (7, AdminResponseCode::UnauthorisedAccess)
    );
    assert!(response.message.contains("SNAPSHOT"), "{response:?}");
    cluster.close();
}

/// Test credentials. The first string is sent on connect. A challenge is answered with the second
/// string followed by the challenge.
struct FixedCredentials(&'static str, &'static str);

impl CredentialsSupplier for FixedCredentials {
    fn encoded_credentials(&mut self) -> Vec<u8> {
        self.0.into()
    }

    fn on_challenge(&mut self, encoded_challenge: &[u8]) -> Vec<u8> {
        [self.1.as_bytes(), encoded_challenge].concat()
    }
}

/// A Java cluster with an authenticator accepts correct credentials and challenge responses, and
/// refuses wrong ones (08 §4.3).
#[test]
fn a_java_cluster_accepts_correct_credentials_and_rejects_wrong_ones() {
    let Some(java) = JavaCluster::start_with("cluster-login", &["guarded"]) else {
        return;
    };
    let client = java.client();
    for (login, is_known) in [
        (FixedCredentials("ann:secret", ""), true),
        (FixedCredentials("ann:guess", ""), false),
        (FixedCredentials("bob", "bob:"), true),
        (FixedCredentials("bob", "eve:"), false),
    ] {
        let name = format!("{} {}", login.0, login.1);
        match open(&client, java.context(), Some(login)) {
            Ok(session) => {
                assert!(is_known, "{name}");
                session.close(Now::read());
            }
            Err(error) => {
                let refused = "the cluster refused the session: session failed authentication";
                assert_eq!((is_known, &*error.to_string()), (false, refused), "{name}");
            }
        }
    }
    let context = |credentials: &str| ClusterContext {
        credentials: Secret(credentials.to_owned()),
        ..java.context()
    };
    let session = open(&client, context("ann:secret"), None).unwrap();
    session.close(Now::read());
    let challenged = open(&client, context("bob"), None).err();
    assert!(matches!(challenged, Some(ClusterError::Challenged)));
}

#[test]
#[ignore = "long"]
fn a_cluster_that_dies_is_noticed_and_ends_the_session() {
    let Some(java) = JavaCluster::start("cluster-dies") else {
        return;
    };
    let client = java.client();
    let context = ClusterContext {
        new_leader_timeout: Some(Nanos(500_000_000)),
        ..java.context()
    };
    let mut cluster = connect(client, context);
    java.peer.kill().unwrap();
    let deadline = Instant::now() + TIMEOUT;
    let error = loop {
        assert!(Instant::now() < deadline, "the session still lives");
        // Ignore the offer's result: `poll` reports the end of the session.
        let _ = cluster
            .session()
            .unwrap()
            .offer(b"anybody there?", Now::read());
        if let Err(error) = cluster.poll(|_| {}) {
            break error;
        }
    };
    assert!(
        matches!(error, ClusterError::Closed { .. } | ClusterError::Client(_)),
        "{error}"
    );
}

#[test]
fn a_cluster_that_is_not_there_times_out_and_says_at_which_step() {
    let Some(java) = JavaCluster::start("cluster-absent") else {
        return;
    };
    let client = java.client();
    let context = ClusterContext {
        ingress_endpoints: "0=127.0.0.1:9".to_owned(),
        message_timeout: Nanos(300_000_000),
        ..java.context()
    };
    // A driver that has just started may need the whole timeout for the first step.
    let error = until("an attempt gets its egress subscription", || {
        let error = open(&client, context.clone(), None).err();
        Some(error.unwrap().to_string())
            .filter(|it| !it.ends_with("while adding the egress subscription"))
    });
    assert_eq!(
        error,
        "not connected to the cluster within 300 ms while waiting for a member to listen. Check the \
         ingress endpoints, and that a majority of the members runs and can reach this machine. If they \
         encrypt, they must trust this client's key, and it must trust theirs"
    );
}
