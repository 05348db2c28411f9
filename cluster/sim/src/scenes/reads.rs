//! Tests of queries in a cluster without faults: what they cost, and how they fail (09 §19.4 Q).

use taranis_cluster::node::simulated::internals::wrap_role;
use taranis_runtime::agent::AgentProfile;

use super::{fixtures::querying::Client, *};

pub(super) fn on(member: usize) -> QueryOptions {
    QueryOptions::default().with_member(member as i32)
}

/// Starts a cluster of registers and its client, and returns the leader too.
pub(super) fn started(mut stage: Stage) -> (Stage, Client, usize) {
    stage.service = |counting| Box::new(Register(counting));
    let leader = stage.start_all();
    let client = Client::start(&mut stage);
    (stage, client, leader)
}

fn committed(stage: &Stage) -> [Option<i64>; 3] {
    ALL.map(|member| stage.counter(member, type_id::COMMIT_POSITION))
}

#[test]
fn every_member_reads_the_last_write_and_no_read_enters_the_log() {
    let (mut stage, client, _) = started(Stage::new(1));
    for count in 1..=3 {
        for member in ALL {
            client.write(&mut stage);
            let read = client.read(&mut stage, on(member), b"x");
            assert_eq!(read.count, 3 * count - 2 + member as i64);
        }
    }
    stage.settle();
    let before = committed(&stage);
    // These queries and their answers are empty, short, and of several frames.
    let lengths = |at| [0, 9, 8_000].map(|it| (at, it));
    for (member, length) in ALL.into_iter().flat_map(lengths) {
        let query = vec![7; length];
        let read = client.read(&mut stage, on(member), &query);
        assert_eq!((Some(read.log_position), read.rest), (before[0], query));
    }
    stage.settle();
    assert_eq!(committed(&stage), before);
}

#[test]
fn a_read_on_a_follower_waits_neither_for_a_held_commit_position_nor_for_a_skipped_event() {
    let stage = Stage::with_settings(|it| {
        let context = &mut it.cluster.context;
        context.commit_position_interval = context.leader_heartbeat_interval;
    });
    let (mut stage, client, leader) = started(stage);
    let follower = (leader + 1) % 3;
    client.read(&mut stage, on(follower), b"");
    for count in 1..=10 {
        client.write(&mut stage);
        let began_ns = stage.now_ns();
        assert_eq!(client.read(&mut stage, on(follower), b"").count, count);
        assert!(stage.now_ns() - began_ns < 10 * MS);
    }
    // For the followers, the log now ends with an event of a later release.
    stage.set_wire(|datagram: &mut OnWire<'_>| {
        if datagram.to.port() == LOG_PORT
            && let Some(template @ [1, 0]) = datagram.bytes.get_mut(TEMPLATE_AT..TEMPLATE_AT + 2)
        {
            template.copy_from_slice(&1_999_u16.to_le_bytes());
        }
        Fate::Pass
    });
    client.write(&mut stage);
    let read = client.read(&mut stage, on(follower), b"");
    let end = committed(&stage)[leader];
    assert_eq!((read.count, Some(read.log_position)), (10, end));
}

#[test]
fn a_read_returns_on_an_idle_log_that_ends_with_a_binding() {
    let (mut stage, client, leader) = started(Stage::new(1));
    client.write(&mut stage);
    let before = committed(&stage)[leader];
    client.bind();
    stage.until("it is bound", |stage| committed(stage)[leader] > before);
    for member in ALL {
        let read = client.read(&mut stage, on(member), b"");
        assert!(read.count == 1, "{read:?}");
        assert!(Some(read.log_position) > before, "{read:?}");
    }
}

#[test]
fn reads_on_a_single_member_are_not_reported_as_divergence_of_the_services() {
    let (mut stage, client, leader) = started(Stage::new(1));
    // Members compare their services' output once per second of the log's time.
    for member in [leader, (leader + 1) % 3] {
        for _ in 0..8 {
            client.write(&mut stage);
            client.read(&mut stage, on(member), b"x");
            stage.run_for(300 * MS);
        }
    }
    assert_eq!(stage.take_faults(), []);
}

#[test]
fn an_at_least_query_waits_for_its_position_without_blocking_other_queries() {
    let (mut stage, client, leader) = started(Stage::new(1));
    let follower = on((leader + 1) % 3);
    let end = client.read(&mut stage, follower, b"").log_position;
    client.offer(follower.with_level(Level::AtLeast(end + 1)), b"later");
    client.offer(follower.with_level(Level::AtLeast(end)), b"now");
    for (count, query) in [(0, &b"now"[..]), (1, b"later")] {
        stage.run_for(200 * MS);
        let [Ok(read)] = &client.received()[..] else {
            panic!("not exactly one answer");
        };
        assert_eq!((read.count, &read.rest[..]), (count, query));
        client.write(&mut stage);
    }
}

#[test]
fn a_client_that_does_not_read_blocks_nobody_and_later_gets_its_answers_in_order() {
    let (mut stage, client, leader) = started(Stage::new(1));
    let query = |number: u32| number.to_le_bytes().repeat(25);
    client.listen(false);
    (0..2_000).for_each(|number| client.offer(on(leader), &query(number)));
    client.write(&mut stage);
    assert_eq!(client.read(&mut stage, on(leader), b"").count, 1);
    client.listen(true);
    let mut received = Vec::new();
    stage.until("all are answered", |_| {
        received.extend(client.received().into_iter().map(|it| it.unwrap().rest));
        received.len() == 2_000
    });
    assert!(received.into_iter().eq((0..2_000).map(query)));
}

#[test]
fn a_member_runs_a_query_once_however_often_the_client_repeats_it() {
    let mut stage = Stage::with_settings(|settings| {
        let cluster = &mut settings.cluster.context;
        cluster.leader_heartbeat_timeout = Nanos(10 * SECOND_NS.cast_signed());
        cluster.startup_canvass_timeout = Nanos(20 * SECOND_NS.cast_signed());
    });
    stage.mode = ThreadingMode::Dedicated;
    let (mut stage, client, leader) = started(stage);
    let mut runs = 0;
    for member in [leader, (leader + 1) % 3] {
        client.read(&mut stage, on(member), b"");
        stage.stall_service(member, 2 * SECOND_NS);
        // Any repetition of the first query would have run before the second.
        for _ in 0..2 {
            runs += 1;
            assert_eq!(client.read(&mut stage, on(member), b"runs").rest, [runs]);
        }
    }
}

#[test]
fn each_failure_of_a_query_names_its_cause() {
    let (mut stage, client, leader) = started(Stage::new(1));
    for member in [leader, (leader + 1) % 3] {
        let of_service = |id| on(member).with_service(id);
        let too_long = "100000 bytes; the client's egress takes at most 8151";
        for (options, query, expected) in [
            (on(member), &b"no"[..], "rejected the query: not today"),
            (on(member), b"long", too_long),
            (on(member), &[0; 9_000], "9000 bytes: at most 8140"),
            (of_service(1), b"", "no service 1; expected 0 to 0"),
            (of_service(-1), b"", "no service -1"),
            (on(7), b"", "member 7 is not in ingress_endpoints=0="),
        ] {
            let error = client.ask(&mut stage, options, query).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        client.read(&mut stage, on(member), &[0; 8_140]);
    }
    assert_eq!(stage.take_faults(), []);
}

#[test]
fn a_query_that_panics_fails_alone_and_is_counted() {
    let (mut stage, client, leader) = started(Stage::new(1));
    for member in [leader, (leader + 1) % 3] {
        for query in [&b"a"[..], b"bug", b"bug", b"b"] {
            client.offer(on(member), query);
        }
        stage.run_for(100 * MS);
        let received = client.received();
        let [Ok(first), Err(error), Err(_), Ok(last)] = &received[..] else {
            panic!("{received:?}");
        };
        assert_eq!((&first.rest[..], &last.rest[..]), (&b"a"[..], &b"b"[..]));
        assert!(error.contains("panicked in on_query"), "{error}");
        let errors = stage.counter(member, type_id::CLUSTERED_SERVICE_ERRORS);
        assert_eq!(errors, Some(2));
        client.write(&mut stage);
    }
    assert_eq!(stage.settle(), leader);
}

#[test]
fn a_query_that_is_too_long_for_the_control_stream_is_refused_with_the_limit() {
    let mut stage = Stage::with_service(|counting| Box::new(Register(counting)));
    let leader = stage.start_all();
    let client = Client::start_with(&mut stage, |context| {
        "aeron:udp?term-length=256k".clone_into(&mut context.ingress_channel);
    });
    client.offer(on(leader), &[0; 20_000]);
    stage.run_for(50 * MS);
    let error = client.received().remove(0).unwrap_err();
    assert_contains(&error, &["20000 bytes", "at most 16332"]);
}

#[test]
fn queries_are_unsupported_without_on_query_and_under_rules_that_allow_java() {
    for (is_mixed, expected) in [(false, "implement on_query"), (true, "rules = \"mixed\"")] {
        let mut stage = Stage::new(1);
        if is_mixed {
            stage.set = |settings| settings.cluster.context.rules = Rules::Mixed;
        }
        stage.start_all();
        let client = Client::start(&mut stage);
        for member in ALL {
            let error = client.ask(&mut stage, on(member), b"").unwrap_err();
            assert_contains(&error, &["unsupported", expected]);
        }
    }
}

#[test]
fn every_member_gives_its_service_the_principal_of_the_querying_session() {
    let mut stage = Stage::new(1);
    stage.prepare = |builder| guard(builder, |_, _| Verdict::Authenticated(b"ann".to_vec()));
    let (mut stage, client, _) = started(stage);
    for member in ALL {
        assert_eq!(client.read(&mut stage, on(member), b"who").rest, b"ann");
    }
}

#[test]
fn each_message_of_a_session_for_queries_is_a_query_whatever_the_clusters_egress_channel() {
    let mut stage = Stage::with_service(|counting| Box::new(Register(counting)));
    stage.set = |it| "aeron:udp?alias=ours".clone_into(&mut it.cluster.context.egress_channel);
    let leader = stage.start_all();
    let client = Client::start_with(&mut stage, |it| it.egress_channel += "|alias=queries");
    client.write(&mut stage);
    for is_inherited in [false, true] {
        if is_inherited {
            stage.kill(leader);
            client.read(&mut stage, QueryOptions::default(), b"");
            stage.run_for(100 * MS);
        }
        for query in [&b"first"[..], b"no", b"third"] {
            client.send(query);
        }
        stage.run_for(100 * MS);
        let received = client.received().into_iter();
        let received = received.map(|it| it.map(|it| (it.count, it.rest)));
        let read = |query: &[u8]| Ok((1, query.to_vec()));
        let expected = [read(b"first"), Err("not today".to_owned()), read(b"third")];
        assert_eq!(received.collect::<Vec<_>>(), expected);
    }
}

/// Counts the allocations in an agent's duty cycles.
struct Metered(Box<dyn Agent>, Shared);

impl Agent for Metered {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.0.on_start(cycle)
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        self.0.has_work(probe)
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let mut status = Ok(WorkStatus::Worked(0));
        self.1
            .add(allocations(|| status = self.0.do_work(cycle)).here as i64);
        status
    }

    fn profile(&self) -> AgentProfile {
        self.0.profile()
    }
}

#[test]
fn a_query_allocates_nothing_in_the_client_the_consensus_module_or_the_container() {
    const ROUNDS: usize = 200;
    let (mut stage, allocated) = (Stage::new(1), Shared::default());
    for member in ALL {
        let settings = stage.settings(member);
        let service = Register(Counting::new(Shared::default(), machine_of(member), 1));
        let meter = |agent| -> Box<dyn Agent> { Box::new(Metered(agent, allocated.clone())) };
        let add = |builder: &mut NodeBuilder| {
            add_member(builder, &settings, Box::new(service))?;
            wrap_role(builder, "consensus", meter);
            wrap_role(builder, "service", meter);
            Ok(())
        };
        stage.cluster.start_with(member, &settings, add);
    }
    stage.settle();
    let client = Client::start(&mut stage);
    let mut read = || {
        let before = allocated.get() + client.allocated.get();
        for _ in 0..ROUNDS {
            for member in ALL {
                client.offer(on(member), b"x");
            }
            stage.run_for(2 * MS);
        }
        stage.run_for(50 * MS);
        assert_eq!(client.received().len(), 3 * ROUNDS);
        allocated.get() + client.allocated.get() - before
    };
    assert!(read() > 0);
    // Periodic work allocates a little, such as for the members' introductions.
    let made = read();
    assert!(made < ROUNDS as i64 / 5, "{made} allocations");
}
