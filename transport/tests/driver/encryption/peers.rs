//! Tests of who may use a channel or a stream.

use taranis_runtime::{config::Setting as _, sim::Act};
use taranis_transport::{
    counters::{SystemCounter, type_id},
    driver::encryption::{EncryptionMode, Peers},
};

use super::fixture::{Plan, RESPONSES, STREAM, Sent, TRUSTED, UNICAST, trust_file};
use crate::world::{MS, SECOND};

#[test]
fn a_client_cannot_use_a_channel_of_the_members_in_either_direction() {
    let mut plan = Plan::of(3);
    plan.drivers[1].peers = Peers::parse("members").unwrap();
    let mut drivers = plan.start();
    let mut line = drivers.line(0, 1, UNICAST);
    let to_client = "aeron:udp?endpoint=10.0.0.3:20000";
    let mut listener = drivers.world.subscribe(2, to_client, STREAM);
    let _out = drivers
        .world
        .publish(0, &format!("{to_client}|peers=member-1"), STREAM);
    let intruder = drivers.world.publish(2, UNICAST, STREAM);
    drivers.world.run_for(2_200 * MS);
    assert!(!intruder.is_connected() && !listener.is_connected());
    assert_eq!(line.subscriptions[0].images().len(), 1);
    drivers.assert_logged_once(
        1,
        &["`client-2` at 10.0.0.3:", "peers=members", "add its name"],
    );
    drivers.assert_logged_once(0, &["`client-2` at 10.0.0.3:20000", "peers=member-1"]);
    drivers.assert_logged_once(2, &["10.0.0.2:20000 does not complete", "its trust file"]);
    assert!((0..2).all(|driver| drivers.count(driver, type_id::REFUSED_KEYS) > 1));
    let is_proof = |it: &Sent| it.kind() == 0x85 && it.to.ip().to_string() == "10.0.0.3";
    assert!(!drivers.take_wire().iter().any(is_proof));
    drivers.line(
        2,
        1,
        "aeron:udp?endpoint=10.0.0.2:20001|peers=clients,members",
    );
}

#[test]
fn an_untrusted_peer_is_reported_once_and_gets_in_when_its_line_is_added() {
    let mut drivers = Plan::of(2).start();
    drivers.write(1, TRUSTED, &trust_file([(1, 0)]));
    drivers.world.run_for(SECOND);
    let mut subscription = drivers.world.subscribe(1, UNICAST, STREAM);
    let publication = drivers.world.publish(0, UNICAST, STREAM);
    drivers.world.run_for(2_200 * MS);
    assert!(!subscription.is_connected());
    let line = trust_file([(0, 0)]);
    let key = line.split(' ').nth(1).unwrap();
    drivers.assert_logged_once(
        1,
        &["at 10.0.0.1:", key, "is not trusted", "taranis keys show"],
    );
    assert_eq!(drivers.count(1, type_id::REFUSED_KEYS), 2);
    drivers.write(1, TRUSTED, &line);
    drivers.connected(publication, vec![subscription]);
}

#[test]
fn a_plain_peer_is_reported_once_where_encryption_is_required() {
    for (mode, keys) in [
        (EncryptionMode::Require, ""),
        (EncryptionMode::Prefer, "|ats=true"),
    ] {
        let mut plan = Plan::of(2);
        (plan.drivers[0].mode, plan.drivers[1].mode) = (EncryptionMode::Off, mode);
        let mut drivers = plan.start();
        let (world, back) = (&mut drivers.world, "aeron:udp?endpoint=10.0.0.1:20000");
        let mut subscriptions = [
            world.subscribe(1, &format!("{UNICAST}{keys}"), STREAM),
            world.subscribe(0, back, STREAM),
        ];
        let _publications = [
            world.publish(0, UNICAST, STREAM),
            world.publish(1, &format!("{back}{keys}"), STREAM),
        ];
        world.run_for(5_300 * MS);
        assert!(!subscriptions.iter_mut().any(|it| it.is_connected()));
        drivers.assert_logged_once(1, &["10.0.0.1:", "sends unencrypted", "turn encryption on"]);
        drivers.assert_logged_once(1, &["10.0.0.1:20000 does not answer", "encryption.mode"]);
        assert!(drivers.count(1, type_id::PLAIN_DATAGRAMS_DROPPED) > 10);
        assert!(drivers.world.counter(0, SystemCounter::InvalidPackets) > 10);
    }
}

#[test]
fn a_peer_that_had_encryption_and_is_silent_is_not_told_to_turn_it_on() {
    let mut drivers = Plan::of(2).start();
    let _line = drivers.line(0, 1, UNICAST);
    // The peer has not opened this port yet, as after a restart.
    let silent = "aeron:udp?endpoint=10.0.0.2:20001";
    let _publication = drivers.world.publish(0, silent, STREAM);
    drivers.world.run_for(5_300 * MS);
    let log = drivers.log(0);
    let advises = |(text, _): &(String, _)| text.contains("encryption.mode");
    assert!(!log.iter().any(advises), "{log:?}");
    drivers.assert_logged_once(0, &["10.0.0.2:20001 does not answer", "restarting"]);
}

#[test]
fn a_trusted_peer_cannot_write_into_the_session_of_another() {
    let mut drivers = Plan::of(3).start();
    let channel = format!("{UNICAST}|session-id=5|init-term-id=0|term-id=0|term-offset=0");
    let mut line = drivers.line(0, 1, &channel);
    // This publication sends data, because its other destination answers.
    let several = channel.replace("endpoint=10.0.0.2:20000", "control-mode=manual");
    let other = drivers.world.publish(2, &several, STREAM);
    let own = "aeron:udp?endpoint=10.0.0.3:20000";
    let subscriptions = vec![drivers.world.subscribe(2, own, STREAM)];
    for destination in [UNICAST, own] {
        drivers
            .world
            .answer(other.async_add_destination(destination).unwrap());
    }
    let mut other = drivers.connected(other, subscriptions);
    drivers.world.run_for(10 * MS);
    let before = drivers.count(1, type_id::WRONG_PEER_DATAGRAMS);
    drivers.exchange(&mut other, 10, 1_000);
    drivers.world.run_for(10 * MS);
    assert!(drivers.count(1, type_id::WRONG_PEER_DATAGRAMS) >= before + 10);
    drivers.exchange(&mut line, 10, 100);
}

#[test]
fn a_trusted_peer_cannot_fetch_the_responses_of_another_even_if_it_asks_first() {
    let mut drivers = Plan::of(4).start();
    let (_requests, responses, channel) = drivers.call(2);
    let [server, client] = [0, 2].map(|it| drivers.world.drivers[it].host);
    drivers.world.simulation.act(Act::Cut(client, server));
    let publication = drivers.world.publish(0, &channel, STREAM);
    let control = RESPONSES.replace("control-mode=response", "endpoint=10.0.0.4:20000");
    let channel = format!("{control}|session-id={}", publication.session_id());
    let mut thief = drivers.world.subscribe(3, &channel, STREAM);
    drivers.world.run_for(20 * MS);
    assert!(drivers.count(0, type_id::WRONG_PEER_DATAGRAMS) > 0);
    drivers.world.simulation.act(Act::Heal(client, server));
    let mut line = drivers.connected(publication, vec![responses]);
    drivers.exchange(&mut line, 10, 100);
    assert!(!thief.is_connected());
}

#[test]
fn a_unicast_publication_takes_control_frames_only_from_its_receiver() {
    let mut drivers = Plan::of(3).start();
    // A socket that sends to a hostname is not connected, so every host can reach it.
    let channel = "aeron:udp?endpoint=driver2:20000|control=10.0.0.1:20001|session-id=5";
    let publication = drivers.world.publish(0, channel, STREAM);
    let _other = drivers
        .world
        .subscribe(2, &channel.replace("driver2", "driver3"), STREAM);
    drivers.world.run_for(20 * MS);
    assert!(drivers.count(0, type_id::WRONG_PEER_DATAGRAMS) > 0);
    // Both ends of this channel start a handshake.
    let subscription = drivers.world.subscribe(1, channel, STREAM);
    let mut line = drivers.connected(publication, vec![subscription]);
    drivers.exchange(&mut line, 10, 100);
}

#[test]
fn publications_to_one_address_keep_their_own_peers_and_an_image_names_its_sender() {
    let mut drivers = Plan::of(2).start();
    let other = drivers
        .world
        .publish(0, &format!("{UNICAST}|peers=clients"), STREAM);
    let mut line = drivers.line(0, 1, &format!("{UNICAST}|peers=members"));
    drivers.world.run_for(10 * MS);
    let images = line.subscriptions[0].images().iter();
    let names: Vec<_> = images.map(|it| it.info().peer_name()).collect();
    assert_eq!(names, [Some("member-0")]);
    assert!(!other.is_connected());
}

#[test]
fn a_peer_that_has_gone_is_not_reported_as_one_without_encryption() {
    let mut drivers = Plan::of(2).start();
    let _line = drivers.line(0, 1, UNICAST);
    drivers.restart(1);
    drivers.world.run_for(7 * SECOND);
    assert_eq!(drivers.log(0), []);
}

/// The source of a plain datagram may be forged, so the handshake is left to the sender.
#[test]
fn a_receiver_that_prefers_encryption_sends_no_handshake_to_a_plain_sender() {
    let mut plan = Plan::of(2);
    (plan.drivers[0].mode, plan.drivers[1].mode) = (EncryptionMode::Off, EncryptionMode::Prefer);
    let mut drivers = plan.start();
    drivers.line(0, 1, UNICAST);
    drivers.world.run_for(3 * SECOND);
    let wire = drivers.take_wire();
    assert!(!wire.is_empty() && wire.iter().all(|it| it.kind() < 0x80));
}
