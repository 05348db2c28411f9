//! Benchmarks at production size: with a large state, a long log, a long history or many sessions. Each
//! measurement starts its own nodes.

mod cluster;
mod nodes;
pub(super) mod store;

use taranis_runtime::runner::end_waits_on_time;

use self::{
    cluster::Cluster,
    nodes::{Program, Usage},
    store::PAGES_PER_MIB,
};
use super::{
    command::{Command, TimedPlan},
    print_line,
    roster::unknown_case,
    serve,
    site::Site,
};
use crate::{error::BenchError, stopwatch::Stopwatch};

/// The state of the scenarios that are not about its size.
const SMALL_MIB: usize = 4;
/// The number of messages between two snapshots of a long history.
const MESSAGES_PER_SNAPSHOT: u64 = 1_000;
/// A follower under load has caught up when it lacks less than this.
const NEAR_BYTES: i64 = 4 << 20;

/// Runs benchmark commands until standard input closes. If `java` is not empty, it starts the nodes.
pub(super) fn client(site: &Site, java: &[&str]) -> Result<(), BenchError> {
    end_waits_on_time();
    serve(|command| {
        let (mut site, amount) = (site.clone(), command.amount.div_ceil(command.divisor));
        site.overrides
            .insert(0, "cluster.max_sessions=1024".to_owned());
        let program = match (java, &*command.case) {
            ([program, arguments @ ..], _) => Program::Java(program, arguments),
            (_, "return") => Program::Echo,
            (_, "snapshot" | "no-snapshot" | "state") => Program::Store(amount),
            _ => Program::Store(SMALL_MIB),
        };
        print_line("STEADY")?;
        let mut cluster = Cluster::start(&site, program)?;
        let result = measure(&mut cluster, command, amount as u64);
        result.map_err(|error| cluster.nodes.explain(&error))
    })
}

fn measure(
    cluster: &mut Cluster<'_>,
    command: &Command,
    amount: u64,
) -> Result<String, BenchError> {
    let (mut plan, case) = (command.plan, &*command.case);
    match case {
        "return" => return follower_returns(cluster, plan, amount),
        "snapshot" | "no-snapshot" => {
            fill(cluster, plan, amount)?;
            let without = cluster.client.round_trips(plan)?;
            (plan.warmup_ns, plan.steady_ns) = (0, 0);
            return if case == "snapshot" {
                cluster.snapshot(Some(plan))
            } else {
                Ok(without)
            };
        }
        "long-history" | "short-history" => {
            for left in (0..amount).rev() {
                let is_kept = case == "long-history" || left == 0;
                if is_kept && left % 2 == 0 {
                    cluster.transfer()?;
                }
                cluster.client.send(plan, MESSAGES_PER_SNAPSHOT)?;
                if is_kept {
                    cluster.snapshot(None)?;
                }
            }
            let new = cluster.restart_follower(true)?;
            return cluster.nodes.usage(new).map(format_usage);
        }
        "state" => fill(cluster, plan, amount)?,
        "log" => cluster
            .client
            .send(plan, (amount << 20) / length_in_log(plan))?,
        "sessions" => cluster.client.open_idle_sessions(amount as usize)?,
        "terms" => (0..amount).try_for_each(|_| cluster.transfer())?,
        _ => return Err(unknown_case(command)),
    }
    // A member recovers from its log, from a snapshot, and from nothing.
    cluster.restart_follower(false)?;
    cluster.snapshot(None)?;
    cluster.restart_follower(false)?;
    cluster.restart_follower(true)?;
    cluster.nodes.total_usage().map(format_usage)
}

/// Lets the store grow by one MiB at a time. In a flood, a leader whose fresh pages come slowly would give way.
fn fill(cluster: &mut Cluster<'_>, plan: TimedPlan, mib: u64) -> Result<(), BenchError> {
    (0..mib).try_for_each(|_| cluster.client.send(plan, PAGES_PER_MIB as u64))
}

fn length_in_log(plan: TimedPlan) -> u64 {
    64 + plan.longest().next_multiple_of(32) as u64
}

fn format_usage(Usage { cpu_ns, peak_bytes }: Usage) -> String {
    format!("messages=1 elapsed_ns=1 total=1 cpu_ns={cpu_ns} peak_bytes={peak_bytes}")
}

/// Measures how fast a follower that has missed `mib` of the log catches up, while the client sends at a third
/// of the rate of a flood. The time begins when the follower has replayed its own log.
fn follower_returns(
    cluster: &mut Cluster<'_>,
    mut plan: TimedPlan,
    mib: u64,
) -> Result<String, BenchError> {
    let missed = (mib << 20) / length_in_log(plan);
    // The first flood touches the log buffers, and gives a JVM time to compile.
    cluster.client.send(plan, missed / 5)?;
    let clock = Stopwatch::new();
    cluster.client.send(plan, missed / 5)?;
    let offered = (missed / 5 * 1_000_000_000 / clock.ns() / 3).max(1);
    let id = cluster.stop_follower()?;
    let (_, from) = cluster.nodes.leader()?;
    cluster.client.send(plan, missed)?;
    cluster.nodes.start(id)?;
    (plan.rate, plan.warmup_ns, plan.steady_ns) = (Some(offered), 0, 0);
    let (mut began_ns, mut ended_ns, mut to) = (clock.ns(), 0, from);
    cluster.until("the follower's catch-up", Some(plan), |nodes| {
        let shown = nodes.shown(id);
        (ended_ns, to) = (clock.ns(), shown.map_or(0, |it| it.commit_position));
        if to < from {
            began_ns = ended_ns;
        }
        shown.is_some_and(|it| it.is_settled)
            && nodes.leader().is_ok_and(|(_, goal)| goal - to < NEAR_BYTES)
    })?;
    let (bytes, elapsed_ns) = ((to - from).unsigned_abs(), ended_ns - began_ns);
    let messages = bytes / length_in_log(plan);
    Ok(format!(
        "messages={messages} bytes={bytes} elapsed_ns={elapsed_ns} total={messages} offered={offered}"
    ))
}
