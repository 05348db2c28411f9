//! Tests of typed services and clients with a real node, which runs in the test's process.

use std::{error::Error, process::ExitCode, time::Duration};

use taranis::{
    Now, Program,
    client::SharedClient,
    cluster::{ClusterClient, ClusterContext, ClusterError, Cursor, Rejection},
    config::system_environment,
    replay::{Comparison, RecordedLog},
    typed::{Client, Consumer, Context, Data, Gateway, Service, Typed, encode},
};
use taranis_cluster::admin::local::{AdminCommand, Condition, Member};
use taranis_runtime::{
    mem::RegionMapper,
    testing::{TIMEOUT, until, wait_for},
};
use taranis_transport::tools::stat::Stat;

use super::{
    changed_types::{Counter, Order, Sorted, next},
    harmless::Process,
    sizes::LENGTHS,
};
use crate::{
    clients::{connect, start_with},
    dev_cluster::{Project, run_child},
    programs::Fixture,
};

/// A request sets the length of the padding, and adds to the total. No response shows the total.
#[derive(Clone, Default, Data)]
struct Ledger<const FEE: u64, A = u64> {
    padding: String,
    total: u64,
    spare: A,
}

impl<const FEE: u64, A> Service for Ledger<FEE, A>
where
    A: Data + Clone + Default + Send + 'static,
{
    type Request = (usize, u64);
    type Response = ();
    type Query = ();
    type Answer = ();
    type Event = ();

    fn apply(&mut self, _: &mut Context<'_, '_, Self>, it: (usize, u64)) -> Result<(), Rejection> {
        self.padding = "x".repeat(it.0);
        self.total += it.1.saturating_sub(FEE);
        Ok(())
    }
}

pub fn member(place: &Fixture) -> Member {
    Member::find(&place.shm.join("driver"), None).unwrap()
}

fn condition(place: &Fixture) -> Option<Condition> {
    let stat = Stat::open(&RegionMapper::of_files_to_read(), &place.shm.join("driver")).ok()?;
    let all = Condition::all_of(&stat.sample(Now::read()));
    all.into_iter().find(|it| it.part == "member")
}

/// Records a log with a snapshot, and then one payment that a fee would change. The node stops at once.
fn record(place: &Fixture, length: usize) {
    let (node, client) = start_with(place, Typed::<Ledger<0>>::default());
    let mut cluster = connect(&client, place, TIMEOUT);
    let mut pay = |amount: u64| {
        _ = cluster
            .request(&encode(&(length, amount)).unwrap())
            .unwrap()
    };
    pay(0);
    member(place)
        .command(AdminCommand::Snapshot, TIMEOUT)
        .unwrap();
    [0, 0, 5, 0].into_iter().for_each(pay);
    drop(cluster);
    drop(client);
    node.stop().unwrap();
}

#[test]
fn a_build_that_changes_old_entries_is_found_by_its_member_and_by_a_comparison_at_every_length() {
    for length in LENGTHS {
        let place = Fixture::new("typed-rewritten");
        record(&place, length);
        let log = RecordedLog::open(place.disk.join("cluster"), place.disk.join("archive"));
        let log = log.unwrap();
        let newest = log.snapshots()[0];
        let old = Typed::<Ledger<0>>::default;
        let same = Comparison::of(&log, old(), old()).unwrap();
        assert!(
            same.difference.is_none() && same.has_compared_state,
            "{same}"
        );
        let find = |log: &RecordedLog| {
            let comparison = Comparison::of(log, old(), Typed::<Ledger<1>>::default()).unwrap();
            let difference = comparison.difference.unwrap();
            assert!(difference.event.position > newest);
            assert!(length > 0 || difference.agreed_position.is_none());
        };
        find(&log);
        find(&log.with_snapshot(newest));

        let (node, client) = start_with(&place, Typed::<Ledger<1>>::default());
        until("the member finds the difference", || {
            let condition = condition(&place)?;
            assert!(!condition.is_healthy, "{length}: {condition:?}");
            condition
                .state
                .contains("treats the old log differently")
                .then_some(())
        });
        drop(client);
        node.stop().unwrap();
        let (_node, _client) = start_with(&place, old());
        wait_for("the old build serves", || {
            condition(&place).is_some_and(|it| it.is_healthy)
        });
    }
}

type First = Counter<1, Order>;
type Second = Counter<2, Sorted>;

pub fn new_gateway<S: Service>(client: &SharedClient, place: &Fixture) -> Gateway<S> {
    let members = ClusterClient::new(ClusterContext::new(&place.ingress)).unwrap();
    Gateway::new(client.aeron(), members, 1)
}

/// Sends one request, and returns its response or the text of the first error.
pub fn send<S: Service>(
    gateway: &mut Gateway<S>,
    request: S::Request,
) -> Result<S::Response, String> {
    let (mut request, mut outcome) = (Some(request), None);
    until("the request has ended", || {
        let now = Now::read();
        let mut step = gateway.poll(now, |_, it| outcome = Some(it)).map(drop);
        if let Some(request) = request.take_if(|_| gateway.next_number().is_some()) {
            step = gateway.send(request, now);
        }
        step.err().map(Err).or_else(|| outcome.take())
    })
    .map_err(|error| error.to_string())
}

#[test]
fn a_gateway_whose_types_do_not_match_is_refused_before_and_after_an_activation() {
    let place = Fixture::new("typed-clients");
    let (_node, client) = start_with(&place, Typed::<First>::default().then::<Second>(next));
    let mut old = new_gateway::<First>(&client, &place);
    let mut new = new_gateway::<Second>(&client, &place);
    assert_eq!(send(&mut old, Order::Deposit(1)), Ok(1));
    let text = send(&mut new, Sorted::Deposit(2)).unwrap_err();
    assert!(text.contains("version 2, which is not active"), "{text}");
    let mut unversioned = new_gateway::<Counter<1, Sorted>>(&client, &place);
    let text = send(&mut unversioned, Sorted::Deposit(2)).unwrap_err();
    assert!(
        text.contains("`Request::Deposit` is at index 0 in the client"),
        "{text}"
    );

    member(&place).activate(2, TIMEOUT).unwrap();
    for mut old in [old, new_gateway::<First>(&client, &place)] {
        let text = send(&mut old, Order::Deposit(3)).unwrap_err();
        assert!(
            text.contains("`Request::Withdraw` is at index 0 in the client"),
            "{text}"
        );
        let error = until("the gateway fails", || {
            assert_eq!(old.next_number(), None);
            old.poll(Now::read(), |_, _| {}).err()
        });
        assert!(
            matches!(error, ClusterError::OtherVersion { .. }),
            "{error}"
        );
    }
    assert_eq!(send(&mut new, Sorted::Deposit(4)), Ok(2));
    let stat = Stat::open(&RegionMapper::of_files_to_read(), &place.shm.join("driver")).unwrap();
    let sample = stat.sample(Now::read());
    let errors = sample.of_type(0).find(|it| it.label.starts_with("Errors"));
    assert_eq!(errors.map(|it| it.value), Some(0));
}

/// Prints the events that a consumer gets, up to its first error or the event `last`.
fn consume<S: Service<Event: std::fmt::Debug>>(endpoints: &str, from: Cursor, last: &str) {
    let mut consumer = Consumer::<S>::connect(endpoints, from).unwrap();
    loop {
        match consumer.next_within(Duration::MAX).map(Option::unwrap) {
            Ok((event, _)) if format!("{event:?}") == last => return println!("got {last}"),
            Ok((event, _)) => println!("got {event:?}"),
            Err(error) => return println!("got {error}"),
        }
    }
}

fn run(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    let words: Vec<_> = arguments.iter().map(String::as_str).collect();
    match words[1..] {
        ["first", endpoints] => {
            _ = Client::<First>::connect(endpoints)?.request(&Order::Deposit(1))?
        }
        ["second", endpoints] => {
            _ = Client::<Second>::connect(endpoints)?.request(&Sorted::Withdraw(2))?
        }
        ["consume-first", endpoints] => consume::<First>(endpoints, Cursor::START, ""),
        ["consume-second", endpoints, from] => {
            consume::<Second>(endpoints, from.parse()?, "Withdraw(2)")
        }
        ["pay", endpoints] => Client::<Ledger<0>>::connect(endpoints)?.request(&(100_000, 5))?,
        _ => {
            return Ok(match system_environment("BUILD").as_deref() {
                Some("plain") => Program::new(Typed::<Ledger<0>>::default).run(arguments),
                Some("fee") => Program::new(Typed::<Ledger<1>>::default).run(arguments),
                Some("signed") => Program::new(Typed::<Ledger<0, i64>>::default).run(arguments),
                _ => Program::new(|| Typed::<First>::default().then::<Second>(next)).run(arguments),
            });
        }
    }
    Ok(ExitCode::SUCCESS)
}

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child() {
    run_child(run);
}

pub fn output(project: &Project, arguments: &str) -> String {
    let output = project.command(arguments).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn each_consumer_reads_only_the_events_of_its_own_types_and_a_replay_names_them() {
    let mut project = Project::new("typed::members");
    project.start_dev("dev --dir data --port 0");
    let (endpoints, text) = (project.endpoints.clone(), project.read("dev.txt"));
    let run = |command: &str, rest: &str| {
        output(&project, format!("{command} {endpoints} {rest}").trim())
    };
    run("first", "");
    assert!(run("second", "").contains("version 2, which is not active"));
    let drivers = text
        .lines()
        .filter_map(|it| it.split_once(": driver ")?.1.split(',').next());
    let mut members = drivers.map(|dir| Member::find(dir.as_ref(), None).unwrap());
    assert!(members.any(|it| it.activate(2, TIMEOUT).is_ok()));
    assert!(run("first", "").contains("`Request::Withdraw` is at index 0 in the client"));
    run("second", "");

    let old = run("consume-first", "");
    assert!(
        old.contains("got Deposit(1)\ngot this consumer has the types of version 1"),
        "{old}"
    );
    let cursor = old
        .split_once("after cursor ")
        .unwrap()
        .1
        .split(',')
        .next()
        .unwrap();
    let new = run("consume-second", &Cursor::START.to_string());
    assert!(
        new.contains(&format!("before cursor {cursor}")) && !new.contains("(1)"),
        "{new}"
    );
    assert!(run("consume-second", cursor).contains("got Withdraw(2)"));
    assert!(project.stop_dev());

    let replay = output(&project, "replay data/node-0");
    for line in [
        " Deposit(1)\n",
        "sends Withdraw(2) in the output stream",
        "sends 2 to session",
    ] {
        assert!(replay.contains(line), "{line}: {replay}");
    }
}

#[test]
fn dev_passes_on_a_variable_and_says_how_to_start_afresh_after_an_edit() {
    let mut project = Project::new("typed::members");
    project.variables.push(("BUILD", "plain"));
    project.start_dev("dev --dir data");
    let paid = project
        .command(&format!("pay {}", project.endpoints))
        .output();
    assert!(paid.as_ref().unwrap().status.success(), "{paid:?}");
    assert!(project.stop_dev());
    for (build, expected) in [
        ("fee", "treats the old log differently"),
        ("signed", "`State.spare` is u64 in the data"),
    ] {
        project.variables = vec![("BUILD", build)];
        let text = output(&project, "dev --dir data");
        assert!(
            text.contains(expected) && text.contains("To start afresh, choose another --dir"),
            "{text}"
        );
    }
}

#[test]
fn a_member_that_diverges_exits_and_reports_no_failure_that_follows_from_that() {
    let mut places = [(); 3].map(|()| Fixture::new("typed-diverged"));
    // Each fixture describes a member 0.
    let members = [0, 1, 2].map(|id| format!("{id}{}", &places[id].members[1..]));
    let ingress = [0, 1, 2].map(|id| format!("{id}{}", &places[id].ingress[1..]));
    let [_first, _second, (odd, project)] =
        [(0, "plain"), (1, "plain"), (2, "fee")].map(|(id, build)| {
            let mut project = Project::new("typed::members");
            project.variables.push(("BUILD", build));
            places[id].members = members.join("|");
            (
                Process::spawn(&project, &places[id], id, "node.log"),
                project,
            )
        });
    wait_for("all members serve", || {
        let is_healthy = |place| condition(place).is_some_and(|it| it.is_healthy);
        places.iter().all(is_healthy)
    });
    odd.await_death(|| _ = output(&project, &format!("pay {}", ingress.join(","))));
    let log = project.read("node.log");
    assert!(log.contains("differs from a majority"), "{log}");
    assert!(!log.contains("failed during shutdown"), "{log}");
}
