//! A driver's process is killed repeatedly while a client is running (05 §1.11).

#![expect(
    clippy::disallowed_methods,
    reason = "the driver runs in a child process, which reads its directory from the environment"
)]

use std::{
    env,
    io::{self, Read},
    path::Path,
    process::Command,
    sync::mpsc::{Receiver, channel},
};

use taranis_runtime::{
    agent::WorkStatus,
    clock::Now,
    io::OsDisk,
    mem::{
        RegionMapper,
        dir_lock::{DirectoryLock, Owner},
    },
    testing::{FreshDir, peer::Peer},
};
use taranis_transport::{
    client::{
        Aeron, ClientConductor, Connect, Context, Counter, ExclusivePublication, Handlers,
        ImageHandlers, Pending, Refused, Subscription,
    },
    driver::{DriverSettings, directory::Takeover},
};

use crate::{
    harness::{self, TIMEOUT, until},
    held_files::{mappings_below, open_files_below},
};

const ROUNDS: usize = 20;
const DIRECTORY: &str = "TARANIS_TEST_DRIVER";
const SECOND: i64 = 1_000_000_000;

/// The entry point of the driver's child process. It is not a real test.
#[test]
#[ignore = "run by the test below, in a process of its own"]
fn drives_until_killed() {
    let dir = env::var(DIRECTORY).unwrap();
    let dir = Path::new(&dir);
    let (settings, now) = (DriverSettings::default(), Now::read());
    let me = Owner {
        pid: std::process::id(),
        start_ms: now.epoch_ms(),
    };
    let lock = DirectoryLock::acquire(dir, me).unwrap();
    let takeover = Takeover::new(dir, &settings, now).locked(lock.previous());
    until("the directory is free", || {
        takeover
            .poll(&RegionMapper::of_files(), &mut OsDisk, Now::read())
            .unwrap()
    });
    let _runners = harness::run(settings, dir);
    println!("\nREADY");
    // Standard input closes when the test process exits, which ends this process too.
    let _ = io::stdin().read_to_end(&mut Vec::new());
}

/// Starts a driver in a child process, which is killed when the returned value is dropped.
pub(crate) fn start_driver(dir: &Path) -> Peer {
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args(["--exact", "killed_drivers::drives_until_killed"])
        .args(["--ignored", "--nocapture"])
        .env(DIRECTORY, dir);
    let mut driver = Peer::start("driver", command).unwrap();
    while driver.line(TIMEOUT).unwrap() != "READY" {}
    driver
}

/// A client whose clock the test can advance.
struct Client {
    names: RegionMapper,
    skipped_ns: i64,
    aeron: Aeron,
    conductor: ClientConductor,
    errors: Receiver<String>,
}

struct Handles {
    publication: ExclusivePublication,
    subscription: Subscription,
    counter: Counter,
}

impl Client {
    fn connect(dir: &Path) -> Self {
        let names = RegionMapper::of_files();
        let (tell, errors) = channel();
        let handlers = Handlers {
            error: Some(Box::new(move |error| tell.send(error.to_string()).unwrap())),
            ..Handlers::default()
        };
        let mut connect = Connect::new(Context::new(dir), handlers, Now::read()).unwrap();
        let (aeron, conductor) = until("there is a driver", || {
            connect.poll(Now::read(), &names).unwrap()
        });
        Self {
            names,
            skipped_ns: 0,
            aeron,
            conductor,
            errors,
        }
    }

    fn turn(&mut self) -> WorkStatus {
        let now = Now::read();
        let now = Now {
            mono_ns: now.mono_ns + self.skipped_ns,
            epoch_ns: now.epoch_ns + self.skipped_ns,
        };
        self.conductor.do_cycle(now, &self.names)
    }

    fn answer<T>(&mut self, mut pending: Pending<T>) -> T {
        until("an answer", || {
            self.turn();
            pending.poll().unwrap()
        })
    }

    fn add_all(&mut self, channel: &str) -> Handles {
        let handlers = ImageHandlers::default();
        let subscription = self.aeron.async_add_subscription(channel, 1, handlers);
        let subscription = self.answer(subscription.unwrap());
        let channel = until("the channel is active", || {
            subscription.try_resolve_channel_endpoint_port()
        });
        let publication = self.aeron.async_add_exclusive_publication(&channel, 1);
        let counter = self.aeron.async_add_counter(1000, &[], "one");
        Handles {
            publication: self.answer(publication.unwrap()),
            subscription,
            counter: self.answer(counter.unwrap()),
        }
    }

    /// Advances the client's clock until it detects the driver's stale heartbeat, and returns the
    /// number of seconds.
    fn outlive_driver(&mut self) -> i64 {
        let mut seconds = 0;
        while self.turn() != WorkStatus::Finished {
            self.skipped_ns += SECOND;
            seconds += 1;
            assert!(seconds < 20, "the client does not notice");
        }
        seconds
    }
}

impl Handles {
    fn exchange(&mut self, client: &mut Client, count: u32) {
        let (mut sent, mut received) = (0_u32, 0_u32);
        until("all messages arrived", || {
            client.turn();
            while sent < count && self.publication.offer(&sent.to_le_bytes()).is_ok() {
                sent += 1;
            }
            self.subscription.poll(100, |message| {
                assert_eq!(message.payload, received.to_le_bytes());
                received += 1;
            });
            (received == count).then_some(())
        });
    }
}

#[test]
fn a_client_outlives_its_driver_and_another_takes_its_place_twenty_times() {
    let fresh = FreshDir::in_shm("killed-drivers");
    let dir = fresh.path();
    std::fs::create_dir_all(dir).unwrap();
    let mut driver = start_driver(dir);
    for round in 0..ROUNDS {
        let transport = ["ipc?", "udp?endpoint=127.0.0.1:0|"][round % 2];
        let channel = &format!("aeron:{transport}term-length=64k");
        let mut client = Client::connect(dir);
        let mut handles = client.add_all(channel);
        handles.exchange(&mut client, 1_000);
        assert!(mappings_below(dir) > 0);
        while handles.publication.offer(b"under way").is_ok() {}
        driver.kill().unwrap();

        // The client has not yet noticed that the driver is dead, and its mapped buffers are still
        // usable.
        handles.subscription.poll(usize::MAX, |_| {});
        let _ = handles.publication.offer(b"into the void");
        let seconds = client.outlive_driver();
        assert!(seconds <= 12, "{seconds} s");
        assert_eq!(handles.publication.offer(b"late"), Err(Refused::Closed));
        assert_eq!(handles.subscription.poll(1, |_| {}), 0);
        assert!(handles.counter.is_closed());
        let errors: Vec<String> = client.errors.try_iter().collect();
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert!(errors[0].contains("keepalive: age="), "{errors:?}");

        driver = start_driver(dir);
        drop((client, handles));
        assert_eq!((mappings_below(dir), open_files_below(dir)), (0, 0));
    }
}
