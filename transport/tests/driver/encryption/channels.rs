//! Tests that every kind of channel works over links, and that nothing travels beside them.

use std::collections::BTreeSet;

use taranis_runtime::config::Nanos;
use taranis_transport::{
    counters::{SystemCounter, type_id},
    driver::encryption::{Cipher, EncryptionMode},
};

use super::fixture::{Drivers, Line, Plan, STREAM, Sent, UNICAST};
use crate::{
    refusals::{assert_not_published, refusals},
    world::{MS, SECOND},
};

const DYNAMIC: &str = "aeron:udp?control-mode=dynamic|control=10.0.0.1:20001|fc=min";

fn manual(drivers: &mut Drivers, receivers: &[usize]) -> Line {
    let world = &mut drivers.world;
    let publication = world.publish(0, "aeron:udp?control-mode=manual|fc=min", STREAM);
    let subscribe = |driver: &usize| {
        let channel = format!("aeron:udp?endpoint=10.0.0.{}:20002", driver + 1);
        let subscription = world.subscribe(*driver, &channel, STREAM);
        world.answer(publication.async_add_destination(&channel).unwrap());
        subscription
    };
    let subscriptions = receivers.iter().map(subscribe).collect();
    drivers.connected(publication, subscriptions)
}

fn dynamic(drivers: &mut Drivers, receivers: &[usize]) -> Line {
    let publication = drivers.world.publish(0, DYNAMIC, STREAM);
    let subscribe = |driver: &usize| {
        let channel = format!("{DYNAMIC}|endpoint=10.0.0.{}:20003", driver + 1);
        drivers.world.subscribe(*driver, &channel, STREAM)
    };
    let subscriptions = receivers.iter().map(subscribe).collect();
    drivers.connected(publication, subscriptions)
}

pub(super) fn lossy(mut plan: Plan) -> Plan {
    let link = &mut plan.simulation.link;
    (link.loss_ppm, link.duplicate_ppm, link.reorder_ppm) = (20_000, 10_000, 10_000);
    plan.simulation.sockets.refused_ppm = 20_000;
    plan.simulation.sockets.without_segments_ppm = 500_000;
    plan
}

#[test]
fn every_kind_of_channel_and_of_frame_travels_sealed() {
    let mut plan = lossy(Plan::of(3));
    plan.drivers[1].cipher = Cipher::RustCrypto;
    plan.change = |_, settings| {
        settings.event_log = Some("FRAME_IN".to_owned());
        settings.cubic_measure_rtt = true;
    };
    let mut drivers = plan.start();
    let (requests, responses, channel) = drivers.call(2);
    let publication = drivers.world.publish(0, &channel, STREAM);
    let mut lines = vec![
        drivers.connected(publication, vec![responses]),
        requests,
        manual(&mut drivers, &[1, 2]),
        dynamic(&mut drivers, &[1, 2]),
        drivers.line(0, 1, &format!("{UNICAST}|cc=cubic")),
    ];
    for line in &mut lines {
        drivers.exchange(line, 100, 1_376);
    }
    let rejected = lines[4].subscriptions[0].images()[0]
        .info()
        .async_reject("enough");
    drivers.world.answer(rejected.unwrap());
    let Line {
        mut subscriptions, ..
    } = lines.swap_remove(2);
    drivers
        .world
        .until("an error and the end of a stream", |nodes| {
            let has_ended = subscriptions[0]
                .images()
                .iter()
                .all(|it| it.info().is_end_of_stream());
            (has_ended && nodes[0].system(SystemCounter::ErrorFramesReceived) > 0).then_some(())
        });

    let mut events = String::new();
    for node in &mut drivers.world.drivers {
        events.extend(std::iter::from_fn(|| node.event_log.as_mut()?.poll()));
    }
    for frame in [
        "DataHeader",
        " Setup",
        "StatusMessage",
        "Nak",
        "Rttm",
        "ResponseSetup",
    ] {
        assert!(events.contains(frame), "the event log shows no {frame}");
    }
    let wire = drivers.take_wire();
    let kinds: BTreeSet<_> = wire.iter().map(Sent::kind).collect();
    assert_eq!(kinds, [0x81, 0x83, 0x84, 0x85].into());
    assert!(!wire.iter().any(Sent::shows_payload));
    // With the headers of IPv4 and UDP, this is an IP MTU of 1,460.
    assert_eq!(wire.iter().map(|it| it.bytes.len()).max(), Some(1_432));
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
fn the_longest_datagrams_and_runs_fit_into_udp() {
    let mut plan = Plan::of(2);
    plan.change = |_, settings| settings.term_buffer_length.0 = 1 << 20;
    let mut drivers = plan.start();
    for (port, mtu) in [(1, 65_472), (2, 1_024)] {
        let channel = format!("aeron:udp?endpoint=10.0.0.2:2000{port}|mtu={mtu}");
        let mut line = drivers.line(0, 1, &channel);
        drivers.exchange(&mut line, 200_000 / mtu, mtu - 32);
    }
    assert_eq!(drivers.world.counter(0, SystemCounter::ShortSends), 0);
    let channel = format!("{UNICAST}|mtu=65504");
    assert_not_published(&mut drivers.world, &channel, "expected at most 65472");
}

/// Sends messages under loss, across a restart of both drivers. Returns the number of distinct
/// nonces, the number of repeated ones, and the hash of the run.
fn nonces(change: impl FnOnce(&mut Plan)) -> ((usize, usize), u64) {
    let mut plan = lossy(Plan::of(2));
    change(&mut plan);
    let mut drivers = plan.start();
    for _ in 0..2 {
        let mut line = drivers.line(0, 1, UNICAST);
        drivers.exchange(&mut line, 100, 1_376);
        assert!(drivers.world.counter(0, SystemCounter::RetransmitsSent) > 0);
        drivers.restart(0);
        drivers.restart(1);
    }
    (drivers.audit.count(), drivers.world.simulation.hash())
}

#[test]
fn no_nonce_is_used_twice_unless_the_entropy_repeats_and_a_seed_replays_with_either_cipher() {
    let ((distinct, repeated), hash) = nonces(|_| {});
    assert!(distinct > 200 && repeated == 0, "{distinct} {repeated}");
    let other = nonces(|plan| {
        plan.drivers
            .iter_mut()
            .for_each(|it| it.cipher = Cipher::RustCrypto)
    });
    assert_eq!(other.1, hash);
    assert!(nonces(|plan| plan.repeats_entropy = true).0.1 > 0);
}

#[test]
fn keys_change_and_links_are_renewed_by_use_and_by_age_without_a_lost_message() {
    // In each case, only one of the two limits can be reached.
    for (datagrams, seconds, messages) in [(4, 3_600, 4_200), (1 << 20, 2, 10)] {
        let mut plan = lossy(Plan::of(2));
        plan.limits = Some((datagrams, Nanos(seconds * SECOND as i64)));
        let mut drivers = plan.start();
        let mut line = drivers.line(0, 1, &format!("{UNICAST}|mtu=64"));
        drivers.exchange(&mut line, messages, 32);
        for _ in 0..4 {
            drivers.exchange_for_a_second(&mut line);
        }
        assert!(drivers.count(0, type_id::HANDSHAKES) > 1, "{datagrams}");
        assert_eq!(line.subscriptions[0].images().len(), 1);
        let (distinct, repeated) = drivers.audit.count();
        assert!(
            distinct > messages && repeated == 0,
            "{distinct} {repeated}"
        );
    }
}

#[test]
fn a_link_that_carries_frames_one_way_stays_and_a_silent_one_is_forgotten() {
    let mut plan = Plan::of(2);
    plan.change = |_, settings| {
        settings.image_liveness_timeout = Nanos(2 * SECOND as i64);
        settings.publication_linger_timeout = Nanos(1_000);
        settings.timer_interval = Nanos(100 * MS as i64);
    };
    let mut drivers = plan.start();
    // The receiver never answers the SETUP frames of a stream that nobody has subscribed to.
    let _other = drivers.world.subscribe(1, UNICAST, STREAM + 1);
    let publication = drivers.world.publish(0, UNICAST, STREAM);
    drivers.world.run_for(3 * SECOND);
    assert_eq!(drivers.count(0, type_id::HANDSHAKES), 1);
    let links = drivers.counters(1, type_id::LINK_DATAGRAMS);
    let label = "link-datagrams: member-0 10.0.0.2:20000 10.0.0.1:";
    assert!(
        matches!(&links[..], [(it, 20..)] if it.starts_with(label)),
        "{links:?}"
    );
    drop(publication);
    drivers.world.run_for(3 * SECOND);
    for driver in 0..2 {
        assert_eq!(drivers.counters(driver, type_id::LINK_DATAGRAMS), []);
    }
    assert_eq!(drivers.count(0, type_id::ENCRYPTED_SOCKETS), 0);
}

/// Returns the time from a restart until a stream from driver 0 to driver 1 is connected again.
fn time_to_resume(mode: EncryptionMode, kind: &str, restarted: usize) -> u64 {
    let mut plan = Plan::of(2);
    plan.drivers.iter_mut().for_each(|it| it.mode = mode);
    let mut drivers = plan.start();
    let (sending, receiving) = match kind {
        "unicast" => (UNICAST.to_owned(), UNICAST.to_owned()),
        "manual" => (
            "aeron:udp?control-mode=manual".to_owned(),
            UNICAST.to_owned(),
        ),
        _ => (
            DYNAMIC.to_owned(),
            format!("{DYNAMIC}|endpoint=10.0.0.2:20003"),
        ),
    };
    let publish = |drivers: &mut Drivers| {
        let publication = drivers.world.publish(0, &sending, STREAM);
        if kind == "manual" {
            drivers
                .world
                .answer(publication.async_add_destination(UNICAST).unwrap());
        }
        publication
    };
    let mut publication = publish(&mut drivers);
    let mut subscription = drivers.world.subscribe(1, &receiving, STREAM);
    drivers.world.run_for(250 * MS);
    assert!(subscription.is_connected());
    drivers.restart(restarted);
    let restarted_ns = drivers.world.simulation.now_ns();
    match restarted {
        0 => publication = publish(&mut drivers),
        _ => subscription = drivers.world.subscribe(1, &receiving, STREAM),
    }
    drivers.world.until("the stream resumes", |_| {
        let mut sessions = subscription
            .images()
            .iter()
            .map(|it| it.info().session_id());
        sessions
            .any(|it| it == publication.session_id())
            .then_some(())
    });
    drivers.world.simulation.now_ns() - restarted_ns
}

#[test]
fn a_stream_resumes_after_a_restart_about_as_soon_as_a_plain_one() {
    for kind in ["unicast", "manual", "dynamic"] {
        for restarted in [0, 1] {
            let [plain, sealed] = [EncryptionMode::Off, EncryptionMode::Require]
                .map(|mode| time_to_resume(mode, kind, restarted));
            assert!(
                sealed <= plain + 100 * MS,
                "{kind} {restarted}: {sealed} {plain}"
            );
        }
    }
}

#[test]
fn responses_resume_at_once_after_either_side_has_restarted() {
    let mut drivers = Plan::of(2).start();
    let mut kept = Vec::new();
    for restarted in [0, 1, 0] {
        let (requests, responses, channel) = drivers.call(1);
        let begun_ns = drivers.world.simulation.now_ns();
        let publication = drivers.world.publish(0, &channel, STREAM);
        kept.push(drivers.connected(publication, vec![responses]));
        assert!(drivers.world.simulation.now_ns() - begun_ns < 100 * MS);
        drop(requests);
        drivers.world.run_for(150 * MS);
        drivers.restart(restarted);
    }
}

#[test]
fn channels_whose_requested_protection_is_impossible_are_refused() {
    let mut plan = Plan::of(1);
    let mut drivers = Plan::of(1).start();
    let own = "aeron:udp?endpoint=10.0.0.1:20000|control=10.0.0.1:20009";
    let group = "aeron:udp?endpoint=239.1.1.1:20001|interface=10.0.0.1";
    let world = &mut drivers.world;
    let tagged = format!("{own}|peers=members,ann|tags=7");
    let _kept = (world.publish(0, &tagged, 9), world.subscribe(0, &tagged, 9));
    for (channel, words) in [
        (own.to_owned(), "must agree on ats and peers"),
        (format!("{own}|ats=false"), "must agree on ats and peers"),
        (
            format!("{own}|peers=members|ats=false"),
            "peers needs encryption",
        ),
        (format!("{own}|peers=a/b"), "peers is invalid"),
        (format!("{own}|peers=,"), "peers is invalid"),
    ] {
        for (_, text) in refusals(world, &channel) {
            assert!(text.contains(words), "{text}");
        }
    }
    world.publish(0, &format!("{own}|peers=ann,members|ats=true"), 8);
    world.publish(0, "aeron:udp?tags=7", 7);
    let several = world.publish(0, "aeron:udp?control-mode=manual", 6);
    for destination in [group.to_owned(), format!("{own}|ats=false")] {
        let mut added = several.async_add_destination(&destination).unwrap();
        world.until("a refusal", |_| added.poll().err());
    }
    let mut plain = drivers.line(0, 0, &format!("{group}|ats=false"));
    drivers.exchange(&mut plain, 1, 100);
    assert!(drivers.take_wire().iter().any(Sent::shows_payload));

    plan.drivers[0].plain_channels = false;
    let channel = format!("{own}|ats=false");
    assert_not_published(&mut plan.start().world, &channel, "plain_channels is false");
}

#[test]
fn two_drivers_go_from_off_to_require_and_back_one_at_a_time() {
    use EncryptionMode::{Off, Prefer, Require};
    let mut plan = Plan::of(2);
    plan.drivers.iter_mut().for_each(|it| it.mode = Off);
    let mut drivers = plan.start();
    let mut line = drivers.line(0, 1, UNICAST);
    for (driver, mode, is_sealed) in [
        (0, Prefer, false),
        (1, Prefer, true),
        (0, Require, true),
        (1, Require, true),
        (0, Prefer, true),
        (1, Prefer, true),
        (1, Off, false),
    ] {
        drivers.plan.drivers[driver].mode = mode;
        drivers.restart(driver);
        match driver {
            0 => line.publication = drivers.world.publish(0, UNICAST, STREAM),
            _ => line.subscriptions[0] = drivers.world.subscribe(1, UNICAST, STREAM),
        }
        drivers.world.run_for(1_300 * MS);
        drivers.take_wire();
        let passed = drivers.count(0, type_id::PLAIN_DATAGRAMS_PASSED);
        drivers.exchange(&mut line, 20, 100);
        let shows = drivers.take_wire().iter().any(Sent::shows_payload);
        let is_counted = drivers.count(0, type_id::PLAIN_DATAGRAMS_PASSED) > passed;
        assert_eq!([shows, is_counted], [!is_sealed; 2], "{driver} {mode:?}");
    }
}
