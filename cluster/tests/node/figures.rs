//! Measures the client latency during a snapshot and during a leader change. These tests print
//! figures and are run manually; see `bench/README.md`. A "bid" here is a client message that the
//! service echoes.

use std::{
    env,
    fs::File,
    io::Write as _,
    process::Command,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use hdrhistogram::Histogram;
use taranis_cluster::{
    admin::local::{AdminCommand, Control, Member},
    client::{ClusterContext, ClusterSession, Egress},
    node::{NodeBuilder, NodeSettings},
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot},
};
use taranis_runtime::{clock::Now, testing::FreshDir};

use crate::{
    bidder::{ClientDriver, connect, context},
    harness::{DEDICATED, LONG_TIMEOUTS, Nodes, SETTINGS, TIMEOUT},
    snapshots::taken,
};

const PIECE: usize = 4096;
/// The time by which a sleep typically overruns.
const SLACK_NS: i64 = 60_000;
/// The duration of a baseline run, without a snapshot or leader change.
const QUIET: Duration = Duration::from_secs(20);
const WARM_UP: Duration = Duration::from_secs(1);
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

fn number(variable: &str, default: usize) -> usize {
    env::var(variable).map_or(default, |text| text.parse().unwrap())
}

/// Returns the interval between two bids.
fn pace_ns() -> i64 {
    1_000_000_000 / number("RATE", 1_000) as i64
}

/// An echo service. It shares its state with a snapshot, as a copy-on-write service does.
struct Echo {
    state: Arc<Vec<u8>>,
    /// The number of timers to schedule on the first message. Their deadlines are never reached.
    timers: i64,
}

impl ClusteredService for Echo {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        for id in 0..std::mem::take(&mut self.timers) {
            while cluster.schedule_timer(id, 2 * timestamp + id).is_err() {
                cluster.idle()?;
            }
        }
        session.unwrap().offer_within(cluster, TIMEOUT, message)?;
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let state = Arc::clone(&self.state);
        let pieces = (0..state.len())
            .step_by(PIECE)
            .map(move |at| state[at..at + PIECE].to_vec());
        Ok(Snapshot::InPieces(Box::new(pieces)))
    }
}

#[test]
#[ignore = "run by the tests below, in a process of its own"]
fn child_that_is_a_node() -> Result<(), ServiceError> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let files = [env::var(SETTINGS)?.into()];
    let settings = NodeSettings::load(&files, |name| env::var(name).ok(), &[])?;
    let echo = Echo {
        state: Arc::new(vec![7; number("STATE_MIB", 0) << 20]),
        timers: number("TIMERS", 0) as i64,
    };
    let mut builder = NodeBuilder::new()?;
    builder.add_driver(&settings)?;
    builder.add_archive(&settings)?;
    builder.add_member(&settings, Some(Box::new(echo)))?;
    builder.run(&settings.process)?.wait()?;
    Ok(())
}

/// Starts three nodes with `state_mib` MiB of state, and calls `with` on a warmed-up session.
fn measure(test: &str, state_mib: usize, with: impl FnOnce(&Nodes, &mut ClusterSession)) {
    let own = [
        ("archive", "segment_file_length = \"128m\""),
        ("cluster", "session_timeout = \"60s\""),
    ];
    let mut nodes = Nodes::configure(
        test,
        None,
        3,
        &[&LONG_TIMEOUTS[..], &own, &[DEDICATED]].concat(),
    );
    for id in 0..3 {
        let mut node = Command::new(env::current_exe().unwrap());
        node.args([
            "--exact",
            "figures::child_that_is_a_node",
            "--ignored",
            "--nocapture",
        ]);
        node.env(SETTINGS, nodes.config(id))
            .env("STATE_MIB", state_mib.to_string());
        nodes.spawn(id, node);
    }
    nodes.await_first_leader();
    let driver = ClientDriver::start(test);
    let context = ClusterContext {
        new_leader_timeout: None,
        ..context(&nodes.ingress_endpoints)
    };
    let mut cluster = connect(driver.client(), context);
    bid_while(cluster.session().unwrap(), || thread::sleep(WARM_UP));
    with(&nodes, cluster.session().unwrap());
}

/// Bids at a fixed rate until a bid that was due after `happening` returned is answered. Returns
/// the due time and the answer time of each bid.
fn bid_while(session: &mut ClusterSession, happening: impl FnOnce() + Send) -> Vec<(i64, i64)> {
    thread::scope(|scope| {
        let happening = scope.spawn(happening);
        let (began_ns, pace_ns) = (Now::read().mono_ns, pace_ns());
        let (mut answers, mut due_ns, mut ended_ns) = (Vec::new(), began_ns, i64::MAX);
        while answers.last().is_none_or(|(of, _)| *of < ended_ns) {
            let now = Now::read();
            if happening.is_finished() {
                ended_ns = ended_ns.min(now.mono_ns);
            }
            while due_ns <= now.mono_ns && session.offer(&due_ns.to_le_bytes(), now).is_ok() {
                due_ns += pace_ns;
            }
            let polled = session.poll(now, |egress| {
                if let Egress::Message { payload, .. } = egress {
                    answers.push((
                        i64::from_le_bytes(payload.try_into().unwrap()),
                        Now::read().mono_ns,
                    ));
                }
            });
            if polled.unwrap() == 0 {
                // Sleep rather than spin, because the nodes need the cores.
                let has_all = answers.last().is_some_and(|(of, _)| of + pace_ns == due_ns);
                let left_ns = if has_all {
                    due_ns - now.mono_ns - SLACK_NS
                } else {
                    0
                };
                thread::sleep(Duration::from_nanos(left_ns.max(20_000).unsigned_abs()));
            }
        }
        answers.retain(|(of, _)| *of >= began_ns);
        answers
    })
}

/// Prints the distribution of the times, and returns the 99th percentile in milliseconds.
fn show(what: &str, times_ns: impl IntoIterator<Item = i64>) -> f64 {
    let mut all = Histogram::<u64>::new(3).unwrap();
    for time_ns in times_ns {
        all.record(time_ns.cast_unsigned()).unwrap();
    }
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|at| all.value_at_quantile(at) as f64 / 1e6);
    println!(
        "{what}: n={} p50={p50:.2}ms p99={p99:.2}ms max={max:.2}ms",
        all.len()
    );
    p99
}

fn member(nodes: &Nodes, id: usize) -> Member {
    Member::find(&nodes.driver_dir(id), None).unwrap()
}

#[test]
#[ignore = "prints figures"]
fn of_a_snapshot() {
    let state_mib = number("STATE_MIB", 1024);
    measure("figures-snapshot", state_mib, |nodes, session| {
        let took = |(due_ns, at_ns): (i64, i64)| at_ns - due_ns;
        let quiet = bid_while(session, || thread::sleep(QUIET));
        let began = Instant::now();
        let saving = bid_while(session, || {
            let leader = member(nodes, nodes.await_leader());
            println!(
                "{}",
                leader
                    .command(AdminCommand::Snapshot, SNAPSHOT_TIMEOUT)
                    .unwrap()
            );
            nodes.until("all nodes have taken the snapshot", || {
                (0..3).all(|id| taken(nodes, id) == 1).then_some(())
            });
        });
        let rate = (3 * state_mib) as f64 / began.elapsed().as_secs_f64();
        let beside = bid_while(session, || write_plainly(rate));
        let without = show("bids without a snapshot", quiet.into_iter().map(took));
        let with = show(
            &format!("bids while {state_mib} MiB are saved"),
            saving.into_iter().map(took),
        );
        let floor = show(
            "bids while a plain file takes as much",
            beside.into_iter().map(took),
        );
        println!(
            "p99 is {:.1} times as long; beside the plain file {:.1} times",
            with / without,
            floor / without
        );
    });
}

/// Writes a plain file at `rate` MiB per second, as a baseline for the cost of the disk writes
/// alone.
fn write_plainly(rate: f64) {
    let directory = FreshDir::on_disk("figures-plain");
    let mut file = File::create(directory.join("file")).unwrap();
    let (began, piece) = (Instant::now(), vec![7; 1 << 16]);
    let mut due = Duration::ZERO;
    while due < QUIET {
        file.write_all(&piece).unwrap();
        due += Duration::from_secs_f64(piece.len() as f64 / f64::from(1 << 20) / rate);
        thread::sleep(due.saturating_sub(began.elapsed()));
    }
}

#[test]
#[ignore = "prints figures"]
fn of_a_transfer() {
    measure("figures-transfer", 0, |nodes, session| {
        let (mut unled, mut silences, mut unanswered) = (Vec::new(), Vec::new(), 0);
        for _ in 0..number("TRANSFERS", 20) {
            let answers = bid_while(session, || {
                let leader = nodes.await_first_leader();
                thread::sleep(WARM_UP);
                unled.push(hand_over(nodes, leader, (leader + 1) % 3).as_nanos() as i64);
            });
            silences.extend(answers.windows(2).map(|two| two[1].1 - two[0].1).max());
            unanswered += answers
                .windows(2)
                .map(|two| (two[1].0 - two[0].0) / pace_ns() - 1)
                .sum::<i64>();
        }
        show("from one leader to the next", unled);
        show("longest time without an answer", silences);
        println!("{unanswered} bids got no answer");
    });
}

/// Transfers the leadership, and returns how long neither member was the leader.
fn hand_over(nodes: &Nodes, from: usize, to: usize) -> Duration {
    let (old, new) = (member(nodes, from), member(nodes, to));
    thread::scope(|scope| {
        let command = scope.spawn(|| {
            member(nodes, from)
                .transfer(Some(to as i32), &Control::default(), TIMEOUT)
                .unwrap_or_else(|error| panic!("{error}\n{}", nodes.logs()))
        });
        let mut led = Instant::now();
        while !new.leads() && led.elapsed() < TIMEOUT {
            let is_over = command.is_finished();
            if old.leads() {
                assert!(!is_over, "member {from} is still the leader");
                led = Instant::now();
            }
            thread::sleep(Duration::from_micros(100));
        }
        led.elapsed()
    })
}
