//! Tests of our archive client against Aeron's Java archive (06 §5–§8).

use std::fs;

use taranis_archive::{
    catalog::Catalog,
    client::{Archive, ArchiveContext, ArchiveError, RecordingReader, Replay},
    codecs::SourceLocation,
};
use taranis_runtime::{
    config::Nanos,
    testing::{FreshDir, TIMEOUT, peer::Peer, until},
};
use taranis_transport::{
    client::{Client, Context, Handlers},
    security::{CredentialsSupplier, Secret},
};

use crate::{harness::OurNode, own};

const STREAM: i32 = 1001;
const CHANNEL: &str = "aeron:ipc?term-length=64k";
const MESSAGES: usize = 2_000;

pub(crate) struct JavaArchive {
    _peer: Peer,
    control_channel: String,
    fresh: FreshDir,
}

impl JavaArchive {
    pub(crate) fn start(test: &str) -> Option<Self> {
        Self::start_with(test, &[])
    }

    fn start_with(test: &str, more: &[&str]) -> Option<Self> {
        Self::start_in(FreshDir::on_disk(test), more)
    }

    fn start_in(fresh: FreshDir, more: &[&str]) -> Option<Self> {
        let arguments = [&[fresh.path().to_str().unwrap()], more].concat();
        let mut peer = Peer::java("tests/peers/ArchivePeer.java", &arguments)?;
        let control_channel = peer.ready(TIMEOUT).unwrap();
        Some(Self {
            _peer: peer,
            control_channel,
            fresh,
        })
    }

    pub(crate) fn client(&self) -> Client {
        let context = Context::new(self.fresh.join("driver"));
        Client::launch(context, Handlers::default()).unwrap()
    }

    pub(crate) fn context(&self) -> ArchiveContext {
        ArchiveContext {
            control_channel: self.control_channel.clone(),
            control_response_channel: "aeron:udp?endpoint=127.0.0.1:0".to_owned(),
            // The timeout is long, because processes start slowly on a busy machine.
            message_timeout: Nanos(TIMEOUT.as_nanos() as i64),
            ..ArchiveContext::default()
        }
    }
}

fn message(number: usize) -> Vec<u8> {
    (0..64 + number % 1_500)
        .map(|at| (number * 31 + at) as u8)
        .collect()
}

#[test]
fn a_java_archive_replays_a_trimmed_recording_from_a_compacted_catalog() {
    let mut node = OurNode::start("java-compacted");
    let (mut application, mut client) = (node.client(), node.client());
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    let channel = |session_id| format!("{CHANNEL}|session-id={session_id}");
    let (id, _, end) = own::record_on(&channel(0), &mut archive, &mut application);
    for session_id in 1..=32 {
        let (channel, source) = (channel(session_id), SourceLocation::Local);
        let subscription_id = archive.start_recording(&channel, STREAM, source).unwrap();
        let _publication = application.add_exclusive_publication(&channel, STREAM);
        let id = archive.await_recorded(session_id, 0).unwrap();
        archive.stop_recording(subscription_id).unwrap();
        until("the recording stops", || archive.stop_position(id).unwrap());
        let correlation_id = archive.session().purge_recording(id).unwrap();
        archive.wait("the purge", correlation_id).unwrap();
    }
    until("the catalog is compacted", || {
        let file = fs::read(node.archive_dir().join("archive.catalog")).unwrap();
        let catalog = Catalog::decode(&file, None).ok()?;
        catalog.state(32).is_none().then_some(())
    });
    node.stop_archive();

    let fresh = FreshDir::on_disk("java-compacted-copy");
    fs::rename(node.archive_dir(), fresh.join("archive")).unwrap();
    let Some(java) = JavaArchive::start_in(fresh, &[]) else {
        return;
    };
    let (mut application, mut client) = (java.client(), java.client());
    let mut archive = Archive::connect(&mut client, java.context()).unwrap();
    own::replay(&mut archive, id, end, own::MESSAGES);
    assert_eq!(own::record(&mut archive, &mut application).0, 33);
}

#[test]
fn records_lists_and_replays_with_a_java_archive() {
    let Some(java) = JavaArchive::start("archive-client") else {
        return;
    };
    let (mut application, mut client) = (java.client(), java.client());
    let mut archive = Archive::connect(&mut client, java.context()).unwrap();
    let subscription_id = archive
        .start_recording(CHANNEL, STREAM, SourceLocation::Local)
        .unwrap();

    let mut publication = application
        .add_exclusive_publication(CHANNEL, STREAM)
        .unwrap();
    let mut bytes = 0;
    for number in 0..MESSAGES {
        let message = message(number);
        bytes += message.len();
        until("the message is taken", || publication.offer(&message).ok());
    }
    let end = publication.position();
    let recording_id = until("the recording is known", || {
        archive
            .find_last_matching_recording(0, "aeron:ipc", STREAM, publication.session_id())
            .unwrap()
    });
    until("everything is recorded", || {
        archive
            .recording_position(recording_id)
            .unwrap()
            .filter(|at| *at == end)
    });
    archive.stop_recording(subscription_id).unwrap();
    until("the recording stops", || {
        archive
            .stop_position(recording_id)
            .unwrap()
            .filter(|at| *at == end)
    });

    let recordings = archive.list_recordings(0, 10).unwrap();
    assert_eq!(recordings.len(), 1);
    assert_eq!(
        (recordings[0].recording_id, recordings[0].stop_position),
        (recording_id, end)
    );
    assert_eq!(recordings[0].stream_id, STREAM);

    let mut reader = RecordingReader::open(java.fresh.join("archive"), &recordings[0], 0).unwrap();
    let mut read = Vec::new();
    while !reader.is_at_limit() {
        let polled = reader.poll(64, |message| read.push(message.payload.to_vec()));
        polled.unwrap();
    }
    assert!(read.into_iter().eq((0..MESSAGES).map(message)));

    let replay = Replay {
        recording_id,
        position: 0,
        length: end,
        channel: "aeron:ipc?term-length=64k",
        stream_id: 7,
        limit_counter_id: None,
    };
    let mut subscription = archive.replay(&replay).unwrap();
    let mut number = 0;
    until("all of it is replayed", || {
        subscription.poll(64, |replayed| {
            assert_eq!(replayed.payload, message(number), "message {number}");
            number += 1;
        });
        (number == MESSAGES).then_some(())
    });
    // A replay whose length ends inside a frame sends that whole frame (07 §7.3). The first frame
    // has a payload of 64 bytes.
    let inside = Replay {
        length: 40,
        stream_id: 8,
        ..replay
    };
    let mut subscription = archive.replay(&inside).unwrap();
    let position = until("the short replay ends", || {
        subscription.poll(1, |_| {});
        let image = subscription.images().first()?;
        image.info().is_end_of_stream().then(|| image.position())
    });
    assert_eq!(position, 96);
    println!(
        "peer-row: peer=java-archive direction=our-client-on-theirs transport=udp messages={MESSAGES} bytes={bytes}"
    );
    archive.close();
}

#[test]
fn refusals_carry_the_error_code_and_message_of_the_archive() {
    let Some(java) = JavaArchive::start("archive-refusals") else {
        return;
    };
    let mut client = java.client();
    let mut archive = Archive::connect(&mut client, java.context()).unwrap();
    let refused = archive.stop_position(4_711).unwrap_err();
    let ArchiveError::Refused { code, message, .. } = refused else {
        panic!("{refused}")
    };
    assert_eq!(code, 5);
    assert!(message.contains("unknown recording id: 4711"), "{message}");
    let missing = archive
        .find_last_matching_recording(0, "aeron:ipc", 5, 6)
        .unwrap();
    assert_eq!(missing, None);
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

/// A Java archive that requires authentication accepts correct credentials and challenge responses
/// from our client, and rejects wrong ones (06 §7).
#[test]
fn a_java_archive_accepts_correct_credentials_and_rejects_wrong_ones() {
    let Some(java) = JavaArchive::start_with("archive-login", &["guarded"]) else {
        return;
    };
    let mut client = java.client();
    for (login, is_known) in [
        (FixedCredentials("ann:secret", ""), true),
        (FixedCredentials("ann:guess", ""), false),
        (FixedCredentials("bob", "bob:"), true),
        (FixedCredentials("bob", "eve:"), false),
    ] {
        let name = format!("{} {}", login.0, login.1);
        match Archive::connect_with(&mut client, java.context(), Box::new(login)) {
            Ok(archive) => {
                assert!(is_known, "{name}");
                archive.close();
            }
            Err(error) => {
                let refused = error.to_string().contains("authentication rejected");
                assert_eq!((is_known, refused), (false, true), "{name}: {error}");
            }
        }
    }
    let context = |credentials: &str| ArchiveContext {
        credentials: Secret(credentials.to_owned()),
        ..java.context()
    };
    let archive = Archive::connect(&mut client, context("ann:secret")).unwrap();
    archive.close();
    let challenged = Archive::connect(&mut client, context("bob")).err();
    assert!(matches!(challenged, Some(ArchiveError::Challenged)));
}
