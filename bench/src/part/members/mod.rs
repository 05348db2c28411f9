//! Benchmarks of clusters whose members are invoked by the measuring threads, which spin.

pub(super) mod counts;
pub(super) mod timing;

use std::{io, slice, thread, time::Duration};

use taranis_cluster::{
    admin::output::write_and_flush,
    cli::echo::Echo,
    client::{ClusterContext, ClusterSession, Connect, Egress},
    node::Invoked,
};
use taranis_runtime::{clock::Now, config::Nanos, mem::Word64};
use taranis_transport::client::Client;

use super::{
    command::{Command, TimedPlan},
    guarantees::Guarantees,
    invoked::{self, cycle, until},
    ports::{ClusterEndpoints, free_endpoints},
    servers,
    site::{self, Membership, Site},
    stalls, timed,
};
use crate::{
    aeron_wire::taken,
    error::BenchError,
    pair::Pair,
    wire::{Echoer, Wire},
};

/// Member 0 leads, and nothing times out while a thread that runs several members is busy.
const SETTINGS: [&str; 4] = [
    "cluster.appointed_leader_id=0",
    "cluster.session_timeout=1000s",
    "cluster.leader_heartbeat_timeout=30s",
    "cluster.startup_canvass_timeout=60s",
];
/// With these settings an idle session costs 4 datagrams per second instead of 30.
const RARE_CONTROL_FRAMES: [&str; 2] = [
    "tuning.idle_heartbeat_interval=1s",
    "driver.rcv_status_message_timeout=1s",
];
const IPC_INGRESS: &str = "cluster.ingress_ipc_allowed=true";
/// With these settings a member rolls over, takes snapshots and purges its log often.
const BUSY_ARCHIVE: [&str; 4] = [
    "archive.segment_file_length=8m",
    "cluster.snapshot_log_length=32m",
    "cluster.snapshots_kept=2",
    "cluster.purge_delay=0",
];
/// The pause between two visits of a new client, in steps of a millisecond.
const VISIT_PAUSE_MS: usize = 400;
/// The client's own timeout. It is long, because the set-up has a shorter one.
const MESSAGE_TIMEOUT: Nanos = Nanos(600_000_000_000);
/// The maximum number of consecutive duty cycles of a node that keeps finding work.
const CYCLES_MAX: usize = 3;
/// The number of sessions that are being opened at the same time.
const OPENED_TOGETHER: usize = 32;
/// The number of opened sessions between two progress reports.
const REPORTED_EVERY: usize = 500;
/// The count of open sessions that says that opening them has failed.
const FAILED: i64 = -1;

/// The members' common configuration.
struct Cluster<'a> {
    site: &'a Site,
    endpoints: ClusterEndpoints,
    /// Further settings of every member.
    more: Vec<String>,
}

impl<'a> Cluster<'a> {
    fn new(site: &'a Site, count: usize, more: &[String]) -> Result<Self, BenchError> {
        Ok(Self {
            site,
            endpoints: ClusterEndpoints::of(count)?,
            more: [&SETTINGS.map(str::to_owned), more].concat(),
        })
    }

    fn member(&self, member: usize) -> Result<Invoked, BenchError> {
        let site = self.site.named(&member.to_string());
        let membership = Membership {
            member,
            members: &self.endpoints.members,
            guarantees: Guarantees::Unsynced,
        };
        let mut own = site::node(&site.aeron_dir, &site.disk, membership);
        own.extend_from_slice(&self.more);
        let mut settings = site.settings(&own)?;
        let builder = servers::member(&mut settings, Box::new(Echo))?;
        Ok(builder.invoke_data_path(&settings.process)?)
    }

    /// Returns the context of a client that reaches the leader over UDP.
    fn udp_context(&self, term_length: &str) -> ClusterContext {
        ClusterContext {
            ingress_channel: format!("aeron:udp?term-length={term_length}"),
            ingress_endpoints: self.endpoints.ingress[0].clone(),
            egress_channel: format!("aeron:udp?endpoint=127.0.0.1:0|term-length={term_length}"),
            message_timeout: MESSAGE_TIMEOUT,
            ..ClusterContext::default()
        }
    }

    /// Creates a client's driver and `members` on the calling thread, and opens a session. `way`
    /// lists the nodes in the order of a message's way: 0 is the driver, and 1 the first member.
    fn caller(&self, members: &[usize], way: &'static [usize]) -> Result<Caller, BenchError> {
        let site = self.site.named("client");
        let mut nodes = vec![invoked::driver(&site, &[])?];
        for member in members {
            nodes.push(self.member(*member)?);
        }
        Caller::connect(&site, self.udp_context("1m"), nodes, way)
    }

    /// Opens a session over IPC with member 0, which runs on another thread.
    fn ipc_caller(&self) -> Result<Caller, BenchError> {
        let context = ClusterContext {
            ingress_channel: "aeron:ipc?term-length=1m".to_owned(),
            egress_channel: "aeron:ipc?term-length=1m".to_owned(),
            message_timeout: MESSAGE_TIMEOUT,
            ..ClusterContext::default()
        };
        Caller::connect(&self.site.named("0"), context, Vec::new(), &[])
    }

    /// Opens a session over UDP, scrapes the metrics and closes the session, again and again. Returns
    /// the numbers of visits and of the member's snapshots, as fields of a result.
    fn visit(&self, metrics: &str, is_over: &dyn Fn() -> bool) -> Result<String, BenchError> {
        let site = self.site.named("visitor");
        let (mut driver, client) = ([invoked::driver(&site, &[])?], invoked::client(&site)?);
        let (mut visits, mut snapshots) = (0, 0);
        while !is_over() {
            let mut connect = Connect::new(self.udp_context("1m"), Now::read())?;
            let opened = until("opening a session", &mut driver, || {
                let session = connect.poll(client.aeron(), Now::read())?;
                Ok((session.is_some() || is_over()).then_some(session))
            })?;
            let Some(session) = opened else { break };
            match stalls::scrape(metrics) {
                Err(_) if is_over() => break,
                scraped => (visits, snapshots) = (visits + 1, scraped?),
            }
            session.close(Now::read());
            for _ in 0..VISIT_PAUSE_MS {
                cycle(&mut driver[0])?;
                thread::park_timeout(Duration::from_millis(1));
            }
        }
        Ok(format!("visits={visits} snapshots={snapshots}"))
    }

    /// Creates a client and all three members on the calling thread.
    fn caller_with_all(&self) -> Result<Caller, BenchError> {
        self.caller(&[0, 1, 2], &[0, 1, 2, 3, 1])
    }
}

/// Measures one member on one core, with an IPC client on the other.
pub(super) fn one_member(
    pair: &Pair<'_>,
    site: &Site,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let cluster = Cluster::new(site, 1, &[IPC_INGRESS.to_owned()])?;
    timed::round_trips(pair, plan, || cluster.ipc_caller(), || cluster.member(0))
}

/// Measures the duty cycles of that member while it rolls over, takes snapshots and purges its log,
/// and while UDP clients come and go and its metrics are scraped.
pub(super) fn stalls(pair: &Pair<'_>, site: &Site, plan: TimedPlan) -> Result<String, BenchError> {
    let metrics = free_endpoints(1)?.concat();
    let mut settings = BUSY_ARCHIVE.map(str::to_owned).to_vec();
    settings.extend([
        IPC_INGRESS.to_owned(),
        format!("process.metrics_endpoint={metrics}"),
    ]);
    let cluster = Cluster::new(site, 1, &settings)?;
    let visit = |is_over: &dyn Fn() -> bool| cluster.visit(&metrics, is_over);
    stalls::measure(
        pair,
        plan,
        &site.disk,
        || cluster.ipc_caller(),
        || cluster.member(0),
        visit,
    )
}

/// Measures three members and their client on one thread.
pub(super) fn on_one_thread(
    pair: &Pair<'_>,
    site: &Site,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let cluster = Cluster::new(site, 3, &[])?;
    timed::round_trips_on_one_thread(pair, plan, || cluster.caller_with_all())
}

/// Measures a leader on its own core, with the followers and the client on the other. The client
/// looks for its response between the followers' duty cycles.
pub(super) fn leader_apart(
    pair: &Pair<'_>,
    site: &Site,
    plan: TimedPlan,
) -> Result<String, BenchError> {
    let cluster = Cluster::new(site, 3, &[])?;
    let near = || cluster.caller(&[1, 2], &[0, 1, 0, 2]);
    timed::round_trips(pair, plan, near, || cluster.member(0))
}

/// Measures three members and their client on one thread, while the other core keeps idle sessions
/// open over a driver of its own.
pub(super) fn beside_sessions(
    pair: &Pair<'_>,
    site: &Site,
    command: &Command,
) -> Result<String, BenchError> {
    let count = command.idle;
    let mut settings = RARE_CONTROL_FRAMES.map(str::to_owned).to_vec();
    settings.push(format!("cluster.max_sessions={}", count + 1));
    let cluster = Cluster::new(site, 3, &settings)?;
    let opened = Word64::alone(0);
    let near = || {
        let mut caller = cluster.caller_with_all()?;
        loop {
            // SYNC bench-sessions
            match opened.load_acquire() {
                FAILED => return Err(BenchError::GivenUp),
                open if open == count as i64 => return Ok(caller),
                _ => caller.step()?,
            }
        }
    };
    let far = || {
        let crowd = Crowd::open(&cluster, count);
        // SYNC bench-sessions
        opened.store_release(crowd.as_ref().map_or(FAILED, |_| count as i64));
        crowd
    };
    timed::round_trips(pair, command.plan, near, far)
}

/// The client that is measured, and the nodes that run on its thread.
struct Caller {
    session: ClusterSession,
    now: Now,
    // Field order matters: the client must close while its driver still exists.
    _client: Client,
    nodes: Vec<Invoked>,
    /// The indexes of the nodes, in the order in which they run.
    way: &'static [usize],
    /// The current place in `way`, and the number of duty cycles that have run there.
    place: (usize, usize),
}

impl Caller {
    fn connect(
        site: &Site,
        context: ClusterContext,
        mut nodes: Vec<Invoked>,
        way: &'static [usize],
    ) -> Result<Self, BenchError> {
        let client = invoked::client(site)?;
        let mut connect = Connect::new(context, Now::read())?;
        let session = until("opening a session", &mut nodes, || {
            Ok(connect.poll(client.aeron(), Now::read())?)
        })?;
        Ok(Self {
            session,
            now: Now::read(),
            _client: client,
            nodes,
            way,
            place: (0, 0),
        })
    }

    /// Runs one duty cycle of the current node, and moves to the next node if it had no work.
    #[inline]
    fn step(&mut self) -> Result<(), BenchError> {
        let (at, cycles) = self.place;
        if let Some(node) = self.way.get(at) {
            let is_busy = cycle(&mut self.nodes[*node])? > 0;
            self.place = if is_busy && cycles + 1 < CYCLES_MAX {
                (at, cycles + 1)
            } else {
                ((at + 1) % self.way.len(), 0)
            };
        }
        Ok(())
    }
}

impl Wire for Caller {
    fn send(&mut self, message: &[u8]) -> Result<bool, BenchError> {
        let is_taken = taken(self.session.offer(message, self.now))?;
        if is_taken {
            self.place = (0, 0);
        }
        Ok(is_taken)
    }

    fn receive(&mut self, mut take: impl FnMut(&[u8])) -> Result<usize, BenchError> {
        self.step()?;
        let work = self.session.poll(self.now, |egress| {
            if let Egress::Message { payload, .. } = egress {
                take(payload);
            }
        })?;
        if work > 0 {
            self.now = Now::read();
        }
        Ok(work)
    }
}

impl Echoer for Invoked {
    fn echo(&mut self) -> Result<usize, BenchError> {
        cycle(self)
    }
}

/// Sessions that send nothing. Each has its own ingress publication and egress endpoint.
struct Crowd {
    _sessions: Vec<ClusterSession>,
    _client: Client,
    driver: Invoked,
}

impl Crowd {
    fn open(cluster: &Cluster<'_>, count: usize) -> Result<Self, BenchError> {
        let (site, context) = (cluster.site.named("crowd"), cluster.udp_context("64k"));
        let settings = [
            &RARE_CONTROL_FRAMES[..],
            &["driver.counters_buffer_length=16m"],
        ]
        .concat();
        let mut driver = invoked::driver(&site, &settings)?;
        let client = invoked::client(&site)?;
        let (mut sessions, mut opening) = (Vec::new(), Vec::new());
        while sessions.len() < count {
            while opening.len() < OPENED_TOGETHER.min(count - sessions.len()) {
                opening.push(Connect::new(context.clone(), Now::read())?);
            }
            let opened = until("opening a session", slice::from_mut(&mut driver), || {
                let now = Now::read();
                for (at, connect) in opening.iter_mut().enumerate() {
                    if let Some(session) = connect.poll(client.aeron(), now)? {
                        return Ok(Some((at, session)));
                    }
                }
                Ok(None)
            });
            let progress = |open| format!("{open} of {count} sessions are open");
            let (at, session) = opened.map_err(|cause| {
                BenchError::Failed(format!("{}; {cause}", progress(sessions.len())))
            })?;
            opening.remove(at);
            sessions.push(session);
            if sessions.len() % REPORTED_EVERY == 0 {
                // The parent process shows these lines if it gives up waiting.
                write_and_flush(&mut io::stderr(), &(progress(sessions.len()) + "\n"))?;
            }
        }
        Ok(Self {
            _sessions: sessions,
            _client: client,
            driver,
        })
    }
}

impl Echoer for Crowd {
    fn echo(&mut self) -> Result<usize, BenchError> {
        // The crowd's driver need not have work, so its idleness is no stall.
        cycle(&mut self.driver).map(|_| 1)
    }
}
