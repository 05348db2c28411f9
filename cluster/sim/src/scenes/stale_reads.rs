//! Tests in which a member could answer a query from a state that is out of date (09 §19.4 Q).

use super::{fixtures::querying::Client, reads::started, *};
use taranis_cluster::consensus::codecs::consensus::StopCatchup;

fn others(member: usize) -> [usize; 2] {
    [(member + 1) % 3, (member + 2) % 3]
}

/// Lets the other members elect a leader while `old` is paused, and has that leader answer a write.
fn write_without(stage: &mut Stage, client: &Client, old: usize) {
    stage.set_links_from(&[old], &others(old), Act::Cut);
    client.write(stage);
}

/// Returns the queries that the side session has had answered, each with the count that it read.
fn answered(stage: &mut Stage, client: &Client) -> Vec<(String, i64)> {
    client.listen(true);
    stage.run_for(50 * MS);
    let reads = client.received().into_iter().map(Result::unwrap);
    let texts = reads.map(|read| (String::from_utf8(read.rest).unwrap(), read.count));
    texts.collect()
}

#[test]
fn a_leader_that_was_deposed_during_a_pause_answers_no_linearizable_read() {
    let (mut stage, client, old) = started(Stage::new(1));
    client.listen(false);
    stage.stall(old, 1_500 * MS);
    stage.set_links_from(&others(old), &[old], Act::Cut);
    write_without(&mut stage, &client, old);
    client.offer(on(old), b"linearizable");
    stage.run_for(10 * MS);
    // Without a poll, the client holds this query back, so another one must follow it.
    client.offer(on(old).with_level(Level::AtLeast(0)), b"stale");
    client.offer(on(old), b"held back");
    stage.run_for(2_000 * MS);
    assert_eq!(answered(&mut stage, &client), [("stale".to_owned(), 0)]);
    let read = client.ask(&mut stage, QueryOptions::default(), b"");
    assert_eq!(read.unwrap().count, 1);
}

#[test]
fn an_echo_from_before_an_election_confirms_no_later_read() {
    let (mut stage, client, old) = started(Stage::new(1));
    client.listen(false);
    stage.set_delay(&others(old), &[old], 1_600 * MS);
    client.offer(on(old), b"before");
    stage.run_for(15 * MS);
    // The leader resumes shortly before the echoes arrive, and then still counts on its quorum.
    stage.stall(old, 1_500 * MS);
    write_without(&mut stage, &client, old);
    // The client sends each of these when the next one has other options.
    for level in [Level::Linearizable, Level::AtLeast(0), Level::Linearizable] {
        client.offer(on(old).with_level(level), format!("{level:?}").as_bytes());
    }
    stage.run_for(2_000 * MS);
    let expected = [("AtLeast(0)".to_owned(), 0), ("before".to_owned(), 0)];
    assert_eq!(answered(&mut stage, &client), expected);
}

/// Starts a member that never learns that its catch-up replay has ended. It stays in
/// `FOLLOWER_CATCHUP` for as long as the log grows.
fn start_in_catch_up(stage: &mut Stage, member: usize) {
    let header = StopCatchup::HEADER.to_bytes();
    stage.set_wire(move |datagram: &mut OnWire<'_>| {
        let frames = datagram.bytes.chunks_exact_mut(32);
        for block in frames.filter(|it| datagram.to.port() == CONSENSUS_PORT && it[..8] == header) {
            block[2..4].copy_from_slice(&1_999_u16.to_le_bytes());
        }
        Fate::Pass
    });
    stage.start(member);
    stage.await_counter(
        member,
        type_id::ELECTION_STATE,
        Code::FollowerCatchup as i64,
    );
}

/// A member is whole again only after its election has ended, but its copy of the log counts
/// before.
#[test]
fn a_follower_that_has_lost_its_files_confirms_no_read_until_it_has_recovered() {
    for is_wiped in [false, true] {
        let (mut stage, client, leader) = started(Stage::new(1));
        let [member, absent] = others(leader);
        stage.kill(member);
        if is_wiped {
            stage.wipe(member);
        }
        client.write(&mut stage);
        start_in_catch_up(&mut stage, member);
        stage.kill(absent);
        client.offer(on(leader), b"read");
        for _ in 0..10 {
            stage.run_for(50 * MS);
            client.write(&mut stage);
            assert!(stage.is_in(member, Code::FollowerCatchup));
        }
        assert_eq!(answered(&mut stage, &client).is_empty(), is_wiped);
        stage.mend_wire();
        stage.start(absent);
        assert_eq!(client.read(&mut stage, on(member), b"").count, 11);
    }
}

#[test]
fn reads_on_all_members_continue_after_each_has_been_killed() {
    let (mut stage, client, _) = started(Stage::losing(1, 10_000));
    for (count, killed) in (1..).zip(ALL) {
        stage.kill(killed);
        client.read(&mut stage, QueryOptions::default(), b"");
        client.write(&mut stage);
        stage.start(killed);
        for member in ALL {
            assert_eq!(client.read(&mut stage, on(member), b"").count, count);
        }
    }
}
