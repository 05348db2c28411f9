//! Tests of sessions across elections, log replay and snapshots (09 §6.5, §12.2, §13.7, §17).

use super::world::{TERM, World};
use crate::{
    consensus::codecs::{
        CloseReason,
        log::{SessionCloseEvent, SessionOpenEvent},
    },
    module::sessions::{SessionRole, SessionState},
};

fn open_event(id: i64) -> SessionOpenEvent<'static> {
    SessionOpenEvent {
        leadership_term_id: 3,
        correlation_id: 70 + id,
        cluster_session_id: id,
        timestamp: 1_000 + id,
        response_stream_id: 102,
        response_channel: "aeron:ipc?term-length=64k",
        encoded_principal: &[],
    }
}

fn close_event(id: i64) -> SessionCloseEvent {
    SessionCloseEvent {
        leadership_term_id: 3,
        cluster_session_id: id,
        timestamp: 2_000,
        close_reason: CloseReason::ClientAction,
    }
}

#[test]
fn the_table_follows_the_log() {
    let mut world = World::new("sessions-follow");
    let sessions = &mut world.sessions;
    sessions.on_session_open(&open_event(1), 256);
    sessions.on_session_open(&open_event(4), 512);
    sessions.on_session_close(&close_event(1));
    sessions.on_session_close(&close_event(99));
    sessions.on_session_messages(4, 5_000, 1);
    assert_eq!(sessions.len(), 1);
    let session = sessions.open.get(4).unwrap();
    assert_eq!(
        (session.opened_log_position(), session.correlation_id()),
        (512, 74)
    );
    assert_eq!(session.time_of_last_activity(), 5_000);
    assert_eq!(
        (sessions.ids.next(), sessions.next_committed_session_id()),
        (5, 5)
    );
}

/// The client of a session learnt from the log gets `OK` first, then `NewLeaderEvent` (09 §6.5).
#[test]
fn a_new_leader_sends_ok_and_a_new_leader_event_to_all_open_sessions() {
    let mut world = World::new("sessions-new-leader");
    world.sessions.on_session_open(&open_event(1), 256);
    world.sessions.lead(TERM, world.time);
    world.log.begin_term(&super::world::beginning()).unwrap();
    world.commit(256);
    let heard = world.until("both events", |world| {
        world.lead();
        world.turn();
        let unsent = world.sessions.open.get(1).unwrap().unsent();
        (!unsent.open && !unsent.new_leader).then(|| world.heard())
    });
    assert_eq!(heard.len(), 2, "{heard:?}");
    assert!(heard[0].contains("code: Ok") && heard[0].contains("correlation_id: 71"));
    assert_eq!(
        heard[1],
        "NewLeaderEvent(NewLeaderEvent { leadership_term_id: 5, cluster_session_id: 1, leader_member_id: 1, ingress_endpoints: \
         \"0=a:1,1=b:2\" })"
    );
    // The session timeout runs from the election.
    world.pass(9);
    world.lead();
    assert_eq!(world.sessions.len(), 1);
}

/// Aeron closes all sessions after a full restart (09 §6.5). Taranis keeps those of live clients.
#[test]
fn after_a_restart_of_the_whole_cluster_only_silent_clients_time_out() {
    let mut world = World::new("sessions-startup");
    world.sessions.on_session_open(&open_event(1), 256);
    world.sessions.on_session_open(&open_event(2), 512);
    world.sessions.lead(TERM, world.time);
    world.log.begin_term(&super::world::beginning()).unwrap();
    world.commit(512);
    world.until("the client knows the term", |world| {
        world.lead();
        (!world.sessions.open.get(2).unwrap().unsent().new_leader).then_some(())
    });
    world.pass(9);
    world.keep_alive(TERM, 2);
    world.lead();
    assert_eq!(world.sessions.len(), 2);
    world.pass(2);
    world.lead();
    assert!(world.sessions.open.get(1).is_none());
    assert!(world.sessions.open.get(2).unwrap().is_open());
    let events = world.events();
    assert!(events[1].1.contains("close_reason: Timeout"), "{events:?}");
}

#[test]
fn an_election_rolls_back_uncommitted_session_changes() {
    let mut world = World::leader("sessions-restore");
    let kept = world.open(1);
    let position = world.log.position();
    world.close_by_service(kept);
    let lost = world.open(2);
    assert_eq!(world.sessions.next_committed_session_id(), 1);
    world.commit(position);
    assert_eq!(world.sessions.next_committed_session_id(), kept + 1);
    world.request(3);
    world.lead();
    assert_eq!(world.sessions.pending(), 1);

    world.sessions.prepare_for_election(position);
    assert_eq!(world.sessions.pending(), 0);
    // No client is redirected until the election is over.
    assert_eq!(world.sessions.leader_member_id(), None);
    assert!(world.sessions.open.get(lost).is_none());
    let session = world.sessions.open.get(kept).unwrap();
    assert_eq!(
        session.state(),
        SessionState::Closing(CloseReason::ServiceAction)
    );
    let heard = world.heard();
    let ended = heard
        .iter()
        .filter(|event| event.contains("detail: \"election\""));
    assert!(ended.count() >= 1, "{heard:?}");
    assert_eq!(world.sessions.ids.next(), 4);
    assert_eq!(world.sessions.next_committed_session_id(), kept + 1);
}

/// A partitioned leader times out all clients before it learns that it has lost the leadership. The
/// election must reopen their sessions, because the clients continue with the next leader.
#[test]
fn an_election_reopens_the_sessions_that_a_partitioned_leader_had_timed_out() {
    let mut world = World::leader("sessions-cut-off");
    let id = world.open(1);
    let position = world.log.position();
    world.pass(11);
    world.lead();
    assert!(
        world.sessions.is_empty(),
        "it appends that the session ends"
    );

    let sessions = &mut world.sessions;
    sessions.prepare_for_election(position);
    sessions.follow(TERM + 1, 2);
    sessions.on_session_messages(id, world.time.timestamp, 1);
    sessions.lead(TERM + 2, world.time);
    let session = sessions.open.get(id).unwrap();
    assert_eq!(session.state(), SessionState::Open);
    assert!(session.unsent().new_leader);
}

/// If both the open and the close event of a session are rolled back, the session stays gone. Aeron
/// restores it, although no service knows it (09 §12.2).
#[test]
fn a_session_whose_open_and_close_are_both_rolled_back_is_not_restored() {
    let mut world = World::leader("sessions-both");
    let position = world.log.position();
    let id = world.open(1);
    world.close_by_service(id);
    world.sessions.prepare_for_election(position);
    assert!(world.sessions.is_empty());
}

#[test]
fn a_close_that_is_committed_stays() {
    let mut world = World::leader("sessions-closed");
    let id = world.open(1);
    world.close_by_service(id);
    let position = world.log.position();
    world.commit(position);
    world.sessions.prepare_for_election(position);
    assert!(world.sessions.is_empty());
}

/// Loading a snapshot's session records into an empty table reproduces the same sessions (09 §17.1,
/// §17.2).
#[test]
fn a_snapshot_gives_the_same_table() {
    let mut world = World::new("sessions-snapshot");
    world.sessions.on_session_open(&open_event(2), 512);
    world.sessions.on_session_open(&open_event(1), 256);
    world
        .sessions
        .on_service_close(2, SessionRole::Follower, world.time);
    let records: Vec<_> = world
        .sessions
        .snapshot()
        .map(|record| format!("{record:?}"))
        .collect();
    assert!(
        records[0].contains("cluster_session_id: 1,") && records[0].contains("close_reason: None")
    );
    let mut other = World::new("sessions-snapshot-loaded");
    for record in world.sessions.snapshot() {
        other.sessions.load_session(&record);
    }
    other.sessions.load_next_session_id(7);
    let loaded: Vec<_> = other
        .sessions
        .snapshot()
        .map(|record| format!("{record:?}"))
        .collect();
    assert_eq!(loaded, records);
    assert_eq!(other.sessions.ids.next(), 7);
}

#[test]
#[should_panic(expected = "session 4 is not indexed by its image")]
fn an_ingress_image_that_is_missing_from_the_index_is_caught() {
    let mut world = World::new("sessions-invariants");
    let sessions = &mut world.sessions;
    sessions.on_session_open(&open_event(4), 512);
    sessions.check_invariants();
    sessions.open.get_mut(4).unwrap().claim(9);
    sessions.check_invariants();
}
