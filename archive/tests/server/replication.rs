//! Tests of replication between two of our archives. They show only that the two agree with each
//! other (07 §8).

use taranis_archive::{
    client::{Archive, Incoming, Replication, ReplicationOptions, Response, Signal},
    codecs::{ControlResponseCode, RecordingSignal, SourceLocation},
};
use taranis_runtime::config::Nanos;
use taranis_transport::client::{Client, ExclusivePublication};

use crate::{
    harness::{OurNode, until, until_recorded},
    own::{CHANNEL, MESSAGES, STREAM, publish, record, replay},
};

/// The signals and responses that an archive has sent for one replication.
pub(crate) struct ReplicationEvents {
    pub(crate) id: i64,
    pub(crate) signals: Vec<Signal>,
    responses: Vec<Response>,
}

impl ReplicationEvents {
    /// Requests a replication, and takes its id from the OK response.
    pub(crate) fn of(archive: &mut Archive<'_>, replication: &Replication<'_>) -> Self {
        Self::with(archive, replication, &ReplicationOptions::default())
    }

    pub(crate) fn with(
        archive: &mut Archive<'_>,
        replication: &Replication<'_>,
        options: &ReplicationOptions<'_>,
    ) -> Self {
        let session = archive.session();
        let correlation_id = session.replicate_with(replication, options).unwrap();
        let mut events = Self {
            id: -1,
            signals: Vec::new(),
            responses: Vec::new(),
        };
        events.id = until("the replication is answered", || {
            events.listen(archive);
            let answer = events
                .responses
                .iter()
                .find(|one| one.correlation_id == correlation_id)?;
            assert_eq!(answer.code, ControlResponseCode::Ok, "{answer:?}");
            Some(answer.relevant_id)
        });
        events
    }

    fn listen(&mut self, archive: &mut Archive<'_>) {
        let Self {
            signals, responses, ..
        } = self;
        archive
            .session()
            .poll(|incoming| match incoming {
                Incoming::Signal(signal) => signals.push(signal),
                Incoming::Response(response) => responses.push(response),
                Incoming::Descriptor(_) | Incoming::Challenged => {}
            })
            .unwrap();
    }

    /// Polls until a recording signal of the given kind has arrived, and returns it.
    pub(crate) fn until(&mut self, archive: &mut Archive<'_>, wanted: RecordingSignal) -> Signal {
        let what = format!("{wanted:?}");
        until(&what, || {
            self.listen(archive);
            self.signals
                .iter()
                .find(|one| one.signal == wanted)
                .copied()
        })
    }

    /// Returns the signals received so far with their positions, in order.
    pub(crate) fn signal_history(&self) -> Vec<(RecordingSignal, i64)> {
        for signal in &self.signals {
            assert_eq!(signal.correlation_id, self.id, "{signal:?}");
        }
        self.signals
            .iter()
            .map(|one| (one.signal, one.position))
            .collect()
    }

    pub(crate) fn errors(&self) -> Vec<(i64, String)> {
        let errors = self
            .responses
            .iter()
            .filter(|one| one.code == ControlResponseCode::Error);
        errors
            .map(|one| {
                assert_eq!(one.correlation_id, self.id, "{one:?}");
                (one.relevant_id, one.message.clone())
            })
            .collect()
    }

    /// Returns the id of the destination recording.
    pub(crate) fn recording_id(&self) -> i64 {
        self.signals[0].recording_id
    }
}

pub(crate) fn order(src_control_channel: &str, src_recording_id: i64) -> Replication<'_> {
    Replication {
        src_recording_id,
        dst_recording_id: -1,
        stop_position: -1,
        src_control_channel,
        src_control_stream_id: 10,
        live_destination: "",
        replication_channel: "aeron:udp?endpoint=127.0.0.1:0",
    }
}

/// Starts a recording and leaves it active. Returns the recording id and its publication.
pub(crate) fn record_on(
    archive: &mut Archive<'_>,
    application: &mut Client,
) -> (i64, ExclusivePublication) {
    archive
        .start_recording(CHANNEL, STREAM, SourceLocation::Local)
        .unwrap();
    let mut publication = application
        .add_exclusive_publication(CHANNEL, STREAM)
        .unwrap();
    let end = publish(&mut publication, 0..MESSAGES / 2);
    let session_id = publication.session_id();
    let recording_id = until("the recording is known", || {
        archive
            .find_last_matching_recording(0, "aeron:ipc", STREAM, session_id)
            .unwrap()
    });
    until_recorded(archive, recording_id, end);
    (recording_id, publication)
}

pub(crate) fn short_lived(test: &str) -> OurNode {
    OurNode::start_with(test, |driver, archive| {
        driver.image_liveness_timeout = Nanos(1_000_000_000);
        archive.message_timeout = Nanos(2_000_000_000);
    })
}

/// A stopped recording is copied byte for byte, and the replication's signals arrive in the
/// expected order (07 §8.2).
#[test]
fn a_stopped_recording_is_replicated_byte_for_byte() {
    let (source, copier) = (
        OurNode::start("repl-whole-source"),
        OurNode::start("repl-whole-copy"),
    );
    let (mut application, mut client) = (source.client(), source.client());
    let mut archive = Archive::connect(&mut client, source.context()).unwrap();
    let (src, _, end) = record(&mut archive, &mut application);
    let original = archive.list_recordings(src, 1).unwrap().remove(0);
    archive.close();

    let mut client = copier.client();
    let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
    let mut events = ReplicationEvents::of(&mut archive, &order(&source.control_channel, src));
    events.until(&mut archive, RecordingSignal::Stop);
    assert_eq!(events.errors(), []);
    assert_eq!(
        events.signal_history(),
        [
            (RecordingSignal::Replicate, 0),
            (RecordingSignal::Extend, 0),
            (RecordingSignal::Sync, end),
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, end),
        ]
    );
    let dst = events.recording_id();
    let mut copy = archive.list_recordings(dst, 1).unwrap().remove(0);
    assert_eq!(copy.stop_position, end);
    (copy.recording_id, copy.stop_timestamp_ms) =
        (original.recording_id, original.stop_timestamp_ms);
    assert_eq!(copy, original);
    assert_eq!(copier.bytes_of(dst), source.bytes_of(src));
    replay(&mut archive, dst, end, MESSAGES);

    // A second replication into the same recording has nothing to copy.
    let again = Replication {
        dst_recording_id: dst,
        ..order(&source.control_channel, src)
    };
    let mut events = ReplicationEvents::of(&mut archive, &again);
    events.until(&mut archive, RecordingSignal::ReplicateEnd);
    assert_eq!(
        events.signal_history(),
        [
            (RecordingSignal::Sync, end),
            (RecordingSignal::ReplicateEnd, -1)
        ]
    );
    archive.close();
}

/// A recording that starts inside a segment is copied byte for byte, both into a new destination
/// and into one that was truncated to nothing (07 §8.2).
#[test]
fn a_recording_that_starts_inside_a_segment_is_replicated_byte_for_byte() {
    let (source, copier) = (
        OurNode::start("repl-inside-source"),
        OurNode::start("repl-inside-copy"),
    );
    let (mut application, mut client) = (source.client(), source.client());
    let mut archive = Archive::connect(&mut client, source.context()).unwrap();
    let channel = "aeron:ipc?term-length=64k|init-term-id=5|term-id=6|term-offset=4096";
    let start = (64 << 10) + 4_096;
    let recording = archive
        .start_recording("aeron:ipc", STREAM, SourceLocation::Local)
        .unwrap();
    let mut publication = application
        .add_exclusive_publication(channel, STREAM)
        .unwrap();
    assert_eq!(publication.position(), start);
    let session_id = publication.session_id();
    let src = until("the recording is known", || {
        archive
            .find_last_matching_recording(0, "aeron:ipc", STREAM, session_id)
            .unwrap()
    });

    // The first replication starts while the source recording is empty, and the second when it has
    // data.
    let mut copies = copier.client();
    let mut copies = Archive::connect(&mut copies, copier.context()).unwrap();
    until("the recording begins", || {
        archive.recording_position(src).unwrap()
    });
    let mut events = ReplicationEvents::of(&mut copies, &order(&source.control_channel, src));
    let dst = events
        .until(&mut copies, RecordingSignal::Extend)
        .recording_id;
    let end = publish(&mut publication, 0..MESSAGES);
    until_recorded(&mut copies, dst, end);
    archive.stop_recording(recording).unwrap();
    events.until(&mut copies, RecordingSignal::Stop);
    assert_eq!(
        events.signal_history(),
        [
            (RecordingSignal::Replicate, start),
            (RecordingSignal::Extend, start),
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, end),
        ]
    );
    assert_eq!(copier.bytes_of(dst), source.bytes_of(src));

    copies.truncate_recording(dst, start).unwrap();
    until("the cut bytes are gone", || {
        let signals = copies.take_signals().unwrap();
        let mut signals = signals.iter();
        signals.find(|one| one.signal == RecordingSignal::Delete)?;
        Some(())
    });
    let again = Replication {
        dst_recording_id: dst,
        ..order(&source.control_channel, src)
    };
    let mut events = ReplicationEvents::of(&mut copies, &again);
    events.until(&mut copies, RecordingSignal::Stop);
    assert_eq!(
        events.signal_history(),
        [
            (RecordingSignal::Extend, start),
            (RecordingSignal::Sync, end),
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, end),
        ]
    );
    assert_eq!(copier.bytes_of(dst), source.bytes_of(src));
    copies.close();
    archive.close();
}

/// A replication that stops before the end of the source sends no `SYNC` signal, and an existing
/// destination is extended from its stop position (07 §8.2).
#[test]
fn a_replication_ends_at_its_stop_position_and_the_next_one_continues_from_there() {
    let (source, copier) = (
        OurNode::start("repl-on-source"),
        OurNode::start("repl-on-copy"),
    );
    let (mut application, mut client) = (source.client(), source.client());
    let mut archive = Archive::connect(&mut client, source.context()).unwrap();
    let (src, middle, end) = record(&mut archive, &mut application);
    archive.close();

    let mut client = copier.client();
    let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
    let half = Replication {
        stop_position: middle,
        ..order(&source.control_channel, src)
    };
    let options = ReplicationOptions {
        replication_session_id: Some(77),
        file_io_max_length: Some(8_192),
        ..ReplicationOptions::default()
    };
    let mut events = ReplicationEvents::with(&mut archive, &half, &options);
    events.until(&mut archive, RecordingSignal::Stop);
    assert_eq!(events.errors(), []);
    assert_eq!(
        events.signal_history(),
        [
            (RecordingSignal::Replicate, 0),
            (RecordingSignal::Extend, 0),
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, middle),
        ]
    );
    let dst = events.recording_id();
    assert_eq!(archive.list_recordings(dst, 1).unwrap()[0].session_id, 77);

    let rest = Replication {
        dst_recording_id: dst,
        ..order(&source.control_channel, src)
    };
    let mut events = ReplicationEvents::of(&mut archive, &rest);
    events.until(&mut archive, RecordingSignal::Stop);
    assert_eq!(
        events.signal_history(),
        [
            (RecordingSignal::Extend, middle),
            (RecordingSignal::Sync, end),
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, end),
        ]
    );
    replay(&mut archive, dst, end, MESSAGES);
    archive.close();
}

/// A replication with channel and subscription tags adds the replay's destination manually, and
/// otherwise behaves like an untagged one (07 §8.2).
#[test]
fn a_tagged_replication_behaves_like_an_untagged_one() {
    let (source, copier) = (
        OurNode::start("repl-tags-source"),
        OurNode::start("repl-tags-copy"),
    );
    let (mut application, mut client) = (source.client(), source.client());
    let mut archive = Archive::connect(&mut client, source.context()).unwrap();
    let (src, _, end) = record(&mut archive, &mut application);
    archive.close();

    let mut client = copier.client();
    let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
    let options = ReplicationOptions {
        channel_tag_id: Some(11),
        subscription_tag_id: Some(12),
        ..ReplicationOptions::default()
    };
    let order = order(&source.control_channel, src);
    let mut events = ReplicationEvents::with(&mut archive, &order, &options);
    events.until(&mut archive, RecordingSignal::Stop);
    assert_eq!(events.errors(), []);
    assert_eq!(
        events.signal_history(),
        [
            (RecordingSignal::Replicate, 0),
            (RecordingSignal::Extend, 0),
            (RecordingSignal::Sync, end),
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, end),
        ]
    );
    assert_eq!(copier.bytes_of(events.recording_id()), source.bytes_of(src));
    archive.close();
}

/// Replicates an active recording until it merges with the live stream, and then publishes more
/// messages.
pub(crate) fn merge(
    src_archive: &mut Archive<'_>,
    src_control_channel: &str,
    application: &mut Client,
    archive: &mut Archive<'_>,
) -> (i64, i64, i64) {
    let control = format!(
        "control=127.0.0.1:{}",
        taranis_runtime::testing::free_ports(1)[0]
    );
    // The stream's only subscriber is the archive's spy, so `ssc=true` makes it count as connected.
    let channel = format!("aeron:udp?{control}|control-mode=dynamic|term-length=64k|ssc=true");
    src_archive
        .start_recording(&channel, STREAM, SourceLocation::Local)
        .unwrap();
    let mut publication = application
        .add_exclusive_publication(&channel, STREAM)
        .unwrap();
    publish(&mut publication, 0..MESSAGES / 2);
    let session_id = publication.session_id();
    let src = until("the recording is known", || {
        src_archive
            .find_last_matching_recording(0, &control, STREAM, session_id)
            .unwrap()
    });

    let live_destination = format!("aeron:udp?endpoint=127.0.0.1:0|{control}");
    let live = Replication {
        live_destination: &live_destination,
        ..order(src_control_channel, src)
    };
    let mut events = ReplicationEvents::of(archive, &live);
    events.until(archive, RecordingSignal::ReplicateEnd);
    let errors = events.errors();
    assert!(errors.is_empty(), "{errors:?}");
    assert_eq!(
        events.signal_history(),
        [
            (RecordingSignal::Replicate, 0),
            (RecordingSignal::Extend, 0),
            (RecordingSignal::Merge, publication.position()),
            (RecordingSignal::ReplicateEnd, -1),
        ]
    );

    // The replay has ended, so all further data comes from the live stream.
    let dst = events.recording_id();
    // Until the sender has processed the destination's first status message, it does not transmit
    // data that the local spy has already read. Publish one message first, so that a retransmission
    // can fill any such gap.
    let first = publish(&mut publication, MESSAGES / 2..MESSAGES / 2 + 1);
    until_recorded(archive, dst, first);
    let end = publish(&mut publication, MESSAGES / 2 + 1..MESSAGES);
    until_recorded(archive, dst, end);
    drop(publication);
    events.until(archive, RecordingSignal::Stop);
    assert_eq!(events.signal_history()[4], (RecordingSignal::Stop, end));
    replay(archive, dst, end, MESSAGES);
    (src, dst, end)
}

/// After a live merge ends the replication, the recording continues from the live stream (07 §8.2).
#[test]
fn a_replication_merges_with_the_live_stream_and_the_recording_continues() {
    let (source, copier) = (
        OurNode::start("repl-live-source"),
        OurNode::start("repl-live-copy"),
    );
    let (mut application, mut feeder) = (source.client(), source.client());
    let mut src_archive = Archive::connect(&mut feeder, source.context()).unwrap();
    let mut client = copier.client();
    let mut archive = Archive::connect(&mut client, copier.context()).unwrap();
    let (src, dst, _) = merge(
        &mut src_archive,
        &source.control_channel,
        &mut application,
        &mut archive,
    );
    assert_eq!(copier.bytes_of(dst), source.bytes_of(src));
    archive.close();
    src_archive.close();
}
