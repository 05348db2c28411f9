//! Tests of `taranis driver`: starting, serving clients, and each way to stop (spec 04 §3).

use std::{
    collections::BTreeSet,
    fs,
    process::{Command, Stdio},
};

use taranis_runtime::{
    io::open_files,
    mem::{
        RegionMapper,
        dir_lock::{DirectoryLock, Owner},
    },
    testing::{peer::Peer, skip::left_out},
    wakers::{GATE_FILES, RemoteWaker},
};
use taranis_transport::client::{DriverState, request_driver_termination};

use crate::harness::{ALL_COUNTERS, DriverProcess, TIMEOUT, output, state_of, text, until};

const IPC: &str = "aeron:ipc";

fn a_message_goes_through(driver: &DriverProcess, channel: &str) {
    let mut client = driver.client();
    let mut subscription = client.add_subscription(channel, 1001).unwrap();
    let channel = until("the channel is active", || {
        subscription.try_resolve_channel_endpoint_port()
    });
    let publication = client.add_publication(&channel, 1001).unwrap();
    until("the message is taken", || publication.offer(b"hello").ok());
    until("the message arrives", || {
        let mut arrived = None;
        subscription.poll(1, |message| {
            assert_eq!(message.payload, b"hello");
            arrived = Some(());
        });
        arrived
    });
}

/// 04 §3.1: messages are delivered in every threading mode and with every I/O backend.
#[test]
fn clients_exchange_messages_in_every_threading_mode() {
    for (mode, threads) in [
        (
            "DEDICATED",
            &[
                "aeron-md-nra",
                "conductor",
                "log",
                "name-resolver",
                "receiver",
                "sender",
                "spare-resolver",
                "spare-resolver",
                "spare-resolver",
                "spare-resolver",
            ][..],
        ),
        (
            "SHARED_NETWORK",
            &[
                "aeron-md-nra",
                "conductor",
                "log",
                "name-resolver",
                "sender,receiver",
                "spare-resolver",
                "spare-resolver",
                "spare-resolver",
                "spare-resolver",
            ],
        ),
        (
            "SHARED",
            &[
                "aeron-md-nra",
                "driver",
                "log",
                "name-resolver",
                "spare-resolver",
                "spare-resolver",
                "spare-resolver",
                "spare-resolver",
            ],
        ),
        ("ONE_CORE", &["log", "node"]),
    ] {
        let mode = format!("process.threading_mode={mode}");
        let driver = DriverProcess::start("bin-modes", &["--set", &mode]);
        a_message_goes_through(&driver, IPC);
        // The first threads serve clients while the last are being started, and each sets its own name.
        let has_started = |found: &Vec<String>| {
            found.len() >= threads.len() && found.iter().all(|name| name != "taranis")
        };
        let found = until("all threads run", || {
            Some(driver.threads()).filter(has_started)
        });
        assert_eq!(found, threads, "{mode}");
    }
    let driver = DriverProcess::start("bin-plain", &["--set", "process.io=plain"]);
    a_message_goes_through(&driver, "aeron:udp?endpoint=127.0.0.1:0");
}

/// 02 §1.7: a stopping driver marks its heartbeat as inactive. By default its directory remains,
/// without log buffers. 04 §3.3: it exits with the signal's number.
#[test]
fn a_signal_shuts_the_driver_down_cleanly() {
    for (signal, number) in [("TERM", 15), ("INT", 2)] {
        let mut driver = DriverProcess::start("bin-signal", &[]);
        // Leave a UDP publication lingering after its client has gone. The driver must still remove
        // its log buffer when it stops.
        a_message_goes_through(&driver, "aeron:udp?endpoint=127.0.0.1:0");
        driver.signal(signal);
        let (status, out, err) = driver.ended();
        assert_eq!(status.code(), Some(number), "{err}");
        assert!(
            out.ends_with(&format!("ended: signals SIG{signal}\n")),
            "{out}"
        );
        assert_eq!(state_of(&driver.dir), DriverState::Inactive);
        assert!(!driver.dir.join("publications").exists());
    }
}

#[test]
fn a_driver_whose_files_are_removed_starts_again_with_new_ones() {
    let mut driver = DriverProcess::start("bin-removed", &[]);
    let (dir, moved) = (driver.dir.clone(), driver.dir.with_extension("moved"));
    let removals: [&dyn Fn() -> std::io::Result<()>; 4] = [
        &|| fs::remove_dir_all(&dir),
        &|| fs::rename(&dir, &moved),
        &|| fs::remove_file(dir.join("cnc.dat")),
        &|| fs::remove_dir_all(dir.join("images")),
    ];
    for remove in removals {
        a_message_goes_through(&driver, IPC);
        remove().unwrap();
        until("the driver is back", || {
            (dir.join("images").exists() && state_of(&dir) == DriverState::Active).then_some(())
        });
    }
    a_message_goes_through(&driver, "aeron:udp?endpoint=127.0.0.1:0");
    driver.signal("TERM");
    let (status, _, err) = driver.ended();
    assert_eq!(status.code(), Some(15), "{err}");
    assert_eq!(err.matches("has been removed").count(), 4, "{err}");
}

#[test]
fn the_directory_is_deleted_on_shutdown_if_configured() {
    let arguments = ["--set", "driver.dir_delete_on_shutdown=true"];
    let mut driver = DriverProcess::start("bin-delete", &arguments);
    driver.signal("TERM");
    assert_eq!(driver.ended().0.code(), Some(15));
    assert!(!driver.dir.exists());
}

/// A client's termination request stops the driver only if the termination validator allows it
/// (02 §1.8).
#[test]
fn a_client_can_terminate_the_driver_only_if_the_validator_allows_it() {
    let allow = ["--set", "driver.termination_validator=allow"];
    let mut driver = DriverProcess::start("bin-terminate", &allow);
    assert!(request_driver_termination(&RegionMapper::of_files(), &driver.dir, b"any").unwrap());
    let (status, out, err) = driver.ended();
    assert_eq!(status.code(), Some(0), "{err}");
    assert!(
        out.ends_with("ended: client asked for the driver's end\n"),
        "{out}"
    );
    assert_eq!(state_of(&driver.dir), DriverState::Inactive);

    let driver = DriverProcess::start("bin-deny", &[]);
    assert!(request_driver_termination(&RegionMapper::of_files(), &driver.dir, b"any").unwrap());
    a_message_goes_through(&driver, IPC);
}

/// A second driver in a running driver's directory is refused even with `dir_delete_on_start`, with
/// which Aeron would delete the running driver's files (02 §1.5).
#[test]
fn a_second_driver_in_its_directory_is_refused() {
    let first = DriverProcess::start("bin-second", &[]);
    for delete in ["false", "true"] {
        let delete = format!("driver.dir_delete_on_start={delete}");
        let second = output(&["driver", "--dir", first.dir(), "--set", &delete]);
        let complaint = text(&second.stderr);
        assert_eq!(second.status.code(), Some(1), "{complaint}");
        let expected = format!("taranis: {}: in use by pid {};", first.dir(), first.pid());
        assert!(complaint.starts_with(&expected), "{complaint}");
        assert_eq!(complaint.lines().count(), 1, "{complaint}");
    }
    a_message_goes_through(&first, IPC);
}

/// 02 §1.5: a killed Taranis driver's directory is taken over immediately, however recent its
/// heartbeat is, because its lock is free.
#[test]
fn a_killed_drivers_directory_is_taken_over_at_once() {
    let mut first = DriverProcess::start("bin-killed", &[]);
    let stray = first.dir.join("publications/77.logbuffer");
    fs::write(&stray, b"left behind").unwrap();
    first.kill();
    // The takeover also works if another process locked the directory and died before taking it
    // over.
    let next = Owner {
        pid: 1,
        start_ms: 1,
    };
    drop(DirectoryLock::acquire(&first.dir, next).unwrap());
    first.start_again();
    assert!(!stray.exists());
    a_message_goes_through(&first, IPC);

    // Without a lock file the owner might be a driver that takes no lock, such as Aeron's. The
    // killed driver's heartbeat is still recent, so the new driver must refuse to start.
    first.kill();
    fs::remove_file(first.dir.join("taranis.lock")).unwrap();
    let refused = output(&["driver", "--dir", first.dir()]);
    assert_eq!(refused.status.code(), Some(1));
    let complaint = text(&refused.stderr);
    assert!(
        complaint.contains("active media driver detected"),
        "{complaint}"
    );
}

/// The test lowers the driver's soft limit of open files below the number of endpoints. The driver
/// must raise the limit again.
#[test]
fn it_serves_more_endpoints_than_its_soft_limit_of_open_files() {
    const ENDPOINTS: usize = 1_100;
    let driver = DriverProcess::start("bin-endpoints", &ALL_COUNTERS);
    let lowered = Command::new("prlimit")
        .args([&format!("--pid={}", driver.pid()), "--nofile=256:"])
        .stderr(Stdio::null())
        .status();
    if !lowered.is_ok_and(|status| status.success()) || open_files::limit() < 2_048 {
        return left_out("this needs prlimit, and a hard limit of 2,048 open files");
    }
    let mut client = driver.client();
    let _publications: Vec<_> = (0..ENDPOINTS)
        .map(|tag| {
            let channel = format!("aeron:udp?control-mode=manual|term-length=64k|tags={tag}");
            client.add_publication(&channel, 1).unwrap()
        })
        .collect();
    let open = fs::read_dir(format!("/proc/{}/fd", driver.pid())).unwrap();
    assert!(open.count() > ENDPOINTS);
    a_message_goes_through(&driver, "aeron:udp?endpoint=127.0.0.1:0");
}

#[test]
fn the_directory_has_a_named_pipe_only_if_configured() {
    for (arguments, has_pipe) in [
        (&[][..], false),
        (&["--set=process.named_waker=true"], true),
    ] {
        let driver = DriverProcess::start("bin-pipe", arguments);
        a_message_goes_through(&driver, IPC);
        assert_eq!(driver.dir.join("taranis-bell").exists(), has_pipe);
        assert!(RemoteWaker::find(&RegionMapper::of_files(), &driver.dir, 1_000).is_some());
    }
}

/// Returns the ids of the clients that hold a slot in the shared page through which the driver
/// wakes sleeping clients.
fn wake_up_slots(driver: &DriverProcess) -> BTreeSet<i64> {
    let page = RegionMapper::of_files().open(&driver.dir.join(GATE_FILES[0]));
    let page = page.unwrap();
    let slots = (0..128).map(|at| page.word64(64 + 8 * at).unwrap().load_acquire());
    slots.filter(|id| *id != 0).collect()
}

#[test]
fn the_wake_up_slots_of_killed_clients_are_freed_for_live_ones() {
    let driver = DriverProcess::start("bin-slots", &["--set=driver.timer_interval=100ms"]);
    a_message_goes_through(&driver, IPC);
    for client_id in 1_000..1_128 {
        // Leak the waker and its slot, as a killed client would.
        std::mem::forget(
            RemoteWaker::find(&RegionMapper::of_files(), &driver.dir, client_id).unwrap(),
        );
    }
    let mut client = driver.client();
    let _subscription = client.add_subscription(IPC, 1).unwrap();
    let living = BTreeSet::from([client.aeron().client_id()]);
    until("only the living client has a slot", || {
        (wake_up_slots(&driver) == living).then_some(())
    });
}

/// A Java client reads a counter of the driver, and its messages reach a Taranis client.
#[test]
fn a_java_client_uses_the_driver() {
    const MESSAGES: usize = 1_000;
    let driver = DriverProcess::start("bin-java", &[]);
    let program = "../transport/tests/peers/DriverPeer.java";
    let Some(mut java) = Peer::java(program, &[driver.dir(), "attach"]) else {
        return;
    };
    java.ready(TIMEOUT).unwrap();
    java.send("counter 0").unwrap();
    let counter = java.line(TIMEOUT).unwrap();
    assert!(
        counter.starts_with("COUNTER ") && counter.contains("Bytes sent"),
        "{counter}"
    );

    let mut client = driver.client();
    let mut subscription = client.add_subscription(IPC, 1001).unwrap();
    java.send(&format!("publish {IPC} 1001 {MESSAGES} 7"))
        .unwrap();
    let mut arrived = 0;
    until("all messages arrive", || {
        subscription.poll(64, |_| arrived += 1);
        (arrived == MESSAGES).then_some(())
    });
    let published = java.line(TIMEOUT).unwrap();
    assert!(
        published.starts_with(&format!("PUBLISHED {MESSAGES} ")),
        "{published}"
    );
}
