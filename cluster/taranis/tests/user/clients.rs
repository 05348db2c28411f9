//! Tests of clients that connect to a node in the same process.

use std::{fs, iter, thread, time::Duration};

use taranis::{
    Bytes, Now,
    archive::{Archive, ArchiveContext, Replay, ReplayFrom, ReplayLength, SourceLocation},
    client::{Context, Handlers, Refused, SharedClient},
    cluster::{
        BlockingClient, ClientEvent, ClientSession, Cluster, ClusterClient, ClusterContext,
        ClusterError, ClusteredService, Connect, Level, Members, Query, QueryError, QueryOptions,
        ServiceError, State,
    },
    node::{NodeBuilder, NodeSettings, Running, Supervisor, ThreadingMode},
    replay::RecordedLog,
};
use taranis_runtime::testing::{TIMEOUT, free_ports, until, wait_for};

use crate::programs::Fixture;

/// A service that responds to a number with that many bytes, and ignores other messages. It queues the response if a
/// space follows the number.
struct Lengths;

impl ClusteredService for Lengths {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let text = str::from_utf8(message)?;
        if let (Some(session), Ok(length)) = (session, text.trim_end().parse()) {
            match text.ends_with(' ') {
                true => session.send(cluster, &vec![0; length])?,
                false => _ = session.offer_within(cluster, TIMEOUT, &vec![0; length])?,
            }
        }
        Ok(())
    }

    fn on_query(&self, _: &Query<'_>, _: &mut Vec<u8>) -> Result<(), QueryError> {
        Ok(())
    }
}

fn start(place: &Fixture) -> (Running, SharedClient) {
    start_with(place, Lengths)
}

pub fn start_with(
    place: &Fixture,
    service: impl ClusteredService + 'static,
) -> (Running, SharedClient) {
    let settings = settings_of(place);
    launch(
        NodeBuilder::new()
            .unwrap()
            .with_member(&settings, service)
            .unwrap(),
        &settings,
    )
}

pub fn settings_of(place: &Fixture) -> NodeSettings {
    let mut settings = NodeSettings::default();
    settings.driver.dir = Some(place.shm.join("driver"));
    settings.driver.term_buffer_length = "64k".parse().unwrap();
    settings.driver.ipc_term_buffer_length = "64k".parse().unwrap();
    settings.driver.counters_buffer_length = "1m".parse().unwrap();
    settings.archive.storage.dir = place.disk.join("archive");
    settings.cluster.context.dir = place.disk.join("cluster");
    settings.cluster.context.members = Some(place.members.parse().unwrap());
    settings.cluster.context.log_channel = "aeron:udp?term-length=1m".to_owned();
    settings
}

pub fn launch(builder: NodeBuilder, settings: &NodeSettings) -> (Running, SharedClient) {
    let node = builder.run(&settings.process).unwrap();
    let client = SharedClient::launch(Context::new(settings.aeron_dir()), Handlers::default());
    (node, client.unwrap())
}

pub fn connect(client: &SharedClient, place: &Fixture, timeout: Duration) -> BlockingClient {
    let context = ClusterContext {
        message_timeout: TIMEOUT.into(),
        request_timeout: timeout.into(),
        ..ClusterContext::new(&place.ingress)
    };
    // The session may take longer to open than a request is given.
    let mut attempt = Connect::new(context, Now::read()).unwrap();
    let session = until("the session is open", || {
        attempt.poll(client.aeron(), Now::read()).unwrap()
    });
    let cluster = ClusterClient::from(session).without_reconnection();
    BlockingClient::with_client(client, cluster).unwrap()
}

#[test]
fn a_request_that_is_too_long_names_the_setting_that_limits_it() {
    let place = Fixture::new("user-long-request");
    let (_node, client) = start(&place);
    let mut cluster = connect(&client, &place, TIMEOUT);
    let longest = "0".repeat(131_039) + "1";
    assert_eq!(cluster.request(longest.as_bytes()).unwrap().len(), 1);
    let error = cluster.request(&[b'1'; 131_041]).unwrap_err().to_string();
    assert!(
        error.contains("131040") && error.contains("ingress_channel"),
        "{error}"
    );
}

#[test]
fn a_log_is_read_from_within_a_term_buffer_of_a_position_or_a_time() {
    const TERM_LENGTH: i64 = 1 << 20;
    let place = Fixture::new("user-near");
    let (node, client) = start(&place);
    let mut cluster = connect(&client, &place, TIMEOUT);
    for _ in 0..60 {
        cluster.request(&[b'0'; 100_000]).unwrap();
    }
    drop((cluster, client));
    node.stop().unwrap();
    let log = RecordedLog::open(place.disk.join("cluster"), place.disk.join("archive")).unwrap();
    let read = |position, time| {
        let mut events = log.events_near(position, time).unwrap();
        Vec::from_iter(iter::from_fn(|| {
            events.read().unwrap().map(|it| (it.position, it.time))
        }))
    };
    let all = read(0, i64::MIN);
    assert!(all.len() > 60 && all[0].0 < 1_000);
    for &(position, time) in all.iter().step_by(3) {
        let first_at_time = all.iter().find(|it| it.1 == time).unwrap().0;
        for (found, wanted) in [
            (read(position, i64::MIN), position),
            (read(0, time), first_at_time),
        ] {
            let from_wanted = |events: &[(i64, i64)]| {
                events[events.partition_point(|it| it.0 < wanted)..].to_vec()
            };
            assert_eq!(from_wanted(&found), from_wanted(&all));
            assert!(
                wanted - found[0].0 <= TERM_LENGTH + 110_000,
                "{wanted} {:?}",
                found[0]
            );
        }
    }
}

#[test]
fn an_answer_that_is_too_long_is_an_error_with_length_and_limit_and_the_session_goes_on() {
    let place = Fixture::new("user-long");
    let (_node, client) = start(&place);
    let mut cluster = connect(&client, &place, TIMEOUT);
    let error = cluster.request(b"8161").unwrap_err().to_string();
    let id = cluster.session().unwrap().cluster_session_id();
    let expected = format!("8161 bytes to clusterSessionId={id} is too long; the limit is 8160");
    assert!(error.contains(&expected), "{error}");
    // This one is also longer than the session's queue may be.
    let error = cluster.request(b"20000000 ").unwrap_err().to_string();
    assert!(
        error.contains(&format!(
            "20000000 bytes to clusterSessionId={id} is too long"
        )),
        "{error}"
    );
    assert_eq!(cluster.request(b"8160").unwrap().len(), 8_160);
    wait_for("the service's error log has it", || {
        let mark = fs::read(place.disk.join("cluster/cluster-mark-service-0.dat")).unwrap();
        String::from_utf8_lossy(&mark).contains(&expected)
    });
}

fn cluster_client(place: &Fixture) -> ClusterClient {
    let context = ClusterContext {
        request_timeout: TIMEOUT.into(),
        ..ClusterContext::new(&place.ingress)
    };
    ClusterClient::new(context).unwrap()
}

/// Returns the options of a query that waits for three short messages after `position`. The service
/// has then responded to them on the same stream.
fn after_three_messages(position: i64) -> QueryOptions {
    QueryOptions::default().with_level(Level::AtLeast(position + 3 * 96))
}

#[test]
fn a_query_keeps_the_messages_that_arrive_meanwhile() {
    let place = Fixture::new("user-query-keeps");
    let (_node, client) = start(&place);
    let mut cluster = BlockingClient::with_client(&client, cluster_client(&place)).unwrap();
    let (position, mut lengths) = (cluster.query(b"").unwrap().log_position, Vec::new());
    let mut keep = |event: ClientEvent<'_>| {
        if let ClientEvent::Message { payload, .. } = event {
            lengths.push(payload.len());
        }
    };
    for length in [b"1", b"2", b"3"] {
        cluster.offer(length, &mut keep).unwrap();
    }
    cluster
        .query_with(after_three_messages(position), b"")
        .unwrap();
    assert!(cluster.poll(&mut keep).unwrap() > 0);
    assert_eq!(lengths, [1, 2, 3]);
}

#[test]
fn a_request_and_a_query_are_pending_together_without_blocking() {
    let place = Fixture::new("user-both");
    let (_node, shared) = start(&place);
    let mut client = cluster_client(&place);
    client.begin(b"5", Now::read());
    client.begin_query(QueryOptions::default(), b"", Now::read());
    let (mut response, mut position) = (None, None);
    wait_for("both are answered", || {
        let polled = client.poll_matching(shared.aeron(), Now::read(), |it| it.len() == 5, |_| {});
        response = response.or(polled.unwrap().map(<[u8]>::len));
        position = position.or(client
            .poll_query(Now::read())
            .unwrap()
            .map(|it| it.log_position));
        response.is_some() && position.is_some()
    });
    assert!(response == Some(5) && position > Some(0));
}

#[test]
fn a_client_stops_with_the_aeron_client_that_the_application_has_given_it() {
    let place = Fixture::new("user-given-client");
    let (_node, client) = start(&place);
    let mut cluster = BlockingClient::with_client(&client, cluster_client(&place)).unwrap();
    client.aeron().close();
    let error = until("the client closes", || cluster.poll(|_| {}).err());
    assert!(matches!(error, ClusterError::Client(_)), "{error}");
}

#[test]
fn a_request_that_is_too_long_for_the_log_is_an_error_and_the_session_goes_on() {
    let place = Fixture::new("user-long-request");
    let (_node, client) = start(&place);
    let context = ClusterContext {
        ingress_channel: "aeron:udp?term-length=2m".to_owned(),
        message_timeout: TIMEOUT.into(),
        request_timeout: TIMEOUT.into(),
        ..ClusterContext::new(&place.ingress)
    };
    // The leader tells a caller how long a message may be, and drops that of any other client.
    let dropped = "131041 bytes from clusterSessionId=ID is too long for the log";
    let new = || ClusterClient::new(context.clone()).unwrap();
    for (options, expected) in [
        (new().at_least_once(), dropped),
        (new(), "131041 bytes: at most 131040"),
    ] {
        let mut cluster = BlockingClient::with_client(&client, options).unwrap();
        let error = cluster.request(&vec![b'0'; 131_041]).unwrap_err();
        let id = cluster.session().unwrap().cluster_session_id();
        let expected = expected.replace("ID", &id.to_string());
        assert!(error.to_string().contains(&expected), "{error}");
        assert_eq!(cluster.request(b"7").unwrap().len(), 7);
    }
}

#[test]
fn a_blocking_client_that_is_dropped_frees_its_session_and_its_place_among_the_callers() {
    let place = Fixture::new("user-dropped");
    let mut settings = settings_of(&place);
    settings.set("cluster.max_callers", "1").unwrap();
    let builder = NodeBuilder::new()
        .unwrap()
        .with_member(&settings, Lengths)
        .unwrap();
    let (_node, client) = launch(builder, &settings);
    for _ in 0..3 {
        let options = cluster_client(&place).exactly_once();
        let mut cluster = BlockingClient::with_client(&client, options).unwrap();
        until("the place is free", || cluster.request(b"7").ok().map(drop));
    }
}

/// Returns how often this thread has slept. Spinning and yielding do not count.
fn sleeps() -> u64 {
    let status = fs::read_to_string("/proc/thread-self/status").unwrap();
    let (_, rest) = status.split_once("\nvoluntary_ctxt_switches:").unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

#[test]
fn a_waiting_client_sleeps_and_finally_times_out() {
    let place = Fixture::new("user-waits");
    let (_node, client) = start(&place);
    let mut cluster = connect(&client, &place, Duration::from_millis(500));
    wait_for("a request sleeps", || {
        let before = sleeps();
        let unanswered = cluster.request(b"no number");
        assert!(matches!(unanswered, Err(ClusterError::Unanswered { .. })));
        sleeps() > before + 10
    });
    let unheard = client.add_publication("aeron:ipc", 7).unwrap();
    let refused = unheard.offer_within(Duration::from_millis(1), b"anybody?");
    assert_eq!(refused, Err(Refused::NotConnected));
}

#[test]
fn a_shared_client_serves_other_threads_and_closes_with_its_last_user() {
    let place = Fixture::new("user-shared");
    let (_node, client) = start(&place);
    let aeron = client.aeron().clone();
    let connected = thread::scope(|scope| scope.spawn(|| connect(&client, &place, TIMEOUT)).join());
    let mut cluster = connected.unwrap();
    drop(client);
    cluster.idle_for(Duration::from_millis(1), |_| {}).unwrap();
    assert_eq!(cluster.request(b"3").unwrap(), [0; 3]);
    cluster.close();
    assert!(aeron.is_terminated());
}

#[test]
fn replays_keep_to_their_bounds() {
    let place = Fixture::new("user-bounds");
    let (_node, client) = start(&place);
    let mut archive = Archive::with_client(&client, ArchiveContext::default()).unwrap();
    archive
        .start_recording("aeron:ipc", 1, SourceLocation::Local)
        .unwrap();
    let mut publication = client.add_exclusive_publication("aeron:ipc", 1).unwrap();
    let [first, second] = [b"a", b"b"].map(|it| publication.offer_within(TIMEOUT, it).unwrap());
    let id = archive
        .await_recorded(publication.session_id(), second)
        .unwrap();
    let all = Replay::new(id, "aeron:ipc", 2);
    let replays = [
        (all, "ab"),
        (all.with_start(ReplayFrom::Position(first)), "b"),
        (all.with_length(ReplayLength::Bytes(64)), "a"),
        (all.with_length(ReplayLength::Live), "abc"),
    ];
    let replays = replays.map(|(replay, expected)| (archive.replay(&replay).unwrap(), expected));
    publication.offer_within(TIMEOUT, b"c").unwrap();
    drop(publication);
    for (mut replay, expected) in replays {
        let mut read = Vec::new();
        wait_for("the replay ends", || {
            replay.poll(10, |message| read.extend_from_slice(message.payload));
            !read.is_empty()
                && replay
                    .images()
                    .iter()
                    .all(|image| image.info().is_end_of_stream())
        });
        assert_eq!(read, expected.as_bytes());
    }
}

#[test]
fn an_archive_client_names_the_channel_that_it_lacks() {
    let place = Fixture::new("user-lacks");
    let (_node, client) = start(&place);
    let udp = "aeron:udp?endpoint=127.0.0.1:0";
    for (control, response, key) in [
        (udp, "", "control_response_channel"),
        ("", udp, "control_channel"),
    ] {
        let context = ArchiveContext {
            control_channel: control.to_owned(),
            control_response_channel: response.to_owned(),
            ..ArchiveContext::default()
        };
        let error = Archive::with_client(&client, context)
            .err()
            .unwrap()
            .to_string();
        assert!(error.starts_with(&format!("{key} is not set")), "{error}");
    }
}

#[test]
fn a_client_whose_only_session_is_closed_refuses_offers_and_says_why() {
    let place = Fixture::new("user-closed");
    let (_node, client) = start(&place);
    let mut cluster = cluster_client(&place).without_reconnection();
    let poll = |it: &mut ClusterClient| it.poll(client.aeron(), Now::read(), |_| {}).map(drop);
    wait_for("the session is open", || {
        poll(&mut cluster).unwrap();
        cluster.session().is_some()
    });
    client.aeron().close();
    wait_for("the session closes", || poll(&mut cluster).is_err());
    let state = cluster.session().unwrap().state();
    assert!(matches!(state, State::Closed { .. }));
    assert_eq!(cluster.offer(b"1", Now::read()), Err(Refused::Closed));
    let error = poll(&mut cluster).unwrap_err().to_string();
    assert!(error.contains("its Aeron client is closed"), "{error}");
}

/// Stops the members when a test fails, so that their threads can be joined.
struct Stopper<'a>(&'a Supervisor);

impl Drop for Stopper<'_> {
    fn drop(&mut self) {
        self.0.stop("the test is over");
    }
}

#[test]
fn three_members_run_in_one_process_until_they_are_stopped() {
    let place = Fixture::new("user-three");
    let endpoints = free_ports(15)
        .into_iter()
        .map(|port| format!("127.0.0.1:{port}"));
    let endpoints: Vec<_> = endpoints.collect();
    let entries = endpoints.chunks(5).enumerate();
    let entries: Vec<_> = entries
        .map(|(id, own)| format!("{id},{}", own.join(",")))
        .collect();
    let members: Members = entries.join("|").parse().unwrap();
    let settings = [0, 1, 2].map(|id| {
        NodeSettings::default()
            .with_members(members.clone())
            .with_member_id(id)
            .with_data_dir(place.disk.join(id.to_string()))
            .with_aeron_dir(place.shm.join(id.to_string()))
            .with_threading_mode(ThreadingMode::Shared)
            .with_term_length(Bytes(1 << 20))
    });
    let supervisor = Supervisor::without_signals();
    let run = |settings: &NodeSettings| {
        supervisor.run(|builder| {
            let builder = builder.with_member(settings, Lengths)?;
            builder.run(&settings.process)?.wait()
        })
    };
    let reasons = thread::scope(|scope| {
        let running = settings.each_ref().map(|it| scope.spawn(|| run(it)));
        let stopper = Stopper(&supervisor);
        let driver = Context::new(settings[0].aeron_dir());
        let launch = || SharedClient::launch(driver.clone(), Handlers::default()).ok();
        let context = ClusterContext {
            message_timeout: TIMEOUT.into(),
            credentials: "".into(),
            ..ClusterContext::new(members.ingress_endpoints())
        };
        let (client, options) = (until("a driver", launch), ClusterClient::new(context));
        let mut cluster = BlockingClient::with_client(client, options.unwrap()).unwrap();
        assert_eq!(cluster.request(b"2").unwrap(), [0; 2]);
        cluster.close();
        drop(stopper);
        running.map(|it| it.join().unwrap().unwrap())
    });
    let whys: Vec<_> = reasons.iter().map(|reason| &reason.why).collect();
    assert_eq!(whys, ["the test is over"; 3]);
}
