//! Measures the memory of a member whose output stream has many consumers, of which some do not read.

use std::{env, fs, os::unix::fs::MetadataExt as _, process::Command};

use taranis::{
    Now,
    client::{Aeron, Context, Handlers, SharedClient},
    cluster::{
        ClientSession, Cluster, ClusterClient, ClusterContext, ClusteredService, Consumer, Cursor,
        ServiceError,
    },
    node::{NodeSettings, run_member},
};
use taranis_cluster::program::local_node::LocalNode;
use taranis_runtime::testing::{TIMEOUT, wait_for};

use crate::{programs::Fixture, reconnecting::start_driver};

const CONSUMERS: usize = 50;
const READING: usize = 40;
const MESSAGE: [u8; 1_024] = [1; 1_024];
/// The messages of one request, which make 1 MiB.
const BATCH: usize = 1_024;
/// After this many batches, the member has touched all pages of its log buffers.
const WARM_UP: usize = 32;
const BATCHES: usize = 256;
/// A small part of what the stalled consumers have yet to get.
const GROWTH_MAX_KIB: u64 = 8 << 10;

struct Publisher;

impl ClusteredService for Publisher {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        _session: Option<ClientSession>,
        _timestamp: i64,
        _message: &[u8],
    ) -> Result<(), ServiceError> {
        for _ in 0..BATCH {
            cluster.publish(&MESSAGE)?;
        }
        Ok(())
    }
}

#[test]
#[ignore = "run by the test below, in a process of its own"]
fn member() {
    run_member(&NodeSettings::default().with_env().unwrap(), || Publisher).unwrap();
}

fn start_member(place: &Fixture) -> LocalNode {
    let mut command = Command::new(env::current_exe().unwrap());
    command
        .args(["--exact", "consumers::member", "--ignored", "--nocapture"])
        .current_dir(place.disk.path())
        .env("AERON_DIR", place.shm.join("driver"))
        .envs([
            ("AERON_THREADING_MODE", "SHARED"),
            ("AERON_TERM_BUFFER_LENGTH", "1m"),
            ("AERON_IPC_TERM_BUFFER_LENGTH", "1m"),
            ("AERON_CLUSTER_MEMBERS", &place.members),
            ("AERON_CLUSTER_MAX_SESSIONS", "100"),
            ("AERON_CLUSTER_SESSION_TIMEOUT", "3600s"),
        ]);
    let mut node = LocalNode::new(place.disk.join("member.log"));
    node.start(&mut command).unwrap();
    node
}

/// Returns the resident heap of the member and the allocated size of its log buffers, in KiB.
fn memory(member: &LocalNode, place: &Fixture) -> [u64; 2] {
    let status = fs::read_to_string(format!("/proc/{}/status", member.pid().unwrap())).unwrap();
    let (_, rest) = status.split_once("RssAnon:").unwrap();
    let heap = rest.split_whitespace().next().unwrap().parse().unwrap();
    let files = ["driver/publications", "driver/images"]
        .into_iter()
        .flat_map(|dir| fs::read_dir(place.shm.join(dir)).unwrap());
    // The driver may delete a file meanwhile.
    let blocks = files.filter_map(|file| Some(file.ok()?.metadata().ok()?.blocks()));
    [heap, blocks.sum::<u64>() / 2]
}

/// Polls consumers, each with its count of messages, until each has `batches` batches.
fn consume(consumers: &mut [(Consumer, usize)], aeron: &Aeron, batches: usize) {
    wait_for("the consumers have all messages", || {
        loop {
            let mut work = 0;
            for (consumer, count) in &mut *consumers {
                work += consumer
                    .poll(aeron, Now::read(), |_, _| *count += 1)
                    .unwrap();
            }
            if work == 0 {
                let is_done =
                    |it: &(Consumer, _)| it.0.member_id().is_some() && it.1 == batches * BATCH;
                return consumers.iter().all(is_done);
            }
        }
    });
}

#[test]
#[ignore = "sends 12.5 GiB"]
fn the_memory_of_a_member_does_not_grow_with_what_stalled_consumers_have_yet_to_get() {
    let place = Fixture::new("consumers");
    let (member, _driver) = (start_member(&place), start_driver(&place));
    let shared = SharedClient::launch(Context::new(place.shm.join("client")), Handlers::default());
    let shared = shared.unwrap();
    let client = |number: usize| {
        let context = ClusterContext {
            message_timeout: TIMEOUT.into(),
            request_timeout: TIMEOUT.into(),
            egress_stream_id: 200 + number as i32,
            ..ClusterContext::new(&place.ingress)
        };
        ClusterClient::new(context).unwrap()
    };
    let (aeron, mut sender) = (shared.aeron(), client(CONSUMERS));
    let mut consumers = Vec::new();
    for number in 0..CONSUMERS {
        consumers.push((Consumer::new(client(number), Cursor::START), 0));
        consume(&mut consumers, aeron, 0);
    }
    let mut samples = Vec::new();
    for batch in 1..=BATCHES {
        wait_for("the request is sent", || {
            sender.poll(aeron, Now::read(), |_| {}).unwrap();
            sender.offer(b"publish", Now::read()).is_ok()
        });
        let reading = if batch > WARM_UP { READING } else { CONSUMERS };
        consume(&mut consumers[..reading], aeron, batch);
        samples.push(memory(&member, &place));
    }
    let sum = |[heap, buffers]: [u64; 2]| heap + buffers;
    let before = samples[WARM_UP - 1];
    let peak = samples.into_iter().max_by_key(|it| sum(*it)).unwrap();
    println!("KiB of heap and log buffers: {before:?} before the stall, and at most {peak:?}");
    assert!(sum(peak) < sum(before) + GROWTH_MAX_KIB);

    // They kept their sessions, and have missed nothing.
    consume(&mut consumers[READING..], aeron, BATCHES);
    println!("after they have caught up: {:?}", memory(&member, &place));
}
