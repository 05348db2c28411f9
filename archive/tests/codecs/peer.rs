//! Tests against a running Aeron: we decode what its codecs encode, and vice versa (06 check 1).

use std::fs;
use std::time::Duration;

use taranis_runtime::testing::messages::{self, Vector};
use taranis_runtime::testing::peer::{Peer, aeron_is_at_least, needs_aeron};

use super::{table, vectors};

const SOON: Duration = Duration::from_secs(60);

/// Returns whether the Aeron release under test has the message `name`. Aeron 1.54 has dropped the
/// connect request without credentials, which our archive still accepts from old clients.
fn peer_has(name: &str) -> bool {
    name != "ConnectRequest" || !aeron_is_at_least("1.54.0")
}

fn shared_vectors() -> Vec<Vector> {
    let mut vectors = vectors();
    vectors.retain(|vector| peer_has(&vector.name));
    vectors
}

fn aeron() -> Option<Peer> {
    if !needs_aeron("1.51.0", "the comparison of the archive's codecs") {
        return None;
    }
    let schemas = [
        "archive/aeron-archive-codecs.xml",
        "archive/aeron-archive-mark-codecs.xml",
    ];
    let mut peer = Peer::java("tests/peers/SbeCodecs.java", &schemas)?;
    peer.ready(SOON).unwrap();
    Some(peer)
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "TARANIS_REWRITE asks a test to write its expectations anew"
)]
fn aeron_still_produces_the_stored_encodings() {
    let Some(mut aeron) = aeron() else { return };
    let now = messages::samples(&mut aeron, 0).unwrap();
    if std::env::var("TARANIS_REWRITE").is_ok() {
        fs::write("tests/codecs/aeron.txt", messages::lines(&now)).unwrap();
    }
    let stored = shared_vectors();
    assert_eq!(messages::with_versions_of(&stored, now), stored);

    let empty = messages::samples(&mut aeron, 1).unwrap();
    let empty = messages::with_versions_of(&stored, empty);
    let mut table = table();
    table.retain(|row| peer_has(row.name));
    messages::check_complete(&table, &empty);
    messages::check_both_ways(&table, &empty);
    assert!(aeron.finish(SOON).unwrap().success());
}

#[test]
fn aeron_decodes_our_messages_to_the_same_values() {
    let Some(mut aeron) = aeron() else { return };
    messages::check_against(&mut aeron, &table(), &shared_vectors()).unwrap();
}
