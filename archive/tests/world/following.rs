//! Tests of switching from a replay to the live stream: replay merge and persistent subscriptions
//! (06 §9, §10).

use taranis_archive::client::{
    ArchiveContext, ArchiveError, Merge, PersistentContext, PersistentError,
    PersistentSubscription, ReplayMerge, StartFrom,
};
use taranis_transport::{client::ExclusivePublication, log::Fragment};

use crate::world::{CONTROL, MS, STREAM, World};

const CAST: &str = "aeron:udp?control=10.0.0.1:9000|control-mode=dynamic|term-length=64k|ssc=true";
const LIVE: &str = "aeron:udp?endpoint=10.0.0.1:9001|control=10.0.0.1:9000";
const ANY_PORT: &str = "aeron:udp?endpoint=10.0.0.1:0";
/// A channel on which the driver quickly drops an untethered subscriber that falls behind.
const IMPATIENT: &str = "aeron:ipc?term-length=64k|untethered-window-limit-timeout=50ms|untethered-resting-timeout=50ms";

/// A stream of numbered messages of up to three fragments. Each must be read once and in order.
pub(crate) struct Stream {
    publication: ExclusivePublication,
    sent: usize,
    read: usize,
}

fn message(number: usize) -> Vec<u8> {
    number.to_le_bytes().repeat(1 + number * 61 % 450)
}

impl Stream {
    pub(crate) fn recorded(world: &mut World, channel: &str) -> Self {
        let mut stream = Self {
            publication: world.record_on(channel).0,
            sent: 0,
            read: 0,
        };
        stream.send(world, 100);
        stream
    }

    fn offer(&mut self) -> Option<()> {
        self.publication.offer(&message(self.sent)).ok()?;
        self.sent += 1;
        Some(())
    }

    fn send(&mut self, world: &mut World, count: usize) {
        for _ in 0..count {
            world.until("a message is taken", |_| self.offer());
        }
    }

    fn take(&mut self, fragment: Fragment<'_>) {
        assert!(
            fragment.payload == message(self.read),
            "message {}",
            self.read
        );
        self.read += 1;
    }

    /// Publishes a message every millisecond while `poll` drives the reader and returns whether it
    /// is on the live stream. Returns 20 messages after the reader is both live and caught up.
    fn follow(&mut self, world: &mut World, mut poll: impl FnMut(&mut World, &mut Self) -> bool) {
        let (mut due_ns, mut end) = (0, None);
        world.until("the live stream is read", |world| {
            if world.simulation.now_ns() >= due_ns {
                due_ns = world.simulation.now_ns() + MS;
                self.offer();
            }
            let has_all = poll(world, self) && self.read + 2 >= self.sent;
            (has_all && self.read >= *end.get_or_insert(self.sent + 20)).then_some(())
        });
    }

    pub(crate) fn follow_with(&mut self, world: &mut World, reader: &mut PersistentSubscription) {
        self.follow(world, |world, stream| {
            reader
                .poll(world.host_view().1, 7, |one| stream.take(one))
                .unwrap();
            reader.is_live()
        });
    }
}

pub(crate) fn context(live: &str, replay: &str) -> PersistentContext {
    PersistentContext {
        archive: ArchiveContext {
            control_channel: CONTROL.to_owned(),
            control_response_channel: CONTROL.to_owned(),
            ..ArchiveContext::default()
        },
        recording_id: 0,
        start: StartFrom::Start,
        live_channel: live.to_owned(),
        live_stream_id: STREAM,
        replay_channel: replay.to_owned(),
        replay_stream_id: 77,
    }
}

fn merge(
    world: &mut World,
    stream: &Stream,
    live_destination: &str,
) -> Result<ReplayMerge, ArchiveError> {
    let replay_channel = &format!("aeron:udp?session-id={}", stream.publication.session_id());
    let subscription = world.subscribe(&format!("{replay_channel}|control-mode=manual"), STREAM);
    let merge = Merge {
        recording_id: 0,
        start_position: 0,
        replay_channel,
        replay_destination: ANY_PORT,
        live_destination,
    };
    ReplayMerge::new(subscription, &merge, world.host_view().1)
}

fn until_no_replay_runs(world: &mut World) {
    world.until("the replay's end", |world| {
        (world.counted(112) == [0]).then_some(())
    });
}

#[test]
fn a_replay_merges_with_a_stream_that_goes_on() {
    for seed in 0..3 {
        let mut world = World::new(seed);
        let mut stream = Stream::recorded(&mut world, CAST);
        let mut session = world.connect(CONTROL);
        let mut merge = merge(&mut world, &stream, LIVE).unwrap();
        stream.follow(&mut world, |world, stream| {
            merge
                .poll(&mut session, world.host_view().1, 10, |one| {
                    stream.take(one)
                })
                .unwrap();
            merge.is_merged() && world.counted(112) == [0]
        });
    }
}

#[test]
fn a_failed_replay_merge_reports_its_cause() {
    let mut world = World::new(1);
    let mut stream = Stream::recorded(&mut world, CAST);
    let refused = merge(&mut world, &stream, "aeron:ipc").unwrap_err();
    assert_eq!(
        refused.to_string(),
        "invalid channel aeron:ipc; expected a UDP channel"
    );
    let mut session = world.connect(CONTROL);
    let silent = merge(&mut world, &stream, "aeron:udp?endpoint=10.0.0.1:9002");
    let mut merge = silent.unwrap().with_progress_timeout_ns(500 * MS as i64);
    let error = world.until("its failure", |world| {
        merge
            .poll(&mut session, world.host_view().1, 10, |one| {
                stream.take(one)
            })
            .err()
    });
    assert!(
        error.to_string().ends_with("joining the live stream"),
        "{error}"
    );
    let _subscription = merge.close(&mut session);
    until_no_replay_runs(&mut world);
}

#[test]
fn a_persistent_reader_that_is_dropped_from_the_live_stream_misses_nothing() {
    for (seed, replay) in (0..).zip(["aeron:ipc", ANY_PORT, "aeron:udp?endpoint=10.0.0.1:9005"]) {
        let mut world = World::with_long_idle(seed);
        let mut stream = Stream::recorded(&mut world, IMPATIENT);
        let mut reader =
            PersistentSubscription::new(&world.aeron, context("aeron:ipc?tether=false", replay))
                .unwrap();
        stream.follow_with(&mut world, &mut reader);
        // Poll until the reader holds only part of a fragmented message. It then stops polling, so
        // that the driver drops it from the live stream in the middle of that message.
        stream.send(&mut world, 8);
        world.until("a part of a message", |world| {
            let read = stream.read;
            let taken = reader.poll(world.host_view().1, 1, |one| stream.take(one));
            (taken == Ok(1) && stream.read == read).then_some(())
        });
        stream.send(&mut world, 150);
        stream.follow_with(&mut world, &mut reader);
        assert_eq!(
            [114, 116, 117].map(|id| world.counted(id)[0]),
            [16, 1, 2],
            "{replay}"
        );
        until_no_replay_runs(&mut world);
    }
}

#[test]
fn a_message_of_a_persistent_subscription_does_not_change_while_its_handler_is_blocked() {
    let mut world = World::new(1);
    let mut stream = Stream::recorded(&mut world, IMPATIENT);
    let context = context("aeron:ipc?tether=false", "aeron:ipc");
    let mut reader = PersistentSubscription::new(&world.aeron, context).unwrap();
    stream.follow_with(&mut world, &mut reader);
    stream.send(&mut world, 8);
    let mut is_overtaken = false;
    while !is_overtaken {
        let polled = reader.poll(world.host_view().1, 1, |one| {
            // A longer message is reassembled, and is a copy for that reason.
            if one.payload.len() <= 1_376 {
                stream.send(&mut world, 300);
                is_overtaken = true;
            }
            stream.take(std::hint::black_box(one));
        });
        assert!(polled.unwrap() == 1 || stream.read < stream.sent);
    }
    stream.follow_with(&mut world, &mut reader);
}

#[test]
fn a_persistent_subscription_starts_at_the_given_position_or_at_the_live_stream() {
    let mut world = World::new(1);
    let mut stream = Stream::recorded(&mut world, CAST);
    let start = StartFrom::UncheckedPosition(stream.publication.position());
    stream.read = stream.sent;
    stream.send(&mut world, 50);
    let from = |start, live: &str| PersistentContext {
        start,
        ..context(live, ANY_PORT)
    };
    let mut reader = PersistentSubscription::new(&world.aeron, from(start, LIVE)).unwrap();
    stream.follow_with(&mut world, &mut reader);

    reader = PersistentSubscription::new(
        &world.aeron,
        from(StartFrom::Live, &format!("aeron-spy:{CAST}")),
    )
    .unwrap();
    world.run_for(100 * MS);
    world.until("it is live", |world| {
        reader
            .poll(world.host_view().1, 1, |_| panic!("an old message"))
            .unwrap();
        reader.is_live().then_some(())
    });
    stream.read = stream.sent;
    stream.follow_with(&mut world, &mut reader);
}

#[test]
fn a_persistent_reader_outlives_its_archive() {
    let mut world = World::with_long_idle(1);
    let mut stream = Stream::recorded(&mut world, CONTROL);
    world.until_recorded(0, stream.publication.position());
    let mut reader =
        PersistentSubscription::new(&world.aeron, context("aeron:ipc", "aeron:ipc")).unwrap();
    world.until("some messages", |world| {
        reader
            .poll(world.host_view().1, 1, |one| stream.take(one))
            .unwrap();
        (stream.read == 10).then_some(())
    });
    assert!(reader.is_replaying());
    world.kill_archive_after(0);
    world.start_archive();
    world.until("it is live", |world| {
        reader
            .poll(world.host_view().1, 10, |one| stream.take(one))
            .unwrap();
        reader.is_live().then_some(())
    });
    stream.follow_with(&mut world, &mut reader);
}

#[test]
fn a_persistent_reader_fails_rather_than_leave_a_gap() {
    let mut world = World::with_long_idle(1);
    let (mut publication, _, subscription_id) = world.record();
    let mut other = world.subscribe("aeron:ipc", STREAM);
    world.publish(&mut publication, [992; 2]);
    world.until_recorded(0, 2048);
    world
        .ask(|session| session.stop_recording(subscription_id))
        .unwrap();
    world.run_for(100 * MS);
    world.publish(&mut publication, [992]);
    assert_eq!(other.poll(9, |_| {}), 3);
    world.run_for(100 * MS);
    let invalid = |words: &str| PersistentError::InvalidPosition(words.to_owned());
    for (recording_id, live_stream_id, position, expected) in [
        (9, STREAM, 0, PersistentError::RecordingNotFound(9)),
        (
            0,
            5,
            0,
            PersistentError::StreamIdMismatch {
                live: 5,
                recorded: STREAM,
            },
        ),
        (
            0,
            STREAM,
            -32,
            invalid("position -32 is before the start of recording 0, 0"),
        ),
        (
            0,
            STREAM,
            4096,
            invalid("position 4096 is after the stop of recording 0, 2048"),
        ),
        (
            0,
            STREAM,
            0,
            invalid("position 3072 is after the stop of recording 0, 2048"),
        ),
    ] {
        let context = PersistentContext {
            recording_id,
            live_stream_id,
            start: StartFrom::UncheckedPosition(position),
            ..context("aeron:ipc", "aeron:ipc")
        };
        let mut reader = PersistentSubscription::new(&world.aeron, context).unwrap();
        let error = world.until("its failure", |world| {
            reader.poll(world.host_view().1, 10, |_| {}).err()
        });
        assert_eq!(error, expected);
    }
}

/// A merge never resumes by itself, so it cannot pass over what a restarted archive has lost.
#[test]
fn a_replay_merge_fails_when_its_archive_stops() {
    let mut world = World::with_long_idle(1);
    let mut stream = Stream::recorded(&mut world, CAST);
    let mut session = world.connect(CONTROL);
    let mut merge = merge(&mut world, &stream, LIVE).unwrap();
    let mut poll = |world: &mut World, stream: &mut Stream| {
        merge.poll(&mut session, world.host_view().1, 1, |one| stream.take(one))
    };
    world.until("some messages", |world| {
        poll(world, &mut stream).unwrap();
        (stream.read == 10).then_some(())
    });
    world.stop_archive_after(0);
    world.start_archive();
    world.until("its failure", |world| poll(world, &mut stream).err());
}
