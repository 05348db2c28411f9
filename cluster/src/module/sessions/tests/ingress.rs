//! Tests of ingress handling on leaders and followers (08 §1.3, §4.3; 09 §6.3, §6.4).

use taranis_runtime::clock::Now;

use super::world::{IPC, NOTHING, TERM, World, beginning, connect_request};
use crate::{
    client::{ClusterContext, Connect, Egress},
    consensus::codecs::{CloseReason, ClusterAction, ingress::SessionConnectRequest},
    module::sessions::{NotAppended, SessionRole},
};

/// The first session has id 1, and its open event follows the term's 96-byte first event (09 §6.3,
/// §20 check 15).
#[test]
fn a_session_opens_in_the_log_and_its_client_gets_ok_after_the_commit() {
    let mut world = World::leader("sessions-open");
    world.request(77);
    world.lead();
    assert_eq!((world.sessions.len(), world.sessions.pending()), (0, 1));
    world.until("a session", |world| {
        world.lead();
        (world.sessions.len() == 1).then_some(())
    });
    let events = world.events();
    assert_eq!(events[0].0, 96);
    assert!(events[0].1.contains("log_position: 96"), "{events:?}");
    let open = &events[1].1;
    assert!(open.starts_with("SessionOpenEvent"), "{open}");
    for field in [
        "leadership_term_id: 5,",
        "correlation_id: 77,",
        "cluster_session_id: 1,",
        "timestamp: 7000,",
        "response_stream_id: 102,",
        "encoded_principal: []",
    ] {
        assert!(open.contains(field), "{field} in {open}");
    }
    let session = world.sessions.open.get(1).unwrap();
    assert!(session.is_open());
    assert_eq!(session.opened_log_position(), events[1].0);
    assert_eq!(world.sessions.next_committed_session_id(), 1);
    // No `OK` is sent before the commit, because another leader might not know the session.
    world.commit(events[1].0 - 1);
    world.lead();
    assert_eq!(world.heard(), [] as [&str; 0]);
    world.commit(events[1].0);
    assert_eq!(
        world.heard(),
        [
            "SessionEvent(SessionEvent { cluster_session_id: 1, correlation_id: 77, leadership_term_id: 5, leader_member_id: 1, \
             code: Ok, version: 768, leader_heartbeat_timeout_ns: Some(10000000000), detail: \"\" })"
        ]
    );
    assert_eq!(world.sessions.next_committed_session_id(), 2);
}

/// A client with another major version, and one above the session limit, are rejected with the same
/// error texts as in Aeron (08 §4.3).
#[test]
fn another_major_version_and_an_excess_session_are_refused_with_aerons_error_texts() {
    let mut world = World::leader("sessions-refuse");
    world.open(1);
    world.open(2);
    world.request(3);
    world.send_message(&SessionConnectRequest {
        version: 1 << 16 | 2,
        ..connect_request(4)
    });
    let mut heard = world.until("two answers", |world| {
        world.lead();
        world.sessions.answers.is_empty().then(|| world.heard())
    });
    heard.sort();
    assert_eq!(heard.len(), 2);
    assert!(heard[0].contains("code: Error") && heard[0].contains("cluster_session_id: 3"));
    assert!(
        heard[0].contains("detail: \"concurrent session limit\""),
        "{heard:?}"
    );
    assert!(
        heard[1].contains("detail: \"invalid client version 1.0.2, cluster is 0.3.0\""),
        "{heard:?}"
    );
    let faults = world.faults();
    assert_eq!(
        faults[0],
        "ERROR concurrent session limit, clusterMemberId=1, id=3"
    );
    assert_eq!((world.sessions.len(), world.sessions.ids.next()), (2, 5));
}

/// A redirect carries the endpoints and leader that this member knows, and is delayed while there
/// is no leader (09 §6.3 2).
#[test]
fn a_follower_sends_clients_to_its_leader_once_it_has_one() {
    let mut world = World::new("sessions-redirect");
    world.request(9);
    for _ in 0..10 {
        world.follow();
        world.turn();
    }
    assert_eq!(world.heard(), NOTHING);
    world.sessions.follow(6, 0);
    let heard = world.until("a redirect", |world| {
        world.follow();
        let heard = world.heard();
        (!heard.is_empty()).then_some(heard)
    });
    assert_eq!(
        heard,
        [
            "SessionEvent(SessionEvent { cluster_session_id: -1, correlation_id: 9, leadership_term_id: 6, leader_member_id: 0, \
             code: Redirect, version: 768, leader_heartbeat_timeout_ns: Some(10000000000), detail: \"0=a:1,1=b:2\" })"
        ]
    );
    assert_eq!(world.sessions.ids.next(), 1);
    assert_eq!(world.faults(), NOTHING);
}

/// A back-pressured log pauses the ingress. Every message still reaches the log once, and in order
/// (09 §6.4).
#[test]
fn a_back_pressured_log_pauses_ingress_and_nothing_is_lost_or_duplicated() {
    let mut world = World::leader("sessions-pressure");
    let id = world.open(1);
    let (mut sent, mut received) = (0_u32, Vec::new());
    let mut was_refused = false;
    for _ in 0..2_000 {
        if received.len() >= 500 {
            break;
        }
        while sent < 500 {
            let mut payload = [0; 1_000];
            payload[..4].copy_from_slice(&sent.to_le_bytes());
            let mut bytes = taranis_runtime::sbe::Message::to_vec(
                &crate::consensus::codecs::SessionMessageHeader {
                    leadership_term_id: TERM,
                    cluster_session_id: id,
                    timestamp: 0,
                },
            );
            bytes.extend_from_slice(&payload);
            if world.client.as_mut().unwrap().offer(&bytes).is_err() {
                break;
            }
            sent += 1;
        }
        // Let the leader append all that it can before the test reads the log, so that the log
        // fills up.
        while world.lead() > 0 {}
        was_refused |= world.log.append_timer(1, 1).is_err();
        world.read_messages(&mut received);
        world.turn();
    }
    assert!(was_refused);
    assert_eq!(received, (0..500).collect::<Vec<u32>>());
    assert_eq!(world.faults(), NOTHING);
}

/// Messages for another term or an unknown session are dropped. A valid message is appended with
/// the cluster time as its timestamp (08 §4.5, 09 §6.4).
#[test]
fn messages_of_another_term_or_session_are_dropped_and_others_get_cluster_time() {
    let mut world = World::leader("sessions-terms");
    let id = world.open(1);
    world.send(TERM - 1, id, b"old");
    world.send(TERM, id + 1, b"unknown");
    world.send(TERM, id, b"this");
    world.pass(1);
    world.lead();
    let events = world.events();
    assert_eq!(events.len(), 1, "{events:?}");
    let expected = "leadership_term_id: 5, cluster_session_id: 1, timestamp: 8000";
    assert!(events[0].1.contains(expected), "{events:?}");
    assert!(
        events[0].1.contains(&format!("payload: {:?}", b"this")),
        "{events:?}"
    );
    assert_eq!(
        world.sessions.open.get(id).unwrap().time_of_last_activity(),
        8_000
    );
}

/// By default no client is authorised to make admin requests (08 §7.4).
#[test]
fn an_admin_request_is_refused_by_default_and_a_malformed_message_is_reported() {
    let mut world = World::leader("sessions-admin");
    let id = world.open(1);
    world.request_snapshot(id, 55);
    world.offer(&[1, 2, 3]);
    world.send(TERM, id, b"goes on");
    world.lead();
    let heard = world.heard();
    assert!(heard[0].contains("correlation_id: 55"), "{heard:?}");
    let answer = "response_code: UnauthorisedAccess, message: \"Execution of the SNAPSHOT request was not authorised\"";
    assert!(heard[0].contains(answer), "{heard:?}");
    assert_eq!(world.events().len(), 1);
    let faults = world.faults();
    assert!(
        faults.len() == 1 && faults[0].starts_with("ingress message: "),
        "{faults:?}"
    );
}

/// Neither appending a client message to the log nor an idle slow tick may allocate.
#[test]
fn a_message_on_its_way_into_the_log_allocates_nothing() {
    let mut world = World::leader("sessions-allocations");
    let id = world.open(1);
    for round in 0..3 {
        for _ in 0..20 {
            world.send(TERM, id, b"a bid");
        }
        let mut polled = 0;
        let count = taranis_runtime::testing::allocations(|| {
            while polled < 20 {
                let role = SessionRole::Leader(&mut world.log);
                polled += world
                    .sessions
                    .poll_ingress(&mut world.ingress, role, world.time);
            }
            world.sessions.check(&mut world.log, world.time);
            world.sessions.send_answers(world.time);
        });
        assert_eq!((polled, world.events().len()), (20, 20));
        assert!(round == 0 || count.here == 0, "{count:?}");
    }
}

/// A message that can never fit in the log must not block later messages (08 §1.1).
#[test]
fn a_message_too_long_for_the_log_is_dropped_and_reported() {
    let mut world = World::leader("sessions-too-long");
    let id = world.open_with_long_terms();
    world.send(TERM, id, &[1; 16 << 10]);
    world.keep_alive(TERM, id);
    let faults = world.until("the message is met", |world| {
        world.lead();
        let faults = world.faults();
        (!faults.is_empty()).then_some(faults)
    });
    assert!(
        faults[0].starts_with("message of clusterSessionId=1: "),
        "{faults:?}"
    );
    world.send(TERM, id, b"next");
    world.lead();
    assert_eq!(world.events().len(), 1);
}

#[test]
fn a_client_is_notified_that_its_message_is_too_long_for_the_log() {
    let mut world = World::leader("sessions-too-long-told");
    let id = world.open_with_long_terms();
    world.send(TERM, id, &[1; 8_161]);
    world.send(TERM, id, &[1; 8_160]);
    world.until("the second message is in the log", |world| {
        world.lead();
        world.events().pop()
    });
    let expected = "a message of 8161 bytes from clusterSessionId=1 is too long for the log and \
                    was dropped; the limit is 8160";
    let heard = world.heard();
    let is_expected_error = |event: &str| event.contains("code: Error") && event.contains(expected);
    assert!(
        matches!(&heard[..], [event] if is_expected_error(event)),
        "{heard:?}"
    );
}

/// The client must not mistake the response to a later message for success of the dropped one.
#[test]
fn a_session_is_paused_until_its_client_is_notified_of_a_dropped_message() {
    let mut world = World::leader("sessions-too-long-untold");
    let id = world.open_with_long_terms();
    world.close_egress();
    world.send(TERM, id, &[1; 16 << 10]);
    world.send(TERM, id, b"next");
    for _ in 0..10 {
        world.lead();
        assert_eq!(world.events(), []);
    }
    world.pass(60);
    world.lead();
    world.lead();
    let events = world.events();
    let is_closed = matches!(&events[..], [(_, event)] if event.contains("SessionCloseEvent"));
    assert!(is_closed, "{events:?}");
}

/// A new leader appends and answers nothing until its term's first event is in the log (09 §19.4
/// G).
#[test]
fn nothing_is_appended_or_answered_before_the_terms_first_event() {
    let mut world = World::new("sessions-gate");
    world.sessions.lead(TERM, world.time);
    world.request(1);
    for _ in 0..10 {
        assert_eq!(world.lead(), 0);
        world.turn();
    }
    let shut = Err(NotAppended::NotBegun {
        leadership_term_id: TERM,
    });
    assert_eq!(world.log.append_message(1, 1, b"x"), shut);
    assert_eq!(
        world.log.append_session_close(1, 1, CloseReason::Timeout),
        shut
    );
    assert_eq!(world.log.append_timer(1, 1), shut);
    assert_eq!(
        world
            .log
            .append_cluster_action(1, ClusterAction::Snapshot, 0),
        shut
    );
    assert_eq!(world.log.position(), 0);
    assert_eq!(world.heard(), NOTHING);
    assert_eq!(world.log.begin_term(&beginning()), Ok(96));
    assert!(world.log.begin_term(&beginning()).is_err());
    world.until("a session", |world| {
        world.lead();
        (world.sessions.len() == 1).then_some(())
    });
}

/// A cluster action must contain the log position after itself, even if appending it first rotates
/// a full term buffer, which changes that position (08 §1.4).
#[test]
fn a_cluster_action_holds_its_end_position_even_across_a_term_rotation() {
    let mut world = World::leader("sessions-rotate");
    for _ in 0..3_000 {
        let position = world
            .log
            .append_cluster_action(5, ClusterAction::Suspend, 1);
        let Ok(position) = position else {
            world.events();
            continue;
        };
        // A poll stops at the end of a term buffer.
        let (at, event) = world.until("the event", |world| world.events().pop());
        assert_eq!(at, position);
        assert!(
            event.contains(&format!("log_position: {position},")),
            "{event}"
        );
    }
    assert!(world.log.position() > 2 * 65_536);
}

/// Uses the Taranis cluster client, so this does not test compatibility with Aeron (08 §4.2–§4.5).
#[test]
fn our_cluster_client_opens_a_session_sends_and_closes() {
    let mut world = World::leader("sessions-client");
    let context = ClusterContext {
        ingress_channel: "aeron:ipc?term-length=64k".to_owned(),
        egress_channel: "aeron:ipc?term-length=64k".to_owned(),
        egress_stream_id: 103,
        ..ClusterContext::default()
    };
    let mut connect = Connect::new(context, Now::read()).unwrap();
    let mut session = world.until("the client is connected", |world| {
        world.lead();
        world.commit(world.log.position());
        connect.poll(&world.aeron, Now::read()).unwrap()
    });
    assert_eq!(
        (session.cluster_session_id(), session.leadership_term_id()),
        (1, TERM)
    );
    world.events();
    session.offer(b"hello", Now::read()).unwrap();
    world.lead();
    let events = world.events();
    assert!(
        events[0].1.contains(&format!("payload: {:?}", b"hello")),
        "{events:?}"
    );
    world.close_by_service(1);
    let mut closed = false;
    world.until("the client hears of its end", |_| {
        let polled = session.poll(Now::read(), |egress| {
            if let Egress::Session { detail, .. } = egress {
                closed |= detail == "SERVICE_ACTION";
            }
        });
        (polled.is_err() || closed).then_some(())
    });
    assert!(closed);
}

/// Pending responses are limited per client, because each one holds a publication until the client
/// connects to it.
#[test]
fn a_client_that_floods_with_requests_gets_a_few_answers_and_others_get_theirs() {
    let mut world = World::new("sessions-flood");
    world.sessions.follow(TERM, 0);
    for number in 0..1_000 {
        world.send_message(&SessionConnectRequest {
            response_stream_id: 999,
            ..connect_request(number)
        });
        if number % 20 == 0 {
            world.follow();
            world.turn();
        }
    }
    world.follow();
    let waiting = world.sessions.answers.len();
    assert!((1..=16).contains(&waiting), "{waiting}");
    let faults = world.faults();
    assert_eq!(faults.len(), 1, "{faults:?}");
    assert!(faults[0].contains("too many requests"), "{faults:?}");

    world.switch_publication(IPC);
    world.request(7_777);
    let heard = world.until("a redirect", |world| {
        world.follow();
        Some(world.heard()).filter(|heard| !heard.is_empty())
    });
    assert!(heard[0].contains("correlation_id: 7777"), "{heard:?}");
}
