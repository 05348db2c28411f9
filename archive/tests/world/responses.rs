//! Tests of response channels and of replay tokens (06 §5.7).

use taranis_archive::{client::PersistentSubscription, codecs::control::ReplayRequest};
use taranis_runtime::{sbe::Message as _, sim::Settings};
use taranis_transport::counters::type_id;

use crate::{
    following::{Stream, context},
    world::{CONTROL, CONTROL_STREAM, MS, World},
};

const REMOTE: &str = "aeron:udp?endpoint=10.0.0.1:8010";
const IPC_RESPONSE: &str = "aeron:ipc?control-mode=response";

#[test]
fn responses_and_replays_arrive_over_response_channels() {
    for (control, response) in [
        (CONTROL, IPC_RESPONSE),
        (
            REMOTE,
            "aeron:udp?control-mode=response|control=10.0.0.1:8020",
        ),
    ] {
        let mut world = World::with_archive(
            Settings::seeded(1),
            |_| {},
            |settings| settings.control_channel = REMOTE.to_owned(),
        );
        let mut stream = Stream::recorded(&mut world, CONTROL);
        let mut context = context("aeron:ipc", response);
        context.archive.control_channel = control.to_owned();
        context.archive.control_response_channel = response.to_owned();
        let mut reader = PersistentSubscription::new(&world.aeron, context).unwrap();
        stream.follow_with(&mut world, &mut reader);
        assert_eq!(world.counted(type_id::ARCHIVE_ERRORS), [0]);
    }
}

#[test]
fn a_replay_token_is_valid_only_for_its_recording_until_it_expires_or_its_session_ends() {
    let mut world = World::with_long_idle(1);
    let pending = world
        .aeron
        .async_add_exclusive_publication(CONTROL, CONTROL_STREAM);
    let mut requests = world.wait(pending.unwrap());
    let mut is_taken = |world: &mut World, recording_id, replay_token| {
        let errors = world.counted(type_id::ARCHIVE_ERRORS);
        let request = ReplayRequest {
            control_session_id: -1,
            correlation_id: -7,
            recording_id,
            position: 0,
            length: -1,
            replay_stream_id: 77,
            file_io_max_length: -1,
            replay_token,
            replay_channel: IPC_RESPONSE,
        };
        world.until("it is sent", |_| requests.offer(&request.to_vec()).ok());
        world.run_for(100 * MS);
        world.counted(type_id::ARCHIVE_ERRORS) == errors
    };
    let token = world.ask(|session| session.replay_token(5)).unwrap();
    assert!(is_taken(&mut world, 5, token));
    assert_eq!(world.refusal(|_| Ok(-7)), "unknown recording id: 5");
    assert!(!is_taken(&mut world, 6, token));
    assert!(!is_taken(&mut world, 5, token ^ 1));
    world.run_for(5_000 * MS);
    assert!(!is_taken(&mut world, 5, token));

    let token = world.ask(|session| session.replay_token(5)).unwrap();
    let next = world.connect(CONTROL);
    std::mem::replace(&mut world.session, next).close();
    world.run_for(100 * MS);
    assert!(!is_taken(&mut world, 5, token));
}
