//! Tests that extend the recordings of two streams on one channel, and of the errors for a stream
//! that does not match (07 §4.5).

use taranis_archive::{
    client::{ArchiveError, Replay},
    codecs::{RecordingSignal, SourceLocation},
    error::ErrorCode,
    recorder::RecPos,
};
use taranis_transport::{
    client::{ExclusivePublication, ImageHandlers},
    uri::{ChannelUri, keys},
};

use crate::world::{TERM, World};

const ENDPOINT: &str = "aeron:udp?endpoint=10.0.0.1:23265";
const STREAMS: [i32; 2] = [10, 11];
const SOURCE: SourceLocation = SourceLocation::Remote;
const REPLAYS: (&str, i32) = ("aeron:ipc?term-length=64k", 7);
const MESSAGES: usize = 100;

/// A stream that is being recorded.
struct ActiveRecording {
    publication: ExclusivePublication,
    subscription_id: i64,
    recording_id: i64,
}

fn channel_from(position: i64) -> ChannelUri {
    let mut channel = ChannelUri::parse(ENDPOINT).unwrap();
    channel
        .set_initial_position(position, 7, TERM as i32)
        .unwrap();
    channel
}

fn message(stream_id: i32, number: usize) -> Vec<u8> {
    vec![stream_id as u8 ^ number as u8; number * 7 % 900]
}

impl World {
    fn begin(&mut self, correlation_id: i64, stream_id: i32, position: i64) -> ActiveRecording {
        let subscription_id = self.answer(correlation_id).unwrap();
        let channel = channel_from(position).to_string();
        let pending = self
            .aeron
            .async_add_exclusive_publication(&channel, stream_id);
        let publication = self.wait(pending.unwrap());
        let (session_id, archive_id) = (publication.session_id(), self.session.archive_id());
        let recording_id = self.until("a counter of the recording", |world| {
            let counters = world.aeron.counters();
            RecPos::find_by_session(counters, archive_id, session_id).map(|(id, _)| id)
        });
        ActiveRecording {
            publication,
            subscription_id,
            recording_id,
        }
    }

    /// Publishes messages numbered from `from` and stops the recording. Returns its id and stop
    /// position.
    fn end(&mut self, mut live: ActiveRecording, stream_id: i32, from: usize) -> (i64, i64) {
        for number in from..from + MESSAGES {
            let message = message(stream_id, number);
            self.until("the message is taken", |_| {
                live.publication.offer(&message).ok()
            });
        }
        let end = live.publication.position();
        self.until_recorded(live.recording_id, end);
        self.ask(|session| session.stop_recording(live.subscription_id))
            .unwrap();
        assert_eq!(self.signal(RecordingSignal::Stop), end);
        (live.recording_id, end)
    }

    /// Replays a whole recording, and asserts that the original and the extension's messages arrive
    /// once and in order.
    fn must_replay(&mut self, stream_id: i32, recording_id: i64, end: i64) {
        let handlers = ImageHandlers::default();
        let (channel, replay_stream) = REPLAYS;
        let pending = self
            .aeron
            .async_add_subscription(channel, replay_stream, handlers);
        let mut subscription = self.wait(pending.unwrap());
        let replay = Replay {
            recording_id,
            position: 0,
            length: end,
            channel,
            stream_id: replay_stream,
            limit_counter_id: None,
        };
        self.ask(|session| session.replay(&replay)).unwrap();
        let mut number = 0;
        self.until("the replay's end", |_| {
            subscription.poll(64, |replayed| {
                assert!(replayed.payload == message(stream_id, number), "{number}");
                number += 1;
            });
            (number == 2 * MESSAGES).then_some(())
        });
    }

    /// Tries to extend a recording with a stream that does not match, and returns the error
    /// message.
    fn mismatch_error(&mut self, recording_id: i64, channel: &ChannelUri) -> String {
        let channel = channel.to_string();
        let correlation_id =
            self.session
                .extend_recording(recording_id, &channel, STREAMS[0], SOURCE, true);
        let correlation_id = correlation_id.unwrap();
        self.answer(correlation_id).unwrap();
        let pending = self
            .aeron
            .async_add_exclusive_publication(&channel, STREAMS[0]);
        let _publication = self.wait(pending.unwrap());
        match self.answer(correlation_id).unwrap_err() {
            ArchiveError::Refused { code, message, .. } => {
                assert_eq!(code, ErrorCode::InvalidExtension.relevant_id());
                message
            }
            other => panic!("{other}"),
        }
    }
}

#[test]
fn two_streams_of_one_channel_are_extended_side_by_side() {
    let mut world = World::new(1);
    let started = STREAMS.map(|stream| {
        let correlation_id = world
            .session
            .start_recording(ENDPOINT, stream, SOURCE, false);
        world.begin(correlation_id.unwrap(), stream, 0)
    });
    let mut streams = STREAMS.into_iter();
    let stopped = started.map(|live| world.end(live, streams.next().unwrap(), 0));

    let mut streams = STREAMS.into_iter();
    let extended = stopped.map(|(id, end)| {
        let stream = streams.next().unwrap();
        let correlation_id = world
            .session
            .extend_recording(id, ENDPOINT, stream, SOURCE, false);
        let live = world.begin(correlation_id.unwrap(), stream, end);
        assert_eq!(live.recording_id, id);
        assert_eq!(world.signal(RecordingSignal::Extend), end);
        live
    });
    let mut streams = STREAMS.into_iter();
    let stopped = extended.map(|live| world.end(live, streams.next().unwrap(), MESSAGES));
    for (stream, (id, end)) in STREAMS.into_iter().zip(stopped) {
        world.must_replay(stream, id, end);
    }

    let (id, end) = stopped[0];
    let words = world.mismatch_error(id, &channel_from(0));
    let expected = format!("image.joinPosition=0 != rec.stopPosition={end}");
    assert!(words.contains(&expected), "{words}");
    let mut other_mtu = channel_from(end);
    other_mtu.put(keys::MTU, "1024").unwrap();
    let words = world.mismatch_error(id, &other_mtu);
    assert!(
        words.contains("image.mtuLength=1024 != rec.mtuLength=1408"),
        "{words}"
    );
}
