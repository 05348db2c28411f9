//! Tests of members whose archives have a response endpoint. Copies must come from that endpoint,
//! and must still succeed if its datagrams are lost (09 §13.5, §18).

use taranis_runtime::sim::Fate;

use crate::{
    node::{Member, Members},
    testkit::sim::scenes::fixtures::{
        actors::{LENGTH, Shared},
        stage::{ALL, Stage},
    },
};

const PORT: u16 = 8_011;
const PIECES: usize = 10;
const LEAST: i64 = (PIECES * LENGTH) as i64;

/// Returns the bytes sent from the response endpoints to copy a term, a snapshot to a member, and a
/// snapshot to a backup. `fate` decides whether those datagrams are delivered.
fn copy_all(fate: Fate) -> [i64; 3] {
    let mut stage = Stage::new(1);
    let members = stage.members.iter().map(|member| Member {
        archive_response: Some(member.archive.replace("8010", &PORT.to_string())),
        ..member.clone()
    });
    stage.members = Members::new(members.collect()).unwrap();
    stage.pieces = PIECES;
    let sent = Shared::default();
    let counted = sent.clone();
    stage
        .cluster
        .simulation
        .set_wire(Some(Box::new(move |datagram| {
            if datagram.from.port() != PORT {
                return Fate::Pass;
            }
            counted.add(datagram.bytes.len() as i64);
            fate
        })));
    let first = stage.start_all();
    stage.call(PIECES as i64);
    stage.replace_disk(first);
    stage.settle();
    let term = sent.get();
    stage.purge(&ALL);
    stage.replace_disk(first);
    stage.settle();
    let healed = sent.get();
    stage.back_up();
    [term, healed - term, sent.get() - healed]
}

#[test]
fn terms_and_snapshots_are_copied_over_the_response_endpoint() {
    let sent = copy_all(Fate::Pass);
    assert!(sent.iter().all(|bytes| *bytes > LEAST), "{sent:?}");
}

#[test]
fn terms_and_snapshots_are_still_copied_if_the_response_endpoint_is_unreachable() {
    let sent = copy_all(Fate::Lose);
    assert!(
        sent.iter().all(|bytes| (1..LEAST).contains(bytes)),
        "{sent:?}"
    );
}
