//! Tests that a driver without a mode of encryption carries no credentials beyond the loopback interface.

use taranis_archive::client::{
    ArchiveContext, ArchiveError, Connect, Replication, ReplicationOptions, Session,
};
use taranis_runtime::sim::Settings;
use taranis_transport::security::Secret;

use crate::world::{CONTROL_STREAM, World};

const NETWORK: &str = "aeron:udp?endpoint=10.0.0.1:8010";
const LOGIN: &str = "ann:secret";

fn world() -> World {
    World::with_archive(
        Settings::seeded(1),
        |_| {},
        |settings| {
            settings.control_channel = NETWORK.to_owned();
            settings.replication_channel = "aeron:udp?endpoint=10.0.0.1:0".to_owned();
        },
    )
}

fn connect(
    world: &mut World,
    channel: &str,
    credentials: &str,
    adjust: fn(Connect) -> Connect,
) -> Result<Session, ArchiveError> {
    let context = ArchiveContext {
        control_channel: channel.to_owned(),
        control_response_channel: "aeron:udp?endpoint=10.0.0.1:0".to_owned(),
        credentials: Secret(credentials.to_owned()),
        ..ArchiveContext::default()
    };
    let mut connect = adjust(Connect::new(context, &world.aeron, world.host_view().1).unwrap());
    world.until("the connection's outcome", |world| {
        connect.poll(&world.aeron, world.host_view().1).transpose()
    })
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T, ArchiveError>) {
    let error = outcome.err().unwrap().to_string();
    assert!(error.contains("TARANIS_ENCRYPTION=off"), "{error}");
}

#[test]
fn a_client_presents_credentials_over_a_network_only_on_a_channel_that_is_plain_on_purpose() {
    let mut world = world();
    assert_refused(connect(&mut world, NETWORK, LOGIN, |it| it));
    let supplied = |it: Connect| it.with_supplier(Box::new(Vec::new()));
    assert_refused(connect(&mut world, NETWORK, "", supplied));
    let plain = format!("{NETWORK}|ats=false");
    connect(&mut world, &plain, LOGIN, |it| it).unwrap();
}

#[test]
fn the_credentials_of_a_replication_reach_neither_archive_over_a_plain_network() {
    let mut world = world();
    let replication = Replication {
        src_recording_id: world.record_all([100]).0,
        dst_recording_id: -1,
        stop_position: -1,
        src_control_channel: NETWORK,
        src_control_stream_id: CONTROL_STREAM,
        live_destination: "",
        replication_channel: "",
    };
    let options = ReplicationOptions {
        encoded_credentials: LOGIN.as_bytes(),
        ..ReplicationOptions::default()
    };
    let mut remote = connect(&mut world, NETWORK, "", |it| it).unwrap();
    assert_refused(remote.replicate_with(&replication, &options));

    let id = world.ask(|session| session.replicate_with(&replication, &options));
    assert_refused(world.answer(id.unwrap()));
}
