//! Tests that a client is compared with whichever service reads its messages, or says why it is not.

use std::{
    error::Error,
    fmt::Debug,
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    process::{ExitCode, Stdio},
    time::Duration,
};

use taranis::{
    client::SharedClient,
    cluster::{
        ClientSession, Cluster, ClusterClient, ClusterContext, ClusterError, ClusteredService,
        Cursor, Query, QueryError, QueryOptions, Rejection, ServiceError,
    },
    node::{NodeBuilder, Running},
    typed::{Client, Consumer, Context, Data, Service, Typed},
};
use taranis_runtime::testing::TIMEOUT;

use super::{
    changed_types::{Counter, Order, Sorted, next},
    members::{member, new_gateway, output, send},
};
use crate::{
    clients::{launch, settings_of, start_with},
    dev_cluster::{Project, run_child},
    programs::Fixture,
};

type Own<const VERSION: u16 = 1> = Counter<VERSION, Order, Order>;
type Other<const VERSION: u16 = 1> = Counter<VERSION, Sorted, Sorted>;

const MOVED: &str = "::Deposit` is at index 0 in the client";

/// A service that takes bytes, and sends nothing.
struct Silent;

impl ClusteredService for Silent {
    fn on_session_message(
        &mut self,
        _: &mut Cluster<'_>,
        _: Option<ClientSession>,
        _: i64,
        _: &[u8],
    ) -> Result<(), ServiceError> {
        Ok(())
    }
}

/// Starts a member with these rules and two services.
fn start_two(
    place: &Fixture,
    rules: &str,
    first: impl ClusteredService + 'static,
    second: impl ClusteredService + 'static,
) -> (Running, SharedClient) {
    let mut settings = settings_of(place);
    settings.cluster.context.rules = taranis_runtime::config::Setting::parse(rules).unwrap();
    settings.cluster.context.service_count = 2;
    let mut builder = NodeBuilder::new()
        .unwrap()
        .with_member(&settings, first)
        .unwrap();
    (builder.add_service_as(&settings, 1, Box::new(second))).unwrap();
    launch(builder, &settings)
}

/// Has the types of `Other`, and publishes nothing.
#[derive(Clone, Default, Data)]
struct Mute;

impl Service for Mute {
    type Request = Sorted;
    type Response = u32;
    type Query = Sorted;
    type Answer = u32;
    type Event = Sorted;

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, _: Sorted) -> Result<u32, Rejection> {
        Ok(1)
    }

    fn answer(&self, _: Sorted, _: &Query<'_>) -> Result<u32, QueryError> {
        Ok(1)
    }
}

fn show(outcome: Result<impl Debug, ClusterError>) {
    println!("got {:?}", outcome.map_err(|it| it.to_string()));
}

/// Returns a client that soon gives up a leader that has stopped.
fn impatient(endpoints: &str) -> Result<ClusterClient, ClusterError> {
    ClusterClient::new(ClusterContext {
        new_leader_timeout: Some(Duration::from_millis(200).into()),
        accepts_other_cluster: true,
        ..ClusterContext::new(endpoints)
    })
}

fn first_event<S: Service<Event: Debug>>(endpoints: &str) -> Result<(), ClusterError> {
    let event = Consumer::<S>::connect(endpoints, Cursor::START)?.next_within(TIMEOUT);
    show(event.map(|it| it.map(|it| it.0)));
    Ok(())
}

fn run(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    let words: Vec<_> = arguments.iter().map(String::as_str).collect();
    let deposit = Sorted::Deposit(5);
    match words[1..] {
        ["request", endpoints] => {
            show(Client::<Own>::connect_with(impatient(endpoints)?)?.request(&Order::Deposit(5)));
        }
        ["other-request", endpoints] => {
            show(Client::<Other>::connect_with(impatient(endpoints)?)?.request(&deposit));
        }
        ["queries", endpoints] => {
            let mut client = Client::<Other>::connect(endpoints)?;
            for id in [0, 1] {
                let options = QueryOptions::default().with_service(id);
                show(client.query_with(options, &deposit).map(|it| it.0));
            }
        }
        ["event", endpoints] => first_event::<Own>(endpoints)?,
        ["other-event", endpoints] => first_event::<Other>(endpoints)?,
        ["follow", endpoints] => {
            let connect = || Client::<Other>::connect_with(impatient(endpoints)?);
            let (mut requests, mut queries) = (connect()?, connect()?);
            let consumer = taranis::cluster::Consumer::new(impatient(endpoints)?, Cursor::START);
            let mut consumer = Consumer::<Other>::connect_with(consumer)?;
            for line in io::stdin().lines() {
                match &*line? {
                    "request" => show(requests.request(&deposit)),
                    "query" => show(queries.query(&deposit)),
                    "no event" => show(consumer.next_within(Duration::from_millis(500))),
                    _ => show(consumer.next_within(TIMEOUT)),
                }
            }
        }
        _ => return Err("an unknown command".into()),
    }
    Ok(ExitCode::SUCCESS)
}

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child() {
    run_child(run);
}

/// Runs a command of the child, and fails unless its output has this text.
#[track_caller]
fn expect(place: &Fixture, command: &str, expected: &str) -> String {
    let project = Project::new("typed::agreement");
    let text = output(&project, &format!("{command} {}", place.ingress));
    assert!(text.contains(expected), "{command}: {text}");
    text
}

#[test]
fn a_client_is_compared_with_a_later_service_under_all_rules() {
    for rules in ["strict", "mixed"] {
        let place = Fixture::new("typed-second");
        let _node = start_two(&place, rules, Silent, Typed::<Own>::default());
        expect(&place, "other-request", MOVED);
        let text = expect(&place, "request", "got Ok(1)");
        assert!(!text.contains("not checked"), "{rules}: {text}");
    }
}

#[test]
fn queries_are_compared_with_each_service_that_they_go_to() {
    let place = Fixture::new("typed-two");
    let _node = start_two(
        &place,
        "strict",
        Typed::<Other>::default(),
        Typed::<Own>::default(),
    );
    let text = expect(&place, "queries", "got Ok(0)\ngot Err(");
    assert!(text.contains(MOVED), "{text}");
}

#[test]
fn no_message_goes_to_a_new_cluster_at_the_same_endpoints_before_a_comparison() {
    let (place, project) = (
        Fixture::new("typed-afresh"),
        Project::new("typed::agreement"),
    );
    let (node, client) = start_with(&place, Typed::<Mute>::default());
    let mut command = project.command(&format!("follow {}", place.ingress));
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = child.stdin.take().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut run = |step: &str| {
        writeln!(input, "{step}").unwrap();
        lines
            .find_map(|it| it.ok().filter(|it| it.contains("got ")))
            .unwrap()
    };
    assert!(run("no event").ends_with("got Ok(None)"));
    assert_eq!([run("request"), run("query")], ["got Ok(1)"; 2]);

    drop(client);
    node.stop().unwrap();
    for name in ["cluster", "archive"] {
        fs::remove_dir_all(place.disk.join(name)).unwrap();
    }
    let (_node, client) = start_with(&place, Typed::<Own>::default());
    let mut gateway = new_gateway::<Own>(&client, &place);
    assert_eq!(send(&mut gateway, Order::Deposit(1)), Ok(1));
    // A client that has not noticed the loss sends this to the old cluster, and does not send it again.
    let text = run("request");
    assert!(
        text.contains(MOVED) || text.contains("not sent again"),
        "{text}"
    );
    for step in ["request", "request", "query", "event"] {
        let text = run(step);
        assert!(text.contains(MOVED), "{step}: {text}");
    }
    assert_eq!(send(&mut gateway, Order::Deposit(1)), Ok(2));
    drop(input);
    assert!(child.wait().unwrap().success());
}

#[test]
fn an_older_consumer_is_compared_with_the_events_that_it_reads() {
    let build = || {
        Typed::<Own>::default()
            .then::<Own<2>>(next)
            .then::<Other<3>>(next)
    };
    let place = Fixture::new("typed-older");
    let (node, client) = start_with(&place, build());
    assert_eq!(
        send(&mut new_gateway::<Own>(&client, &place), Order::Deposit(1)),
        Ok(1)
    );
    let check = || {
        expect(&place, "other-event", MOVED);
        let text = expect(&place, "event", "got Ok(Some(Deposit(1)))");
        assert!(!text.contains("not checked"), "{text}");
    };
    for version in [2, 3] {
        member(&place).activate(version, TIMEOUT).unwrap();
        check();
    }
    // The record has the old types, which this build lacks.
    let snapshot = taranis_cluster::admin::local::AdminCommand::Snapshot;
    member(&place).command(snapshot, TIMEOUT).unwrap();
    drop(client);
    node.stop().unwrap();
    let _node = start_with(&place, Typed::<Other<3>>::default());
    check();
}

#[test]
fn a_client_of_a_service_that_takes_bytes_logs_that_it_is_not_checked() {
    let place = Fixture::new("typed-bytes");
    let _node = start_with(&place, Silent);
    let text = expect(
        &place,
        "queries",
        "queries: not checked, because the cluster does not name its own",
    );
    assert!(text.contains("the service takes bytes"), "{text}");
}
