//! Tests that a reader, a merge or a copy goes live only on the stream that its recording belongs to.

use taranis_archive::{
    client::{
        Merge, PersistentContext, PersistentSubscription, ReplayMerge, Replication,
        ReplicationOptions, StartFrom,
    },
    codecs::RecordingSignal,
};
use taranis_transport::client::ExclusivePublication;

use crate::{
    following::context,
    resuming::{LIVE, Reader, Run, close, extend, replicate_from},
    world::{CHANNEL, CONTROL, MS, STREAM, World},
};

const OLD: Run = Run { id: 1, lengths: 1 };
const NEW: Run = Run { id: 2, lengths: 1 };
const RECORDED: usize = 200;

const CAST: &str = "aeron:udp?control=10.0.0.1:9000|control-mode=dynamic|ssc=true|term-length=64k|\
                    init-term-id=7|term-id=7|term-offset=0";
const CAST_LIVE: &str = "aeron:udp?endpoint=10.0.0.1:9001|control=10.0.0.1:9000";
const ANY_PORT: &str = "aeron:udp?endpoint=10.0.0.1:0";

/// Records a run on a channel, and ends its publication.
fn record_and_end(world: &mut World, channel: &str, run: Run) {
    let (mut publication, id, subscription_id) = world.record_on(channel);
    let end = run.send(world, &mut publication, 0..RECORDED);
    world.until_recorded(id, end);
    world.ask(|it| it.stop_recording(subscription_id)).unwrap();
    close(world, publication);
}

fn add_publication(world: &mut World, channel: &str) -> ExclusivePublication {
    let pending = world.aeron.async_add_exclusive_publication(channel, STREAM);
    world.wait(pending.unwrap())
}

/// The live channel has only another publisher, with the same initial term id and the same position.
#[test]
fn a_reader_of_an_active_recording_does_not_take_another_session() {
    for start in [StartFrom::Start, StartFrom::Live] {
        let mut world = World::with_long_idle(1);
        let mut own = world.record_on(CAST).0;
        let mut other = world.record().0;
        let end = OLD.send(&mut world, &mut own, 0..RECORDED);
        NEW.send(&mut world, &mut other, 0..RECORDED);
        world.until_recorded(0, end);
        let context = PersistentContext {
            start,
            ..context(LIVE, CONTROL)
        };
        let mut reader = PersistentSubscription::new(&world.aeron, context).unwrap();
        let mut read = 0;
        for _ in 0..500 {
            world.run_for(MS);
            let polled = reader.poll(world.host_view().1, 9, |it| {
                assert!(it.payload == OLD.message(read), "{start:?}: not {read}");
                read += 1;
            });
            polled.unwrap();
            assert!(!reader.is_live(), "{start:?}: live after {read}");
        }
        let expected = RECORDED * usize::from(start == StartFrom::Start);
        assert_eq!(read, expected, "{start:?}");
    }
}

/// Another publisher has had all of the recording's ids. It goes on for several terms, and then ends.
#[test]
fn a_reader_that_has_met_another_stream_follows_a_later_extension() {
    let (mut world, channel) = (World::with_long_idle(1), format!("{CHANNEL}|session-id=5"));
    record_and_end(&mut world, &channel, OLD);
    let mut other = world.record_on(&channel).0;
    NEW.send(&mut world, &mut other, 0..RECORDED / 2);
    let reader = PersistentSubscription::new(&world.aeron, context("aeron:ipc", CONTROL));
    let mut reader = Reader(reader.unwrap());
    let wait = |world: &mut World, reader: &mut Reader| {
        world.run_for(MS);
        reader.0.poll(world.host_view().1, 0, |_| {}).unwrap();
        assert!(!reader.0.is_live());
    };
    (0..300).for_each(|_| wait(&mut world, &mut reader));
    reader.read(&mut world, OLD, 0..RECORDED - 1).unwrap();
    for number in RECORDED / 2..4_000 {
        NEW.send(&mut world, &mut other, number..number + 1);
        wait(&mut world, &mut reader);
    }
    reader
        .read(&mut world, OLD, RECORDED - 1..RECORDED)
        .unwrap();
    (0..300).for_each(|_| wait(&mut world, &mut reader));
    drop(other);
    let subscriptions = world.ask(|it| it.stop_recording_by_channel(&channel, STREAM));
    subscriptions.unwrap();
    (0..3_000).for_each(|_| wait(&mut world, &mut reader));

    let mut publication = extend(&mut world, None);
    reader.follow(&mut world, OLD, &mut publication, RECORDED..2 * RECORDED);
    assert!(reader.0.is_live());
}

/// No live image tells the reader of the extension.
#[test]
fn a_waiting_reader_replays_an_extension_whose_live_stream_it_has_missed() {
    let mut world = World::with_long_idle(1);
    record_and_end(&mut world, CHANNEL, OLD);
    let reader = PersistentSubscription::new(&world.aeron, context(CAST_LIVE, CONTROL));
    let mut reader = Reader(reader.unwrap());
    reader.read(&mut world, OLD, 0..RECORDED).unwrap();
    world.until("it awaits the live stream", |world| {
        reader.0.poll(world.host_view().1, 1, |_| {}).unwrap();
        (world.counted(114) == [15]).then_some(())
    });
    let mut publication = extend(&mut world, None);
    NEW.send(&mut world, &mut publication, 0..10);
    reader.read(&mut world, NEW, 0..10).unwrap();
}

#[derive(Clone, Copy, Debug)]
enum Former {
    /// The recorded publisher has ended, and the other one has its session id or not.
    Ended { has_same_session: bool },
    /// The recorded publisher goes on beside the other one.
    Active,
}

/// Returns a world in which recording 0 has `OLD`, and a publisher on the same channel has `sent` of `NEW`.
fn beside_another_stream(former: Former, sent: usize) -> (World, Vec<ExclusivePublication>) {
    let mut world = World::with_long_idle(1);
    let (first, mut publications) = (format!("{CAST}|session-id=5"), Vec::new());
    let session_id = match former {
        Former::Ended { has_same_session } => {
            record_and_end(&mut world, &first, OLD);
            // The driver must have freed the session id.
            world.run_for(15_000 * MS);
            if has_same_session { 5 } else { 6 }
        }
        Former::Active => {
            let mut own = world.record_on(&first).0;
            let end = OLD.send(&mut world, &mut own, 0..RECORDED);
            world.until_recorded(0, end);
            publications.push(own);
            6
        }
    };
    let channel = format!("{CAST}|session-id={session_id}");
    let mut other = world.record_on(&channel).0;
    NEW.send(&mut world, &mut other, 0..sent);
    publications.insert(0, other);
    (world, publications)
}

#[test]
fn a_replay_merge_fails_rather_than_join_the_stream_of_another_recording() {
    let ended = |has_same_session| Former::Ended { has_same_session };
    for former in [ended(true), ended(false), Former::Active] {
        for sent in [RECORDED - 50, RECORDED] {
            let (mut world, mut publications) = beside_another_stream(former, sent);
            let other = &mut publications[0];
            let replay_channel = &format!("aeron:udp?session-id={}", other.session_id());
            let manual = format!("{replay_channel}|control-mode=manual");
            let merge = Merge {
                recording_id: 0,
                start_position: 0,
                replay_channel,
                replay_destination: ANY_PORT,
                live_destination: CAST_LIVE,
            };
            let mut session = world.connect(CONTROL);
            let subscription = world.subscribe(&manual, STREAM);
            let mut merge = ReplayMerge::new(subscription, &merge, world.host_view().1).unwrap();
            let mut read = 0;
            let error = world.until("its failure", |world| {
                if merge.is_live_added() {
                    other.offer(&NEW.message(0)).ok();
                }
                let polled = merge.poll(&mut session, world.host_view().1, 1, |it| {
                    assert!(it.payload == OLD.message(read), "{former:?}: not {read}");
                    read += 1;
                });
                assert!(!merge.is_merged(), "{former:?} {sent}");
                polled.err()
            });
            let expected = match former {
                Former::Ended { .. } => "it has stopped at position 12800",
                Former::Active => "it has session id 5, and the replay channel has 6",
            };
            assert!(error.to_string().ends_with(expected), "{error}");
            assert_eq!(read, RECORDED, "{former:?} {sent}");
        }
    }
}

/// The publisher restarts with the same ids while the copy waits for the live stream.
#[test]
fn a_live_replication_ends_with_its_source_recording() {
    let (mut world, channel) = (World::with_long_idle(1), format!("{CAST}|session-id=5"));
    let (mut own, _, subscription_id) = world.record_on(&channel);
    let end = OLD.send(&mut world, &mut own, 0..RECORDED);
    world.until_recorded(0, end);
    let replication = Replication {
        src_recording_id: 0,
        dst_recording_id: -1,
        stop_position: -1,
        src_control_channel: CONTROL,
        src_control_stream_id: 10,
        live_destination: "aeron:udp?endpoint=10.0.0.1:9002",
        replication_channel: ANY_PORT,
    };
    let options = ReplicationOptions {
        src_response_channel: CONTROL,
        ..ReplicationOptions::default()
    };
    let replicate = |world: &mut World| world.ask(|it| it.replicate_with(&replication, &options));
    let id = replicate(&mut world).unwrap();
    world.until_recorded(1, end);
    world.ask(|it| it.stop_recording(subscription_id)).unwrap();
    close(&mut world, own);

    let ids = "term-length=64k|init-term-id=7|term-id=7|term-offset=12800|session-id=5";
    let channel = format!("aeron:udp?endpoint=10.0.0.1:9002|{ids}");
    let mut other = add_publication(&mut world, &channel);
    for number in 0..1_000 {
        world.run_for(MS);
        other.offer(&NEW.message(number)).ok();
    }
    let mut answers = std::iter::from_fn(|| world.take_answer(id));
    let error = answers.find_map(Result::err).unwrap().to_string();
    assert!(error.contains("without active source recording"), "{error}");
    let is_merge = |(signal, _): &(_, _)| *signal == RecordingSignal::Merge;
    assert!(!world.signals.iter().any(is_merge));
    assert_eq!(world.ask(|it| it.stop_position(1)).unwrap(), end);
}

#[test]
fn a_copy_is_not_in_sync_with_another_recording_that_has_its_ids_and_its_stop_position() {
    let (mut world, channel) = (World::with_long_idle(1), format!("{CHANNEL}|session-id=5"));
    record_and_end(&mut world, &channel, OLD);
    record_and_end(&mut world, &channel, NEW);
    assert_eq!(replicate_from(&mut world, 0, -1), Ok(12_800));
    assert_eq!(replicate_from(&mut world, 0, 2), Ok(12_800));
    let error = replicate_from(&mut world, 1, 2).unwrap_err();
    assert!(error.contains("does not repeat its frame"), "{error}");
}
