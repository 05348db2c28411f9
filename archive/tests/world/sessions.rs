//! Tests of how control sessions start, which requests they accept and when they end (06 §5.3,
//! §5.4, with the changes up to Aeron 1.54).

use taranis_archive::{
    codecs::control::{AuthConnectRequest, CloseSessionRequest},
    conductor::ArchiveSettings,
};
use taranis_runtime::{
    sbe::Message as _,
    sim::{Delay, Settings},
};
use taranis_transport::counters::type_id;

use crate::world::{CONTROL, CONTROL_STREAM, MS, World};

#[test]
fn a_session_takes_requests_from_its_own_image_alone() {
    let mut world = World::new(1);
    let (id, end) = world.record_all([100; 3]);
    let pending = world
        .aeron
        .async_add_exclusive_publication(CONTROL, CONTROL_STREAM);
    let mut other_publication = world.wait(pending.unwrap());
    let close = CloseSessionRequest {
        control_session_id: world.session.control_session_id(),
    };
    world.until("the other publication's request is sent", |_| {
        other_publication.offer(&close.to_vec()).ok()
    });
    world.run_for(100 * MS);
    assert_eq!(world.ask(|session| session.stop_position(id)).unwrap(), end);
}

/// The archive's pings fill the flow control window of a client that does not poll. The archive
/// must then end that client's session (06 §5.3).
#[test]
fn a_client_that_has_stopped_reading_loses_its_session() {
    let mut settings = Settings::seeded(2);
    settings.longest_idle_ns = 100 * MS;
    let mut world = World::with(settings, |_| {});
    world.pause_ns = u64::MAX / 2;
    // This is long enough for the archive's pings to fill a term.
    world.run_for(1_200_000 * MS);
    world.pause_ns = 0;
    world.until("the session's end", |world| {
        (!world.session.is_connected()).then_some(())
    });
}

/// A client can reconnect while the driver is still closing the endpoint of its previous response
/// channel. The driver rejects the publication at first, so the archive has to retry (06 §5.3).
#[test]
fn a_client_connects_again_while_its_last_session_is_being_closed() {
    let mut settings = Settings::seeded(3);
    settings.sockets.completion = Delay::between(500 * MS, 500 * MS);
    let mut world = World::with(settings, |_| {});
    let channel = "aeron:udp?endpoint=10.0.0.1:23270";
    let session = world.connect(channel);
    session.close();
    world.until_endpoint_closes("10.0.0.1:23270");
    assert!(world.connect(channel).is_connected());
}

#[test]
fn session_ids_are_not_consecutive_and_repeat_with_a_simulations_seed() {
    let ids = |seed| {
        let mut world = World::new(seed);
        [(); 2].map(|()| world.connect(CONTROL).control_session_id())
    };
    let [first, second] = ids(1);
    assert!(first.abs_diff(second) > 1 << 32, "{first}, {second}");
    assert_eq!(ids(1), [first, second]);
    assert_ne!(ids(2), [first, second]);
}

#[test]
fn a_remote_client_gets_no_responses_over_ipc_or_from_a_socket_of_its_choice() {
    const REMOTE: &str = "aeron:udp?endpoint=10.0.0.1:8010";
    let listen = |it: &mut ArchiveSettings| it.control_channel = REMOTE.to_owned();
    let mut world = World::with_archive(Settings::seeded(1), |_| {}, listen);
    let pending = world
        .aeron
        .async_add_exclusive_publication(REMOTE, CONTROL_STREAM);
    let mut requests = world.wait(pending.unwrap());
    for response_channel in [
        "aeron:ipc?alias=ann",
        "aeron:udp?endpoint=10.0.0.1:9|alias=ann|control=10.0.0.1:7|tags=5",
    ] {
        let request = AuthConnectRequest {
            correlation_id: 1,
            response_stream_id: 77,
            version: 1 << 16,
            response_channel,
            encoded_credentials: &[],
            client_info: "",
        };
        world.until("it is sent", |_| requests.offer(&request.to_vec()).ok());
        world.run_for(100 * MS);
    }
    let counters = world.aeron.counters().iter();
    let limits = counters.filter(|it| it.type_id() == type_id::PUBLISHER_LIMIT);
    let labels = limits.map(|it| it.label());
    let labels: Vec<_> = labels.filter(|it| it.contains("alias=ann")).collect();
    let expected = "aeron:udp?endpoint=10.0.0.1:9|alias=ann|term-length";
    assert!(
        labels.len() == 1 && labels[0].contains(expected),
        "{labels:#?}"
    );
}
