//! Tests of the start with key files, and of changing them while the drivers run.

use std::{
    io,
    path::Path,
    sync::{Arc, OnceLock},
};

use taranis_runtime::{
    io::SecretSource,
    sim::{Settings, Simulation},
};
use taranis_transport::{
    counters::{SystemCounter, type_id},
    driver::{
        StartError,
        encryption::{Encryption, EncryptionSettings},
    },
};

use super::fixture::{FixedEntropy, KEY, Plan, TRUSTED, UNICAST, key_file, trust_file};
use crate::world::{MS, SECOND};

#[test]
fn a_driver_does_not_start_with_bad_files_or_without_entropy() {
    let mut simulation = Simulation::new(Settings::seeded(1));
    let host = simulation.add_host("driver", &[[10, 0, 0, 1].into()]);
    let place = simulation.place("driver", host);
    let (settings, source) = (EncryptionSettings::new(KEY, TRUSTED), place.secrets());
    let load = |source| Encryption::load(settings.clone(), source);
    let mut write = |path, text: &str| {
        simulation
            .write_file(host, Path::new(path), text.as_bytes())
            .unwrap();
    };
    write(KEY, &trust_file([(0, 0)]));
    let refusal = load(source.clone()).err().unwrap().to_string();
    let lines: Vec<_> = refusal.lines().collect();
    assert!(lines[0].starts_with("encryption.key=`/key` is refused: line 1 is not a private key"));
    assert!(lines[1].starts_with("encryption.trusted=`/trusted` is refused: No such file"));

    write(KEY, &key_file(0, 0));
    let zeros = "A".repeat(43);
    let low_order = "4Ot6fDtBuK4WVuP68Z/EatoJjeucMrH9hmIFFl9JuAA=";
    for (file, words) in [
        ("# Nobody\n".to_owned(), "it lists no key"),
        (format!("eve {zeros}"), "line 1: the key of `eve` is weak"),
        (
            format!("eve {low_order}"),
            "line 1: the key of `eve` is weak",
        ),
    ] {
        write(TRUSTED, &file);
        let refusal = load(source.clone()).err().unwrap().to_string();
        assert!(refusal.contains(words), "{refusal}");
    }
    write(TRUSTED, &trust_file([(0, 0)]));
    write(KEY, &format!("taranis-private-key eve {zeros}"));
    let refusal = load(source.clone()).err().unwrap().to_string();
    assert!(refusal.contains("the key of `eve` is weak"), "{refusal}");

    write(KEY, &key_file(0, 0));
    let without = load(Arc::new(FixedEntropy(source.clone(), None)));
    assert!(matches!(without, Err(StartError::Entropy(_))));
    assert!(load(source).unwrap().is_some());
}

#[test]
fn both_keys_are_replaced_under_load_without_a_lost_datagram() {
    let mut drivers = Plan::of(2).start();
    let mut line = drivers.line(0, 1, UNICAST);
    let both = trust_file([(0, 0), (1, 0), (0, 1), (1, 1)]);
    (0..2).for_each(|driver| drivers.write(driver, TRUSTED, &both));
    drivers.exchange_for_a_second(&mut line);
    for driver in 0..2 {
        assert_eq!(drivers.count(0, type_id::HANDSHAKES), 1 + driver as i64);
        drivers.write(driver, KEY, &key_file(driver, 1));
        drivers.exchange_for_a_second(&mut line);
    }
    (0..2).for_each(|driver| drivers.write(driver, TRUSTED, &trust_file([(0, 1), (1, 1)])));
    drivers.exchange_for_a_second(&mut line);
    assert_eq!(drivers.count(0, type_id::HANDSHAKES), 3);
    assert_eq!(drivers.world.counter(1, SystemCounter::NakMessagesSent), 0);
    assert_eq!([drivers.log(0), drivers.log(1)], [[], []]);
}

#[test]
fn removing_a_line_ends_its_links_within_a_second_in_either_direction() {
    for revoker in [0, 1] {
        let mut drivers = Plan::of(2).start();
        let mut line = drivers.line(0, 1, UNICAST);
        drivers.write(revoker, TRUSTED, &trust_file([(revoker, 0)]));
        drivers.world.run_for(SECOND);
        let opened = [0, 1].map(|it| drivers.count(it, type_id::BYTES_DECRYPTED));
        line.publication.offer(b"too late").unwrap();
        drivers.world.run_for(500 * MS);
        assert_eq!(
            [0, 1].map(|it| drivers.count(it, type_id::BYTES_DECRYPTED)),
            opened
        );
        assert_eq!(line.subscriptions[0].poll(1, |_| {}), 0);
    }
}

#[test]
fn a_file_that_becomes_invalid_is_reported_once_and_the_old_one_stays() {
    let mut drivers = Plan::of(2).start();
    drivers.write(1, TRUSTED, "member-0 oops\n");
    drivers.write(1, KEY, "");
    drivers.world.run_for(2 * SECOND);
    drivers.assert_logged_once(
        1,
        &["encryption.trusted=`/trusted`", "line 1", "stay in use"],
    );
    drivers.assert_logged_once(1, &["encryption.key=`/key`", "holds no key"]);
    assert_eq!(drivers.count(1, type_id::REFUSED_KEY_FILES), 2);
    drivers.line(0, 1, UNICAST);
}

#[test]
fn a_trust_file_that_becomes_empty_revokes_nothing() {
    let mut drivers = Plan::of(2).start();
    let mut line = drivers.line(0, 1, UNICAST);
    drivers.write(1, TRUSTED, "");
    drivers.world.run_for(SECOND);
    drivers.assert_logged_once(1, &["it lists no key", "stay in use"]);
    drivers.exchange(&mut line, 10, 100);
}

/// A source whose first answer is always the same, and whose later ones are random.
struct KnownSeed(Arc<dyn SecretSource>, OnceLock<()>);

impl SecretSource for KnownSeed {
    fn fill_random(&self, into: &mut [u8]) -> io::Result<()> {
        if self.1.set(()).is_err() {
            return self.0.fill_random(into);
        }
        into.fill(1);
        Ok(())
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.read(path)
    }

    fn read_private(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.0.read_private(path)
    }
}

#[test]
fn the_seed_that_a_driver_starts_with_does_not_determine_its_ephemeral_keys() {
    let mut drivers = Plan::of(2).start();
    let ephemeral_keys = [(); 2].map(|()| {
        drivers.world.restart(0, |_| {}, &|place, _| {
            let source = Arc::new(KnownSeed(place.secrets(), OnceLock::new()));
            Encryption::load(EncryptionSettings::new(KEY, TRUSTED), source).unwrap()
        });
        drivers.take_wire();
        let _publication = drivers.world.publish(0, UNICAST, 1);
        drivers.world.run_for(10 * MS);
        let first = drivers.take_wire().into_iter().find(|it| it.kind() == 0x83);
        first.unwrap().bytes[8..40].to_vec()
    });
    assert_ne!(ephemeral_keys[0], ephemeral_keys[1]);
}
