//! Tests a running client whose Java driver dies or times the client out (05 §1.11).

use std::{
    process::Command,
    sync::mpsc::{Receiver, channel},
};

use taranis_runtime::clock::Now;
use taranis_transport::client::{
    Client, ClientError, Context, Counter, Handlers, Millis, Publication, Refused, Subscription,
};

use crate::{
    harness::{JavaDriver, wait_for},
    held_files::{mappings_below, open_files_below},
};

const QUICK: &[&str] = &["timer-interval-ns=100000000"];

/// A client with a subscription, a publication and a counter, and with traffic flowing.
struct Running {
    client: Client,
    subscription: Subscription,
    publication: Publication,
    counter: Counter,
    events: Receiver<String>,
}

impl Running {
    /// Launches a client and starts its traffic. The tests also call this after a client has
    /// failed, because a new client with the same settings is the documented way to recover.
    fn start(driver: &JavaDriver) -> Self {
        let (event_tx, events) = channel();
        let context = Context {
            driver_timeout: Millis(3_000),
            ..driver.context()
        };
        let handlers = Handlers {
            error: Some(Box::new(move |error| {
                event_tx.send(error.to_string()).unwrap()
            })),
            ..Handlers::default()
        };
        let mut client = Client::launch(context, handlers).unwrap();
        let mut subscription = client.add_subscription("aeron:ipc", 1).unwrap();
        let publication = client.add_publication("aeron:ipc", 1).unwrap();
        let counter = client.add_counter(1000, &[], "one").unwrap();
        wait_for("the subscription is connected", || {
            subscription.is_connected()
        });
        let mut received = 0;
        wait_for("traffic flows", || {
            while publication.offer(b"traffic").is_ok() {}
            received += subscription.poll(usize::MAX, |_| {});
            received > 10_000
        });
        assert!(mappings_below(&driver.dir) > 0);
        Self {
            client,
            subscription,
            publication,
            counter,
            events,
        }
    }

    /// Runs until all handles are closed, and returns the only error that the error handler
    /// received.
    fn end(&mut self) -> String {
        wait_for("offers are refused", || {
            self.subscription.poll(10, |_| {});
            self.publication.offer(b"into the void") == Err(Refused::Closed)
        });
        assert_eq!(self.subscription.poll(1, |_| {}), 0);
        assert!(self.counter.is_closed() && self.client.aeron().is_closed());
        wait_for("the conductor is at its end", || {
            self.client.aeron().is_terminated()
        });
        let errors: Vec<String> = self.events.try_iter().collect();
        assert_eq!(errors.len(), 1, "{errors:?}");
        errors[0].clone()
    }
}

/// Asserts that launching a client fails while the driver is unavailable.
fn refuses_to_launch(driver: &JavaDriver) {
    let context = Context {
        driver_timeout: Millis(300),
        ..driver.context()
    };
    let error = Client::launch(context, Handlers::default()).unwrap_err();
    assert!(matches!(error, ClientError::Attach(_)), "{error}");
}

fn assert_nothing_held(driver: &JavaDriver) {
    let held = (mappings_below(&driver.dir), open_files_below(&driver.dir));
    assert_eq!(held, (0, 0), "mappings and open files");
}

#[test]
#[ignore = "long"]
fn a_killed_driver_ends_the_client_and_another_can_be_connected_in_its_place() {
    let Some(mut driver) = JavaDriver::start_with("killed", QUICK) else {
        return;
    };
    for _ in 0..5 {
        let mut running = Running::start(&driver);
        let dead = driver.kill();
        let error = running.end();
        assert!(error.contains("keepalive: age="), "{error}");
        driver = dead.restart(QUICK);
        drop(running);
        assert_nothing_held(&driver);
    }
}

#[test]
fn a_driver_that_shuts_down_ends_the_client_at_once_and_traffic_resumes_on_the_next() {
    let Some(mut driver) = JavaDriver::start("shutdown") else {
        return;
    };
    for _ in 0..2 {
        let mut running = Running::start(&driver);
        driver.ask("close", "CLOSED");
        let error = running.end();
        assert!(error.ends_with("has been shutdown"), "{error}");
        refuses_to_launch(&driver);
        driver = driver.kill().restart(&[]);
        drop(running);
        assert_nothing_held(&driver);
    }
    Running::start(&driver);
}

/// The driver is suspended for longer than both liveness timeouts, and then resumes.
#[test]
fn a_driver_that_was_stopped_for_long_has_lost_its_clients_and_takes_new_ones() {
    let settings = [
        "client-liveness-ns=2000000000",
        "publication-unblock-ns=4000000000",
        QUICK[0],
    ];
    let Some(driver) = JavaDriver::start_with("stopped", &settings) else {
        return;
    };
    let signal = |name: &str| {
        let pid = driver.peer.pid().to_string();
        let sent = Command::new("kill").args([name, &pid]).status().unwrap();
        assert!(sent.success());
    };
    for _ in 0..2 {
        let mut running = Running::start(&driver);
        signal("-STOP");
        let error = running.end();
        assert!(error.contains("keepalive: age="), "{error}");
        refuses_to_launch(&driver);
        signal("-CONT");
        drop(running);
        assert_nothing_held(&driver);
    }
    Running::start(&driver);
}

#[test]
fn a_client_that_slept_past_its_timeout_notices_in_its_first_duty_cycle() {
    let settings = [
        "client-liveness-ns=3000000000",
        "publication-unblock-ns=5000000000",
        QUICK[0],
    ];
    let Some(driver) = JavaDriver::start_with("asleep", &settings) else {
        return;
    };
    let (event_tx, events) = channel();
    let handlers = Handlers {
        error: Some(Box::new(move |error| {
            event_tx.send(error.to_string()).unwrap()
        })),
        ..Handlers::default()
    };
    let mut sleeper = Client::invoked(driver.context(), handlers).unwrap();
    let publication = sleeper.add_publication("aeron:ipc", 1).unwrap();
    let timeout_ns = Now::read().mono_ns + 3_000_000_000;
    let id = sleeper.aeron().client_id();
    let watcher = driver.client();
    let counters = watcher.aeron().counters();
    let heartbeat = taranis_transport::counters::type_id::CLIENT_HEARTBEAT;
    // The driver measures its timeout from the client's last heartbeat, and the client measures its
    // own from its last duty cycle.
    wait_for("both sides' timeouts have passed", || {
        counters.find(heartbeat, id).is_none() && Now::read().mono_ns > timeout_ns
    });
    assert_eq!(
        counters.get(24).unwrap().value(),
        1,
        "client liveness timeouts"
    );
    sleeper.invoke();
    assert_eq!(publication.offer(b"closed"), Err(Refused::Closed));
    for _ in 0..3 {
        sleeper.invoke();
    }
    let errors: Vec<String> = events.try_iter().collect();
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert!(
        errors[0].contains("service interval exceeded"),
        "{errors:?}"
    );
    assert!(!watcher.aeron().is_closed());
}
