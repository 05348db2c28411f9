//! The manual's Rust blocks that are in no example. `excerpts.rs` compares the pages with this file.
#![expect(dead_code, reason = "most snippets are only compiled")]

use std::{collections::BTreeMap, error::Error, ops::RangeInclusive, path::Path, time::Duration};

use rustix::event::{PollFd, PollFlags, poll};
use taranis::{
    Now,
    archive::{Archive, RecordingReader},
    client::{Aeron, SharedClient},
    cluster::{
        BlockingClient, CallerId, ClientEvent, ClientSession, Cluster, ClusterClient,
        ClusterContext, ClusterError, ClusteredService, Level, Query, QueryError, QueryOptions,
        ServiceError,
    },
    config::system_environment,
    node::{NodeError, NodeSettings, Supervisor, run_member},
    replay::{RecordedLog, Replay},
    testing::{Failure, ServiceTest, TestCluster},
    typed::{Client, Gateway, Notification, Received, Service},
};

#[derive(Default)]
struct Store {
    entries: BTreeMap<Vec<u8>, String>,
}

impl ClusteredService for Store {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let request = str::from_utf8(message)?;
        if let Some((key, value)) = request.split_once('=') {
            self.entries.insert(key.into(), value.to_owned());
        }
        let value = self.entries.get(message).map_or("", String::as_str);
        if let Some(session) = session {
            session.offer_within(cluster, Duration::from_secs(1), value.as_bytes())?;
        }
        Ok(())
    }

    fn on_query(&self, query: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        let value = self.entries.get(query.bytes);
        let value = value.ok_or_else(|| QueryError::rejected("no such key"))?;
        answer.extend_from_slice(value.as_bytes());
        Ok(())
    }
}

fn start_with_one_call() -> Result<(), NodeError> {
    let settings = NodeSettings::load(&["node.toml".into()], system_environment, &[])?;
    let reason = run_member(&settings, Store::default)?;
    println!("ended by {}", reason.why);
    Ok(())
}

fn start_with_a_builder(path: &Path) -> Result<(), NodeError> {
    let settings = NodeSettings::load(&[path.into()], system_environment, &[])?;
    let reason = Supervisor::new()?.run(|mut builder| {
        builder.add_driver(&settings)?;
        builder.add_archive(&settings)?;
        builder.add_member(&settings, Some(Box::new(Store::default())))?;
        builder.run(&settings.process)?.wait()
    })?;
    println!("ended by {}", reason.why);
    Ok(())
}

fn configure(settings: NodeSettings) -> Result<(), Box<dyn Error>> {
    let encryption = taranis::driver::encryption::EncryptionSettings::new("key", "trusted");
    let mut settings = settings.with_encryption(encryption).with_roster();
    settings.set("integrity.scrub_interval", "12h")?;
    Ok(())
}

#[rustfmt::skip]
fn request_in_a_loop(context: ClusterContext) -> Result<(), Box<dyn Error>> {
    let aeron = SharedClient::from_env()?;
    let mut client = ClusterClient::new(context)?;
    client.begin(b"thunder", Now::read());
    let on_event = |event: ClientEvent<'_>| println!("{event:?}");
    while client.poll(aeron.aeron(), Now::read(), on_event)?.is_none() {
        // The loop's other work goes here.
    }
    Ok(())
}

fn request_exactly_once(context: ClusterContext) -> Result<(), Box<dyn Error>> {
    let client = ClusterClient::new(context)?;
    let mut cluster = BlockingClient::with_client(SharedClient::from_env()?, client)?;
    match cluster.request(b"add 1") {
        Ok(answer) => println!("applied once: {answer:?}"),
        Err(ClusterError::AppliedUnanswered) => println!("applied once, but the answer is lost"),
        Err(error) => println!("applied at most once: {error}"),
    }
    Ok(())
}

fn open_a_window(client: ClusterClient, stored_id: Option<CallerId>) {
    let client = match stored_id {
        Some(caller_id) => client.resume(caller_id, 1_024),
        None => client.with_window(1_024),
    };
    client.close(Now::read());
}

fn wait_for_work(client: &mut ClusterClient, aeron: &Aeron) -> Result<(), Box<dyn Error>> {
    let timeout = client.prepare_to_wait(aeron, Now::read());
    let descriptor = PollFd::from_borrowed_fd(client.descriptor()?, PollFlags::IN);
    poll(&mut [descriptor], timeout.try_into().ok().as_ref())?;
    Ok(())
}

fn query(cluster: &mut BlockingClient) -> Result<(), ClusterError> {
    let position = cluster.query(b"price")?.log_position; // on the leader
    let answer = cluster.query_at(2, Level::AtLeast(position), b"price")?; // on member 2
    println!("{}", answer.bytes.escape_ascii());
    Ok(())
}

fn query_a_follower<S: Service<Query = String>>(
    client: &mut Client<S>,
) -> Result<[S::Answer; 2], ClusterError> {
    let key = "colour".to_owned();
    let (answer, position) = client.query_with(QueryOptions::default(), &key)?;
    let on_member_2 = QueryOptions::default().with_member(2);
    let options = on_member_2.with_level(Level::AtLeast(position));
    let (same_or_newer, _) = client.query_with(options, &key)?;
    Ok([answer, same_or_newer])
}

fn read_in_place(
    archive: &mut Archive<'_>,
    archive_dir: &Path,
    recording_id: i64,
) -> Result<(), Box<dyn Error>> {
    let recording = &archive.list_recordings(recording_id, 1)?[0];
    let mut reader = RecordingReader::open(archive_dir, recording, recording.start_position)?;
    while !reader.is_at_limit() {
        reader.poll(256, |message| println!("{} bytes", message.payload.len()))?;
    }
    Ok(())
}

fn script() -> Result<(), Failure> {
    let test = ServiceTest::new(Store::default).with_seeds(1..=5);
    test.run(|cluster| {
        let client = cluster.connect()?;
        cluster.request(client, "a=1")?;
        cluster.inject_fault()?;
        assert_eq!(cluster.request(client, "a")?, b"1");
        Ok(())
    })
}

fn own_client(cluster: &mut TestCluster) -> Result<(), Failure> {
    let mut client = ClusterClient::new(cluster.client_context()).unwrap();
    let mut has_begun = false;
    cluster.start_client(move |aeron, now| {
        if !std::mem::replace(&mut has_begun, true) {
            client.begin(b"colour", now);
        }
        Ok(client.poll(aeron, now, |_| {})?.is_some())
    });
    cluster.wait_for_clients()
}

#[derive(Default)]
struct Total(u64);

impl ClusteredService for Total {
    fn versions(&self) -> RangeInclusive<u16> {
        1..=2
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        _session: Option<ClientSession>,
        _timestamp: i64,
        _message: &[u8],
    ) -> Result<(), ServiceError> {
        self.0 += if cluster.version() >= 2 { 2 } else { 1 };
        Ok(())
    }

    fn digest(&self) -> Option<u64> {
        Some(self.0)
    }
}

fn debug_a_request() -> Result<(), Box<dyn Error>> {
    let log = RecordedLog::open("copy/cluster", "copy/archive")?;
    let mut replay = Replay::new(&log, Total::default())?;
    replay.run_before(4_320)?;
    let step = replay.step()?.ok_or("the log has ended")?; // Stop the debugger here.
    println!("{}: {:?}", step.event, step.outputs);
    println!("the total is {}", replay.service().0);
    Ok(())
}

fn compare_builds(old: Total, new: Total) -> Result<(), Box<dyn Error>> {
    use taranis::replay::{Comparison, RecordedLog};

    let log = RecordedLog::open("copy/cluster", "copy/archive")?;
    let comparison = Comparison::of(&log, old, new)?;
    if comparison.difference.is_some() || !comparison.has_compared_state {
        return Err(comparison.to_string().into());
    }
    Ok(())
}

fn test_an_upgrade(old: fn() -> Total, new: fn() -> Total) -> Result<(), Failure> {
    ServiceTest::new(old).run(|cluster| {
        let client = cluster.connect()?;
        cluster.send(client, "before")?;
        cluster.upgrade(new)?;
        cluster.activate(2)?;
        cluster.send(client, "after")
    })
}

fn query_many(
    gateway: &mut Gateway<impl Service<Query = String, Answer = Option<String>>>,
    mut keys: Vec<String>,
) -> Result<(), ClusterError> {
    while !keys.is_empty() || gateway.queries_in_flight() > 0 {
        let now = Now::read();
        while gateway.has_room_for_query()
            && let Some(key) = keys.pop()
        {
            gateway.send_query(QueryOptions::default(), key, now)?;
        }
        gateway.wait(Duration::from_millis(10))?;
        gateway.poll(now, |_, _| {})?;
        gateway.poll_answers(now, |key, answer| println!("{key}: {answer:?}"));
    }
    Ok(())
}

fn receive_all(
    gateway: &mut Gateway<impl Service<Event = u64>>,
    now: Now,
) -> Result<bool, ClusterError> {
    let mut must_query = false;
    gateway.receive(now, |received| match received {
        Received::Outcome(it) => println!("request {} is at {:?}", it.number, it.log_position),
        Received::Notification(Notification::Event { event, .. }) => println!("{event:?}"),
        Received::Notification(Notification::Missed) => must_query = true,
        _ => {}
    })?;
    Ok(must_query)
}
