//! The runs of Java clients, with each end on a driver of its own that requires encryption.

use taranis_runtime::testing::FreshDir;
use taranis_transport::{counters::type_id, driver::encryption::EncryptionMode};

use super::fixture::with_real_files;
use crate::{
    harness::OurDriver,
    java_clients::{Ends, UDP},
};

#[test]
#[ignore = "long"]
fn java_clients_exchange_messages_through_encrypted_drivers() {
    let files = FreshDir::on_disk("java-encrypted-keys");
    let [from, to] = [0, 1].map(|driver| {
        let encryption = with_real_files(&files, driver, EncryptionMode::Require);
        OurDriver::start_encrypted(&format!("java-encrypted-{driver}"), |_| {}, encryption)
    });
    let (peer, from, to) = ("java-client-encrypted", &from, &to);
    let ends = Ends { peer, from, to };
    let Some(bytes) = ends.java_to_ours("udp", UDP) else {
        return;
    };
    let later = [
        ends.ours_to_java("udp", UDP),
        ends.java_to_java(),
        ends.java_to_java_over_two_destinations(),
    ];
    let client = to.client();
    let mut counters = client.aeron().counters().iter();
    let decrypted = counters.find(|it| it.type_id() == type_id::BYTES_DECRYPTED);
    let sent = bytes + later.into_iter().map(Option::unwrap).sum::<u64>();
    assert!(decrypted.unwrap().value().unsigned_abs() > sent);
}
