//! Tests of our client against our archive. They show only that the two agree with each other.

use taranis_archive::{
    client::{Archive, Replay},
    codecs::{RecordingSignal, SourceLocation},
    recorder::RecPos,
};
use taranis_transport::client::{Client, ExclusivePublication};

use crate::harness::{OurNode, until, until_recorded};

pub(crate) const STREAM: i32 = 1001;
pub(crate) const CHANNEL: &str = "aeron:ipc?term-length=64k";
pub(crate) const MESSAGES: usize = 2_000;

pub(crate) fn message(number: usize) -> Vec<u8> {
    (0..64 + number % 1_300)
        .map(|at| (number * 31 + at) as u8)
        .collect()
}

pub(crate) fn publish(
    publication: &mut ExclusivePublication,
    numbers: std::ops::Range<usize>,
) -> i64 {
    for number in numbers {
        let message = message(number);
        until("the message is taken", || publication.offer(&message).ok());
    }
    publication.position()
}

/// Records all test messages. Returns the recording id and the middle and end positions.
pub(crate) fn record(archive: &mut Archive<'_>, application: &mut Client) -> (i64, i64, i64) {
    record_on(CHANNEL, archive, application)
}

pub(crate) fn record_on(
    channel: &str,
    archive: &mut Archive<'_>,
    application: &mut Client,
) -> (i64, i64, i64) {
    let subscription_id = archive
        .start_recording(channel, STREAM, SourceLocation::Local)
        .unwrap();
    let mut publication = application
        .add_exclusive_publication(channel, STREAM)
        .unwrap();
    let middle = publish(&mut publication, 0..MESSAGES / 2);
    let end = publish(&mut publication, MESSAGES / 2..MESSAGES);
    let session_id = publication.session_id();
    let recording_id = until("the recording is known", || {
        archive
            .find_last_matching_recording(0, "aeron:ipc", STREAM, session_id)
            .unwrap()
    });
    until_recorded(archive, recording_id, end);
    archive.stop_recording(subscription_id).unwrap();
    until("the recording stops", || {
        archive
            .stop_position(recording_id)
            .unwrap()
            .filter(|at| *at == end)
    });
    (recording_id, middle, end)
}

pub(crate) fn replay(archive: &mut Archive<'_>, recording_id: i64, end: i64, messages: usize) {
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
        (number == messages).then_some(())
    });
}

#[test]
fn a_recording_is_replayed_before_and_after_a_restart() {
    let mut node = OurNode::start("archive-own");
    let (mut application, mut client) = (node.client(), node.client());
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    let (recording_id, _, end) = record(&mut archive, &mut application);
    replay(&mut archive, recording_id, end, MESSAGES);
    archive.close();

    node.stop_archive();
    node.start_archive();
    let mut client = node.client();
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    let recordings = archive.list_recordings(0, 10).unwrap();
    assert_eq!(recordings.len(), 1);
    assert_eq!(recordings[0].stop_position, end);
    replay(&mut archive, recording_id, end, MESSAGES);
    archive.close();
}

/// A truncation inside a frame is rejected. One at a frame boundary succeeds and survives a restart
/// (07 §5.2).
#[test]
fn a_truncation_inside_a_term_is_allowed_only_at_a_frame_boundary() {
    let mut node = OurNode::start("archive-truncation");
    let (mut application, mut client) = (node.client(), node.client());
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    let (recording_id, middle, end) = record(&mut archive, &mut application);
    assert_ne!(middle % (64 << 10), 0, "inside a term");

    let refused = archive.truncate_recording(recording_id, middle + 32);
    let refused = refused.unwrap_err().to_string();
    assert!(
        refused.contains("not aligned to a data header"),
        "{refused}"
    );
    assert_eq!(archive.stop_position(recording_id).unwrap(), Some(end));

    archive.truncate_recording(recording_id, middle).unwrap();
    assert_eq!(archive.stop_position(recording_id).unwrap(), Some(middle));
    replay(&mut archive, recording_id, middle, MESSAGES / 2);
    archive.close();

    node.stop_archive();
    node.start_archive();
    let mut client = node.client();
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    assert_eq!(archive.stop_position(recording_id).unwrap(), Some(middle));
    replay(&mut archive, recording_id, middle, MESSAGES / 2);
    archive.close();
}

/// An extension is rejected while the maximum number of concurrent recordings is active (07 §4.5).
#[test]
fn an_extension_counts_against_the_recording_limit() {
    let node = OurNode::start_with("archive-limit", |_, archive| {
        archive.max_concurrent_recordings = 1;
    });
    let (mut application, mut client) = (node.client(), node.client());
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    let (recording_id, _, _) = record(&mut archive, &mut application);
    archive
        .start_recording(CHANNEL, STREAM + 1, SourceLocation::Local)
        .unwrap();
    let mut publication = application
        .add_exclusive_publication(CHANNEL, STREAM + 1)
        .unwrap();
    publish(&mut publication, 0..1);
    until("the recording is known", || {
        archive
            .find_last_matching_recording(0, "aeron:ipc", STREAM + 1, publication.session_id())
            .unwrap()
    });
    let source = SourceLocation::Local;
    let correlation_id =
        archive
            .session()
            .extend_recording(recording_id, CHANNEL, STREAM, source, false);
    let refused = archive
        .wait("extending", correlation_id.unwrap())
        .unwrap_err();
    let refused = refused.to_string();
    assert!(
        refused.contains("max concurrent recordings reached at 1 (code 8)"),
        "{refused}"
    );
}

/// A recording signal that arrives while the client waits for a listing is kept for `take_signals`
/// (06 §8).
#[test]
fn signals_that_arrive_during_a_listing_are_kept() {
    let node = OurNode::start("archive-signals");
    let (mut application, mut client) = (node.client(), node.client());
    let mut archive = Archive::connect(&mut client, node.context()).unwrap();
    archive
        .start_recording(CHANNEL, STREAM, SourceLocation::Local)
        .unwrap();
    let mut publication = application
        .add_exclusive_publication(CHANNEL, STREAM)
        .unwrap();
    // Once the counter has advanced, the start signal precedes the response to any new request.
    let (archive_id, end) = (
        archive.session().archive_id(),
        publish(&mut publication, 0..1),
    );
    until("the recording moves", || {
        let counters = application.aeron().counters();
        let (_, found) = RecPos::find_by_session(counters, archive_id, publication.session_id())?;
        (found.recorded()?.position() == end).then_some(())
    });
    assert_eq!(archive.list_recordings(0, 10).unwrap().len(), 1);
    let signals = archive.take_signals().unwrap();
    let signals: Vec<_> = signals.iter().map(|one| one.signal).collect();
    assert_eq!(signals, [RecordingSignal::Start]);
}
