//! Tests of readers and copies that resume after their recording has lost its end, and has been
//! extended with other messages.

use std::ops::Range;

use taranis_archive::{
    client::{PersistentContext, PersistentError, PersistentSubscription, StartFrom},
    codecs::{RecordingSignal, SourceLocation},
};
use taranis_runtime::sim::Fate;
use taranis_transport::{client::ExclusivePublication, log::Action, uri::ChannelUri};

use crate::{
    following::context,
    world::{CHANNEL, CONTROL, MS, STREAM, TERM, World, replication_within},
};

pub(crate) const LIVE: &str = "aeron:ipc?tether=false|untethered-window-limit-timeout=50ms";

/// The messages of one publication. Those of two runs differ even if their lengths are equal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) id: u8,
    /// The number of different lengths. With more than 1,400, some messages are fragmented.
    pub(crate) lengths: usize,
}

impl Run {
    pub(crate) fn message(self, number: usize) -> Vec<u8> {
        let mut message = vec![self.id; 1 + number * 613 % self.lengths];
        message.extend(number.to_le_bytes());
        message
    }

    pub(crate) fn send(
        self,
        world: &mut World,
        to: &mut ExclusivePublication,
        numbers: Range<usize>,
    ) -> i64 {
        for number in numbers {
            world.until("a message is taken", |_| {
                to.offer(&self.message(number)).ok()
            });
        }
        to.position()
    }
}

/// Extends recording 0 from its stop position, and waits until that has begun.
pub(crate) fn extend(world: &mut World, session_id: Option<i32>) -> ExclusivePublication {
    let stop = world.ask(|session| session.stop_position(0)).unwrap();
    let mut channel = ChannelUri::parse(CHANNEL).unwrap();
    channel.set_initial_position(stop, 7, TERM as i32).unwrap();
    if let Some(id) = session_id {
        channel.set_session_id(id).unwrap();
    }
    let (channel, source) = (channel.to_string(), SourceLocation::Local);
    let extended = world.ask(|it| it.extend_recording(0, &channel, STREAM, source, true));
    extended.unwrap();
    let pending = world
        .aeron
        .async_add_exclusive_publication(&channel, STREAM);
    let publication = world.wait(pending.unwrap());
    world.signal(RecordingSignal::Extend);
    publication
}

/// Waits until the driver has removed a publication. A reader's control session outlasts that.
pub(crate) fn close(world: &mut World, publication: ExclusivePublication) {
    drop(publication);
    world.run_for(3_000 * MS);
}

fn truncate(world: &mut World, position: i64) {
    world.ask(|it| it.truncate_recording(0, position)).unwrap();
    world.signal(RecordingSignal::Delete);
}

pub(crate) struct Reader(pub(crate) PersistentSubscription);

impl Reader {
    fn live(world: &mut World) -> Self {
        Self::live_with(world, context(LIVE, CONTROL))
    }

    fn live_with(world: &mut World, context: PersistentContext) -> Self {
        let mut reader = PersistentSubscription::new(&world.aeron, context).unwrap();
        world.until("it is live", |world| {
            reader.poll(world.host_view().1, 1, |_| {}).unwrap();
            reader.is_live().then_some(())
        });
        Self(reader)
    }

    /// Reads exactly these messages, unless the subscription fails.
    pub(crate) fn read(
        &mut self,
        world: &mut World,
        run: Run,
        mut numbers: Range<usize>,
    ) -> Result<(), PersistentError> {
        world.until("the messages or a failure", |world| {
            let polled = self.0.poll(world.host_view().1, 9, |it| {
                let number = numbers.next().unwrap();
                assert!(it.payload == run.message(number), "{run:?}: not {number}");
            });
            (polled.is_err() || numbers.is_empty()).then_some(polled.map(drop))
        })
    }

    pub(crate) fn follow(
        &mut self,
        world: &mut World,
        run: Run,
        from: &mut ExclusivePublication,
        numbers: Range<usize>,
    ) -> i64 {
        for number in numbers {
            run.send(world, from, number..number + 1);
            self.read(world, run, number..number + 1).unwrap();
        }
        from.position()
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    Restart,
    StoppedRecording,
    Truncation,
}

/// How a recording loses its end, and whether its extension has the same session id.
#[derive(Clone, Copy, Debug)]
struct Interruption {
    loss: Loss,
    keeps_session_id: bool,
}

/// The numbers of messages that a recording keeps, loses, and gains by its extension.
#[derive(Clone, Copy, Debug)]
struct MessageCounts {
    kept: usize,
    lost: usize,
    added: usize,
}

/// Replaces a reader by one that starts from the text of its cursor.
fn restart(world: &World, reader: Reader) -> Reader {
    let text = reader.0.cursor().unwrap().to_string();
    let context = PersistentContext {
        start: StartFrom::Cursor(text.parse().unwrap()),
        ..context(LIVE, CONTROL)
    };
    Reader(PersistentSubscription::new(&world.aeron, context).unwrap())
}

/// Lets a reader read `lost` messages that its recording does not keep, and then `added` messages
/// of an extension.
fn resume(
    seed: u64,
    interruption: Interruption,
    old: Run,
    new: Run,
    counts: MessageCounts,
    is_restarted: bool,
) -> Result<(), PersistentError> {
    let Interruption {
        loss,
        keeps_session_id,
    } = interruption;
    let MessageCounts { kept, lost, added } = counts;
    let mut world = World::with_long_idle(seed);
    let (mut publication, _, subscription_id) = world.record();
    let session_id = keeps_session_id.then_some(publication.session_id());
    let mut reader = Reader::live(&mut world);
    let stop = reader.follow(&mut world, old, &mut publication, 0..kept);
    world.until_recorded(0, stop);
    match loss {
        Loss::Restart => world.kill_archive_after(0),
        Loss::StoppedRecording => {
            world.ask(|it| it.stop_recording(subscription_id)).unwrap();
            world.signal(RecordingSignal::Stop);
        }
        Loss::Truncation => {}
    }
    reader.follow(&mut world, old, &mut publication, kept..kept + lost);
    if loss == Loss::Truncation {
        world.until_recorded(0, publication.position());
        world.ask(|it| it.stop_recording(subscription_id)).unwrap();
        world.signal(RecordingSignal::Stop);
        truncate(&mut world, stop);
    }
    if is_restarted {
        reader = restart(&world, reader);
    }
    close(&mut world, publication);
    if loss == Loss::Restart {
        // The driver must time out the killed archive.
        world.run_for(15_000 * MS);
        world.start_archive();
    }
    let mut publication = extend(&mut world, session_id);
    let end = new.send(&mut world, &mut publication, 0..added);
    // In the other cases, the reader resumes while the recorder lags.
    if !seed.is_multiple_of(5) {
        world.until_recorded(0, end);
    }
    reader.read(&mut world, new, 0..added.max(1))
}

#[test]
fn a_persistent_reader_goes_on_only_if_the_recording_continues_what_it_has_read() {
    for seed in 0..192 {
        let mut rng = taranis_runtime::cycle::Rng::with_seed(seed);
        let loss = [Loss::Restart, Loss::StoppedRecording, Loss::Truncation][seed as usize % 3];
        let [old, new] = [1, 2].map(|id| Run {
            id,
            lengths: [1, 1, 300, 3_000][rng.usize(..4)],
        });
        let lost = if seed % 4 == 0 { 0 } else { rng.usize(1..9) };
        let counts = MessageCounts {
            kept: rng.usize(1..120),
            lost,
            added: rng.usize(1..40),
        };
        let how = Interruption {
            loss,
            keeps_session_id: rng.bool(),
        };
        let outcome = resume(seed, how, old, new, counts, seed >= 96);
        let case = format!("{seed} {how:?} {old:?} {new:?} {counts:?}: {outcome:?}");
        match outcome {
            Err(PersistentError::InvalidPosition(_)) => assert!(lost > 0, "{case}"),
            _ => assert!(lost == 0 && outcome.is_ok(), "{case}"),
        }
    }
}

/// A publisher has restarted with a new recording, and has reached a position that the old one has too.
#[test]
fn a_persistent_reader_does_not_go_live_on_the_stream_of_another_recording() {
    const RECORDED: usize = 200;
    let [old, new] = [1, 2].map(|id| Run { id, lengths: 1 });
    let with_session = format!("{CHANNEL}|session-id=5");
    for (channel, sent) in [
        (CONTROL, 150),
        (CONTROL, RECORDED),
        (CHANNEL, 150),
        (CHANNEL, RECORDED),
        (&with_session, 150),
    ] {
        let mut world = World::with_long_idle(1);
        let (mut publication, _, subscription_id) = world.record_on(channel);
        let end = old.send(&mut world, &mut publication, 0..RECORDED);
        world.until_recorded(0, end);
        world.ask(|it| it.stop_recording(subscription_id)).unwrap();
        close(&mut world, publication);
        let mut publication = world.record_on(channel).0;
        new.send(&mut world, &mut publication, 0..sent);

        let mut reader = PersistentSubscription::new(&world.aeron, context(LIVE, CONTROL)).unwrap();
        let mut read = 0;
        for turn in 0..1_000 {
            world.run_for(MS);
            if turn > 600 {
                publication.offer(&new.message(turn)).unwrap();
            }
            // The live stream appears while the replay has far to go.
            let polled = reader.poll(world.host_view().1, usize::from(turn > 200), |it| {
                assert!(
                    it.payload == old.message(read),
                    "{channel} {sent}: not {read}"
                );
                read += 1;
            });
            assert!(!reader.is_live(), "{channel} {sent}: live after {read}");
            if polled.is_err() {
                break;
            }
        }
        assert_eq!(read, RECORDED, "{channel} {sent}");
    }
}

/// The other publisher has begun first, and is not held back by the reader.
#[test]
fn a_persistent_reader_finds_its_stream_among_those_of_other_publishers() {
    let [own, other] = [1, 2].map(|id| Run { id, lengths: 300 });
    for channel in [CONTROL, CHANNEL] {
        let mut world = World::with_long_idle(1);
        let mut first = world.record_on(channel).0;
        let pending = world.aeron.async_add_exclusive_publication(channel, STREAM);
        let mut second = world.wait(pending.unwrap());
        world.signal(RecordingSignal::Start);
        let context = PersistentContext {
            recording_id: 1,
            ..context("aeron:ipc", CONTROL)
        };
        let mut reader = Reader::live_with(&mut world, context);
        for number in 0..1_000 {
            other.send(&mut world, &mut first, number..number + 1);
            reader.follow(&mut world, own, &mut second, number..number + 1);
        }
    }
}

/// The extension has other messages at that place, has no frame there, or never gets so far.
#[test]
fn a_persistent_reader_fails_if_more_is_lost_than_it_remembers() {
    let old = Run { id: 1, lengths: 1 };
    for (lengths, added, keeps_session_id) in [(1, 1_200, true), (3_000, 60, true), (1, 0, false)] {
        let how = Interruption {
            loss: Loss::StoppedRecording,
            keeps_session_id,
        };
        let new = Run { id: 2, lengths };
        let counts = MessageCounts {
            kept: 5,
            lost: 1_100,
            added,
        };
        for is_restarted in [false, true] {
            let outcome = resume(1, how, old, new, counts, is_restarted);
            let is_invalid = matches!(outcome, Err(PersistentError::InvalidPosition(_)));
            assert!(is_invalid, "{lengths} {added}: {outcome:?}");
        }
    }
}

/// The reader resumes inside a fragmented message, or before one that its handler has put off.
/// What it has read may be purged at the last moment.
#[test]
fn a_restart_of_the_archive_costs_a_persistent_reader_no_message() {
    let run = Run {
        id: 1,
        lengths: 3_000,
    };
    for seed in 0..12 {
        let mut world = World::with_long_idle(seed);
        let mut publication = world.record().0;
        let end = run.send(&mut world, &mut publication, 0..1_000);
        world.until_recorded(0, end);
        let mut reader = PersistentSubscription::new(&world.aeron, context(LIVE, CONTROL)).unwrap();
        let (mut read, mut position, mut calls) = (0, 0, 0);
        let mut left = 1 + 111 * seed as usize;
        world.until("some fragments", |world| {
            for _ in 0..10 {
                let polled = reader.controlled_poll(world.host_view().1, left.min(1), |it| {
                    calls += 1;
                    if calls % 2 == 0 {
                        return Action::Abort;
                    }
                    (read, position) = (read + 1, it.header.position);
                    Action::Continue
                });
                left -= polled.unwrap();
            }
            (left == 0).then_some(())
        });
        world.stop_archive_after(0);
        world.start_archive();
        if seed % 2 == 1 {
            world.until("it is about to ask for a replay", |world| {
                reader.poll(world.host_view().1, 0, |_| {}).unwrap();
                (world.counted(114) == [3]).then_some(())
            });
            world
                .ask(|it| it.purge_segments(0, position / TERM * TERM))
                .unwrap();
        }
        Reader(reader).read(&mut world, run, read..1_000).unwrap();
    }
}

#[test]
fn a_persistent_reader_gives_up_on_a_replay_that_always_fails() {
    let (mut world, run) = (
        World::with_long_idle(1),
        Run {
            id: 1,
            lengths: 3_000,
        },
    );
    let (mut publication, _, subscription_id) = world.record();
    let damaged = run.send(&mut world, &mut publication, 0..10) as usize;
    let end = run.send(&mut world, &mut publication, 10..20);
    world.until_recorded(0, end);
    world.ask(|it| it.stop_recording(subscription_id)).unwrap();
    world.signal(RecordingSignal::Stop);
    let (names, mut bytes) = world.files(0);
    bytes[damaged..damaged + 32].fill(0);
    world.put_file(names[0].as_ref(), &bytes[..TERM as usize]);
    let reader = PersistentSubscription::new(&world.aeron, context(LIVE, CONTROL)).unwrap();
    let error = Reader(reader).read(&mut world, run, 0..20).unwrap_err();
    assert!(
        error.to_string().contains("unexpected end of recording"),
        "{error}"
    );
}

/// The live stream and the replay then have different bytes in each message.
#[test]
fn timestamps_in_the_payload_do_not_fail_a_persistent_reader() {
    let mut world = World::with_long_idle(1);
    let cast = "aeron:udp?control=10.0.0.1:9000|control-mode=dynamic|term-length=64k|ssc=true";
    let live = "aeron:udp?endpoint=10.0.0.1:9001|control=10.0.0.1:9000|channel-rcv-ts-offset=0";
    let mut publication = world.record_on(cast).0;
    let mut reader = PersistentSubscription::new(&world.aeron, context(live, CONTROL)).unwrap();
    let mut poll = |world: &mut World| {
        let polled = reader.poll(world.host_view().1, 9, |_| {});
        (polled.unwrap(), reader.is_live())
    };
    world.until("it is live", |world| poll(world).1.then_some(()));
    let end = world.publish(&mut publication, [16]);
    world.until("a message", |world| (poll(world).0 == 1).then_some(()));
    world.until_recorded(0, end);
    close(&mut world, publication);
    world.run_for(15_000 * MS);
    world.until("it has left", |world| (!poll(world).1).then_some(()));
    world.until("it awaits the live stream", |world| {
        poll(world);
        (world.counted(114) == [15]).then_some(())
    });
}

/// With `reliable=false`, the live stream or the replay lacks messages that the other one has.
#[test]
fn gaps_of_an_unreliable_channel_do_not_fail_a_persistent_reader() {
    const LIVE_PORT: u16 = 9001;
    const REPLAY_PORT: u16 = 9002;
    let run = Run { id: 1, lengths: 1 };
    for lossy in [LIVE_PORT, REPLAY_PORT] {
        let mut world = World::with_long_idle(1);
        let cast = "aeron:udp?control=10.0.0.1:9000|control-mode=dynamic|term-length=64k|ssc=true";
        let mut publication = world.record_on(cast).0;
        let at = |port| {
            format!(
                "aeron:udp?endpoint=10.0.0.1:{port}|reliable={}",
                port != lossy
            )
        };
        let mut context = context(&format!("{}|control=10.0.0.1:9000", at(LIVE_PORT)), CONTROL);
        context.replay_channel = at(REPLAY_PORT);
        let mut reader = Reader::live_with(&mut world, context);
        reader.follow(&mut world, run, &mut publication, 0..3);
        world.simulation.set_wire(Some(Box::new(move |it| {
            let has_it = it
                .bytes
                .chunks(32)
                .any(|it| it.starts_with(&[run.id, 3, 0]));
            if it.to.port() == lossy && has_it {
                Fate::Lose
            } else {
                Fate::Pass
            }
        })));
        run.send(&mut world, &mut publication, 3..4);
        world.run_for(10 * MS);
        if lossy == REPLAY_PORT {
            reader.read(&mut world, run, 3..4).unwrap();
        }
        let end = reader.follow(&mut world, run, &mut publication, 4..7);
        world.until_recorded(0, end);
        close(&mut world, publication);
        world.run_for(15_000 * MS);
        let mut has_replayed = false;
        world.until("it has compared, and awaits the live stream", |world| {
            let now = world.host_view().1;
            let polled = reader.0.poll(now, 9, |_| panic!("a message is repeated"));
            assert!(polled.is_ok(), "{lossy}: {polled:?}");
            has_replayed |= reader.0.is_replaying();
            (has_replayed && world.counted(114) == [15]).then_some(())
        });
    }
}

/// Replicates a stopped recording within the archive. Returns the error message of a failure.
pub(crate) fn replicate_from(
    world: &mut World,
    src_recording_id: i64,
    dst_recording_id: i64,
) -> Result<i64, String> {
    let (replication, options) = replication_within(src_recording_id, dst_recording_id);
    world.signals.clear();
    let id = world
        .ask(|it| it.replicate_with(&replication, &options))
        .unwrap();
    world.run_for(3_000 * MS);
    let mut answers = std::iter::from_fn(|| world.take_answer(id));
    if let Some(error) = answers.find_map(Result::err) {
        world.signal(RecordingSignal::ReplicateEnd);
        return Err(error.to_string());
    }
    Ok(world.signal(RecordingSignal::Sync))
}

#[test]
fn a_replication_resumes_only_if_the_source_continues_the_copy() {
    for seed in 0..24 {
        let mut rng = taranis_runtime::cycle::Rng::with_seed(seed);
        let mut world = World::with_long_idle(seed);
        let lengths = [1, 1, 3_000][seed as usize % 3];
        let [old, new] = [1, 2].map(|id| Run { id, lengths });
        let (kept, lost) = (
            rng.usize(1..120),
            rng.usize(1..9) * usize::from(seed % 4 > 0),
        );
        // The source ends before the copy, exactly with it, or after it.
        let added = [lost / 2, lost, lost + 30, lost + 30][rng.usize(..4)];
        let (mut publication, _, subscription_id) = world.record();
        let session_id = (added != lost && rng.bool()).then_some(publication.session_id());
        let stop = old.send(&mut world, &mut publication, 0..kept);
        let copied = old.send(&mut world, &mut publication, kept..kept + lost);
        world.until_recorded(0, copied);
        world.ask(|it| it.stop_recording(subscription_id)).unwrap();
        close(&mut world, publication);
        assert_eq!(replicate_from(&mut world, 0, -1), Ok(copied));

        truncate(&mut world, stop);
        let mut publication = extend(&mut world, session_id);
        let end = new.send(&mut world, &mut publication, kept..kept + added);
        close(&mut world, publication);
        let outcome = replicate_from(&mut world, 0, 1);
        let case = format!("{seed} {lengths} {kept} {lost} {added}: {outcome:?}");
        assert_eq!(outcome.ok(), (lost == 0).then_some(end), "{case}");
        let expected = if lost == 0 { end } else { copied };
        assert_eq!(
            world.ask(|it| it.stop_position(1)).unwrap(),
            expected,
            "{case}"
        );
        let kept = if lost == 0 { end } else { stop } as usize;
        let [source, copy] = [0, 1].map(|id| without_session_ids(world.files(id).1, kept));
        assert!(source == copy, "{case}");
    }
}

/// Returns the first `length` bytes of a recording, with the session ids of its frames zeroed.
fn without_session_ids(mut bytes: Vec<u8>, length: usize) -> Vec<u8> {
    let mut at = 0;
    while at < length {
        let frame_length = u32::from_le_bytes(*bytes[at..].first_chunk().unwrap());
        assert!(frame_length > 0, "no frame at {at}");
        bytes[at + 12..at + 16].fill(0);
        at += (frame_length as usize).next_multiple_of(32);
    }
    bytes.truncate(length);
    bytes
}

#[test]
fn a_cursor_is_valid_after_any_message_and_in_no_other_recording() {
    let run = Run {
        id: 1,
        lengths: 3_000,
    };
    let mut world = World::with_long_idle(1);
    let (mut publication, _, subscription_id) = world.record();
    let end = run.send(&mut world, &mut publication, 0..1_200);
    world.until_recorded(0, end);
    let mut reader =
        Reader(PersistentSubscription::new(&world.aeron, context(LIVE, CONTROL)).unwrap());
    assert_eq!(reader.0.cursor(), None);
    let mut next = 0;
    // Each reader ends after one more fragment, which may be the first of a message.
    for last in [1, 2, 3, 40, 700, 1_150] {
        world.until("the messages", |world| {
            let is_done = next >= last;
            let polled = reader.0.poll(world.host_view().1, 1, |it| {
                assert!(it.payload == run.message(next), "not {next}");
                next += 1;
            });
            (polled.unwrap() > 0 && is_done).then_some(())
        });
        reader = restart(&world, reader);
    }
    reader.read(&mut world, run, next..1_200).unwrap();
    let start = StartFrom::Cursor(reader.0.cursor().unwrap());
    drop(reader);
    world.ask(|it| it.stop_recording(subscription_id)).unwrap();
    close(&mut world, publication);

    // The other streams have the same frames at the same positions.
    let other = Run { id: 2, ..run };
    for (channel, why) in [
        (CHANNEL, "other messages"),
        ("aeron:ipc?term-length=64k", "another stream"),
    ] {
        let (mut publication, recording_id, subscription_id) = world.record_on(channel);
        let end = other.send(&mut world, &mut publication, 0..1_300);
        world.until_recorded(recording_id, end);
        let context = PersistentContext {
            recording_id,
            start,
            ..context(LIVE, CONTROL)
        };
        let mut reader = Reader(PersistentSubscription::new(&world.aeron, context).unwrap());
        let error = reader
            .read(&mut world, other, 0..1)
            .unwrap_err()
            .to_string();
        assert!(error.contains(why), "{error}");
        world.ask(|it| it.stop_recording(subscription_id)).unwrap();
        close(&mut world, publication);
    }
}
