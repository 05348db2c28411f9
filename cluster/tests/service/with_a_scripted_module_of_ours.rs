//! Tests of the container against a scripted consensus module (09 §14). They cover situations that
//! Aeron's module cannot produce on demand.

use std::{sync::mpsc::Receiver, time::Duration};

use taranis_cluster::consensus::codecs::{
    ModuleControl,
    service::{CancelTimer, ScheduleTimer},
};
use taranis_runtime::sbe::Message as _;
use taranis_transport::log::frame::{FLAG_BEGIN, FLAG_END};

use crate::harness::{OurContainer, TIMEOUT};
use crate::module::{Behaviour, ScriptedModule, TERM, next, reported, session_header};

const FOLLOWER: i32 = 0;
const LEADER: i32 = 2;
const APP_VERSION: i32 = 1;

#[test]
fn events_come_in_order_and_only_once_they_are_committed_09_14_2() {
    let mut module = ScriptedModule::start("service-commit");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    let term = module.append_term(APP_VERSION);
    let open = module.append_open(7);
    let first = module.append_message(7, b"first");
    let second = module.append_message(7, b"second");
    let foreign = module.append_message(-5, b"from a service");
    let close = module.append_close(7);

    module.commit(first);
    let ack = module.sync(first);
    assert_eq!((ack.ack_id, ack.timestamp), (2, 2_507));
    let expected = [
        "start",
        &format!("term {TERM} @{term}"),
        "open 7 @2007",
        "message Some(7) first @2507",
        "mocked",
    ];
    assert_eq!(reported(&events), expected, "opened at {open}");

    module.commit(second);
    module.sync(second);
    assert_eq!(
        reported(&events),
        ["message Some(7) second @2507", "mocked"]
    );
    module.commit(close);
    module.sync(close);
    let expected = [
        "message None from a service @2495",
        "close 7 ClientAction @3007, left []",
    ];
    assert_eq!(
        reported(&events),
        expected,
        "the service's message ends at {foreign}"
    );
    assert_eq!(
        module.poll_answer(),
        None,
        "a follower's answers go nowhere"
    );
    container.has_no_fault();
    container.stop();
}

#[test]
fn a_new_leader_joins_the_next_log_where_the_last_ended_and_answers_09_14_3() {
    let mut module = ScriptedModule::start("service-leader");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    let term = module.append_term(APP_VERSION);
    let end = module.append_open(7);
    module.commit(end);
    module.joined(end, LEADER);
    for expected in [
        "start",
        &format!("term {TERM} @{term}"),
        "open 7 @2007",
        "role Leader",
    ] {
        assert_eq!(next(&events), expected);
    }

    let position = module.append_message(7, b"who leads?");
    module.commit(position);
    let (header, text) = module.answer();
    assert_eq!(text, "re who leads?");
    assert_eq!(
        (
            header.leadership_term_id,
            header.cluster_session_id,
            header.timestamp
        ),
        (TERM, 7, 2_507)
    );

    module.joined(position, FOLLOWER);
    let roles: Vec<String> = reported(&events)
        .into_iter()
        .filter(|it| it.starts_with("role"))
        .collect();
    assert_eq!(roles, ["role Follower"]);
    container.has_no_fault();
    container.stop();
}

#[test]
fn a_timer_fires_and_its_service_schedules_the_next_08_1_5() {
    let mut module = ScriptedModule::start("service-timer");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    let fired = module.append_timer(7, 4_000);
    module.commit(fired);
    let schedule = ScheduleTimer {
        correlation_id: 8,
        deadline: 4_500,
    };
    // After the fields that Aeron reads, the request carries the log position at which it was made.
    let requested_at = fired.to_le_bytes();
    assert_eq!(
        module.await_request(),
        [&schedule.to_vec()[..], &requested_at].concat()
    );
    let cancel = CancelTimer { correlation_id: 9 };
    assert_eq!(
        module.await_request(),
        [&cancel.to_vec()[..], &requested_at].concat()
    );
    let message = module.await_request();
    let Ok(ModuleControl::SessionMessage(message)) = ModuleControl::decode(&message) else {
        panic!("{message:?}");
    };
    assert_eq!(
        (message.header.cluster_session_id, message.payload),
        (0, &b"to all"[..])
    );
    module.sync(fired);
    let expected = [
        "start",
        "timer 7 @4000",
        "refused correlation_id",
        "refused deadline",
        "refused correlation_id",
    ];
    assert_eq!(reported(&events), expected);
    container.has_no_fault();
    container.stop();
}

/// A leader can die before its services have found its log. The next `JoinLog` then replaces the
/// first, and the ack refers to the new log.
#[test]
fn a_log_that_never_appears_is_abandoned_for_the_next_one() {
    let mut module = ScriptedModule::start("service-next-log");
    let (container, events) = module.started(Behaviour::default());
    module.join_nothing(0);
    module.joined(0, FOLLOWER);
    let end = module.append_open(7);
    module.commit(end);
    module.sync(end);
    assert_eq!(reported(&events), ["start", "open 7 @2007"]);
    container.has_no_fault();
    container.stop();
}

#[test]
fn a_message_whose_fragments_span_two_logs_is_reassembled_09_13_4() {
    let mut module = ScriptedModule::start("service-fragments");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    let opened = module.append_open(7);
    module.append_fragment(&[&session_header(7)[..], b"one "].concat(), FLAG_BEGIN);
    let middle = module.append_fragment(b"two ", 0);
    module.commit(middle);
    module.joined(middle, FOLLOWER);
    let end = module.append_fragment(b"three", FLAG_END);
    module.commit(end);
    module.sync(end);
    let expected = [
        "start",
        "open 7 @2007",
        "message Some(7) one two three @2507",
        "mocked",
    ];
    assert_eq!(reported(&events), expected, "opened at {opened}");
    container.stop();
}

#[test]
fn greetings_sent_in_the_open_callback_precede_all_answers() {
    const SESSIONS: i64 = 200;
    let mut module = ScriptedModule::start("service-greetings");
    let (container, events) = module.started(Behaviour {
        greetings: 3,
        ..Behaviour::default()
    });
    module.joined(0, LEADER);
    for id in 1..=SESSIONS {
        module.append_open(id);
        let position = module.append_message(id, b"at once");
        module.commit(position);
    }
    for id in 1..=SESSIONS {
        for text in [0, 1, 2].map(|number| format!("hello {id}.{number}")) {
            assert_eq!(module.answer().1, text);
        }
        let (header, text) = module.answer();
        assert_eq!((header.cluster_session_id, &*text), (id, "re at once"));
    }
    let events: Vec<String> = reported(&events);
    let is_opened_first = |id: i64| {
        let at = |what: String| events.iter().position(|it| it.starts_with(&what)).unwrap();
        at(format!("open {id} ")) < at(format!("message Some({id}) "))
    };
    assert!((1..=SESSIONS).all(is_opened_first));
    container.has_no_fault();
    container.stop();
}

/// A new leader needs the egress publications of all sessions at once, but an Aeron client limits
/// its pending requests. Every session must still get its answer.
#[test]
fn a_new_leader_answers_more_sessions_than_the_limit_of_pending_requests_09_14_3() {
    const SESSIONS: i64 = 400;
    let mut module = ScriptedModule::start("service-many");
    let (container, _heard) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    let mut end = 0;
    for id in 1..=SESSIONS {
        end = module.append_open(id);
        module.commit(end);
    }
    module.sync(end);
    module.end_log();
    module.joined(end, LEADER);
    for id in (1..=SESSIONS).rev() {
        let position = module.append_message(id, b"still there?");
        module.commit(position);
        assert_eq!(module.answer().0.cluster_session_id, id);
    }
    container.has_no_fault();
    container.stop();
}

/// The send timeout must count only the wait for the client, not the service's own delay. A new
/// session's egress publication needs a few duty cycles to connect.
#[test]
fn the_delay_of_a_slow_service_does_not_count_towards_the_send_timeout() {
    let mut module = ScriptedModule::start("service-slow");
    let (container, events) = module.started(Behaviour {
        greetings: 1,
        timeout: Some(Duration::from_secs(3)),
        send_delay: Duration::from_millis(3_100),
        ..Behaviour::default()
    });
    module.joined(0, LEADER);
    let open = module.append_open(7);
    module.commit(open);
    module.sync(open);
    let events = reported(&events);
    assert!(events.iter().any(|it| it == "sent: true"), "{events:?}");
    container.has_no_fault();
    container.stop();
}

/// A client that reads no answers must be closed. A callback that waited for it forever would block
/// the answers to all other clients, and also the event that closes the session (09 §20.4).
#[test]
fn a_client_that_reads_no_answers_is_closed_and_blocks_nobody() {
    let mut module = ScriptedModule::start("service-deaf");
    let (container, events) = module.started(Behaviour {
        timeout: Some(Duration::from_millis(50)),
        first_timeout: Some(TIMEOUT),
        ..Behaviour::default()
    });
    module.joined(0, LEADER);
    module.append_open(7);
    let long = "x".repeat(7 << 10);
    // Send more than the egress window holds. Once the session is being closed, sends do not wait.
    let mut end = 0;
    for _ in 0..12 {
        end = module.append_message(7, long.as_bytes());
        module.commit(end);
    }
    assert_eq!(module.closing(), 7);
    module.sync(end);
    let events = reported(&events);
    let count = |what: &str| events.iter().filter(|it| *it == what).count();
    let (sent, not_sent) = (count("sent: true"), count("sent: false"));
    assert!(
        sent > 0 && not_sent > 1 && sent + not_sent == 12,
        "{events:?}"
    );
    container.has_no_fault();
    container.stop();
}

#[test]
fn a_leader_that_starts_up_does_not_connect_old_sessions_09_14_3() {
    let mut module = ScriptedModule::start("service-startup");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    let end = module.append_open(7);
    module.commit(end);
    module.sync(end);
    module.join(end, LEADER, true);
    module.ack();
    let end = module.append_message(7, b"hello?");
    module.commit(end);
    module.sync(end);
    let last = reported(&events).pop().unwrap();
    assert!(last.starts_with("not sent: not connected"), "{last}");
    container.stop();
}

#[test]
fn it_terminates_at_its_position_and_acks_where_that_is_wanted_09_14_6() {
    for ack_required in [true, false] {
        let mut module = ScriptedModule::start("service-terminates");
        let (container, events) = module.started(Behaviour::default());
        module.joined(0, FOLLOWER);
        let end = module.append_term(APP_VERSION);
        module.terminate_at(end, ack_required);
        module.sync(0);
        assert_eq!(
            reported(&events),
            ["start"],
            "not before the position is reached"
        );
        module.commit(end);
        let reason = container.join();
        assert_eq!(reason.why, "the consensus module ended the service");
        assert_eq!(reported(&events).last().unwrap(), "terminate");
        let ack = module
            .poll_ack()
            .map(|ack| (ack.ack_id, ack.log_position, ack.relevant_id));
        assert_eq!(ack, ack_required.then_some((3, end, -1)));
    }
}

#[test]
fn a_module_that_ends_in_the_middle_of_the_log_stops_the_node_09_10_5() {
    let mut module = ScriptedModule::start("service-unexpected");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    let end = module.append_term(APP_VERSION);
    module.commit(end);
    module.sync(end);
    module.terminate_at(0, true);
    let reason = container.join();
    assert!(
        reason.why.contains("past terminationPosition=0"),
        "{reason:?}"
    );
    assert_eq!(reported(&events).last().unwrap(), "terminate");
    assert_eq!(module.ack().log_position, end);
}

#[test]
fn a_module_whose_commit_counter_is_gone_ends_the_service_09_14_2() {
    let mut module = ScriptedModule::start("service-orphan");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    module.drop_commit_counter();
    let reason = container.join();
    assert_eq!(reason.why, "the consensus module ended the service");
    assert_eq!(reported(&events), ["start", "terminate"]);
}

#[test]
fn a_failing_callback_stops_the_node_and_no_further_callback_runs() {
    let mut module = ScriptedModule::start("service-fails");
    let (container, events) = module.started(Behaviour {
        fails_in: "message",
        ..Behaviour::default()
    });
    module.joined(0, FOLLOWER);
    module.append_open(7);
    let position = module.append_message(7, b"bad");
    let end = module.append_message(7, b"never seen");
    module.commit(end);
    let reason = container.join();
    let expected = format!("on_session_message failed at log position {position}: on purpose");
    assert_eq!(reason.why, expected);
    assert_eq!(
        reported(&events).last().unwrap(),
        "message Some(7) bad @2507"
    );
}

/// Starts a container whose service idles forever in a callback.
fn idling(module: &mut ScriptedModule) -> (OurContainer, Receiver<String>) {
    let (container, events) = module.started(Behaviour {
        hangs: true,
        ..Behaviour::default()
    });
    module.joined(0, FOLLOWER);
    module.append_open(7);
    let end = module.append_message(7, b"wait for me");
    module.commit(end);
    while !next(&events).starts_with("message") {}
    (container, events)
}

#[test]
fn an_idling_callback_ends_and_stops_the_container_when_the_driver_closes() {
    let mut module = ScriptedModule::start("service-no-driver");
    let (container, _) = idling(&mut module);
    drop(module);
    let reason = container.join();
    assert!(reason.why.contains("unexpected Aeron close"), "{reason:?}");
}

#[test]
fn an_idling_callback_ends_without_a_fault_when_its_node_stops() {
    let mut module = ScriptedModule::start("service-hangs");
    let (container, events) = idling(&mut module);
    let faults = container.stop_for_faults();
    assert!(faults.is_empty(), "{faults:?}");
    assert!(
        reported(&events).is_empty(),
        "no callback after one that was stopped"
    );
}

#[test]
fn a_service_that_fails_to_start_reports_it_to_its_module_08_1_7() {
    let mut module = ScriptedModule::start("service-no-start");
    let (container, _) = module.container(Behaviour {
        fails_in: "start",
        ..Behaviour::default()
    });
    let ack = module.ack();
    assert_eq!((ack.ack_id, ack.relevant_id), (0, -1));
    let reason = container.join();
    assert_eq!(reason.why, "on_start failed at log position 0: on purpose");
}

#[test]
fn a_start_from_a_snapshot_that_has_no_part_of_the_service_is_refused() {
    let mut module = ScriptedModule::recovering("service-snapshot", 2, 4_096);
    let (container, events) = module.container(Behaviour::default());
    let ack = module.ack();
    assert_eq!((ack.log_position, ack.relevant_id), (4_096, -1));
    let reason = container.join();
    assert!(
        reason
            .why
            .contains("needs a snapshot, and the consensus module names none"),
        "{reason:?}"
    );
    assert!(reported(&events).is_empty());
}

#[test]
fn a_log_that_does_not_start_at_the_position_of_the_service_stops_the_node_09_14_3() {
    let mut module = ScriptedModule::start("service-gap");
    let (container, _) = module.started(Behaviour::default());
    module.join(1_024, FOLLOWER, false);
    let reason = container.join();
    let expected = "image joins at 1024, the consensus module says 1024, this service is at 0";
    assert!(reason.why.contains(expected), "{reason:?}");
}

#[test]
fn a_log_of_another_major_version_of_the_application_stops_the_node_09_14_4() {
    let mut module = ScriptedModule::start("service-version");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    let end = module.append_term(2 << 16);
    module.commit(end);
    let reason = container.join();
    assert!(reason.why.contains("0x020000"), "{reason:?}");
    assert_eq!(reported(&events), ["start"]);
}

#[test]
fn a_duplicate_session_open_and_an_unknown_session_close_are_reported_and_skipped_09_14_4() {
    let mut module = ScriptedModule::start("service-clash");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, FOLLOWER);
    module.append_open(7);
    module.append_open(7);
    let end = module.append_close(8);
    module.commit(end);
    module.sync(end);
    assert!(
        container
            .fault()
            .ends_with("clashing open clusterSessionId=7")
    );
    assert!(container.fault().contains("unknown clusterSessionId=8"));
    assert_eq!(reported(&events), ["start", "open 7 @2007"]);
    container.stop();
}

#[test]
fn a_leader_becomes_a_follower_when_its_log_ends_09_14_2() {
    let mut module = ScriptedModule::start("service-log-end");
    let (container, events) = module.started(Behaviour::default());
    module.joined(0, LEADER);
    let end = module.append_term(APP_VERSION);
    module.commit(end);
    module.end_log();
    for expected in [
        "start",
        "role Leader",
        &format!("term {TERM} @{end}"),
        "role Follower",
    ] {
        assert_eq!(next(&events), expected);
    }
    module.joined(end, LEADER);
    assert_eq!(next(&events), "role Leader");
    container.has_no_fault();
    container.stop();
}
