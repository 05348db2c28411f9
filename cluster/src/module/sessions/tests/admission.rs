//! Tests of client authentication and of the authorisation of admin requests (08 §7.4, 09 §6.3).

use taranis_transport::security::{
    AccessControl, Authenticator, AuthorisationService, PRINCIPAL_MAX, Verdict,
};

use super::world::{World, connect_request};
use crate::consensus::codecs::ingress::SessionConnectRequest;

/// An authenticator that accepts `ann`, challenges `bob`, never decides on `eve`, gives `max` an
/// overlong principal, and rejects everyone else.
#[derive(Default)]
pub(super) struct TestAuthenticator {
    credentials: Vec<(i64, Vec<u8>)>,
}

impl TestAuthenticator {
    fn of(&self, id: i64) -> &[u8] {
        let entry = self
            .credentials
            .iter()
            .find(|(session_id, _)| *session_id == id);
        &entry.unwrap().1
    }
}

impl Authenticator for TestAuthenticator {
    fn on_connect_request(&mut self, session_id: i64, encoded_credentials: &[u8], now_ms: i64) {
        assert!(now_ms >= 7_000);
        self.credentials
            .push((session_id, encoded_credentials.to_vec()));
    }

    fn on_connected_session(&mut self, session_id: i64, _now_ms: i64) -> Verdict {
        match self.of(session_id) {
            b"ann" => Verdict::Authenticated(b"ann".to_vec()),
            b"bob" => Verdict::Challenge(b"who?".to_vec()),
            b"eve" => Verdict::Undecided,
            b"max" => Verdict::Authenticated(vec![b'm'; PRINCIPAL_MAX + 1]),
            _ => Verdict::Rejected,
        }
    }

    fn on_challenge_response(&mut self, session_id: i64, encoded_credentials: &[u8], _: i64) {
        self.credentials.retain(|(id, _)| *id != session_id);
        self.credentials
            .push((session_id, encoded_credentials.to_vec()));
    }

    fn on_challenged_session(&mut self, session_id: i64, _now_ms: i64) -> Verdict {
        match self.of(session_id) {
            b"bob" => Verdict::Undecided,
            b"bob!" => Verdict::Authenticated(b"bob".to_vec()),
            _ => Verdict::Rejected,
        }
    }

    fn on_decided_session(&mut self, session_id: i64) {
        self.of(session_id);
        self.credentials.retain(|(id, _)| *id != session_id);
    }
}

/// An authorisation service that allows admin requests only from `ann`.
struct Rights;

impl AuthorisationService for Rights {
    fn is_authorised(
        &mut self,
        protocol_id: i32,
        action_id: i32,
        request_type: Option<i32>,
        encoded_principal: &[u8],
    ) -> bool {
        assert_eq!((protocol_id, action_id, request_type), (111, 26, Some(0)));
        encoded_principal == b"ann"
    }
}

pub(super) fn guarded(test: &str) -> World {
    let mut world = World::leader(test);
    world.sessions.guard(AccessControl {
        authenticator: Some(Box::<TestAuthenticator>::default()),
        authorisation: Some(Box::new(Rights)),
    });
    world.events();
    world
}

pub(super) fn ask(world: &mut World, correlation_id: i64, encoded_credentials: &[u8]) {
    world.send_message(&SessionConnectRequest {
        encoded_credentials,
        ..connect_request(correlation_id)
    });
}

/// Runs the leader until the client receives a response, and returns it.
pub(super) fn answer(world: &mut World) -> String {
    let heard = world.until("an answer", |world| {
        world.lead();
        world.commit(i64::MAX / 2);
        Some(world.heard()).filter(|heard| !heard.is_empty())
    });
    assert_eq!(heard.len(), 1, "{heard:?}");
    heard.concat()
}

#[test]
fn an_authenticated_client_gets_a_session_with_its_principal_in_the_log() {
    let mut world = guarded("sessions-known");
    ask(&mut world, 7, b"ann");
    let heard = answer(&mut world);
    assert!(
        heard.contains("code: Ok") && heard.contains("correlation_id: 7"),
        "{heard}"
    );
    let events = world.events();
    assert!(
        events[0].1.contains("encoded_principal: [97, 110, 110]"),
        "{events:?}"
    );
    let session = world.sessions.open.get(1).unwrap();
    assert_eq!(*session.encoded_principal(), *b"ann");
}

#[test]
fn an_unknown_client_is_rejected_and_leaves_no_session() {
    let mut world = guarded("sessions-unknown");
    for (correlation_id, credentials) in [(7, &b""[..]), (8, b"mallory"), (9, b"max")] {
        ask(&mut world, correlation_id, credentials);
        let heard = answer(&mut world);
        let correlation_text = format!("correlation_id: {correlation_id}");
        assert!(
            heard.contains("code: AuthenticationRejected")
                && heard.contains("session failed authentication")
                && heard.contains(&correlation_text),
            "{heard}"
        );
        assert_eq!((world.sessions.len(), world.sessions.pending()), (0, 0));
    }
    assert_eq!(world.events(), []);
    assert_eq!(
        world.faults(),
        ["principal of clusterSessionId=3: 4097 bytes; the limit is 4096"]
    );
}

#[test]
fn a_challenged_client_gets_a_session_only_with_the_correct_response() {
    let mut world = guarded("sessions-challenge");
    for (id, right, code) in [
        (1, &b"bob!"[..], "code: Ok"),
        (2, b"what?", "code: AuthenticationRejected"),
    ] {
        ask(&mut world, id * 10, b"bob");
        let heard = answer(&mut world);
        assert!(
            heard.starts_with("Challenge") && heard.contains("119, 104, 111, 63"),
            "{heard}"
        );
        world.lead();
        assert_eq!(world.sessions.pending(), 1);
        world.answer_challenge(id, id * 10 + 1, right);
        let heard = answer(&mut world);
        let correlation_text = format!("correlation_id: {}", id * 10 + 1);
        assert!(
            heard.contains(code) && heard.contains(&correlation_text),
            "{heard}"
        );
    }
    assert_eq!((world.sessions.len(), world.sessions.pending()), (1, 0));
}

#[test]
fn an_unsolicited_challenge_response_opens_no_session() {
    let mut world = guarded("sessions-unasked");
    ask(&mut world, 7, b"eve");
    world.until("the request", |world| {
        world.lead();
        (world.sessions.pending() == 1).then_some(())
    });
    for cluster_session_id in [1, 2, -1] {
        world.answer_challenge(cluster_session_id, 8, b"bob!");
    }
    for _ in 0..50 {
        world.lead();
        world.turn();
    }
    assert_eq!((world.sessions.len(), world.sessions.pending()), (0, 1));
    // An undecided request has the same timeout as a client that never connects.
    world.pass(11);
    world.lead();
    assert_eq!((world.sessions.len(), world.sessions.pending()), (0, 0));
    assert_eq!(world.events(), []);
}

#[test]
fn only_an_authorised_client_can_request_a_snapshot() {
    let mut world = guarded("sessions-rights");
    ask(&mut world, 7, b"ann");
    answer(&mut world);
    ask(&mut world, 8, b"bob");
    answer(&mut world);
    world.answer_challenge(2, 9, b"bob!");
    answer(&mut world);
    for cluster_session_id in [2, 1] {
        world.request_snapshot(cluster_session_id, 70 + cluster_session_id);
    }
    let heard = answer(&mut world);
    assert!(
        heard.contains("UnauthorisedAccess") && heard.contains("correlation_id: 72"),
        "{heard}"
    );
    let requests = world.until("ann's request", |world| {
        world.lead();
        Some(world.sessions.take_snapshot_requests()).filter(|requests| !requests.is_empty())
    });
    for (is_taken, expected) in [(true, "response_code: Ok"), (false, "Failed to switch")] {
        world
            .sessions
            .answer_snapshot_request(requests[0], is_taken);
        let heard = answer(&mut world);
        assert!(
            heard.contains(expected) && heard.contains("correlation_id: 71"),
            "{heard}"
        );
    }
}

#[test]
fn a_request_ends_when_its_client_closes_its_ingress_publication() {
    let mut world = guarded("sessions-left-ingress");
    ask(&mut world, 7, b"eve");
    world.lead();
    assert_eq!(world.sessions.pending(), 1);
    world.replace_client();
    world.lead();
    assert_eq!(world.sessions.pending(), 0);
}

/// A connect request must end when its client closes its egress subscription. The ingress
/// publication may be shared with other clients, and so may stay open.
#[test]
fn a_request_ends_when_its_client_stops_listening() {
    let mut world = guarded("sessions-left-egress");
    ask(&mut world, 7, b"bob");
    assert!(answer(&mut world).starts_with("Challenge"));
    world.close_egress();
    world.until("the request has ended", |world| {
        world.lead();
        (world.sessions.pending() == 0).then_some(())
    });
}

#[test]
fn no_redirect_waits_for_a_client_that_has_left() {
    let mut world = World::new("sessions-left-follower");
    world.request(7);
    world.follow();
    assert_eq!(world.sessions.answers.len(), 1);
    world.replace_client();
    world.follow();
    assert_eq!(world.sessions.answers.len(), 0);
}
