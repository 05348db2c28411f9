//! Tests requests to a driver that is slow, rejects them or sends unusable responses (05 §1.6,
//! §2.3, §2.4).

use std::{path::Path, sync::mpsc::channel};

use taranis_transport::{
    client::{ClientError, Context, CounterEvent, Handlers, ImageHandlers, Refused},
    command::{ErrorCode, Event, PublicationReady},
    counters::type_id,
};

use crate::scripted_driver::{DIR, ScriptedDriver};

const CHANNEL: &str = "aeron:ipc";

#[test]
fn the_label_of_the_heartbeat_counter_has_the_name_and_version() {
    let mut driver = ScriptedDriver::start();
    let context = Context {
        client_name: "prices".into(),
        ..Context::new(DIR)
    };
    let (aeron, mut conductor) = driver.try_connect(context, Handlers::default()).unwrap();
    let pending = aeron
        .async_add_counter(1000, &[], "makes it known")
        .unwrap();
    let _counter = driver.complete(&mut conductor, pending).unwrap();
    for _ in 0..3 {
        driver.pass(600);
        driver.turn(&mut conductor);
    }
    let id = driver.heartbeat_counter(aeron.client_id());
    let counter_id = driver.counters.reader();
    let label = counter_id.get(id).unwrap().label();
    let expected = format!(
        "client-heartbeat: id={} name=prices version=1.52.2 commit=",
        aeron.client_id()
    );
    assert!(label.starts_with(&expected), "{label}");
    assert_eq!(label.matches("name=").count(), 1);
    assert_eq!(counter_id.get(id).unwrap().value(), driver.now().epoch_ms());
}

#[test]
fn a_driver_error_is_returned_once_with_its_code_and_text() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let mut pending = aeron.async_add_publication("invalid", 7).unwrap();
    assert!(aeron.has_active_commands());
    driver.settle(&mut conductor);
    let error = pending.poll().unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::InvalidChannel));
    assert_eq!(
        error.to_string(),
        "ERROR - invalid channel, errorCodeValue=1"
    );
    assert!(!error.is_fatal());
    assert!(matches!(pending.poll(), Err(ClientError::Closed)));
    assert!(!aeron.has_active_commands());
    let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
    assert!(driver.complete(&mut conductor, pending).is_ok());
}

#[test]
fn a_resource_that_arrives_after_its_request_timed_out_is_removed() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let mut publication = aeron.async_add_publication(CHANNEL, 7).unwrap();
    let mut subscription = aeron
        .async_add_subscription(CHANNEL, 8, ImageHandlers::default())
        .unwrap();
    let mut counter = aeron.async_add_counter(1000, &[], "late").unwrap();
    driver.turn(&mut conductor);
    for _ in 0..11 {
        driver.pass(1_000);
        driver.turn(&mut conductor);
    }
    let error = publication.poll().unwrap_err();
    assert_eq!(
        error.to_string(),
        "FATAL - no response from MediaDriver within 10000ms"
    );
    assert!(!aeron.is_closed(), "a slow driver does not end the client");
    assert!(subscription.poll().is_err() && counter.poll().is_err());
    driver.settle(&mut conductor);
    for (kind, pending) in [
        ("RemovePublication", publication.registration_id()),
        ("RemoveSubscription", subscription.registration_id()),
        ("RemoveCounter", counter.registration_id()),
    ] {
        let removal = format!("{kind} {{ registration_id: {pending}");
        assert!(
            driver
                .received
                .iter()
                .any(|command| command.contains(&removal)),
            "{removal}"
        );
    }
    assert!(!aeron.has_active_commands());
}

#[test]
fn the_resource_of_a_dropped_request_is_removed() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
    let registration_id = pending.registration_id();
    driver.turn(&mut conductor);
    drop(pending);
    driver.settle(&mut conductor);
    let removal =
        format!("RemovePublication {{ registration_id: {registration_id}, revoke: false }}");
    assert!(
        driver
            .received
            .iter()
            .any(|command| command.contains(&removal)),
        "{:?}",
        driver.received
    );
}

#[test]
fn requests_wait_for_room_in_the_ring_and_none_is_lost() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    // The to-driver ring buffer of 1 MiB holds at most eight of these commands of nearly 128 KiB.
    let channel = format!("aeron:ipc?alias={}", "x".repeat(130_000));
    let mut pending: Vec<_> = (0..20)
        .map(|stream| aeron.async_add_publication(&channel, stream).unwrap())
        .collect();
    for _ in 0..5 {
        driver.turn(&mut conductor);
    }
    let first = driver.ignore();
    assert!((7..=8).contains(&first), "{first}");
    driver.received.clear();
    driver.settle(&mut conductor);
    let arrived = pending
        .iter_mut()
        .filter_map(|pending| pending.poll().unwrap())
        .count();
    assert_eq!(arrived, 20 - first);
}

/// Commands reach the driver in the order of the calls. That matters for sockets: adding a
/// subscription before closing the old one keeps the socket open, whereas closing first frees the
/// port (05 §2.4).
#[test]
fn commands_reach_the_driver_in_the_order_of_the_calls() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let add = || aeron.async_add_subscription(CHANNEL, 7, ImageHandlers::default());
    let first = driver.complete(&mut conductor, add().unwrap()).unwrap();
    let second = driver.complete(&mut conductor, add().unwrap()).unwrap();
    driver.received.clear();

    let _third = add().unwrap();
    drop(first);
    let _fourth = add().unwrap();
    drop(second);
    driver.turn(&mut conductor);
    driver.ignore();
    let adds: Vec<bool> = driver
        .received
        .iter()
        .map(|command| command.contains("AddSubscription"))
        .collect();
    assert_eq!(adds, [true, false, true, false], "{:?}", driver.received);
}

#[test]
fn a_full_queue_and_a_command_too_long_are_errors_at_once() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let mut pending = Vec::new();
    let busy = loop {
        match aeron.async_add_counter(1000, &[], "one of many") {
            Ok(one) => pending.push(one),
            Err(error) => break error,
        }
    };
    assert_eq!(pending.len(), 256);
    assert!(matches!(busy, ClientError::Busy { capacity: 256 }));
    for _ in 0..40 {
        driver.turn(&mut conductor);
        driver.serve();
    }
    assert!(
        pending
            .iter_mut()
            .all(|one| matches!(one.poll(), Ok(Some(_))))
    );

    let channel = "aeron:ipc?alias=".to_owned() + &"x".repeat(140_000);
    let mut pending = aeron.async_add_publication(&channel, 7).unwrap();
    // Run enough duty cycles to send the removals of the 256 dropped counters, which are queued
    // before the publication.
    for _ in 0..40 {
        driver.turn(&mut conductor);
        driver.serve();
    }
    assert!(matches!(
        pending.poll(),
        Err(ClientError::CommandTooLong { max: 131_072, .. })
    ));
    for bad in ["", "aeron:ipc?alias=ä"] {
        assert!(matches!(
            aeron.async_add_publication(bad, 7),
            Err(ClientError::InvalidArgument { .. })
        ));
    }
    assert!(aeron.async_add_counter(1000, &[0; 113], "").is_err());
    assert!(
        aeron
            .async_add_counter(1000, &[], &"x".repeat(381))
            .is_err()
    );
}

#[test]
fn malformed_driver_events_leave_the_client_open() {
    let mut driver = ScriptedDriver::start();
    let (event_tx, events) = channel();
    let handlers = Handlers {
        error: Some(Box::new(move |error| {
            event_tx.send(error.to_string()).unwrap()
        })),
        ..Handlers::default()
    };
    let (aeron, mut conductor) = driver.connect(handlers);
    let pending = aeron
        .async_add_subscription(CHANNEL, 7, ImageHandlers::default())
        .unwrap();
    let mut subscription = driver.complete(&mut conductor, pending).unwrap();
    driver.send_raw(0x0FFF, b"of a later version");
    driver.send_raw(0x0F02, b"short");
    driver.turn(&mut conductor);
    let errors: Vec<String> = events.try_iter().collect();
    assert_eq!(errors.len(), 1);
    assert!(
        errors[0].starts_with("ERROR - malformed event from the driver: "),
        "{errors:?}"
    );

    let answer = PublicationReady {
        correlation_id: 0,
        registration_id: 0,
        session_id: 1,
        stream_id: 7,
        limit_counter_id: 1,
        channel_status_id: -1,
        log_file: b"/scripted/absent.logbuffer",
    };
    for (answer, expected) in [
        (answer, "cannot open log buffer /scripted/absent.logbuffer"),
        (
            PublicationReady {
                limit_counter_id: -1,
                ..answer
            },
            "counter id -1 from the driver is not in the range 0 to 8191",
        ),
        (
            PublicationReady {
                limit_counter_id: 8192,
                ..answer
            },
            "counter id 8192 from the driver",
        ),
        (
            PublicationReady {
                log_file: b"/scripted/cnc.dat",
                ..answer
            },
            "log buffer /scripted/cnc.dat: ",
        ),
    ] {
        let mut pending = aeron.async_add_publication(CHANNEL, 9).unwrap();
        let id = pending.registration_id();
        driver.turn(&mut conductor);
        driver.ignore();
        driver.send(Event::PublicationReady(PublicationReady {
            correlation_id: id,
            registration_id: id,
            ..answer
        }));
        driver.turn(&mut conductor);
        let error = pending.poll().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        driver.turn(&mut conductor);
        driver.ignore();
        assert!(
            driver
                .received
                .last()
                .unwrap()
                .contains("RemovePublication"),
            "the driver is to take it back"
        );
    }
    // A response of the wrong type must fail only its request, and leave the client open.
    let mut pending = aeron.async_add_publication(CHANNEL, 9).unwrap();
    driver.turn(&mut conductor);
    driver.ignore();
    driver.send(Event::OperationSuccess {
        correlation_id: pending.registration_id(),
    });
    driver.turn(&mut conductor);
    assert!(matches!(pending.poll(), Err(ClientError::Malformed { .. })));
    assert_eq!(subscription.poll(1, |_| {}), 0);
    assert!(!aeron.is_closed());
}

#[test]
fn listeners_get_the_events_of_all_counters_until_they_are_removed() {
    let mut driver = ScriptedDriver::start();
    let (event_tx, events) = channel();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let listener = aeron
        .add_counter_listener(Box::new(move |event| event_tx.send(event).unwrap()))
        .unwrap();
    let pending = aeron.async_add_counter(1000, b"k", "mine").unwrap();
    let counter = driver.complete(&mut conductor, pending).unwrap();
    let (registration_id, counter_id) = (counter.registration_id(), counter.id());
    assert_eq!(aeron.counters().get(counter_id).unwrap().label(), "mine");
    counter.set(3);
    assert_eq!(counter.add(4), 3);
    assert!(counter.compare_and_set(7, 8));
    assert_eq!(aeron.counters().get(counter_id).unwrap().value(), 8);
    drop(counter);
    driver.settle(&mut conductor);
    let reported: Vec<_> = events.try_iter().collect();
    assert!(reported.contains(&CounterEvent::Available {
        registration_id,
        counter_id
    }));
    assert_eq!(
        reported.last(),
        Some(&CounterEvent::Unavailable {
            registration_id,
            counter_id
        })
    );
    assert_eq!(reported.len(), 3, "the heartbeat counter too: {reported:?}");

    aeron.remove_counter_listener(listener).unwrap();
    let pending = aeron
        .async_add_static_counter(1001, b"s", "static", 77)
        .unwrap();
    let first = driver.complete(&mut conductor, pending).unwrap();
    let pending = aeron
        .async_add_static_counter(1001, b"s", "static", 77)
        .unwrap();
    let second = driver.complete(&mut conductor, pending).unwrap();
    assert_eq!(first.id(), second.id());
    assert!(first.is_static() && first.registration_id() == 77);
    driver.received.clear();
    drop((first, second));
    driver.settle(&mut conductor);
    assert_eq!(driver.received, [""; 0], "a static counter is not removed");
    assert_eq!(events.try_iter().count(), 0);
}

#[test]
fn a_publication_outlives_a_dropped_clone_and_is_removed_on_close_or_revoke() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
    let publication = driver.complete(&mut conductor, pending).unwrap();
    let clone = publication.clone();
    drop(publication);
    assert!(clone.offer(b"a clone holds it").is_ok());
    let pending = aeron.async_add_exclusive_publication(CHANNEL, 8).unwrap();
    let exclusive = driver.complete(&mut conductor, pending).unwrap();
    let id = exclusive.registration_id();
    exclusive.revoke();
    clone.close();
    assert_eq!(clone.offer(b"closed"), Err(Refused::Closed));
    assert!(
        clone
            .async_add_destination("aeron:udp?endpoint=a:1")
            .is_err()
    );
    driver.unlink_logs();
    driver.settle(&mut conductor);
    let revoked = format!("RemovePublication {{ registration_id: {id}, revoke: true }}");
    assert!(
        driver
            .received
            .iter()
            .any(|command| command.contains(&revoked)),
        "{:?}",
        driver.received
    );
    assert!(!aeron.has_active_commands());
}

#[test]
fn an_incompatible_cnc_version_is_fatal_and_an_absent_driver_is_waited_for() {
    let driver = ScriptedDriver::start();
    let version = driver
        .names
        .open(&Path::new(DIR).join("cnc.dat"))
        .unwrap()
        .word32(0)
        .unwrap();
    version.store_release(0x01_00_00);
    let error = driver
        .try_connect(Context::new(DIR), Handlers::default())
        .unwrap_err();
    assert!(
        error.to_string().contains("CnC version not compatible"),
        "{error}"
    );
    assert!(error.is_fatal());
    let absent = Context::new("/absent");
    let mut connect =
        taranis_transport::client::Connect::new(absent, Handlers::default(), driver.now()).unwrap();
    assert!(connect.poll(driver.now(), &driver.names).unwrap().is_none());
    let counters = driver.counters.reader();
    assert!(
        counters
            .iter()
            .all(|counter| counter.type_id() == type_id::SYSTEM)
    );
}

#[test]
fn a_destination_that_arrives_after_its_request_timed_out_is_removed() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
    let publication = driver.complete(&mut conductor, pending).unwrap();
    let destination = "aeron:udp?endpoint=localhost:20000";
    let mut adding = publication.async_add_destination(destination).unwrap();
    driver.turn(&mut conductor);
    for _ in 0..11 {
        driver.pass(1_000);
        driver.turn(&mut conductor);
    }
    assert!(adding.poll().is_err());
    driver.settle(&mut conductor);
    let removal = format!("destination_id: {} }}", adding.registration_id());
    assert!(driver.received.iter().any(|it| it.contains(&removal)));
}
