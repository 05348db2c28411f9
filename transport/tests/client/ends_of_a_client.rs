//! Tests that however a client ends, all its handles are closed, and that a fatal error reaches its
//! error handler once (05 §1.10, §1.11).

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc,
        mpsc::{Receiver, channel},
    },
};

use taranis_runtime::{agent::WorkStatus, config::Nanos};
use taranis_transport::{
    client::{
        Aeron, ClientConductor, ClientError, Context, Counter, Handlers, Image, ImageHandlers,
        ImageInfo, Publication, Refused, Subscription,
    },
    command::Event,
};

use crate::scripted_driver::{DIR, LIVENESS_MS, MS, ScriptedDriver};

const CHANNEL: &str = "aeron:ipc";

/// A client with a publication, a subscription and a counter, and a record of its handler calls.
struct World {
    driver: ScriptedDriver,
    conductor: ClientConductor,
    aeron: Aeron,
    publication: Publication,
    subscription: Subscription,
    counter: Counter,
    image: ImageInfo,
    events: Receiver<String>,
}

impl World {
    fn new() -> Self {
        let mut driver = ScriptedDriver::start();
        let (event_tx, events) = channel();
        let (tell_of_image, tell_of_close) = (event_tx.clone(), event_tx.clone());
        let handlers = Handlers {
            error: Some(Box::new(move |error| {
                drop(event_tx.send(error.to_string()))
            })),
            unavailable_image: Some(Box::new(move |image| {
                drop(tell_of_image.send(format!("unavailable image at {}", image.position())));
            })),
            close: Some(Box::new(move || drop(tell_of_close.send("closed".into())))),
            ..Handlers::default()
        };
        let (aeron, mut conductor) = driver.connect(handlers);
        let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
        let publication = driver.complete(&mut conductor, pending).unwrap();
        let pending = aeron
            .async_add_subscription(CHANNEL, 7, ImageHandlers::default())
            .unwrap();
        let mut subscription = driver.complete(&mut conductor, pending).unwrap();
        let pending = aeron.async_add_counter(1000, b"key", "label").unwrap();
        let counter = driver.complete(&mut conductor, pending).unwrap();
        counter.set(5);
        driver.settle(&mut conductor);
        publication.offer(b"one").unwrap();
        assert_eq!(subscription.poll(10, |_| {}), 1);
        let image = subscription.images()[0].info().clone();
        Self {
            driver,
            conductor,
            aeron,
            publication,
            subscription,
            counter,
            image,
            events,
        }
    }

    fn events(&self) -> Vec<String> {
        self.events.try_iter().collect()
    }

    /// Asserts that all handles are closed and reject further use.
    fn assert_closed(&mut self) {
        assert_eq!(self.publication.offer(b"two"), Err(Refused::Closed));
        assert!(self.publication.try_claim(8).is_err());
        assert_eq!(self.publication.position(), None);
        assert!(!self.publication.is_connected());
        assert_eq!(
            self.subscription.poll(10, |_| panic!("nothing can come")),
            0
        );
        assert!(self.image.is_closed());
        assert_eq!(self.image.position(), 64);
        assert_eq!(self.counter.get(), 0);
        self.counter.set(9);
        assert!(self.aeron.is_closed());
        assert!(matches!(
            self.aeron.async_add_publication(CHANNEL, 8),
            Err(ClientError::Closed)
        ));
        assert!(!self.aeron.has_active_commands());
    }

    fn run_to_end(&mut self) {
        for _ in 0..3 {
            if self.driver.turn(&mut self.conductor) == WorkStatus::Finished {
                return;
            }
        }
        panic!("the conductor does not end");
    }
}

#[test]
fn a_suspended_client_closes_in_its_first_duty_cycle() {
    let mut world = World::new();
    world.driver.pass(LIVENESS_MS + 1);
    assert!(world.publication.offer(b"not yet noticed").is_ok());
    world.driver.turn(&mut world.conductor);
    world.assert_closed();
    world.run_to_end();
    assert_eq!(
        world.events(),
        [
            "FATAL - service interval exceeded: timeout=10000000000ns, interval=10001000000ns",
            "unavailable image at 64",
            "closed"
        ]
    );
}

#[test]
fn a_client_that_the_driver_has_timed_out_closes() {
    let mut world = World::new();
    let client_id = world.aeron.client_id();
    world.driver.send(Event::ClientTimeout {
        client_id: client_id + 1,
    });
    world.driver.turn(&mut world.conductor);
    assert!(!world.aeron.is_closed(), "another client's");
    world.driver.send(Event::ClientTimeout { client_id });
    world.driver.turn(&mut world.conductor);
    world.assert_closed();
    assert_eq!(world.events()[0], "FATAL - client timeout from driver");
}

#[test]
fn a_client_closes_when_the_driver_is_silent_for_the_driver_timeout() {
    let mut world = World::new();
    world.driver.pass(20);
    world.driver.turn(&mut world.conductor);
    for _ in 0..20 {
        world.driver.pass_in_silence(500);
        assert!(matches!(
            world.driver.turn(&mut world.conductor),
            WorkStatus::Worked(_)
        ));
    }
    assert_eq!(world.events(), [""; 0]);
    world.driver.pass_in_silence(500);
    world.driver.turn(&mut world.conductor);
    world.assert_closed();
    let events = world.events();
    assert!(
        events[0].starts_with("FATAL - MediaDriver (/scripted) keepalive: age="),
        "{events:?}"
    );
    assert_eq!(events[1..], ["unavailable image at 64", "closed"]);
}

#[test]
fn a_client_closes_at_its_next_check_after_the_driver_shuts_down() {
    let mut world = World::new();
    world.driver.pass_in_silence(20);
    world.driver.cnc.close();
    world.driver.turn(&mut world.conductor);
    world.assert_closed();
    assert_eq!(
        world.events()[0],
        "FATAL - MediaDriver (/scripted) has been shutdown"
    );
}

#[test]
fn a_client_closes_when_it_has_lost_broadcast_events() {
    let mut world = World::new();
    for _ in 0..100_000 {
        world
            .driver
            .send(Event::OperationSuccess { correlation_id: -5 });
    }
    world.driver.turn(&mut world.conductor);
    world.assert_closed();
    assert_eq!(
        world.events()[0],
        "ERROR - unable to keep up with broadcast"
    );
}

/// A corrupt to-clients broadcast buffer closes the client. The error's `is_fatal` must be true, so
/// that the application knows to launch a new client.
#[test]
fn a_corrupt_broadcast_buffer_is_fatal() {
    let mut driver = ScriptedDriver::start();
    let (event_tx, events) = channel();
    let handlers = Handlers {
        error: Some(Box::new(move |error| {
            event_tx.send(error.is_fatal()).unwrap()
        })),
        ..Handlers::default()
    };
    let (aeron, mut conductor) = driver.connect(handlers);
    driver.send(Event::OperationSuccess { correlation_id: -5 });
    let broadcast = driver.cnc.cnc().to_clients().clone();
    broadcast.write(0, &[0xff; 64]).unwrap();
    driver.turn(&mut conductor);
    assert!(aeron.is_closed());
    assert_eq!(events.try_recv(), Ok(true));
}

#[test]
fn a_client_closes_if_its_heartbeat_counter_is_reused_and_does_not_write_to_it() {
    let mut world = World::new();
    world.driver.pass(600);
    world.driver.turn(&mut world.conductor);
    let id = world.driver.heartbeat_counter(world.aeron.client_id());
    let beat = world.driver.counters.reader().get(id).unwrap().value();
    assert_eq!(beat, world.driver.now().epoch_ms());
    world.driver.counters.free(0, id).unwrap();
    // The driver reuses a counter that a client holds only when no other id is left.
    let counters = &mut world.driver.counters;
    while counters.allocate(0, 1000, &[], "another").unwrap() != id {}
    world.driver.pass(600);
    world.driver.turn(&mut world.conductor);
    world.assert_closed();
    assert_eq!(
        world.events()[0],
        format!("ERROR - unexpected close of heartbeat timestamp counter: {id}")
    );
    assert_eq!(world.driver.counters.reader().get(id).unwrap().value(), 0);
}

#[test]
fn closing_notifies_the_driver_and_fails_pending_requests() {
    let mut world = World::new();
    let mut pending = world.aeron.async_add_publication(CHANNEL, 8).unwrap();
    world.driver.turn(&mut world.conductor);
    let mut queued = world.aeron.async_add_publication(CHANNEL, 9).unwrap();
    world.aeron.close();
    assert!(world.aeron.is_closed());
    world.run_to_end();
    world.assert_closed();
    assert!(matches!(pending.poll(), Err(ClientError::Closed)));
    assert!(matches!(queued.poll(), Err(ClientError::Closed)));
    assert_eq!(world.events(), ["unavailable image at 64", "closed"]);
    world.driver.ignore();
    assert!(
        world
            .driver
            .received
            .last()
            .unwrap()
            .contains("correlation_id: -1, body: ClientClose")
    );
    assert_eq!(
        world.driver.turn(&mut world.conductor),
        WorkStatus::Finished
    );
}

/// A revocation requested just before the client closes must still reach the driver. Otherwise the
/// driver would send the unsent data instead of discarding it (05 §3.8).
#[test]
fn a_revocation_right_before_the_close_reaches_the_driver() {
    for is_ring_full in [false, true] {
        let mut world = World::new();
        let pending = world.aeron.async_add_exclusive_publication(CHANNEL, 8);
        let exclusive = world
            .driver
            .complete(&mut world.conductor, pending.unwrap());
        let exclusive = exclusive.unwrap();
        let id = exclusive.registration_id();
        world.driver.received.clear();
        if is_ring_full {
            world.driver.fill_ring();
        }
        exclusive.revoke();
        world.aeron.close();
        for _ in 0..3 {
            world.driver.turn(&mut world.conductor);
        }
        world.driver.ignore();
        world.run_to_end();
        world.driver.ignore();
        let last_two = &world.driver.received[world.driver.received.len() - 2..];
        let revoked = format!("RemovePublication {{ registration_id: {id}, revoke: true }}");
        assert!(last_two[0].contains(&revoked), "{last_two:?}");
        assert!(last_two[1].contains("ClientClose"), "{last_two:?}");
    }
}

#[test]
fn dropping_the_last_aeron_closes_the_client() {
    let World {
        mut driver,
        mut conductor,
        aeron,
        publication,
        ..
    } = World::new();
    let other = aeron.clone();
    drop(aeron);
    driver.settle(&mut conductor);
    assert!(publication.offer(b"still open").is_ok());
    drop(other);
    driver.turn(&mut conductor);
    assert_eq!(publication.offer(b"closed"), Err(Refused::Closed));
}

#[test]
fn a_conductor_that_is_dropped_leaves_nothing_open() {
    let World {
        conductor,
        publication,
        mut subscription,
        counter,
        aeron,
        ..
    } = World::new();
    let mut pending = aeron.async_add_counter(1000, &[], "never").unwrap();
    drop(conductor);
    assert_eq!(publication.offer(b"closed"), Err(Refused::Closed));
    assert_eq!(subscription.poll(10, |_| panic!("nothing can come")), 0);
    assert!(counter.is_closed() && aeron.is_terminated());
    assert!(matches!(pending.poll(), Err(ClientError::Closed)));
}

#[test]
fn a_panic_in_a_handler_leaves_nothing_open() {
    let mut driver = ScriptedDriver::start();
    let handlers = ImageHandlers {
        available: Some(Box::new(|_| panic!("the application's"))),
        unavailable: Some(Box::new(|_| panic!("must not be called"))),
    };
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
    let publication = driver.complete(&mut conductor, pending).unwrap();
    let mut pending = aeron.async_add_subscription(CHANNEL, 7, handlers).unwrap();
    driver.turn(&mut conductor);
    driver.serve();
    let turned = catch_unwind(AssertUnwindSafe(|| driver.turn(&mut conductor)));
    assert!(turned.is_err());
    assert_eq!(publication.offer(b"closed"), Err(Refused::Closed));
    let mut subscription = pending
        .poll()
        .unwrap()
        .expect("it was ready before its image came");
    assert_eq!(subscription.poll(10, |_| panic!("nothing can come")), 0);
}

fn panics_when_an_image_goes() -> ImageHandlers {
    ImageHandlers {
        available: None,
        unavailable: Some(Box::new(|_| panic!("the application's"))),
    }
}

/// All handles must be closed even if a handler panics while the client is closing. The test starts
/// the close in three ways: by closing the client, by closing its conductor, and by dropping its
/// conductor.
#[test]
fn a_panic_in_a_handler_while_the_client_closes_leaves_nothing_open() {
    type End = fn(&ScriptedDriver, &Aeron, &mut Option<ClientConductor>);
    let ends: [End; 3] = [
        |driver, aeron, conductor| {
            aeron.close();
            driver.turn(conductor.as_mut().unwrap());
        },
        |_, _, conductor| {
            conductor.as_mut().unwrap().close();
        },
        |_, _, conductor| drop(conductor.take()),
    ];
    for end in ends {
        let mut driver = ScriptedDriver::start();
        let (aeron, mut conductor) = driver.connect(Handlers::default());
        let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
        let publication = driver.complete(&mut conductor, pending).unwrap();
        let mut subscriptions = [(); 2].map(|()| {
            let handlers = panics_when_an_image_goes();
            let pending = aeron.async_add_subscription(CHANNEL, 7, handlers).unwrap();
            driver.complete(&mut conductor, pending).unwrap()
        });
        let pending = aeron.async_add_counter(1000, &[], "counter").unwrap();
        let counter = driver.complete(&mut conductor, pending).unwrap();
        driver.settle(&mut conductor);
        let images = subscriptions
            .each_mut()
            .map(|subscription| subscription.images()[0].info().clone());
        let mut pending = aeron.async_add_counter(1000, &[], "never").unwrap();

        let mut conductor = Some(conductor);
        let ended = catch_unwind(AssertUnwindSafe(|| end(&driver, &aeron, &mut conductor)));
        assert!(ended.is_err());
        assert_eq!(publication.offer(b"closed"), Err(Refused::Closed));
        assert!(counter.is_closed() && aeron.is_terminated());
        assert!(images.iter().all(ImageInfo::is_closed));
        assert!(subscriptions.iter().all(Subscription::is_closed));
        assert!(matches!(pending.poll(), Err(ClientError::Closed)));
    }
}

/// The images of dropped subscriptions must be closed even if a handler panics, because another
/// thread may be reading them and the driver no longer waits for that reader.
#[test]
fn a_panic_in_a_handler_leaves_no_image_of_a_dropped_subscription_open() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
    let _publication = driver.complete(&mut conductor, pending).unwrap();
    let images = [(); 2].map(|()| {
        let handlers = panics_when_an_image_goes();
        let pending = aeron.async_add_subscription(CHANNEL, 7, handlers).unwrap();
        let mut subscription = driver.complete(&mut conductor, pending).unwrap();
        driver.settle(&mut conductor);
        let id = subscription.images()[0].info().correlation_id();
        (subscription.take_image(id).unwrap(), subscription)
    });
    let images = images.map(|(image, _given_back)| image);
    let turned = catch_unwind(AssertUnwindSafe(|| driver.turn(&mut conductor)));
    assert!(turned.is_err());
    assert!(images.iter().all(Image::is_closed));
}

#[test]
fn a_handler_can_make_async_requests_but_not_blocking_calls() {
    let mut driver = ScriptedDriver::start();
    let (aeron, mut conductor) = driver.connect(Handlers::default());
    let inner = Arc::new(std::sync::OnceLock::<Aeron>::new());
    let (event_tx, events) = channel();
    let (_other, mut others_conductor) = driver.connect(Handlers::default());
    let handler = {
        let inner = Arc::clone(&inner);
        let (now, names) = (driver.now(), driver.names.clone());
        Box::new(move |_: &ImageInfo| {
            // Running another client's duty cycle here must not make the first client forget that
            // it is inside a handler, where waiting is rejected.
            others_conductor.do_cycle(now, &names);
            let pending = inner
                .get()
                .unwrap()
                .async_add_counter(1000, &[], "from a handler")
                .unwrap();
            event_tx
                .send(
                    pending
                        .wait(|| panic!("not reached"))
                        .unwrap_err()
                        .to_string(),
                )
                .unwrap();
        })
    };
    inner.set(aeron.clone()).unwrap();
    let handlers = ImageHandlers {
        available: Some(handler),
        unavailable: None,
    };
    let pending = aeron.async_add_publication(CHANNEL, 7).unwrap();
    let _publication = driver.complete(&mut conductor, pending).unwrap();
    let pending = aeron.async_add_subscription(CHANNEL, 7, handlers).unwrap();
    let _subscription = driver.complete(&mut conductor, pending).unwrap();
    driver.settle(&mut conductor);
    assert_eq!(
        events.try_recv().unwrap(),
        "ERROR - reentrant calls not permitted during callbacks"
    );
    assert!(
        driver
            .received
            .iter()
            .any(|command| command.contains("AddCounter"))
    );
}

#[test]
fn a_keep_alive_rarer_than_the_drivers_timeout_is_refused_at_the_start() {
    let driver = ScriptedDriver::start();
    let context = Context {
        keep_alive_interval: Nanos(LIVENESS_MS * MS),
        ..Context::new(DIR)
    };
    let error = driver
        .try_connect(context, Handlers::default())
        .unwrap_err();
    assert!(
        error
            .to_string()
            .contains("less than the driver's client liveness timeout"),
        "{error}"
    );
}
