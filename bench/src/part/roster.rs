//! Benchmarks of a cluster with a roster: round trips beside a learner, and the longest wait during
//! a membership change. Each measurement starts its own nodes, as child processes.

use std::{
    env, fs, panic,
    process::Command as Process,
    thread::{self, ScopedJoinHandle},
    time::Duration,
};

use taranis_cluster::{
    admin::local::{self, Control, MemberChanges, OperatorError},
    cli::remote::{Remote, RemoteContext},
    node::{Member, Members},
};
use taranis_runtime::{
    runner::end_waits_on_time,
    signals::{Signals, end_with_this_thread},
    testing::peer::Peer,
};

use super::{
    SET,
    bare::socket_error,
    bidder::ClusterBenchmark,
    command::{Command, Program, TimedPlan},
    guarantees::Guarantees::Unsynced,
    long_link::{self, LongLink},
    ports::ClusterEndpoints,
    serve,
    site::Site,
    timed::with_third_thread,
};
use crate::{
    error::{BenchError, check_stall},
    stopwatch::Stopwatch,
};

const VOTERS: usize = 3;
/// The id of the node that is no member at first.
const NEW: usize = VOTERS;
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The hostnames of the voters and of the new node.
const NEAR: &str = "near";
const FAR: &str = "far";

/// Runs benchmark commands until standard input closes.
pub(super) fn client(site: &Site) -> Result<(), BenchError> {
    end_waits_on_time();
    let mut count = 0;
    serve(|command| {
        count += 1;
        let mut site = site.clone();
        for path in [&mut site.aeron_dir, &mut site.disk] {
            *path = path.join(count.to_string()).join("node");
        }
        let result = match command.program {
            Program::Learner => beside_learner(&site, command),
            _ => during_change(&site, command),
        };
        for parent in [&site.aeron_dir, &site.disk]
            .map(|it| it.parent())
            .into_iter()
            .flatten()
        {
            // The parent process removes whatever is left.
            let _ = fs::remove_dir_all(parent);
        }
        result
    })
}

pub(super) fn failed(error: OperatorError) -> BenchError {
    BenchError::Failed(error.to_string())
}

pub(super) fn unknown_case(command: &Command) -> BenchError {
    BenchError::Settings(format!("case={} is unknown", command.case))
}

/// Waits until all members vote, as the one with this ingress endpoint reports.
pub(super) fn await_health(endpoint: &str) -> Result<(), BenchError> {
    let mut context = RemoteContext::default();
    context.endpoints = vec![endpoint.to_owned()];
    let status = Remote::connect(context, Signals::default())?.await_health(TIMEOUT)?;
    let unhealthy =
        || BenchError::Failed(format!("the cluster is not healthy:\n{}", status.to_text()));
    status.is_healthy().then_some(()).ok_or_else(unhealthy)
}

/// Three voters, of which member 0 leads, and a node that may join them.
struct Cluster<'a> {
    site: &'a Site,
    /// The four nodes' endpoints, and then spare ones.
    members: Vec<Member>,
    /// Whether the hostnames `NEAR` and `FAR` are in use, with a long link between them.
    has_link: bool,
    nodes: Vec<Peer>,
}

impl<'a> Cluster<'a> {
    fn new(site: &'a Site, has_link: bool) -> Result<Self, BenchError> {
        let members = ClusterEndpoints::of(VOTERS + 2)?.members.parse::<Members>();
        let members = members.map_err(|error| BenchError::Failed(error.to_string()))?;
        let mut members: Vec<_> = members.iter().cloned().collect();
        for (id, member) in members.iter_mut().enumerate().filter(|_| has_link) {
            for endpoint in between_members(member) {
                *endpoint = endpoint.replace("127.0.0.1", if id < VOTERS { NEAR } else { FAR });
            }
        }
        Ok(Self {
            site,
            members,
            has_link,
            nodes: Vec::new(),
        })
    }

    /// Founds the cluster, and waits until its three members vote.
    fn found(&mut self) -> Result<(), BenchError> {
        (0..VOTERS).try_for_each(|id| self.start(id))?;
        await_health(&self.members[0].ingress)
    }

    /// Starts the node with the next id. Node 0 is the founder.
    fn start(&mut self, id: usize) -> Result<(), BenchError> {
        let mut site = self.site.named(&id.to_string());
        let mut more = ["membership.mode=roster", "membership.founder=0"]
            .map(str::to_owned)
            .to_vec();
        if self.has_link {
            let (own, other) = if id < VOTERS {
                (NEAR, FAR)
            } else {
                (FAR, NEAR)
            };
            more.extend(long_link::settings(own, other));
        }
        site.overrides.splice(..0, more);
        let listed = Members::new(self.members[..VOTERS.max(id + 1)].to_vec());
        let members = &listed.map(|it| it.to_string()).unwrap_or_default();
        let mut node =
            Process::new(env::current_exe().map_err(BenchError::system("this program"))?);
        node.args(["part", "node"])
            .args([&site.aeron_dir, &site.disk]);
        node.args([&id.to_string(), members, Unsynced.sync_level()]);
        node.args(site.overrides.iter().map(|it| format!("{SET}{it}")));
        end_with_this_thread(&mut node);
        let mut node = Peer::start(format!("node {id}"), node)?;
        node.ready(TIMEOUT)?;
        self.nodes.push(node);
        Ok(())
    }

    fn member(&self, id: usize) -> Result<local::Member, OperatorError> {
        local::Member::find(&self.site.named(&id.to_string()).aeron_dir, None)
    }

    /// Sends a request through member 1, which stays in every case.
    fn apply(&self, changes: &MemberChanges) -> Result<(), BenchError> {
        let via = self.member(1).map_err(failed)?;
        let applied = changes.apply(&via, &Control::default(), TIMEOUT, |_| {});
        applied.map(drop).map_err(failed)
    }

    /// Adds the new node as a learner, and waits until it follows the leader.
    fn add_learner(&mut self) -> Result<(), BenchError> {
        self.start(NEW)?;
        self.apply(&MemberChanges::new().add_learner(self.members[NEW].clone()))?;
        let clock = Stopwatch::new();
        let follows =
            |it: local::Member| it.describe().to_text().contains("LEARNER  ACTIVE  CLOSED");
        while !self.member(NEW).is_ok_and(follows) {
            check_stall("the learner", clock.ns(), TIMEOUT)?;
            thread::park_timeout(POLL_INTERVAL);
        }
        Ok(())
    }

    fn connect(&self) -> Result<ClusterBenchmark, BenchError> {
        let endpoints = format!("0={}", self.members[0].ingress);
        ClusterBenchmark::connect(&self.site.named("client"), &endpoints)
    }
}

/// Returns the endpoints that only other members use.
fn between_members(member: &mut Member) -> [&mut String; 4] {
    let Member {
        consensus,
        log,
        catchup,
        archive,
        ..
    } = member;
    [consensus, log, catchup, archive]
}

/// Measures round trips without a learner, beside a distant one, or beside one that is stopped. The
/// relay runs in every case, so that its own cost is in all figures.
fn beside_learner(site: &Site, command: &Command) -> Result<String, BenchError> {
    let (mut cluster, plan) = (Cluster::new(site, true)?, command.plan);
    let endpoints = cluster.members[..=NEW].iter_mut().flat_map(between_members);
    let ports = endpoints.filter_map(|it| it.rsplit_once(':')?.1.parse().ok());
    let mut link = LongLink::open(ports.collect()).map_err(socket_error)?;
    let relay = || link.relay().map(|()| 1).map_err(socket_error);
    let result = with_third_thread(relay, || {
        cluster.found()?;
        match &*command.case {
            "none" => {}
            "far" => cluster.add_learner()?,
            "stopped" => {
                cluster.add_learner()?;
                suspend(&cluster.nodes[NEW])?;
            }
            _ => return Err(unknown_case(command)),
        }
        let mut bidder = cluster.connect()?;
        let result = bidder.round_trips(plan)?;
        if command.case == "far" {
            // The last messages are still on their way.
            thread::park_timeout(10 * POLL_INTERVAL);
        }
        Ok(result)
    })?;
    // Each message takes at least this many bytes in the log.
    let logged = plan.rate.unwrap_or(0) * plan.steady_ns / 1_000_000_000 * 64;
    if command.case == "far" && link.delivered < logged {
        return Err(BenchError::Failed(format!(
            "the link delivered {} bytes, so the learner did not follow the log of {logged}",
            link.delivered
        )));
    }
    Ok(result)
}

/// Stops a process with `SIGSTOP`. Unlike a killed one, it keeps its sockets.
fn suspend(node: &Peer) -> Result<(), BenchError> {
    let script = format!("kill -STOP {}", node.pid());
    let status = Process::new("sh").args(["-c", &script]).status();
    let status = status.map_err(BenchError::system("sh"))?;
    let refused = || BenchError::Failed(format!("`{script}` ended with {status}"));
    status.success().then_some(()).ok_or_else(refused)
}

/// Measures the longest gap between responses during one change, or during a leadership transfer.
fn during_change(site: &Site, command: &Command) -> Result<String, BenchError> {
    let mut cluster = Cluster::new(site, false)?;
    cluster.found()?;
    let (new, none) = (cluster.members[NEW].clone(), MemberChanges::new());
    let changes = match &*command.case {
        "transfer" => None,
        "add" => Some(none.add_learner(new)),
        "promote" => Some(none.promote(new.id)),
        "demote" => Some(none.demote(2)),
        "remove" => Some(none.remove(2)),
        "replace" => Some(none.add_voter(new).remove(2)),
        "replace-leader" => Some(none.add_voter(new).remove(0)),
        "move" => Some(none.move_to(Member {
            id: 2,
            ..cluster.members[NEW + 1].clone()
        })),
        _ => return Err(unknown_case(command)),
    };
    match &*command.case {
        "promote" => cluster.add_learner()?,
        "add" | "replace" | "replace-leader" => cluster.start(NEW)?,
        _ => {}
    }
    let (leader, via) = (
        cluster.member(0).map_err(failed)?,
        cluster.member(1).map_err(failed)?,
    );
    let change = || match &changes {
        Some(changes) => changes
            .apply(&via, &Control::default(), TIMEOUT, |_| {})
            .map(drop),
        None => leader
            .transfer(None, &Control::default(), TIMEOUT)
            .map(drop),
    };
    longest_wait(&mut cluster.connect()?, command.plan, change)
}

/// Runs `change` after the warm-up, and measures until the steady time has passed after its end.
fn longest_wait(
    bidder: &mut ClusterBenchmark,
    plan: TimedPlan,
    change: impl FnOnce() -> Result<(), OperatorError> + Send,
) -> Result<String, BenchError> {
    let pause = |ns| {
        let clock = Stopwatch::new();
        while clock.ns() < ns {
            thread::park_timeout(POLL_INTERVAL);
        }
    };
    thread::scope(|scope| {
        let operator = thread::Builder::new().spawn_scoped(scope, || {
            pause(plan.warmup_ns + POLL_INTERVAL.as_nanos() as u64);
            change().map(|()| pause(plan.steady_ns))
        });
        let operator = operator.map_err(BenchError::system("thread"))?;
        let result = bidder.outage(plan, || ScopedJoinHandle::is_finished(&operator));
        let changed = operator
            .join()
            .unwrap_or_else(|it| panic::resume_unwind(it));
        changed.map_err(failed).and(result)
    })
}
