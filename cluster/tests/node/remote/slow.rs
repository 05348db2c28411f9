//! Plants each cause of a slow request, and has `taranis cluster slow` name it.

use std::{
    process::Command,
    sync::mpsc::{self, Receiver, Sender},
    thread,
    time::{Duration, Instant},
};

use serde_json::Value;
use taranis_cluster::{
    client::{ClientEvent, ClusterClient, QueryOptions},
    node::{AgentThread, Flag, Invoked, NodeBuilder, NodeSettings},
    service::{
        ClientSession, Cluster, ClusteredService, Query, QueryError, ServiceError, Snapshot,
        typed::{
            Exchange, Hashing, MessageKind, SMALL_STATE, ServiceTypes, StateHash, TypedService,
            Verdict, Work, service_types,
        },
    },
};
use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    testing::{FreshDir, free_ports, until, wait_for},
};

use super::{run, tool};
use crate::{
    bidder::Bidder,
    harness::Nodes,
    pauses::{pass, signal},
};

const STALL: Duration = Duration::from_millis(400);

fn stall() {
    let end = Instant::now() + STALL;
    while let Some(left) = end.checked_duration_since(Instant::now()) {
        thread::park_timeout(left);
    }
}

/// Returns the events in the command's JSON that have lasted for most of a stall, and have this cause.
fn stalls(json: &str, cause: &str) -> Vec<Value> {
    let mut events: Vec<Value> = serde_json::from_str(json).unwrap();
    events.retain(|it| {
        it["took"].as_u64() > Some(STALL.as_nanos() as u64 / 2)
            && it["cause"].as_str().unwrap().contains(cause)
    });
    events
}

/// Stalls in the request `slow`, in each query, in each snapshot, and in each clone for a digest.
struct Stalling {
    /// Whether it has types, and a state that is too large to be hashed without a clone.
    is_typed: bool,
}

impl TypedService for Stalling {
    fn types_version(&self) -> u16 {
        1
    }

    fn shapes(&self) -> &[u8] {
        b"shapes"
    }

    fn shapes_in_force(&self, _: u16, _: &[u8]) -> Vec<u8> {
        self.shapes().to_vec()
    }

    fn follow_record(&self, _: &[u8]) -> Verdict {
        Verdict::Equal
    }

    fn compare_with_client(&self, _: &[u8], _: Exchange) -> [Verdict; 2] {
        [Verdict::Equal, Verdict::Equal]
    }

    fn hash(&self, _: usize) -> Option<Hashing> {
        None
    }

    fn hash_of_clone(&self) -> Work<Hashing> {
        stall();
        let (value, length) = (0, SMALL_STATE + 1);
        Box::new(move |_| Ok(StateHash { value, length }))
    }

    fn describe(&self, _: MessageKind, _: &[u8]) -> Option<String> {
        None
    }
}

impl ClusteredService for Stalling {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        if message == b"slow" {
            stall();
        }
        let position = cluster.log_position().to_le_bytes();
        Ok(session.ok_or("no session")?.send(cluster, &position)?)
    }

    fn on_query(&self, _: &Query<'_>, _: &mut Vec<u8>) -> Result<(), QueryError> {
        stall();
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        stall();
        Ok(Snapshot::InPieces(Box::new(std::iter::empty())))
    }

    fn types(&self, _: u16) -> Option<ServiceTypes<'_>> {
        self.is_typed.then(|| service_types(self))
    }
}

/// Holds up the fsync worker's thread for each sender that it gets, once it has told that.
struct Disk(Receiver<Sender<()>>);

impl Agent for Disk {
    fn name(&self) -> &str {
        "disk"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        if self.0.try_recv().is_ok_and(|it| it.send(()).is_ok()) {
            stall();
        }
        cycle.wake.at(cycle.now.mono_ns + 1_000_000);
        Ok(WorkStatus::Worked(0))
    }

    fn profile(&self) -> AgentProfile {
        AgentProfile::ONLY_SERVES
    }
}

/// A lone member, whose service this thread invokes, and a client of it.
struct Member {
    client: ClusterClient,
    node: Invoked,
    stalls: Sender<Sender<()>>,
    shm: FreshDir,
    _disk: FreshDir,
    aeron: taranis_transport::client::Aeron,
}

impl Member {
    fn start(test: &str, is_typed: bool) -> Self {
        let (shm, disk) = (FreshDir::in_shm(test), FreshDir::on_disk(test));
        let endpoints =
            Vec::from_iter(free_ports(5).iter().map(|port| format!("127.0.0.1:{port}")));
        let flags = [
            format!("driver.dir={}", shm.join("driver").display()),
            format!("archive.dir={}", disk.join("archive").display()),
            format!("cluster.dir={}", disk.join("cluster").display()),
            format!("cluster.members=0,{}", endpoints.join(",")),
            "cluster.log_channel=aeron:udp?term-length=64k".to_owned(),
        ];
        let settings =
            NodeSettings::load(&[], |_| None, &flags.map(|it| Flag::parse(&it).unwrap())).unwrap();
        let mut builder = NodeBuilder::without_signals()
            .with_member(&settings, Stalling { is_typed })
            .unwrap();
        let (stalls, requested) = mpsc::channel();
        builder
            .add_agent(&settings, "disk", AgentThread::Beside("flushes"), |_| {
                Disk(requested)
            })
            .unwrap();
        let node = builder.invoke(&settings.process, &["service*"]).unwrap();
        let (aeron, client) = node.client().unwrap();
        let mut member = Self {
            client,
            node,
            stalls,
            shm,
            _disk: disk,
            aeron,
        };
        member.request(b"first", || {});
        member
    }

    fn poll(&mut self) -> Option<i64> {
        let mut position = None;
        self.node.cycle().unwrap();
        let on_event = |event: ClientEvent<'_>| {
            if let ClientEvent::Message { payload, .. } = event {
                position = Some(i64::from_le_bytes(payload.try_into().unwrap()));
            }
        };
        self.client
            .poll(&self.aeron, Now::read(), on_event)
            .unwrap();
        position
    }

    /// Returns the request's log position.
    fn request(&mut self, request: &[u8], meanwhile: impl FnOnce()) -> i64 {
        wait_for("the request is taken", || {
            self.poll().is_none() && self.client.offer(request, Now::read()).is_ok()
        });
        meanwhile();
        until("the response arrives", || self.poll())
    }

    /// Runs the node beside `taranis cluster WORDS`, and returns its output.
    fn tool(&mut self, words: &str) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_taranis"));
        command
            .arg("cluster")
            .args(words.split(' '))
            .arg("--aeron-dir")
            .arg(self.shm.join("driver"));
        let running = thread::spawn(move || command.output().unwrap());
        wait_for("the command ends", || {
            self.poll().is_none() && running.is_finished()
        });
        let output = running.join().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Repeats `plant` until its cause is named. A busy machine may have had a slower event in the same second.
    fn find(&mut self, cause: &str, mut plant: impl FnMut(&mut Self)) -> Vec<Value> {
        until(cause, || {
            plant(self);
            Some(stalls(&self.tool("slow --json"), cause)).filter(|it| !it.is_empty())
        })
    }
}

#[test]
fn what_holds_up_the_service_or_its_loop_is_named() {
    let (mut member, mut positions) = (Member::start("slow-service", false), Vec::new());
    let found = member.find("the callback of service 0 at", |it| {
        positions.push(it.request(b"slow", || {}))
    });
    let session = member.client.session().unwrap().cluster_session_id();
    let is_planted = |it: &Value| {
        it["session"] == session && positions.contains(&it["position"].as_i64().unwrap())
    };
    assert!(found.iter().any(is_planted), "{found:?} {positions:?}");
    member.find("the application's part of its own loop", |it| {
        _ = it.request(b"", stall)
    });
    member.find("a snapshot of service 0", |it| _ = it.tool("snapshot"));
    member.find("queries of service 0", |it| {
        it.client
            .begin_query(QueryOptions::default(), b"?", Now::read());
        wait_for("the answer arrives", || {
            it.poll().is_none() && it.client.poll_query(Now::read()).unwrap().is_some()
        });
    });
    assert_eq!(member.tool("slow --at 1h").lines().count(), 1);
}

#[test]
fn a_slow_clone_for_a_digest_is_named() {
    let cause = "a clone or a digest of the state of service 0";
    Member::start("slow-clone", true).find(cause, |it| _ = it.request(b"", || {}));
}

#[test]
fn a_disk_that_does_not_finish_a_write_is_named() {
    // The first writes into new pages of a log are those of the fsync worker.
    let mut member = Member::start("slow-disk", false);
    let found = member.find("the member's own disk", |it| {
        let (sender, has_begun) = mpsc::channel();
        it.stalls.send(sender).unwrap();
        wait_for("the disk stalls", || {
            it.poll().is_none() && has_begun.try_recv().is_ok()
        });
        it.request(&[0; 5_000], || {});
    });
    assert!(
        found[0]["record"].as_u64() > found[0]["quorum"].as_u64(),
        "{found:?}"
    );
}

#[test]
fn followers_that_do_not_run_are_named_by_their_leader_and_by_themselves() {
    let nodes = Nodes::start("slow-followers", 3, &[]);
    nodes.await_first_leader();
    let bidder = Bidder::start("slow-followers", &nodes, 32..=288);
    nodes.until("both causes are named", || {
        bidder.await_more(&nodes, 100);
        let leader = nodes.await_leader();
        let followers = [1, 2].map(|it| (leader + it) % 3);
        followers.iter().for_each(|it| signal(&nodes, *it, "STOP"));
        pass(&nodes, STALL.as_millis() as u64);
        // Only this one can complete the quorum.
        signal(&nodes, followers[1], "CONT");
        bidder.await_more(&nodes, 100);
        signal(&nodes, followers[0], "CONT");
        let (json, _) = run(&nodes, tool(&nodes, leader, "", "slow --json --at 1s"), 0);
        let has =
            |member, cause: &str| stalls(&json, cause).iter().any(|it| it["member"] == member);
        (has(leader, &format!("follower {}", followers[1])) && has(followers[0], "did not run"))
            .then_some(())
    });
}
