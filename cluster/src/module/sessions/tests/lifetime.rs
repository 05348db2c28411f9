//! Tests of how sessions close (09 §6.1, §6.4).

use super::world::{IPC, NOTHING, TERM, World};
use crate::{
    consensus::codecs::{CloseReason, log::SessionOpenEvent},
    module::sessions::{
        SessionRole, SessionState,
        egress::{Egress, Response},
        open::check::SLICE,
        pending::{ConnectRequest, admission::AuthState},
    },
};

#[test]
fn a_silent_client_is_closed_and_counted_and_one_that_keeps_alive_is_not() {
    let mut world = World::leader("sessions-timeout");
    let (silent, alive) = (world.open(1), world.open(2));
    world.pass(10);
    world.keep_alive(TERM, alive);
    world.lead();
    assert_eq!(world.sessions.len(), 2);
    world.pass(1);
    world.lead();
    assert!(world.sessions.open.get(silent).is_none());
    assert!(world.sessions.open.get(alive).unwrap().is_open());
    assert_eq!(world.sessions.timed_out_clients(), 1);
    let events = world.events();
    assert_eq!(events.len(), 1);
    let expected = "cluster_session_id: 1, timestamp: 18000, close_reason: Timeout";
    assert!(events[0].1.contains(expected), "{events:?}");
    let heard = world.heard();
    assert!(heard[0].contains("code: Closed") && heard[0].contains("detail: \"TIMEOUT\""));
}

/// A keep-alive from an earlier term is ignored.
#[test]
fn a_keep_alive_of_an_earlier_term_is_ignored() {
    let mut world = World::leader("sessions-old-sign");
    let id = world.open(1);
    world.pass(10);
    world.keep_alive(TERM - 1, id);
    world.lead();
    world.pass(1);
    world.lead();
    assert!(world.sessions.is_empty());
}

#[test]
fn a_connect_request_whose_egress_never_connects_expires_after_the_session_timeout() {
    let mut world = World::leader("sessions-deaf");
    world.close_egress();
    world.request(1);
    for _ in 0..50 {
        world.lead();
        world.turn();
    }
    assert_eq!(world.sessions.pending(), 1);
    world.pass(11);
    world.lead();
    assert_eq!(
        (world.sessions.pending(), world.sessions.timed_out_clients()),
        (0, 1)
    );
    assert_eq!(world.sessions.ids.next(), 2);
}

#[test]
fn a_client_that_closes_gets_no_event_and_a_service_that_closes_it_does() {
    let mut world = World::leader("sessions-close");
    let (first, second) = (world.open(1), world.open(2));
    world.request_close(first);
    world.lead();
    assert!(world.events()[0].1.contains("close_reason: ClientAction"));
    assert_eq!(world.heard(), NOTHING);
    world.close_by_service(second);
    assert!(world.events()[0].1.contains("close_reason: ServiceAction"));
    let heard = world.heard();
    assert!(heard[0].contains("detail: \"SERVICE_ACTION\""), "{heard:?}");
    assert!(world.sessions.is_empty());
    assert_eq!(world.sessions.timed_out_clients(), 0);
}

#[test]
fn a_follower_marks_a_session_that_its_service_closes_and_leaves_the_log_alone() {
    let mut world = World::leader("sessions-mark");
    let id = world.open(1);
    let time = world.time;
    world
        .sessions
        .on_service_close(id, SessionRole::Follower, time);
    let session = world.sessions.open.get(id).unwrap();
    assert_eq!(
        session.state(),
        SessionState::Closing(CloseReason::ServiceAction)
    );
    assert!(world.events().is_empty());
    // As leader, the member appends the close event.
    world.lead();
    assert_eq!(world.events().len(), 1);
}

/// A back-pressured close event is retried, and is appended exactly once.
#[test]
fn a_close_that_the_log_refuses_is_appended_later() {
    let mut world = World::leader("sessions-close-later");
    let id = world.open(1);
    while world.log.append_timer(1, 1).is_ok() {}
    world.request_close(id);
    world.lead();
    let session = world.sessions.open.get(id).unwrap();
    assert_eq!(
        session.state(),
        SessionState::Closing(CloseReason::ClientAction)
    );
    world.events();
    world.lead();
    world.lead();
    let events = world.events();
    assert_eq!(events.len(), 1, "{events:?}");
    assert!(
        events[0].1.contains("close_reason: ClientAction"),
        "{events:?}"
    );
}

/// A session must close when its ingress image is lost, because services must never see a gap in a
/// client's messages (09 §6.1).
#[test]
fn a_session_whose_ingress_image_is_lost_ends_before_anything_later_of_it_is_read() {
    let mut world = World::leader("sessions-image");
    let id = world.open(1);
    world.replace_client();
    world.send(TERM, id, b"after the gap");
    world.lead();
    let events = world.events();
    assert_eq!(events.len(), 1, "{events:?}");
    assert!(events[0].1.contains("close_reason: Timeout"), "{events:?}");
    assert_eq!(world.sessions.timed_out_clients(), 1);
}

#[test]
fn many_sessions_time_out_in_slices() {
    let mut world = World::leader("sessions-slices");
    world.events();
    let count = 2 * SLICE + 1;
    add_sessions(&mut world, count);
    for left in [SLICE + 1, 1, 0] {
        world.lead();
        assert_eq!(world.sessions.len(), left);
        assert_eq!(world.sessions.is_check_behind(), left > 0);
    }
    assert_eq!(world.events().len(), count);
}

#[test]
fn an_open_session_needs_no_check_until_it_may_time_out() {
    let mut world = World::leader("sessions-at-rest");
    world.open(1);
    assert!(world.sessions.awaits_check());
    world.commit(world.log.position());
    assert!(!world.sessions.awaits_check());
}

/// Adds sessions that have no egress, and whose clients were last heard at time 0.
fn add_sessions(world: &mut World, count: usize) {
    for cluster_session_id in (1..).take(count) {
        let event = SessionOpenEvent {
            leadership_term_id: TERM,
            correlation_id: 1,
            cluster_session_id,
            timestamp: 0,
            response_stream_id: 102,
            response_channel: IPC,
            encoded_principal: &[],
        };
        world.sessions.on_session_open(&event, 0);
    }
}

#[test]
fn a_pass_over_unsent_events_continues_until_it_has_visited_each_session_once() {
    let mut world = World::leader("sessions-event-pass");
    world.time.mono_ns = 0;
    add_sessions(&mut world, 2 * SLICE + 1);
    for is_behind in [true, true, false, true, true, false] {
        world.lead();
        assert_eq!(world.sessions.is_check_behind(), is_behind);
        assert!(world.sessions.awaits_check());
    }
}

#[test]
fn a_pass_over_connect_requests_continues_until_it_has_visited_each_once() {
    let mut world = World::leader("sessions-request-pass");
    for id in (1..).take(2 * SLICE + 1) {
        world.sessions.connecting.push(ConnectRequest {
            id,
            correlation_id: id,
            response: Response {
                channel: IPC.into(),
                stream_id: 102,
            },
            egress: Egress::default(),
            ingress_image: Some(id),
            key: None,
            auth_state: AuthState::CredentialsReceived,
            was_connected: false,
            since_ns: Some(0),
        });
    }
    for left in [SLICE + 1, 1, 0] {
        world.lead();
        assert_eq!(world.sessions.pending(), left);
        assert_eq!(world.sessions.is_check_behind(), left > 0);
    }
}
