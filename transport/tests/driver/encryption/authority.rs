//! Tests of keys that an authority has signed, and of their revocation.

use std::collections::BTreeSet;

use taranis_transport::{
    counters::{SystemCounter, type_id},
    driver::encryption::{Authority, PrivateKey},
};

use super::{
    channels::lossy,
    fixture::{Drivers, KEY, Plan, STREAM, Sent, TRUSTED, UNICAST, key_file, trust_file},
    multicast::group,
};
use crate::world::{MS, SECOND};

fn authority(number: usize) -> Authority {
    let file = format!("taranis-authority-key authority ca{number:x<40}A");
    Authority::parse(file.as_bytes()).unwrap()
}

fn key(driver: usize, version: usize) -> PrivateKey {
    PrivateKey::parse(key_file(driver, version).as_bytes()).unwrap()
}

fn signed_by(number: usize, driver: usize, version: usize) -> String {
    let mut key = key(driver, version);
    authority(number).sign(&mut key).unwrap();
    key.file_text().0
}

/// Returns a trust file that names authority 0, and revokes the first keys of some drivers.
fn revoking(drivers: &[usize]) -> String {
    let line = |it: &usize| format!("@revoked {}\n", key(*it, 0).named());
    authority(0).trust_line() + "\n" + &String::from_iter(drivers.iter().map(line))
}

fn plan(drivers: usize, files: fn(usize) -> [String; 2]) -> Plan {
    let files = Some(files);
    Plan {
        files,
        ..Plan::of(drivers)
    }
}

fn all_signed(drivers: usize) -> Plan {
    plan(drivers, |driver| [signed_by(0, driver, 0), revoking(&[])])
}

fn kinds(drivers: &Drivers) -> BTreeSet<u8> {
    drivers.take_wire().iter().map(Sent::kind).collect()
}

/// Asserts that driver 1 refuses the `other` one in both directions, and names the cause.
#[track_caller]
fn assert_refused(start: impl Fn() -> Drivers, other: usize, parameter: &str, cause: &str) {
    for (from, to) in [(other, 1), (1, other)] {
        let mut drivers = start();
        let channel = |driver| {
            let parameter = if driver == 1 { parameter } else { "" };
            format!("aeron:udp?endpoint=10.0.0.{}:20000{parameter}", to + 1)
        };
        let mut subscription = drivers.world.subscribe(to, &channel(to), STREAM);
        let _publication = drivers.world.publish(from, &channel(from), STREAM);
        drivers.world.run_for(SECOND);
        assert!(!subscription.is_connected());
        drivers.assert_logged_once(1, &["is refused", cause]);
    }
}

#[test]
fn drivers_that_list_no_key_connect_and_no_answer_is_longer_than_its_cause() {
    let mut drivers = lossy(all_signed(2)).start();
    let mut line = drivers.line(0, 1, &format!("{UNICAST}|peers=members"));
    drivers.exchange(&mut line, 100, 100);
    let wire = drivers.take_wire();
    let handshakes = wire.iter().filter(|it| it.kind() > 0x82);
    let lengths: BTreeSet<_> = handshakes.map(|it| (it.kind(), it.bytes.len())).collect();
    assert_eq!(lengths, [(0x88, 364), (0x89, 364), (0x8A, 328)].into());
    assert!(
        !wire
            .iter()
            .any(|it| it.bytes.windows(7).any(|it| it == b"member-"))
    );
    assert!(
        drivers.counters(0, type_id::LINK_DATAGRAMS)[0]
            .0
            .contains("member-1")
    );
    assert_eq!([drivers.log(0), drivers.log(1)], [[], []]);
}

#[test]
fn listed_and_signed_keys_work_side_by_side_and_a_driver_without_either_part_sees_no_new_kind() {
    // Driver 0 knows nothing of the authority, and only driver 2 is not listed.
    let start = || {
        let files = |driver| match (driver, trust_file([(0, 0), (1, 0)])) {
            (0, listed) => [key_file(0, 0), listed],
            (1, listed) => [key_file(1, 0), listed + &revoking(&[])],
            (_, listed) => [signed_by(0, 2, 0), listed + &revoking(&[])],
        };
        plan(3, files).start()
    };
    for (from, to) in [(0, 1), (1, 0), (1, 2), (2, 1)] {
        let mut drivers = start();
        let channel = format!("aeron:udp?endpoint=10.0.0.{}:20000", to + 1);
        let mut line = drivers.line(from, to, &channel);
        drivers.exchange(&mut line, 10, 100);
        let has_certificates = kinds(&drivers).iter().any(|it| *it >= 0x88);
        assert_eq!(has_certificates, from == 2 || to == 2);
        assert_eq!([drivers.log(from), drivers.log(to)], [[], []]);
    }
}

#[test]
fn a_key_is_refused_unless_the_named_authority_has_signed_it_as_it_is() {
    let cases: [fn(usize) -> [String; 2]; 4] = [
        |it| [signed_by(usize::from(it == 2), it, 0), revoking(&[])],
        |it| {
            [
                if it == 2 {
                    key_file(2, 0)
                } else {
                    signed_by(0, it, 0)
                },
                revoking(&[]),
            ]
        },
        |it| {
            [
                signed_by(0, it, 0).replace("clients", "members"),
                revoking(&[]),
            ]
        },
        |it| {
            [
                signed_by(0, it, 0).replace("client-2", "member-0"),
                revoking(&[]),
            ]
        },
    ];
    for files in cases {
        assert_refused(|| plan(3, files).start(), 2, "", "nor names an authority");
    }
    assert_refused(|| all_signed(3).start(), 2, "|peers=members", "`client-2`");
}

#[test]
fn a_revoked_key_is_refused_even_if_it_is_listed() {
    let cases: [fn(usize) -> [String; 2]; 2] = [
        |it| [signed_by(0, it, 0), revoking(&[2])],
        |it| {
            [
                signed_by(0, it, 0),
                trust_file([(1, 0), (2, 0)]) + &revoking(&[2]),
            ]
        },
    ];
    for files in cases {
        assert_refused(|| plan(3, files).start(), 2, "", "is revoked");
    }
}

#[test]
fn listed_keys_give_way_to_signed_ones_under_load_without_a_lost_datagram() {
    let mut drivers = Plan::of(2).start();
    let mut line = drivers.line(0, 1, UNICAST);
    let listed = trust_file([(0, 0), (1, 0)]);
    let steps: [(&str, &dyn Fn(usize) -> String); 4] = [
        (TRUSTED, &|_| listed.clone() + &revoking(&[])),
        (KEY, &|driver| signed_by(0, driver, 1)),
        (TRUSTED, &|_| listed.clone() + &revoking(&[0, 1])),
        (KEY, &|driver| signed_by(0, driver, 2)),
    ];
    for (path, text) in steps {
        for driver in 0..2 {
            drivers.write(driver, path, &text(driver));
            drivers.exchange_for_a_second(&mut line);
        }
    }
    assert_eq!(drivers.count(0, type_id::HANDSHAKES), 5);
    assert_eq!(drivers.count(0, type_id::REVOKED_KEYS), 2);
    assert_eq!(drivers.world.counter(1, SystemCounter::NakMessagesSent), 0);
    assert_eq!([drivers.log(0), drivers.log(1)], [[], []]);
}

#[test]
fn revoking_a_key_or_its_authority_ends_its_links_within_a_second() {
    for (revoker, revokes_authority) in [(0, false), (1, false), (0, true), (1, true)] {
        let mut drivers = all_signed(2).start();
        let mut line = drivers.line(0, 1, UNICAST);
        let trusted = match revokes_authority {
            true => {
                let revoked = revoking(&[]).replace("@authority", "@revoked");
                revoking(&[]) + &revoked + &authority(1).trust_line()
            }
            false => revoking(&[1 - revoker]),
        };
        drivers.write(revoker, TRUSTED, &trusted);
        drivers.world.run_for(SECOND);
        line.publication.offer(b"too late").unwrap();
        drivers.world.run_for(3 * SECOND);
        assert_eq!(line.subscriptions[0].poll(1, |_| {}), 0);
    }
}

#[test]
fn a_revoked_multicast_receiver_opens_nothing_more_and_the_others_go_on() {
    let mut drivers = all_signed(3).start();
    let mut line = group(&mut drivers, 0, &[1, 2]);
    drivers.exchange(&mut line, 10, 100);
    drivers.write(0, TRUSTED, &revoking(&[2]));
    drivers.world.run_for(SECOND + 100 * MS);
    let mut revoked = line.subscriptions.pop().unwrap();
    drivers.exchange(&mut line, 10, 100);
    assert_eq!(revoked.poll(1, |_| {}), 0);
}
