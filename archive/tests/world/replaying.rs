//! Tests of how and at which position replays end (07 §7.3).

use std::path::Path;

use taranis_archive::{
    checksum::Checksum,
    client::{ArchiveError, Replay},
};
use taranis_runtime::sim::{Delay, Settings};
use taranis_transport::client::{Counter, ImageHandlers, Subscription};

use crate::world::{MS, TERM, World};

/// The payload length of a 1,024-byte frame.
const MESSAGE: usize = 992;
const FRAME: i64 = 1024;
const CHANNEL: &str = "aeron:ipc?term-length=64k";
const STREAM: i32 = 7;

/// How a replay ended, as seen by its subscriber.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct End {
    position: i64,
    is_revoked: bool,
}

fn replay_of(recording_id: i64, position: i64, length: i64) -> Replay<'static> {
    Replay {
        recording_id,
        position,
        length,
        channel: CHANNEL,
        stream_id: STREAM,
        limit_counter_id: None,
    }
}

impl World {
    fn listen(&mut self) -> Subscription {
        let handlers = ImageHandlers::default();
        let pending = self.aeron.async_add_subscription(CHANNEL, STREAM, handlers);
        self.wait(pending.unwrap())
    }

    /// Polls until the image reaches the end of the stream.
    fn read_to_end(&mut self, subscription: &mut Subscription) -> End {
        self.until("the end of the replay", |_| {
            subscription.poll(64, |_| {});
            let image = subscription.images().first()?;
            let info = image.info();
            info.is_end_of_stream().then(|| End {
                position: image.position(),
                is_revoked: info.is_publication_revoked(),
            })
        })
    }

    /// Polls until the image reaches `position`.
    fn read_until(&mut self, subscription: &mut Subscription, position: i64) {
        self.until("the replay's progress", |_| {
            subscription.poll(64, |_| {});
            let image = subscription.images().first()?;
            (image.position() >= position).then_some(())
        });
    }
}

/// A replay whose length ends inside a frame sends that whole frame, as Aeron's archive does.
#[test]
fn a_replay_that_ends_inside_a_frame_sends_all_of_it_and_ends() {
    let mut world = World::new(1);
    let (id, _) = world.record_all([MESSAGE; 100]);
    let mut subscription = world.listen();
    for (position, length, end) in [(0, 96, FRAME), (TERM, 3 * FRAME + 32, TERM + 4 * FRAME)] {
        world
            .ask(|session| session.replay(&replay_of(id, position, length)))
            .unwrap();
        let seen = world.read_to_end(&mut subscription);
        let is_revoked = false;
        assert_eq!(
            seen,
            End {
                position: end,
                is_revoked
            }
        );
        world.until("the image goes", |_| {
            subscription.poll(1, |_| {});
            subscription.images().is_empty().then_some(())
        });
    }
}

#[test]
fn a_replay_from_inside_a_frame_is_refused() {
    let mut world = World::new(2);
    let (id, _) = world.record_all([MESSAGE; 100]);
    let response = world.ask(|session| session.replay(&replay_of(id, FRAME + 32, 96)));
    let ArchiveError::Refused { code, message, .. } = response.unwrap_err() else {
        panic!("not the archive's");
    };
    assert_eq!(code, 16, "{message}");
    assert!(
        message.contains("does not point to a valid frame"),
        "{message}"
    );
}

/// A bounded replay ends at the last value of its limit counter once that is closed, even if a
/// counter with a greater value reuses the id.
#[test]
fn a_bounded_replay_ends_at_the_last_limit_when_its_counter_is_closed() {
    for is_reused in [false, true] {
        let mut world = World::new(3);
        let (id, _) = world.record_all([MESSAGE; 100]);
        let pending = world.aeron.async_add_counter(1_001, &[], "bound").unwrap();
        let bound = world.wait(pending);
        bound.set(5 * FRAME);
        let mut subscription = world.listen();
        let replay = Replay {
            limit_counter_id: Some(bound.id()),
            ..replay_of(id, 0, -1)
        };
        world.ask(|session| session.replay(&replay)).unwrap();
        world.read_until(&mut subscription, 5 * FRAME);
        bound.set(7 * FRAME);
        world.read_until(&mut subscription, 7 * FRAME);
        // This bound is inside a frame, so that frame must not be sent.
        bound.set(8 * FRAME + 32);
        world.read_until(&mut subscription, 8 * FRAME);
        let counter_id = bound.id();
        drop(bound);
        // The archive is stalled while the counter id is reused.
        world.stall_archive(if is_reused { 2_000 * MS } else { 0 });
        let mut others = Vec::new();
        while is_reused
            && others
                .last()
                .is_none_or(|other: &Counter| other.id() != counter_id)
        {
            let pending = world.aeron.async_add_counter(1_001, &[], "another");
            let other = world.wait(pending.unwrap());
            other.set(90 * FRAME);
            others.push(other);
            world.run_for(100 * MS);
        }
        let seen = world.read_to_end(&mut subscription);
        let position = 8 * FRAME;
        assert_eq!(
            seen,
            End {
                position,
                is_revoked: false
            },
            "{is_reused}"
        );
    }
}

/// A replay that is stopped early must revoke its publication, because only a complete replay may
/// end with a normal end of stream (07 §7.3).
#[test]
fn a_replay_that_is_stopped_is_revoked() {
    let mut world = World::new(4);
    let (mut publication, id, _) = world.record();
    let end = world.publish(&mut publication, [MESSAGE; 3]);
    world.until_recorded(id, end);
    let mut subscription = world.listen();
    let replaying = world
        .ask(|session| session.replay(&replay_of(id, 0, -1)))
        .unwrap();
    world.read_until(&mut subscription, end);
    world.ask(|session| session.stop_replay(replaying)).unwrap();
    let seen = world.read_to_end(&mut subscription);
    assert_eq!(
        seen,
        End {
            position: end,
            is_revoked: true
        }
    );
}

/// Such a replay is merged with a live stream, and a revocation would discard what a subscriber has not read.
#[test]
fn a_stopped_replay_that_signals_no_end_is_not_revoked() {
    let mut world = World::new(4);
    let (mut publication, id, _) = world.record();
    let end = world.publish(&mut publication, [MESSAGE; 3]);
    world.until_recorded(id, end);
    let channel = "aeron:udp?endpoint=10.0.0.1:9000|eos=false|linger=0";
    let [mut fast, mut slow] = [(); 2].map(|()| world.subscribe(channel, STREAM));
    let replay = Replay {
        channel,
        ..replay_of(id, 0, -1)
    };
    let replaying = world.ask(|session| session.replay(&replay)).unwrap();
    world.read_until(&mut fast, end);
    world.ask(|session| session.stop_replay(replaying)).unwrap();
    world.run_for(3_000_000_000);
    assert_eq!(slow.poll(10, |_| {}), 3);
}

/// A replay of an active recording waits at the end of a segment, whether or not the next file
/// exists.
#[test]
fn a_live_replay_waits_at_the_end_of_a_segment_until_more_is_recorded() {
    let mut world = World::new(5);
    let (mut publication, id, subscription_id) = world.record();
    let end = world.publish(&mut publication, [MESSAGE; 64]);
    assert_eq!(end, TERM);
    world.until_recorded(id, end);
    // Wait for the directory fsync, because the recorder fails if its file is removed before that.
    world.run_for(10 * MS);
    world.remove_segment(id, TERM);
    let mut subscription = world.listen();
    world
        .ask(|session| session.replay(&replay_of(id, 0, -1)))
        .unwrap();
    world.read_until(&mut subscription, end);
    world.run_for(10 * MS);
    let image = subscription.images().first().unwrap();
    assert!(!image.info().is_end_of_stream(), "it waits");
    world
        .ask(|session| session.stop_recording(subscription_id))
        .unwrap();
    let seen = world.read_to_end(&mut subscription);
    assert_eq!(
        seen,
        End {
            position: end,
            is_revoked: false
        }
    );
}

/// A replay fails with an error where a truncated or partly copied segment file ends.
#[test]
fn a_replay_of_a_segment_that_is_too_short_ends_with_an_error() {
    for rest in [0, 16, 512] {
        let mut world = World::new(6);
        let (id, _) = world.record_all([MESSAGE; 10]);
        let (names, bytes) = world.files(id);
        let left = 5 * FRAME as usize;
        world.put_file(Path::new(&names[0]), &bytes[..left + rest]);
        let mut subscription = world.listen();
        let correlation_id = world.session.replay(&replay_of(id, 0, -1)).unwrap();
        world.answer(correlation_id).unwrap();
        world.read_until(&mut subscription, 5 * FRAME);
        let refused = world.answer(correlation_id).unwrap_err().to_string();
        let words = format!("unexpected end of recording at position={left}");
        assert!(refused.contains(&words), "{refused}");
    }
}

/// A second replay to the same endpoint succeeds while the driver is still closing that endpoint.
/// The driver rejects the publication at first, so the archive has to retry (07 §7.2).
#[test]
fn a_replay_succeeds_while_the_endpoint_of_the_previous_one_is_closing() {
    let mut settings = Settings::seeded(7);
    settings.sockets.completion = Delay::between(500 * MS, 500 * MS);
    let mut world = World::with(settings, |_| {});
    let (id, end) = world.record_all([MESSAGE; 10]);
    let channel = "aeron:udp?endpoint=10.0.0.1:23271|linger=0";
    let handlers = ImageHandlers::default();
    let pending = world
        .aeron
        .async_add_subscription(channel, STREAM, handlers);
    let mut subscription = world.wait(pending.unwrap());
    let replay = Replay {
        channel,
        ..replay_of(id, 0, -1)
    };
    world.ask(|session| session.replay(&replay)).unwrap();
    assert_eq!(world.read_to_end(&mut subscription).position, end);
    world.until_endpoint_closes("10.0.0.1:23271");
    world.ask(|session| session.replay(&replay)).unwrap();
}

#[test]
fn no_frame_with_a_wrong_checksum_is_published() {
    let mut world = World::with(Settings::seeded(1), |storage| {
        storage.record_checksum = Some(Checksum::Crc32c);
        storage.replay_checksum = Some(Checksum::Crc32c);
    });
    let (id, end) = world.record_all([MESSAGE; 3].into_iter().chain([0]).chain([3001; 50]));
    world.overwrite("0-0.rec", 2 * FRAME as u64 - 1, &[1]);
    let mut subscription = world.listen();
    for (from, to) in [(0, FRAME), (2 * FRAME, end)] {
        world
            .ask(|session| session.replay(&replay_of(id, from, to - from)))
            .unwrap();
        assert_eq!(world.read_to_end(&mut subscription).position, to);
        world.until("the image goes", |_| {
            subscription.images().is_empty().then_some(())
        });
    }
    for from in [0, FRAME] {
        let correlation_id = world.session.replay(&replay_of(id, from, -1)).unwrap();
        world.answer(correlation_id).unwrap();
        let words = world.refusal(|_| Ok(correlation_id));
        assert!(
            words.starts_with("CRC checksum mismatch at position=1024 ("),
            "{words}"
        );
        assert_eq!(subscription.poll(64, |_| {}), 0);
    }
}
