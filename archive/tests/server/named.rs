//! Tests of publishers and readers that find their recording by its name, with our archive and with Java's.

use std::{ops::Range, sync::Barrier, thread};

use taranis_archive::{
    client::{
        Archive, ArchiveContext, ArchiveError, PersistentContext, PersistentSubscription, StartFrom,
    },
    codecs::SourceLocation::{self, Local, Remote},
};
use taranis_runtime::{clock::Now, config::Nanos, testing::free_ports};
use taranis_transport::client::{Client, ExclusivePublication};

use crate::{
    client_of_java::JavaArchive,
    harness::{OurNode, TIMEOUT, until},
};

const STREAM: i32 = 1001;
const IPC: &str = "aeron:ipc?term-length=64k|mtu=1024";

fn message(number: usize) -> Vec<u8> {
    number.to_le_bytes().repeat(1 + number * 61 % 300)
}

fn reader(
    client: &Client,
    archive: ArchiveContext,
    name: &str,
    live: &str,
) -> PersistentSubscription {
    let context = PersistentContext {
        archive,
        recording_id: 0,
        start: StartFrom::Start,
        live_channel: live.to_owned(),
        live_stream_id: STREAM,
        replay_channel: "aeron:ipc".to_owned(),
        replay_stream_id: 1002,
    };
    PersistentSubscription::named(client.aeron(), name, context).unwrap()
}

/// Publishes messages, and polls until the reader has had all messages before their end, and is live.
fn follow(
    publication: &mut ExclusivePublication,
    mut unsent: Range<usize>,
    reader: &mut PersistentSubscription,
    read: &mut usize,
) {
    until("the reader is live, and has all messages", || {
        while !unsent.is_empty() && publication.offer(&message(unsent.start)).is_ok() {
            unsent.start += 1;
        }
        let polled = reader.poll(Now::read(), 100, |it| {
            assert!(it.payload == message(*read), "not {read}");
            *read += 1;
        });
        polled.unwrap();
        (*read == unsent.end && reader.is_live()).then_some(())
    });
}

/// An early reader follows three publishers of one name, and a late one reads all of them.
fn restart_twice(
    client: impl Fn() -> Client,
    context: &ArchiveContext,
    name: &str,
    channel: &str,
    live: &str,
    location: SourceLocation,
) {
    let (application, mut read) = (client(), 0);
    let mut early = reader(&application, context.clone(), name, live);
    let mut archive = Archive::with_client(client(), context.clone()).unwrap();
    // This name contains the other one, and has the same stream id.
    let longer = format!("{name}-2");
    let other = archive.add_recorded_publication(&longer, IPC, STREAM, Local);
    let mut other = other.unwrap();
    other.offer_within(TIMEOUT, b"another stream").unwrap();
    let mut position = 0;
    for run in 0..3 {
        // An extension takes its term length and its MTU from the recording.
        let short = channel.replace("term-length=64k|mtu=1024", "sparse=true");
        let channel = if run == 1 { &short } else { channel };
        let added = archive.add_recorded_publication(name, channel, STREAM, location);
        let mut publication = added.unwrap();
        assert_eq!(publication.position(), position, "{name} {run}");
        let last = archive
            .last_message(name, STREAM, "aeron:ipc", 1003)
            .unwrap();
        assert!(
            last == (run * 200_usize).checked_sub(1).map(message),
            "{name} {run}"
        );
        follow(
            &mut publication,
            run * 200..(run + 1) * 200,
            &mut early,
            &mut read,
        );
        position = publication.position();
        if run == 2 {
            let mut late = reader(&application, context.clone(), name, live);
            follow(&mut publication, 600..600, &mut late, &mut 0);
        }
    }
    let alias = format!("alias={name}");
    let is_named = |channel: &str| channel.split(['?', '|']).any(|it| it == alias);
    let recordings = archive.list_recordings(0, 99).unwrap();
    let recordings = recordings
        .iter()
        .filter(|it| is_named(&it.original_channel));
    assert_eq!(recordings.count(), 1, "{name}");
    let subscriptions = archive.list_recording_subscriptions("", None).unwrap();
    let subscriptions = subscriptions.iter().filter(|it| is_named(&it.channel));
    assert_eq!(subscriptions.count(), 1, "{name}");
}

fn restart_on_each_channel(client: impl Fn() -> Client, context: &ArchiveContext) {
    restart_twice(&client, context, "ipc", IPC, "aeron:ipc", Local);
    for (name, location) in [("local", Local), ("remote", Remote)] {
        let control = format!("control=127.0.0.1:{}", free_ports(1)[0]);
        let cast = format!("aeron:udp?{control}|control-mode=dynamic|term-length=64k|mtu=1024");
        let live = format!("aeron:udp?endpoint=127.0.0.1:0|{control}");
        restart_twice(&client, context, name, &cast, &live, location);
    }
}

#[test]
fn a_restarted_publisher_continues_its_recording_and_its_readers_miss_nothing() {
    let node = OurNode::start("named");
    restart_on_each_channel(|| node.client(), &node.context());
}

#[test]
fn a_restarted_publisher_continues_its_recording_in_a_java_archive() {
    if let Some(java) = JavaArchive::start("named-java") {
        restart_on_each_channel(|| java.client(), &java.context());
    }
}

#[test]
fn a_publisher_is_refused_with_the_value_and_what_is_allowed() {
    let node = OurNode::start("named-refusals");
    let mut archive = Archive::with_client(node.client(), node.context()).unwrap();
    drop(
        archive
            .add_recorded_publication("prices", IPC, STREAM, Local)
            .unwrap(),
    );
    let long = "x".repeat(101);
    for (name, channel, expected) in [
        ("", IPC, "invalid recording name \"\"; expected 1 to 100"),
        ("a|b", IPC, "invalid recording name \"a|b\"; expected"),
        (&long, IPC, "expected 1 to 100"),
        ("snapshot", IPC, "a name that clusters do not use"),
        ("cluster-0-output", IPC, "a name that clusters do not use"),
        (
            "prices",
            "aeron:ipc?alias=other",
            "expected one without alias",
        ),
        (
            "prices",
            "aeron:ipc?session-id=5",
            "expected one without alias",
        ),
        (
            "prices",
            "aeron:ipc?term-length=1m",
            "has term-length=1048576; expected 65536",
        ),
        (
            "prices",
            "aeron:ipc?mtu=2048",
            "has mtu=2048; expected 1024, as in recording 0",
        ),
    ] {
        let refused = archive.add_recorded_publication(name, channel, STREAM, Local);
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains(expected), "{refused}");
    }
}

/// They find no recording, or the same stopped one, or an active one, as it happens.
#[test]
fn of_publishers_that_start_together_only_one_is_recorded() {
    let node = OurNode::start("named-rivals");
    let context = ArchiveContext {
        message_timeout: Nanos(3_000_000_000),
        ..node.context()
    };
    let connect = || Archive::with_client(node.client(), context.clone()).unwrap();
    let (mut archives, barrier) = ([connect(), connect(), connect()], &Barrier::new(3));
    for _ in ["start", "extend"] {
        let results = thread::scope(|scope| {
            let each = archives.each_mut().map(|archive| {
                let add = move || {
                    barrier.wait();
                    archive.add_recorded_publication("prices", IPC, STREAM, Local)
                };
                thread::Builder::new().spawn_scoped(scope, add).unwrap()
            });
            each.map(|it| it.join().unwrap())
        });
        let (mut winners, errors): (Vec<_>, Vec<_>) = results.into_iter().partition(Result::is_ok);
        assert_eq!(winners.len(), 1, "{errors:?}");
        let mut publication = winners.remove(0).unwrap();
        let end = publication.offer_within(TIMEOUT, b"recorded").unwrap();
        let mut archive = Archive::with_client(node.client(), node.context()).unwrap();
        archive
            .await_recorded(publication.session_id(), end)
            .unwrap();
        assert_eq!(
            archive.list_recordings(0, 9).unwrap().len(),
            1,
            "{errors:?}"
        );
        let is_in_use = |it: &_| matches!(it, Err(ArchiveError::NameInUse { .. }));
        assert!(errors.iter().all(is_in_use), "{errors:?}");
        archives = [connect(), connect(), connect()];
    }
}
