//! Tests of service callbacks that outlast every liveness timeout (05 §1.5; 09 §14). The node must
//! stay alive and must still be able to shut down.

use std::{
    sync::mpsc::{Receiver, Sender, channel},
    thread,
    time::{Duration, Instant},
};

use taranis_cluster::{
    consensus::codecs::log::NewLeadershipTermEvent,
    node::{Flag, NodeBuilder, NodeSettings, Running},
    service::{ClientSession, Cluster, ClusteredService, ServiceError},
};
use taranis_runtime::{
    halt::Halt,
    testing::{FreshDir, free_ports, until},
};
use taranis_transport::client::{Client, Context, Handlers, Millis};

/// The liveness timeout, which the driver applies to its clients and the clients to the driver.
const LIVENESS_MS: u64 = 4_000;

/// A service that blocks in its first leadership term callback until the test releases it.
struct BlockingService {
    event_sender: Sender<&'static str>,
    release_receiver: Receiver<()>,
}

impl ClusteredService for BlockingService {
    fn on_session_message(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _session: Option<ClientSession>,
        _timestamp: i64,
        _message: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }

    fn on_new_leadership_term_event(
        &mut self,
        _cluster: &mut Cluster<'_>,
        _event: &NewLeadershipTermEvent,
    ) -> Result<(), ServiceError> {
        self.event_sender.send("called")?;
        // Dropping the sender also releases the callback.
        let _ = self.release_receiver.recv();
        self.event_sender.send("returns")?;
        Ok(())
    }
}

/// A single-member node in this process, whose service is blocked in a callback.
struct BlockedNode {
    running: Running,
    halt: Halt,
    event_receiver: Receiver<&'static str>,
    release_sender: Sender<()>,
    stranger: Client,
    _shm: FreshDir,
    _disk: FreshDir,
}

fn hold(test: &str, threading_mode: &str) -> BlockedNode {
    let (shm, disk) = (FreshDir::in_shm(test), FreshDir::on_disk(test));
    let ports = free_ports(5)
        .into_iter()
        .map(|port| format!("localhost:{port}"));
    let members = format!("0,{}", ports.collect::<Vec<_>>().join(","));
    let flags = [
        format!("process.threading_mode={threading_mode}"),
        format!("driver.dir={}", shm.join("driver").display()),
        format!("driver.client_liveness_timeout={LIVENESS_MS}ms"),
        "driver.term_buffer_length=64k".to_owned(),
        "driver.ipc_term_buffer_length=64k".to_owned(),
        format!("archive.dir={}", disk.join("archive").display()),
        "archive.segment_file_length=64k".to_owned(),
        format!("cluster.dir={}", disk.join("cluster").display()),
        "cluster.log_channel=aeron:udp?term-length=64k".to_owned(),
        format!("cluster.members={members}"),
    ];
    let flags = flags.map(|text| Flag::parse(&text).unwrap());
    let settings = NodeSettings::load(&[], |_| None, &flags).unwrap();
    let ((event_sender, event_receiver), (release_sender, release_receiver)) =
        (channel(), channel());
    let mut builder = NodeBuilder::without_signals();
    builder.add_driver(&settings).unwrap();
    builder.add_archive(&settings).unwrap();
    let service = Box::new(BlockingService {
        event_sender,
        release_receiver,
    });
    builder.add_member(&settings, Some(service)).unwrap();
    let halt = builder.halt();
    let context = Context {
        driver_timeout: Millis(LIVENESS_MS as i64),
        ..Context::new(shm.join("driver"))
    };
    // A second client requests a counter before any agent runs, because the driver would not answer
    // once the callback blocks its thread.
    let mut stranger = Client::invoked(context, Handlers::default()).unwrap();
    let counter = stranger.aeron().async_add_counter(1_001, &[], "stranger");
    stranger.invoke();
    let running = builder.run(&settings.process).unwrap();
    stranger.wait(counter.unwrap()).unwrap();
    let called = until("the service is called", || event_receiver.try_recv().ok());
    assert_eq!(called, "called");
    BlockedNode {
        running,
        halt,
        event_receiver,
        release_sender,
        stranger,
        _shm: shm,
        _disk: disk,
    }
}

fn outlives_its_callback(test: &str, threading_mode: &str) {
    let mut held = hold(test, threading_mode);
    let over = Instant::now() + 2 * Duration::from_millis(LIVENESS_MS) + Duration::from_secs(1);
    until("all liveness timeouts have passed", || {
        assert_eq!(held.running.reason(), None, "the node ends");
        held.stranger.invoke();
        assert!(!held.stranger.aeron().is_closed(), "the driver looks dead");
        (Instant::now() > over).then_some(())
    });
    held.release_sender.send(()).unwrap();
    until("the callback returns", || {
        held.event_receiver.try_recv().ok()
    });
    held.stranger
        .add_counter(1_001, &[], "still there")
        .unwrap();
    let looks = Instant::now() + Duration::from_millis(LIVENESS_MS / 2);
    until("everybody has looked around", || {
        assert_eq!(held.running.reason(), None, "the node ends");
        (Instant::now() > looks).then_some(())
    });
    held.halt.request("test", "is done");
    assert_eq!(held.running.wait().unwrap().by, "test");
}

#[test]
fn a_node_outlives_a_callback_that_is_longer_than_all_time_outs() {
    outlives_its_callback("slow-dedicated", "DEDICATED");
}

#[test]
#[ignore = "long"]
fn a_node_on_one_thread_outlives_a_callback_that_is_longer_than_all_time_outs() {
    outlives_its_callback("slow-one-core", "ONE_CORE");
}

/// A node must stop even if a callback never returns, because its supervisor would eventually kill
/// it otherwise. It must report the thread that prevented a clean shutdown.
#[test]
fn a_node_stops_though_a_callback_never_returns_and_reports_the_abandoned_thread() {
    for (threading_mode, thread) in [("DEDICATED", "thread service"), ("ONE_CORE", "thread node")] {
        let held = hold("slow-for-ever", threading_mode);
        held.halt.request("test", "does not wait");
        let ended = thread::scope(|scope| {
            let waiting = scope.spawn(|| held.running.wait());
            until("the node ends", || waiting.is_finished().then_some(()));
            waiting.join().unwrap()
        });
        let ended = ended.unwrap_err().to_string();
        assert!(
            ended.contains(thread) && ended.contains("was abandoned"),
            "{ended}"
        );
        held.release_sender.send(()).unwrap();
        until("the callback returns", || {
            held.event_receiver.try_recv().ok()
        });
    }
}
