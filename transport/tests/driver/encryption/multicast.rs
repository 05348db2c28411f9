//! Tests of encrypted multicast and name gossip.

use std::collections::BTreeSet;

use taranis_runtime::config::Nanos;
use taranis_transport::{
    counters::{SystemCounter, type_id},
    driver::{DriverSettings, NameResolver},
};

use super::{
    channels::lossy,
    fixture::{Drivers, KEY, Line, Plan, STREAM, Sent, TRUSTED, key_file, trust_file},
    interference::deliver,
};
use crate::world::{MS, SECOND};

const GROUP: &str = "aeron:udp?endpoint=224.20.30.39:40456|fc=min";

pub(super) fn group(drivers: &mut Drivers, sender: usize, receivers: &[usize]) -> Line {
    let subscribe = |driver: &usize| drivers.world.subscribe(*driver, GROUP, STREAM);
    let subscriptions = receivers.iter().map(subscribe).collect();
    let publication = drivers.world.publish(sender, GROUP, STREAM);
    drivers.connected(publication, subscriptions)
}

/// Returns the indices of the secrets with which data was sealed.
fn secrets(wire: &[Sent]) -> BTreeSet<&[u8]> {
    let data = wire.iter().filter(|it| it.kind() == 0x82);
    data.map(|it| &it.bytes[5..8]).collect()
}

#[test]
fn a_group_gets_every_message_sealed_once_while_datagrams_are_lost_and_secrets_change() {
    let mut plan = lossy(Plan::of(3));
    plan.limits = Some((6, Nanos(300 * MS as i64)));
    let mut drivers = plan.start();
    let mut line = group(&mut drivers, 0, &[0, 1, 2]);
    drivers.exchange(&mut line, 200, 1_376);
    let full = |wire: &[Sent]| wire.iter().filter(|it| it.bytes.len() == 1_432).count();
    let mut wire = drivers.take_wire();
    assert!((200..400).contains(&full(&wire)), "{}", full(&wire));
    drivers.exchange_for_a_second(&mut line);
    wire.extend(drivers.take_wire());
    assert!(secrets(&wire).len() >= 3);
    assert!(
        wire.iter()
            .all(|it| it.to.ip().is_multicast() && !it.shows_payload())
    );
    let kinds: BTreeSet<_> = wire.iter().map(Sent::kind).collect();
    assert_eq!(kinds, [0x81, 0x82, 0x83, 0x84, 0x85].into());
    for driver in 0..3 {
        assert_eq!(drivers.count(driver, type_id::AUTHENTICATION_FAILURES), 0);
        assert_eq!(
            drivers.world.counter(driver, SystemCounter::InvalidPackets),
            0
        );
    }
    assert_eq!(drivers.audit.count().1, 0);
}

#[test]
fn two_senders_and_two_sockets_of_one_receiver_share_a_group() {
    let mut drivers = Plan::of(3).start();
    let several = drivers
        .world
        .subscribe(2, "aeron:udp?control-mode=manual", STREAM);
    drivers
        .world
        .answer(several.async_add_destination(GROUP).unwrap());
    let mut line = group(&mut drivers, 0, &[2]);
    let publication = drivers.world.publish(1, GROUP, STREAM);
    line.subscriptions.push(several);
    drivers.world.until("both senders have two images", |_| {
        let has_both = line
            .subscriptions
            .iter_mut()
            .all(|it| it.images().len() == 2);
        (has_both && publication.is_connected()).then_some(())
    });
    drivers.exchange(&mut line, 100, 1_000);
    line.publication = publication;
    drivers.exchange(&mut line, 100, 1_000);
    drivers.world.run_for(2 * SECOND);
    let handshakes = [0, 1, 2].map(|it| drivers.count(it, type_id::HANDSHAKES));
    assert_eq!(handshakes, [2, 2, 4]);
}

#[test]
fn data_replayed_to_a_new_receiver_is_refused_and_invented_senders_cost_little() {
    let mut drivers = Plan::of(3).start();
    let mut line = group(&mut drivers, 0, &[1]);
    drivers.exchange(&mut line, 20, 1_000);
    let mut recorded = drivers.take_wire();
    recorded.retain(|it| it.bytes.len() > 1_000);
    let mut newcomer = drivers.world.subscribe(2, GROUP, STREAM);
    drivers
        .world
        .until("an image", |_| newcomer.is_connected().then_some(()));
    let opened = drivers.count(2, type_id::BYTES_DECRYPTED);
    deliver(&mut drivers, recorded.clone());
    assert_eq!(drivers.count(2, type_id::REPLAYED_DATAGRAMS), 20);
    assert!(drivers.count(2, type_id::BYTES_DECRYPTED) < opened + 1_000);

    drivers.take_wire();
    let invented = (0..400_u16).map(|number| {
        let mut sent = recorded[0].clone();
        sent.bytes[6..8].copy_from_slice(&number.to_le_bytes());
        sent
    });
    deliver(&mut drivers, invented);
    drivers.world.run_for(100 * MS);
    let handshakes = drivers
        .take_wire()
        .iter()
        .filter(|it| it.kind() == 0x83)
        .count();
    // Each of the two receivers gives one host this share of its slots.
    assert_eq!(handshakes, 2 * 52);
    line.subscriptions.push(newcomer);
    drivers.exchange(&mut line, 20, 1_000);
}

#[test]
fn a_revoked_receiver_opens_nothing_after_the_reload_and_the_others_lose_nothing() {
    let mut drivers = Plan::of(3).start();
    let channel = GROUP.replace("min", "max");
    let mut revoked = drivers.world.subscribe(2, &channel, STREAM);
    let subscriptions = vec![drivers.world.subscribe(1, &channel, STREAM)];
    let publication = drivers.world.publish(0, &channel, STREAM);
    let mut line = drivers.connected(publication, subscriptions);
    drivers
        .world
        .until("an image", |_| revoked.is_connected().then_some(()));
    drivers.write(0, TRUSTED, &trust_file([(0, 0), (1, 0)]));
    drivers.exchange_for_a_second(&mut line);
    let opened = drivers.count(2, type_id::BYTES_DECRYPTED);
    assert!(opened > 1_000);
    drivers.exchange_for_a_second(&mut line);
    assert_eq!(drivers.count(2, type_id::BYTES_DECRYPTED), opened);
    assert_eq!(drivers.world.counter(1, SystemCounter::NakMessagesSent), 0);
    drivers.assert_logged_once(0, &["at 10.0.0.3:40456", "is not trusted"]);
}

#[test]
fn a_group_survives_a_new_key_of_its_sender_and_restarts() {
    let mut drivers = Plan::of(2).start();
    let mut line = group(&mut drivers, 0, &[1]);
    drivers.write(1, TRUSTED, &trust_file([(0, 0), (0, 1)]));
    drivers.exchange_for_a_second(&mut line);
    drivers.write(0, KEY, &key_file(0, 1));
    drivers.exchange_for_a_second(&mut line);
    assert_eq!(drivers.count(1, type_id::HANDSHAKES), 2);
    drivers.write(1, TRUSTED, &trust_file([(0, 1)]));
    drivers.exchange_for_a_second(&mut line);
    assert_eq!(drivers.count(1, type_id::HANDSHAKES), 2);
    assert_eq!(drivers.world.counter(1, SystemCounter::NakMessagesSent), 0);

    for restarted in [1, 0] {
        drivers.restart(restarted);
        let begun_ns = drivers.world.simulation.now_ns();
        match restarted {
            0 => line.publication = drivers.world.publish(0, GROUP, STREAM),
            _ => line.subscriptions[0] = drivers.world.subscribe(1, GROUP, STREAM),
        }
        line = drivers.connected(line.publication, line.subscriptions);
        // A plain stream waits for the next heartbeat too.
        assert!(drivers.world.simulation.now_ns() - begun_ns < 150 * MS);
    }
}

#[test]
fn trusted_drivers_gossip_sealed_and_an_untrusted_one_is_not_heard() {
    let mut plan = Plan::of(4);
    plan.change = |driver, settings: &mut DriverSettings| {
        settings.name_resolver_supplier = NameResolver::Driver;
        settings.resolver_name = Some(format!("name{driver}"));
        settings.resolver_interface = Some("0.0.0.0:8050".to_owned());
        settings.resolver_bootstrap_neighbor = Some("driver1:8050".to_owned());
    };
    plan.trusted = 3;
    let mut drivers = plan.start();
    drivers.world.run_for(4 * SECOND);
    let known = [0, 1, 2, 3].map(|it| drivers.count(it, type_id::RESOLVER_CACHE));
    assert_eq!(known, [2, 2, 2, 0]);
    let mut line = drivers.line(1, 2, "aeron:udp?endpoint=name2:20000");
    drivers.exchange(&mut line, 1, 100);
    assert!(
        drivers
            .take_wire()
            .iter()
            .all(|it| (0x81..=0x86).contains(&it.kind()))
    );
    drivers.assert_logged_once(0, &["at 10.0.0.4:8050", "is not trusted"]);
    assert_eq!(drivers.world.counter(1, SystemCounter::FreeFails), 0);
}
