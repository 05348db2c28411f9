//! Tests against a running Aeron: we decode what its codecs encode, and vice versa.

use std::fs;
use std::time::Duration;

use taranis_cluster::consensus::codecs::service::ServiceTerminationPosition;
use taranis_runtime::sbe::Message as _;
use taranis_runtime::testing::messages;
use taranis_runtime::testing::peer::{Peer, aeron_is_at_least, needs_aeron};

use super::{comparable, table, vectors};

const SOON: Duration = Duration::from_secs(60);

fn aeron() -> Option<Peer> {
    let schemas = [
        "cluster/aeron-cluster-codecs.xml",
        "cluster/aeron-cluster-mark-codecs.xml",
        "cluster/aeron-cluster-node-state-codecs.xml",
    ];
    let mut peer = Peer::java("../archive/tests/peers/SbeCodecs.java", &schemas)?;
    peer.ready(SOON).unwrap();
    Some(peer)
}

fn aeron_with_all_messages() -> Option<Peer> {
    needs_aeron("1.51.0", "the comparison of the cluster's codecs").then(aeron)?
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "TARANIS_REWRITE asks a test to write its expectations anew"
)]
fn aeron_still_produces_the_stored_encodings() {
    let Some(mut aeron) = aeron_with_all_messages() else {
        return;
    };
    let now = messages::samples(&mut aeron, 0).unwrap();
    if std::env::var("TARANIS_REWRITE").is_ok() {
        fs::write("tests/codecs/aeron.txt", messages::lines(&now)).unwrap();
    }
    let comparable = |samples| messages::with_versions_of(&vectors(), comparable(samples));
    assert_eq!(comparable(now), vectors());

    let empty = comparable(messages::samples(&mut aeron, 1).unwrap());
    messages::check_complete(&table(), &empty);
    messages::check_both_ways(&table(), &empty);
    assert!(aeron.finish(SOON).unwrap().success());
}

#[test]
fn aeron_decodes_our_messages_to_the_same_values() {
    let Some(mut aeron) = aeron_with_all_messages() else {
        return;
    };
    messages::check_against(&mut aeron, &table(), &vectors()).unwrap();
}

/// A decoder older than schema version 17 takes the block length from the header and ignores the
/// new field `ack_required` (08, changes).
#[test]
fn aeron_before_and_since_version_17_reads_our_termination_position() {
    let Some(mut aeron) = aeron() else { return };
    let ours = ServiceTerminationPosition {
        log_position: 4096,
        ack_required: true,
    };
    let mut bytes = vec![0; ours.encoded_len()];
    ours.encode(&mut bytes).unwrap();
    aeron
        .send(&format!("decode {}", messages::hex(&bytes)))
        .unwrap();
    let theirs = messages::vector(&aeron.line(SOON).unwrap());
    let expected = if aeron_is_at_least("1.52.0") {
        "ServiceTerminationPosition { log_position: 4096, ack_required: true }"
    } else {
        "ServiceTerminationPosition { log_position: 4096 }"
    };
    assert_eq!(theirs.text, expected);
}
