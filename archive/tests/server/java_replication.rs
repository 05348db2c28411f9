//! Tests of replication between our archive and Aeron's Java archive, in both directions (07 §8).

use std::path::PathBuf;

use taranis_archive::{
    client::{
        Archive, ArchiveContext, PersistentContext, PersistentSubscription, Replay, Replication,
        ReplicationOptions, StartFrom,
    },
    codecs::RecordingSignal,
};
use taranis_runtime::{
    clock::Now,
    testing::{FreshDir, free_ports, peer::Peer, until},
};
use taranis_transport::client::{Client, Context, Handlers};

use crate::{
    harness::{OurNode, TIMEOUT, context_of, segment_bytes, until_recorded},
    own::{CHANNEL, MESSAGES, STREAM, record},
    replication::{ReplicationEvents, merge, order, record_on, short_lived},
};

struct JavaNode {
    peer: Peer,
    control_channel: String,
    fresh: FreshDir,
}

impl JavaNode {
    fn start(test: &str) -> Option<Self> {
        let fresh = FreshDir::on_disk(test);
        let directory = fresh.path().to_str().unwrap();
        let mut peer = Peer::java("tests/peers/ArchivePeer.java", &[directory])?;
        let control_channel = peer.ready(TIMEOUT).unwrap();
        Some(Self {
            peer,
            control_channel,
            fresh,
        })
    }

    fn client(&self) -> Client {
        let context = Context::new(self.fresh.join("driver"));
        Client::launch(context, Handlers::default()).unwrap()
    }

    fn context(&self) -> ArchiveContext {
        context_of(&self.control_channel, "aeron:udp?endpoint=127.0.0.1:0")
    }

    fn archive_dir(&self) -> PathBuf {
        self.fresh.join("archive")
    }
}

/// Starts a node whose segment files have the same bytes as those of Java's default settings.
fn without_checksums(test: &str) -> OurNode {
    let mut node = OurNode::start(test);
    node.restart_with(|storage| storage.record_checksum = None);
    node
}

/// Replicates the first half of a recording and then the rest, and checks the signals, which are
/// the same for both implementations.
fn copy_in_two(
    archive: &mut Archive<'_>,
    src_control_channel: &str,
    src: i64,
    middle: i64,
    end: i64,
) -> i64 {
    let half = Replication {
        stop_position: middle,
        ..order(src_control_channel, src)
    };
    let mut events = ReplicationEvents::of(archive, &half);
    events.until(archive, RecordingSignal::Stop);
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
    let rest = Replication {
        dst_recording_id: dst,
        ..order(src_control_channel, src)
    };
    let mut events = ReplicationEvents::of(archive, &rest);
    events.until(archive, RecordingSignal::Stop);
    assert_eq!(events.errors(), []);
    assert_eq!(
        events.signal_history(),
        [
            (RecordingSignal::Extend, middle),
            (RecordingSignal::Sync, end),
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, end),
        ]
    );
    dst
}

#[test]
fn a_java_archives_recording_is_copied_to_ours_to_the_byte() {
    let Some(java) = JavaNode::start("repl-from-java") else {
        return;
    };
    let ours = without_checksums("repl-from-java-ours");
    let (mut application, mut client) = (java.client(), java.client());
    let mut archive = Archive::connect(&mut client, java.context()).unwrap();
    let (src, middle, end) = record(&mut archive, &mut application);
    archive.close();

    let mut client = ours.client();
    let mut archive = Archive::connect(&mut client, ours.context()).unwrap();
    let dst = copy_in_two(&mut archive, &java.control_channel, src, middle, end);
    assert_eq!(
        ours.bytes_of(dst),
        segment_bytes(&java.archive_dir(), src),
        "segment files"
    );
    archive.close();
    println!(
        "peer-row: peer=java-archive direction=copied-to-ours transport=udp messages={MESSAGES} bytes={end}"
    );
}

#[test]
fn our_recording_is_copied_to_a_java_archive_to_the_byte() {
    let Some(java) = JavaNode::start("repl-to-java") else {
        return;
    };
    let ours = without_checksums("repl-to-java-ours");
    let (mut application, mut client) = (ours.client(), ours.client());
    let mut archive = Archive::connect(&mut client, ours.context()).unwrap();
    let (src, middle, end) = record(&mut archive, &mut application);
    archive.close();

    let mut client = java.client();
    let mut archive = Archive::connect(&mut client, java.context()).unwrap();
    let dst = copy_in_two(&mut archive, &ours.control_channel, src, middle, end);
    assert_eq!(
        segment_bytes(&java.archive_dir(), dst),
        ours.bytes_of(src),
        "segment files"
    );
    archive.close();
    println!(
        "peer-row: peer=java-archive direction=copied-to-theirs transport=udp messages={MESSAGES} bytes={end}"
    );
}

#[test]
fn a_java_archive_is_killed_while_ours_copies_from_it() {
    let Some(java) = JavaNode::start("repl-java-killed") else {
        return;
    };
    let ours = short_lived("repl-java-killed-ours");
    let (mut application, mut feeder) = (java.client(), java.client());
    let mut src_archive = Archive::connect(&mut feeder, java.context()).unwrap();
    let (src, publication) = record_on(&mut src_archive, &mut application);
    let end = publication.position();

    let mut client = ours.client();
    let mut archive = Archive::connect(&mut client, ours.context()).unwrap();
    let mut events = ReplicationEvents::of(&mut archive, &order(&java.control_channel, src));
    let dst = events
        .until(&mut archive, RecordingSignal::Extend)
        .recording_id;
    until_recorded(&mut archive, dst, end);
    java.peer.kill().unwrap();
    events.until(&mut archive, RecordingSignal::Stop);
    assert_eq!(
        events.signal_history()[2..],
        [
            (RecordingSignal::ReplicateEnd, -1),
            (RecordingSignal::Stop, end)
        ]
    );
    println!(
        "peer-row: peer=java-archive direction=killed-while-copied-to-ours transport=udp messages={} bytes={end}",
        MESSAGES / 2
    );
    archive.close();
}

#[test]
fn our_archive_merges_with_the_live_stream_of_a_java_node() {
    let Some(java) = JavaNode::start("repl-live-java") else {
        return;
    };
    let ours = without_checksums("repl-live-java-ours");
    let (mut application, mut feeder) = (java.client(), java.client());
    let mut src_archive = Archive::connect(&mut feeder, java.context()).unwrap();
    let mut client = ours.client();
    let mut archive = Archive::connect(&mut client, ours.context()).unwrap();
    let (src, dst, bytes) = merge(
        &mut src_archive,
        &java.control_channel,
        &mut application,
        &mut archive,
    );
    assert_eq!(
        ours.bytes_of(dst),
        segment_bytes(&java.archive_dir(), src),
        "segment files"
    );
    println!(
        "peer-row: peer=java-archive direction=merged-to-ours transport=udp messages={MESSAGES} bytes={bytes}"
    );
    archive.close();
    src_archive.close();
}

#[test]
fn a_java_archive_merges_with_the_live_stream_of_our_node() {
    let Some(java) = JavaNode::start("repl-live-ours") else {
        return;
    };
    let ours = without_checksums("repl-live-ours-ours");
    let (mut application, mut feeder) = (ours.client(), ours.client());
    let mut src_archive = Archive::connect(&mut feeder, ours.context()).unwrap();
    let mut client = java.client();
    let mut archive = Archive::connect(&mut client, java.context()).unwrap();
    let (src, dst, bytes) = merge(
        &mut src_archive,
        &ours.control_channel,
        &mut application,
        &mut archive,
    );
    assert_eq!(
        segment_bytes(&java.archive_dir(), dst),
        ours.bytes_of(src),
        "segment files"
    );
    println!(
        "peer-row: peer=java-archive direction=merged-to-theirs transport=udp messages={MESSAGES} bytes={bytes}"
    );
    archive.close();
    src_archive.close();
}

fn response_channel() -> String {
    let port = free_ports(1)[0];
    format!("aeron:udp?control-mode=response|control=127.0.0.1:{port}")
}

/// Replicates a recording over a response channel, and returns the id of the copy.
fn copy_as_response(
    archive: &mut Archive<'_>,
    src_control_channel: &str,
    src: i64,
    end: i64,
) -> i64 {
    let channel = &response_channel();
    let replication = Replication {
        replication_channel: channel,
        stop_position: end,
        ..order(src_control_channel, src)
    };
    let options = ReplicationOptions {
        src_response_channel: channel,
        ..ReplicationOptions::default()
    };
    let mut events = ReplicationEvents::with(archive, &replication, &options);
    events.until(archive, RecordingSignal::ReplicateEnd);
    assert_eq!(events.errors(), []);
    assert_eq!(events.until(archive, RecordingSignal::Stop).position, end);
    events.recording_id()
}

/// Over response channels, our client queries a Java archive and replays from it, and each archive
/// replicates from the other. A persistent subscription also follows the Java archive's recording
/// (06 §5.7, §10; 07 §8.2).
#[test]
fn queries_replays_and_replications_work_with_a_java_archive_over_response_channels() {
    let Some(java) = JavaNode::start("responses-java") else {
        return;
    };
    let node = OurNode::start("responses-java-ours");
    let (mut application, mut far, mut near) = (java.client(), node.client(), node.client());
    let channel = &response_channel();
    let mut theirs =
        Archive::connect(&mut far, context_of(&java.control_channel, channel)).unwrap();
    let (recording_id, publication) = record_on(&mut theirs, &mut application);
    let listed = theirs.list_recording_subscriptions("", None).unwrap();
    assert_eq!(
        (listed.len(), listed[0].stream_id, &*listed[0].channel),
        (1, STREAM, "aeron:ipc")
    );

    let end = publication.position();
    let replay = Replay {
        recording_id,
        position: 0,
        length: end,
        channel,
        stream_id: 7,
        limit_counter_id: None,
    };
    let mut replay = theirs.replay(&replay).unwrap();
    let context = PersistentContext {
        archive: java.context(),
        recording_id,
        start: StartFrom::Start,
        live_channel: CHANNEL.to_owned(),
        live_stream_id: STREAM,
        replay_channel: CHANNEL.to_owned(),
        replay_stream_id: 8,
    };
    let mut reader = PersistentSubscription::new(application.aeron(), context).unwrap();
    let mut read = [0, 0];
    until("both have all", || {
        replay.poll(100, |_| read[0] += 1);
        reader.poll(Now::read(), 100, |_| read[1] += 1).unwrap();
        (read == [MESSAGES / 2; 2] && reader.is_live()).then_some(())
    });

    let mut ours = Archive::connect(&mut near, node.context()).unwrap();
    let copy = copy_as_response(&mut ours, &java.control_channel, recording_id, end);
    copy_as_response(&mut theirs, &node.control_channel, copy, end);
    crate::own::replay(&mut ours, copy, end, MESSAGES / 2);
}
