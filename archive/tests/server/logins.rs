//! Tests of the archive's authentication and authorisation (06 §5.3, §5.6).

use std::collections::BTreeMap;

use taranis_archive::{
    client::{Archive, ArchiveContext, ArchiveError},
    codecs::{ControlReply, control::AuthConnectRequest, records::PurgeRecordingRequest},
    error::ErrorCode,
};
use taranis_runtime::{sbe::Message, testing::peer::Peer};
use taranis_transport::{
    log::Action,
    security::{
        AccessControl, Authenticator, AuthorisationService, CredentialsSupplier, Secret, Verdict,
    },
};

use crate::harness::{OurNode, TIMEOUT, until};

/// An authenticator that accepts `ann:secret`, and challenges `bob` to append a word to his name.
#[derive(Default)]
struct TestAuthenticator(BTreeMap<i64, Vec<u8>>);

impl Authenticator for TestAuthenticator {
    fn on_connect_request(&mut self, session_id: i64, encoded_credentials: &[u8], _: i64) {
        self.0.insert(session_id, encoded_credentials.to_vec());
    }

    fn on_connected_session(&mut self, session_id: i64, _: i64) -> Verdict {
        match &*self.0[&session_id] {
            b"ann:secret" => Verdict::Authenticated(b"ann".to_vec()),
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
        assert!(self.0.remove(&session_id).is_some());
    }
}

/// An authorisation service that allows only `ann` to purge recordings.
struct TestAuthorisation;

impl AuthorisationService for TestAuthorisation {
    fn is_authorised(&mut self, schema: i32, template: i32, _: Option<i32>, who: &[u8]) -> bool {
        assert_eq!(schema, 101);
        who == b"ann" || template != i32::from(PurgeRecordingRequest::TEMPLATE_ID)
    }
}

pub(crate) fn access_control() -> AccessControl {
    AccessControl {
        authenticator: Some(Box::<TestAuthenticator>::default()),
        authorisation: Some(Box::new(TestAuthorisation)),
    }
}

fn guarded(test: &str) -> OurNode {
    let mut node = OurNode::start(test);
    node.guard(access_control());
    node
}

#[test]
fn java_clients_are_taken_challenged_and_refused() {
    let node = guarded("archive-java-logins");
    let arguments = [node.driver_dir.to_str().unwrap(), &node.control_channel];
    let Some(mut java) = Peer::java("tests/peers/ArchiveLoginPeer.java", &arguments) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    for (shown, expected) in [
        ("ann:secret -", "unknown recording id: 7"),
        ("ann:guess -", "authentication rejected"),
        ("bob bob:", "unauthorised action"),
        ("bob eve:", "authentication rejected"),
    ] {
        java.send(shown).unwrap();
        let line = java.line(TIMEOUT).unwrap();
        assert!(line.contains(expected), "{shown}: {line}");
    }
}

struct Bob;

impl CredentialsSupplier for Bob {
    fn encoded_credentials(&mut self) -> Vec<u8> {
        b"bob".to_vec()
    }

    fn on_challenge(&mut self, encoded_challenge: &[u8]) -> Vec<u8> {
        [b"bob:", encoded_challenge].concat()
    }
}

#[test]
fn our_client_is_authenticated_and_authorised_by_its_credentials() {
    let node = guarded("archive-own-logins");
    let mut client = node.client();
    let purge = |archive: &mut Archive<'_>| {
        let id = archive.session().purge_recording(7).unwrap();
        match archive.wait("purge", id) {
            Err(ArchiveError::Refused { code, .. }) => ErrorCode::of(code),
            other => panic!("{other:?}"),
        }
    };
    let context = |credentials: &str| ArchiveContext {
        credentials: Secret(credentials.to_owned()),
        ..node.context()
    };
    let mut ann = Archive::connect(&mut client, context("ann:secret")).unwrap();
    assert_eq!(purge(&mut ann), Some(ErrorCode::UnknownRecording));
    ann.close();
    let mut bob = Archive::connect_with(&mut client, node.context(), Box::new(Bob)).unwrap();
    assert_eq!(purge(&mut bob), Some(ErrorCode::UnauthorisedAction));
    bob.close();
    let nobody = Archive::connect(&mut client, node.context()).err().unwrap();
    assert!(nobody.to_string().contains("authentication rejected"));
}

/// A client rejected for its version has not been authenticated, so it must not get a session.
#[test]
fn a_client_rejected_for_its_version_gets_no_session_by_sending_further_requests() {
    let node = guarded("archive-version-logins");
    let mut client = node.client();
    let aeron = client.aeron().clone();
    let response_channel = "aeron:ipc?term-length=64k|alias=answers";
    let mut answers = client.add_subscription(response_channel, 21).unwrap();
    let mut requests = client
        .add_exclusive_publication("aeron:ipc?term-length=64k", 10)
        .unwrap();
    let connect = AuthConnectRequest {
        correlation_id: aeron.next_correlation_id(),
        response_stream_id: 21,
        version: 9 << 16,
        response_channel,
        encoded_credentials: b"",
        client_info: "",
    };
    until("the request", || requests.offer(&connect.to_vec()).ok());
    let mut session_id = None;
    let mut heard = Vec::new();
    let mut ask = None;
    until("a second refusal of the version", || {
        answers.controlled_poll(10, |message| {
            let reply = ControlReply::decode(message.payload).unwrap();
            if let ControlReply::ControlResponse(response) = reply {
                session_id = Some(response.control_session_id);
                heard.push(response.error_message.to_owned());
            }
            Action::Continue
        });
        if let (Some(control_session_id), None) = (session_id, &ask) {
            let purge = PurgeRecordingRequest {
                control_session_id,
                correlation_id: aeron.next_correlation_id(),
                recording_id: 7,
            };
            ask = requests.offer(&purge.to_vec()).ok();
        }
        (heard.len() >= 3).then_some(())
    });
    let only = heard
        .iter()
        .all(|text| text.contains("invalid client version"));
    assert!(only, "{heard:?}");
}
