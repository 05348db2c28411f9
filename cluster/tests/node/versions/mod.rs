//! Tests of service upgrades on real processes, and of offline replays of the directories that they
//! leave. The service counts bids: its first logic adds 1 for each, and its second adds 2.

mod offline;

use std::{env, fs, iter, ops::RangeInclusive, path::PathBuf, process::Command};

use taranis_cluster::{
    demo::auction::Auction,
    node::{NodeSettings, run_member},
    service::{
        ClientSession, Cluster, ClusteredService, Query, QueryError, ServiceError, Snapshot,
        SnapshotReader,
    },
};
use taranis_transport::client::Counter;

use crate::{
    backup_node::BackupNode,
    backups::members,
    bidder::Bidder,
    harness::{Nodes, SETTINGS, until},
    remote::{ANN, Users, await_status, has, run, tool},
    restart::restart_all,
    snapshots::{run_admin_command, take_snapshot},
    upgrade::{released_binary, start_released},
    with_java_members::{forget_marks, program, start_java},
};

const ALL: [usize; 3] = [0, 1, 2];
const SOME: usize = 200;
const SIZES: RangeInclusive<usize> = 32..=288;
/// The type ids of the counters with the service's total, and with the version in force.
const TOTAL: i32 = 1_231;
const VERSION: i32 = 2_118;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Build {
    Old,
    /// It has only the second logic, and declares no versions.
    Careless,
    Versioned,
}

/// The auction, with a total beside it.
struct Adder {
    build: Build,
    auction: Auction,
    total: u64,
    counter: Option<Counter>,
}

impl Adder {
    fn of(build: Build) -> Self {
        Self {
            build,
            auction: Auction::new(),
            total: 0,
            counter: None,
        }
    }

    fn set(&mut self, total: u64) {
        self.total = total;
        self.counter
            .iter()
            .for_each(|it| it.set(total.cast_signed()));
    }
}

impl ClusteredService for Adder {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Result<(), ServiceError> {
        let counter = cluster.aeron().async_add_counter(TOTAL, &[], "total")?;
        self.counter = Some(cluster.wait(counter)?);
        self.auction.on_start(cluster)
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let is_second = self.build == Build::Careless || cluster.version() == 2;
        self.set(self.total + 1 + u64::from(is_second));
        self.auction
            .on_session_message(cluster, session, timestamp, message)
    }

    fn on_query(&self, _: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        answer.extend(self.total.to_string().bytes());
        Ok(())
    }

    fn on_take_snapshot(&mut self, cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let Snapshot::InPieces(pieces) = self.auction.on_take_snapshot(cluster)? else {
            return Err("the auction has no pieces".into());
        };
        let total = iter::once(self.total.to_le_bytes().to_vec());
        Ok(Snapshot::InPieces(Box::new(total.chain(pieces))))
    }

    fn on_load_snapshot(
        &mut self,
        cluster: &mut Cluster<'_>,
        snapshot: &mut SnapshotReader<'_>,
    ) -> Result<(), ServiceError> {
        let total = snapshot.read(cluster)?.ok_or("there is no total")?;
        self.set(u64::from_le_bytes(total.try_into()?));
        self.auction.on_load_snapshot(cluster, snapshot)
    }

    fn digest(&self) -> Option<u64> {
        Some(self.total)
    }

    fn versions(&self) -> RangeInclusive<u16> {
        1..=1 + u16::from(self.build == Build::Versioned)
    }
}

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child_that_is_a_member() {
    let settings = env::var(SETTINGS).unwrap();
    let (name, config) = settings.split_once('\n').unwrap();
    let mut builds = [Build::Old, Build::Careless, Build::Versioned].into_iter();
    let build = builds.find(|it| format!("{it:?}") == name).unwrap();
    let settings = NodeSettings::load(&[PathBuf::from(config)], |_| None, &[]).unwrap();
    run_member(&settings, || Adder::of(build)).unwrap();
}

fn start(nodes: &mut Nodes, id: usize, build: Build) {
    let mut command = Command::new(env::current_exe().unwrap());
    let settings = format!("{build:?}\n{}", nodes.config(id).display());
    command
        .args([
            "--exact",
            "versions::child_that_is_a_member",
            "--ignored",
            "--nocapture",
        ])
        .env(SETTINGS, settings);
    nodes.spawn(id, command);
}

fn start_all(test: &str, build: Build, more: &[(&str, &str)]) -> Nodes {
    let mut nodes = Nodes::configure(test, None, ALL.len(), more);
    ALL.into_iter().for_each(|id| start(&mut nodes, id, build));
    nodes.await_first_leader();
    nodes
}

fn await_health(nodes: &Nodes, via: usize) {
    run(nodes, tool(nodes, via, "", "status --wait --timeout 30"), 0);
}

fn await_on_all(nodes: &Nodes, type_id: i32, value: i64) {
    nodes.until(&format!("all have {value} in counter {type_id}"), || {
        let has_it = |id: &usize| nodes.counter(*id, type_id) == Some(value);
        ALL.iter().all(has_it).then_some(())
    });
}

/// Returns `taranis cluster WORDS` for the files of a node.
fn on_files(nodes: &Nodes, id: usize, words: &str) -> Command {
    let mut command = nodes.client_command();
    command.arg("cluster").args(words.split(' '));
    command.arg("--config").arg(nodes.config(id));
    command
}

/// Returns `taranis request WORDS`.
fn request(nodes: &Nodes, words: &str) -> Command {
    let mut command = nodes.client_command();
    command.args(["request", "--endpoints", &nodes.ingress_endpoints]);
    command.args(words.split(' '));
    command
}

#[test]
fn a_build_with_other_logic_is_refused_at_the_first_member_and_loses_nothing() {
    let mut nodes = start_all("careless", Build::Old, &[]);
    let bidder = Bidder::start("careless", &nodes, SIZES);
    bidder.await_more(&nodes, 10);
    bidder.hold_and_compare(&nodes);
    let leader = nodes.await_leader();
    let total = nodes.counter(leader, TOTAL).unwrap();
    let followers = [1, 2].map(|step| (leader + step) % ALL.len());
    for id in followers {
        nodes.terminate(id);
        start(&mut nodes, id, Build::Careless);
        await_status(&nodes, leader, "the member differs", |it| {
            it[id]["health"] == "differs"
        });
        // On a busy machine, the tool may give up before it has an answer.
        nodes.until("the tool that waits in vain names the cause", || {
            let command = tool(&nodes, leader, "", "status --wait --timeout 1");
            let (status, _) = run(&nodes, command, 1);
            status.find("this build treats the old log differently")
        });
        let (errors, _) = run(&nodes, on_files(&nodes, id, "errors"), 0);
        has(&errors, "the state of service 0 between log positions ");
        has(&errors, "`taranis cluster accept-history`");
        let mut health = nodes.client_command();
        health
            .args(["health", "--aeron-dir"])
            .arg(nodes.driver_dir(id));
        run(&nodes, health, 1);
    }
    let (_, refusal) = run(
        &nodes,
        request(&nodes, &format!("--query --member {} x", followers[0])),
        1,
    );
    has(&refusal, "its build treats the old log differently");
    let (answer, _) = run(&nodes, request(&nodes, "--query x"), 0);
    assert_eq!(answer.trim(), total.to_string());

    // The operator has gone on regardless. The old member still serves, and nobody else may.
    bidder.resume();
    bidder.await_more(&nodes, SOME);
    run_admin_command(&nodes, "transfer", &nodes.driver_dir(leader)).unwrap_err();
    bidder.await_more(&nodes, SOME);
    assert_eq!(nodes.await_leader(), leader);
    for id in followers {
        nodes.terminate(id);
        start(&mut nodes, id, Build::Old);
    }
    await_health(&nodes, leader);
    bidder.hold_and_compare(&nodes);
    await_on_all(&nodes, TOTAL, nodes.counter(leader, TOTAL).unwrap());
    restart_all(&mut nodes);
}

#[test]
fn a_difference_that_an_operator_accepts_becomes_the_history() {
    let mut nodes = Nodes::configure("accepted", None, 1, &[]);
    start(&mut nodes, 0, Build::Old);
    let bidder = Bidder::start("accepted", &nodes, SIZES);
    bidder.await_more(&nodes, 10);
    bidder.hold_and_compare(&nodes);
    let total = nodes.counter(0, TOTAL).unwrap();
    nodes.terminate(0);
    start(&mut nodes, 0, Build::Careless);
    await_status(&nodes, 0, "the member differs", |it| {
        it[0]["health"] == "differs"
    });
    has(
        &run(&nodes, on_files(&nodes, 0, "accept-history"), 1).1,
        "running",
    );
    nodes.terminate(0);
    for expected in ["yes", "no"] {
        has(
            &run(&nodes, on_files(&nodes, 0, "accept-history"), 0).0,
            expected,
        );
    }
    start(&mut nodes, 0, Build::Careless);
    await_health(&nodes, 0);
    assert_eq!(nodes.counter(0, TOTAL), Some(2 * total));
    restart_all(&mut nodes);
}

#[test]
#[ignore = "long"]
fn the_same_change_with_versions_succeeds_under_load_with_a_kill_at_each_step() {
    let users = Users::new("versions");
    let mut nodes = start_all(
        "versions",
        Build::Old,
        &[("admin", &users.setting("admins"))],
    );
    let bidder = Bidder::start("versions", &nodes, SIZES);
    let kill_leader = |nodes: &mut Nodes, builds: [Build; 3]| {
        let leader = nodes.await_leader();
        nodes.kill(leader);
        bidder.await_more(nodes, SOME);
        start(nodes, leader, builds[leader]);
        await_health(nodes, leader);
    };
    let mut builds = [Build::Old; 3];
    // The first member is rolled back once.
    let steps = [(0, Build::Versioned), (0, Build::Old)];
    for (id, build) in steps
        .into_iter()
        .chain(ALL.map(|id| (id, Build::Versioned)))
    {
        let (_, refusal) = run(&nodes, tool(&nodes, id, ANN, "activate 2"), 1);
        has(&refusal, "member 2 supports only version 1");
        nodes.kill(id);
        builds[id] = build;
        start(&mut nodes, id, build);
        await_health(&nodes, id);
        kill_leader(&mut nodes, builds);
    }
    let (status, _) = run(&nodes, tool(&nodes, 0, "", "status"), 0);
    has(
        &status,
        "service version 1 is active\nmember 0 supports versions 1 to 2\n",
    );
    let down = (nodes.await_leader() + 1) % ALL.len();
    nodes.kill(down);
    let (_, refusal) = run(
        &nodes,
        tool(&nodes, nodes.await_leader(), ANN, "activate 2"),
        1,
    );
    has(&refusal, &format!("member {down} is down"));
    start(&mut nodes, down, Build::Versioned);
    await_health(&nodes, down);
    has(
        &run(&nodes, tool(&nodes, 0, "", "activate 2"), 1).1,
        "refused",
    );
    has(
        &run(&nodes, tool(&nodes, 0, ANN, "activate 2"), 0).0,
        "version 2 is active",
    );
    kill_leader(&mut nodes, builds);
    run(&nodes, tool(&nodes, 0, ANN, "activate 2"), 0);
    has(
        &run(&nodes, tool(&nodes, 0, ANN, "activate 1"), 1).1,
        "versions only rise",
    );
    run(&nodes, tool(&nodes, 0, ANN, "snapshot"), 0);
    kill_leader(&mut nodes, builds);
    bidder.hold_and_compare(&nodes);
    restart_all(&mut nodes);
    await_on_all(&nodes, VERSION, 2);
    let total = nodes.counter(nodes.await_leader(), TOTAL).unwrap();
    await_on_all(&nodes, TOTAL, total);
    ALL.into_iter().for_each(|id| nodes.terminate(id));
    offline::check_totals(&nodes, total);
}

fn activate_on_all(nodes: &Nodes) {
    let mut activate = nodes.client_command();
    activate.args(["cluster", "activate", "2", "--aeron-dir"]);
    activate.arg(nodes.driver_dir(nodes.await_leader()));
    run(nodes, activate, 0);
    await_on_all(nodes, VERSION, 2);
}

#[test]
#[ignore = "long"]
fn an_old_build_stops_on_a_restored_backup_and_on_a_new_disk() {
    let mut nodes = start_all("versions-backup", Build::Versioned, &[]);
    let bidder = Bidder::start("versions-backup", &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    activate_on_all(&nodes);
    bidder.hold_and_compare(&nodes);
    take_snapshot(&nodes, &ALL, 0);
    let mut backup = BackupNode::start("versions-backup", &members(&nodes), &[]);
    backup.await_snapshots(1);
    backup.terminate();
    let leader = nodes.await_leader();
    let (id, total) = ((leader + 1) % ALL.len(), nodes.counter(leader, TOTAL));
    for is_restored in [true, false] {
        nodes.terminate(id);
        nodes.wipe(id);
        if is_restored {
            backup.restore(&nodes.data_dirs(id));
        }
        let logged = nodes.log(id).len();
        start(&mut nodes, id, Build::Old);
        nodes.await_end(id);
        let log = &nodes.log(id)[logged..];
        has(log, "service version 2 is in force");
        has(log, "supports only version 1");
        start(&mut nodes, id, Build::Versioned);
        await_health(&nodes, leader);
        await_on_all(&nodes, TOTAL, total.unwrap());
    }
    restart_all(&mut nodes);
}

/// Activates version 2, and starts member 0 with `start_other`: once before a snapshot, and once after
/// it. Each time it must log a refusal, and apply nothing beyond the activation.
fn assert_refused_by(test: &str, refusal: &str, start_other: impl Fn(&mut Nodes)) {
    let mut nodes = start_all(test, Build::Versioned, &[("cluster", "rules = \"mixed\"")]);
    let bidder = Bidder::start(test, &nodes, SIZES);
    bidder.await_more(&nodes, SOME);
    activate_on_all(&nodes);
    for has_snapshot in [false, true] {
        bidder.hold_and_compare(&nodes);
        if has_snapshot {
            take_snapshot(&nodes, &ALL, 0);
        }
        nodes.terminate(0);
        let logged = nodes.log(0).len();
        start_other(&mut nodes);
        let has_refused = || nodes.log(0)[logged..].contains(refusal).then_some(());
        until("the other build refuses", has_refused);
        assert!(!nodes.has_settled(0), "{}", nodes.logs());
        nodes.kill(0);
        forget_marks(&nodes, 0);
        // The driver's heartbeat would have to time out first.
        fs::remove_dir_all(nodes.driver_dir(0)).unwrap();
        start(&mut nodes, 0, Build::Versioned);
        bidder.resume();
        bidder.await_more(&nodes, SOME);
        await_health(&nodes, 0);
    }
    bidder.hold_and_compare(&nodes);
    restart_all(&mut nodes);
}

#[test]
#[ignore = "long"]
fn a_java_member_refuses_an_activation_and_a_later_snapshot() {
    if program().command().is_some() {
        assert_refused_by("versions-java", "incompatible", |nodes| {
            start_java(nodes, 0)
        });
    }
}

#[test]
#[ignore = "needs TARANIS_RELEASED_BINARY"]
fn the_release_refuses_an_activation_and_a_later_snapshot() {
    let released = released_binary();
    assert_refused_by("versions-released", "supports only version 1", |nodes| {
        // The release runs its example only where no other service has left its mark file.
        let mark = nodes.cluster_dir(0).join("cluster-mark-service-0.dat");
        fs::remove_file(mark).unwrap();
        // Otherwise it would refuse the directories before it has read the log.
        for directory in [nodes.cluster_dir(0), nodes.archive_dir(0)] {
            fs::remove_dir_all(directory.join("taranis.lock")).unwrap();
        }
        start_released(nodes, 0, &released);
    });
}
