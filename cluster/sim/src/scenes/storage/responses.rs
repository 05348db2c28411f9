//! Tests of members whose archives have a response endpoint. Copies must come from that endpoint,
//! and must still succeed if its datagrams are lost (09 §13.5, §18).

use super::*;

const PORT: u16 = 8_011;
const PIECES: usize = 10;
const LEAST: i64 = (PIECES * LENGTH) as i64;

pub(crate) fn add_response_endpoints(stage: &mut Stage) {
    let port = PORT.to_string();
    stage.change_members(|it| it.archive_response = Some(it.archive.replace("8010", &port)));
}

/// Counts the bytes that the response endpoints send from now on, and gives their datagrams this fate.
pub(crate) fn count_responses(stage: &mut Stage, fate: Fate) -> Shared {
    let sent = Shared::default();
    let counted = sent.clone();
    stage.set_wire(move |datagram| {
        if datagram.from.port() != PORT {
            return Fate::Pass;
        }
        counted.add(datagram.bytes.len() as i64);
        fate
    });
    sent
}

/// Returns the bytes sent from the response endpoints to copy a term, a snapshot to a member, and a
/// snapshot to a backup. `fate` decides whether those datagrams are delivered.
fn copy_all(fate: Fate) -> [i64; 3] {
    let mut stage = Stage::new(1);
    add_response_endpoints(&mut stage);
    stage.pieces = PIECES;
    let sent = count_responses(&mut stage, fate);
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
    let few = 1..LEAST;
    assert!(sent.iter().all(|bytes| few.contains(bytes)), "{sent:?}");
}
