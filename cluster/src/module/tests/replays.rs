//! Tests of replays of the local log recording, which services read at their own pace (09 §13.3).

use taranis_runtime::sbe::Message as _;
use taranis_transport::client::{ExclusivePublication, Image, ImageHandlers, Subscription};

use super::world::World;
use crate::{
    consensus::{codecs::SessionMessageHeader, protocol::Outcome, quorum::Committed},
    module::{
        channels,
        components::tasks::{Prepare, Replay, Task, TruncateLog},
        sessions::Sessions,
    },
    test_driver::CYCLES_MAX,
};

const END: i64 = 1_024;
/// The position up to which the replay has been read when the election restarts.
const READ: i64 = 96;
const HEADER: i64 = 32;

/// A replay that this member and its service have joined.
struct Joined {
    task: Task,
    /// The archive's replay publication.
    stream: ExclusivePublication,
    /// The service's image of the replay.
    image: Image,
    _subscription: Subscription,
}

/// A replay that the service has been asked to join.
struct AnnouncedReplay {
    task: Task,
    stream: ExclusivePublication,
    channel: String,
    session_id: i32,
}

fn announce_replay(world: &mut World, from: i64) -> AnnouncedReplay {
    let mut task = Task::Replay(Replay::new(from, END));
    let before = world.archive.replays.len();
    world.until(&mut task, |world| world.archive.replays.len() > before);
    let (_, id) = *world.archive.replays.last().unwrap();
    let (stream_id, session_id) = (world.context.replay_stream_id, id as i32);
    let channel = channels::of_session("aeron:ipc", session_id).unwrap();
    let at = format!("{channel}|term-length=64k|init-term-id=0|term-id=0|term-offset={from}");
    let stream = world.aeron.async_add_exclusive_publication(&at, stream_id);
    let stream = world.turns.wait(stream.unwrap());
    world.until(&mut task, World::poll_service_message);
    AnnouncedReplay {
        task,
        stream,
        channel,
        session_id,
    }
}

/// Subscribes to the replay as the service would, and waits for its image.
fn find(world: &mut World, announced: &AnnouncedReplay) -> (Subscription, Image) {
    let stream_id = world.context.replay_stream_id;
    let handlers = ImageHandlers::default();
    let subscription = world
        .aeron
        .async_add_subscription(&announced.channel, stream_id, handlers);
    let mut subscription = world.turns.wait(subscription.unwrap());
    for _ in 0..CYCLES_MAX {
        if let Some(image) = subscription.take_image_by_session_id(announced.session_id) {
            return (subscription, image);
        }
        world.turns.turn();
    }
    panic!("the service waits for ever");
}

fn join(world: &mut World, from: i64) -> Joined {
    let mut announced = announce_replay(world, from);
    let (subscription, image) = find(world, &announced);
    world.ack(from, &announced.channel);
    world.until(&mut announced.task, |world| {
        world
            .log
            .reading()
            .is_some_and(|reading| reading.end == END)
    });
    Joined {
        task: announced.task,
        stream: announced.stream,
        image,
        _subscription: subscription,
    }
}

/// Restarts the election, which abandons the task.
fn give_up(world: &mut World, task: &mut Task) {
    let nothing = Task::Truncate(TruncateLog::new(END));
    drop(std::mem::replace(task, nothing));
    let mut prepare = Task::Prepare(Prepare::new(&mut world.needs()));
    assert_eq!(world.finish(&mut prepare), Outcome::Done);
}

/// Reads the log as a member's duty cycle does.
fn read_log(world: &mut World) {
    let (archive, members) = (world.login.context(), world.members.all());
    let mut sessions = Sessions::new(&world.context, archive, members, world.aeron.clone());
    world
        .log
        .read(END, &mut (&mut sessions).into(), &mut world.requests)
        .unwrap();
}

/// Restarts the election when the member has read part of a replay and its service has read
/// nothing.
fn leave_half_read(world: &mut World) -> Joined {
    let mut joined = join(world, 0);
    joined
        .stream
        .append_padding((READ - HEADER) as usize)
        .unwrap();
    world
        .log
        .on_leader_commit(Committed::from_leader(READ, world.recording.recorded()));
    give_up(world, &mut joined.task);
    joined
}

/// An abandoned replay must keep running for a slow service. The next log starts at this member's
/// position, and a service that could not reach that position would stop the node.
#[test]
fn a_replay_keeps_running_until_services_have_joined_the_next_log() {
    let mut world = World::new("replay-left", END);
    let _left = leave_half_read(&mut world);
    let left = world.archive.replays.clone();
    assert_eq!(left.len(), 1, "the service has not read it");
    let mut next = join(&mut world, READ);
    world.until(&mut next.task, |world| {
        !world.archive.replays.contains(&left[0])
    });
    assert_eq!(world.archive.replays.len(), 1, "the next one goes on");
}

/// An abandoned replay must stay open for a service that has been asked to join it. An Aeron
/// service waits for such a log indefinitely, and ignores other join requests meanwhile (09 §14.3).
#[test]
fn an_abandoned_replay_stays_open_for_services_that_were_asked_to_join_it() {
    let mut world = World::new("replay-late", END);
    let mut left = announce_replay(&mut world, 0);
    give_up(&mut world, &mut left.task);
    let replays = world.archive.replays.clone();
    assert_eq!(replays.len(), 1, "the service may come yet");
    assert!(left.stream.is_connected(), "an archive ends it otherwise");
    let (_subscription, image) = find(&mut world, &left);
    assert_eq!(image.info().join_position(), 0);

    let mut next = join(&mut world, 0);
    world.until(&mut next.task, |world| {
        !world.archive.replays.contains(&replays[0])
    });
    assert_eq!(world.archive.replays.len(), 1, "the next one goes on");
}

/// Truncation must wait until services have read the replay, because the archive stops all replays
/// of a recording that it truncates.
#[test]
fn truncation_waits_until_services_have_read_the_replay() {
    let mut world = World::new("replay-cut", END);
    let mut left = leave_half_read(&mut world);
    let mut truncate = Task::Truncate(TruncateLog::new(READ));
    world.many_turns(&mut truncate);
    assert_eq!(world.archive.cuts, [0; 0]);
    left.image.poll(1, |_| {});
    assert_eq!(world.finish(&mut truncate), Outcome::Done);
    assert_eq!(world.archive.cuts, [READ]);
}

/// Truncation must wait until services have subscribed to the announced replay. A service that
/// subscribed afterwards would wait forever.
#[test]
fn truncation_waits_until_services_have_subscribed_to_the_announced_replay() {
    let mut world = World::new("replay-cut-late", END);
    let mut announced = announce_replay(&mut world, 0);
    give_up(&mut world, &mut announced.task);
    let mut truncate = Task::Truncate(TruncateLog::new(READ));
    world.many_turns(&mut truncate);
    assert_eq!(world.archive.cuts, [0; 0]);
    let _there = find(&mut world, &announced);
    assert_eq!(world.finish(&mut truncate), Outcome::Done);
}

/// A log can end with padding if the leader was killed after sending a term buffer's padding, but
/// before the next frame. The replay of such a log must still finish.
#[test]
fn a_log_that_ends_with_padding_is_replayed_to_its_end() {
    let mut world = World::new("replay-padding", END);
    let mut joined = join(&mut world, 0);
    joined
        .stream
        .append_padding((END - HEADER) as usize)
        .unwrap();
    for _ in 0..CYCLES_MAX {
        read_log(&mut world);
        if world.log.applied() == END {
            assert_eq!(world.finish(&mut joined.task), Outcome::Done);
            return;
        }
        world.turn(&mut [&mut joined.task]);
    }
    panic!("the replay never ends");
}

/// Timers and sessions must not go back in time when a leader's clock is behind its predecessor's,
/// or was set back (09 §13.7).
#[test]
fn cluster_time_is_never_earlier_than_the_last_timestamp_in_the_log() {
    let mut world = World::new("replay-time", END);
    let mut joined = join(&mut world, 0);
    let later = world.log.timestamp(world.now) + 3_600_000;
    let message = SessionMessageHeader {
        leadership_term_id: 0,
        cluster_session_id: 1,
        timestamp: later,
    };
    joined.stream.offer(&message.to_vec()).unwrap();
    for _ in 0..CYCLES_MAX {
        read_log(&mut world);
        if world.log.applied() > 0 {
            assert_eq!(world.log.timestamp(world.now), later);
            return;
        }
        world.turn(&mut [&mut joined.task]);
    }
    panic!("nothing is read");
}
