//! The main sequence of a demo run, from starting the nodes to stopping them.

use std::{
    io::{self, Write},
    path::Path,
    time::Duration,
};

use taranis_runtime::{clock::Now, runner::end_waits_on_time};

use super::{
    application::Application,
    bids::Bids,
    client::{Client, Session},
    configs::{
        self, CANVASS_TIMEOUT, ELECTION_TIMEOUT, HEARTBEAT_TIMEOUT, NEW_LEADER_TIMEOUT, NODES,
        SNAPSHOTS_KEPT,
    },
    directories::Directories,
    error::DemoError,
    floor,
    narrator::Narrator,
    nodes::Nodes,
    options::{Options, Sizes},
    report::{Report, millis},
    schedule::Schedule,
    verify::{ServiceState, verify},
    views::{CounterView, NodeCounters},
    workload::Workload,
};
use crate::{
    command_line::{ResultFile, grouped},
    operator::{self, Order},
};

/// How long a step may go without progress before the run fails.
const TIMEOUT_NS: i64 = 60_000_000_000;
/// The timeout for a snapshot. It must be shorter than the driver timeout, because this process's
/// driver does not run during the wait.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for the log to be purged. A short log may never be purged.
const PURGE_NS: i64 = 1_000_000_000;
/// How long the members may take to agree after all bids are answered.
const SETTLE_NS: i64 = 30_000_000_000;
/// The time after which an unanswered bid is resent even though the session is still connected.
const STUCK_NS: i64 = 5_000_000_000;
/// The interval between checks of processes, signals and counters.
const CHECK_INTERVAL_NS: i64 = 5_000_000;
const PROGRESS_NS: i64 = 1_000_000_000;
/// The maximum number of bids sent in one duty cycle.
const BURST: usize = 32;
/// The longest wait for input, which bounds how late timed work can be.
const WAIT_NS: i64 = 1_000_000;
/// The delay before a bid is offered again after a failed offer.
const RETRY_NS: i64 = 100_000;
/// The number of samples used to measure the machine's latency floor.
const FLOOR_SAMPLES: usize = 500;

/// Runs the demo, writing its progress and report to `output`. Blocks until the run is over, and
/// returns the report even if the verification fails.
///
/// # Errors
/// Returns [`DemoError`] if the run could not be completed. In every case, all child processes are
/// stopped and all directories except that of `--dir` are removed.
pub fn run(
    options: &Options,
    application: &Application,
    output: &mut dyn Write,
) -> Result<Report, DemoError> {
    end_waits_on_time();
    let directories = Directories::make(options.dir.as_deref())?;
    // Prepare the JSON file after the directories, because it may be inside one of them.
    let json = options.json.as_deref().map(prepare).transpose()?;
    let mut client = Client::start(
        &configs::driver(&directories.client()),
        options.signals.clone(),
    )?;
    let mut supervisor = Supervisor::new((options, application), output, &mut client);
    supervisor.introduce(&directories)?;
    let mut report = Report::default();
    let mut load = supervisor.begin(&directories, &mut report)?;
    load.run(&mut report)?;
    let mut supervisor = load.end(&mut report)?;
    let floor = floor::four_hops(FLOOR_SAMPLES).map_err(DemoError::system("UDP sockets"))?;
    report.take_floor(&floor);
    // Print the report first, so that it is shown even if the JSON file cannot be written.
    supervisor.narrator.print_line(&report.to_text())?;
    if let (Some(json), Some(path)) = (json, &options.json) {
        json.write(&report.to_json()).map_err(of_json(path))?;
    }
    Ok(report)
}

fn prepare(json: &Path) -> Result<ResultFile, DemoError> {
    ResultFile::prepare(json).map_err(of_json(json))
}

fn of_json(path: &Path) -> impl FnOnce(io::Error) -> DemoError {
    DemoError::system(format!("--json {}", path.display()))
}

/// The supervisor that starts and monitors the demo's nodes.
pub(super) struct Supervisor<'a> {
    options: &'a Options,
    application: &'a Application,
    pub(super) narrator: Narrator<'a>,
    pub(super) nodes: Nodes,
    pids: Vec<u32>,
    views: Vec<CounterView>,
    client: &'a mut Client,
    next_check_ns: i64,
}

impl<'a> Supervisor<'a> {
    /// Creates a supervisor without starting any nodes.
    pub(super) fn new(
        (options, application): (&'a Options, &'a Application),
        output: &'a mut dyn Write,
        client: &'a mut Client,
    ) -> Self {
        Self {
            options,
            application,
            narrator: Narrator::new(output),
            nodes: Nodes::new(&options.program),
            pids: Vec::new(),
            views: Vec::new(),
            client,
            next_check_ns: 0,
        }
    }

    /// Starts all nodes, and connects the client once they have elected a leader.
    pub(super) fn begin(
        mut self,
        directories: &Directories,
        report: &mut Report,
    ) -> Result<Load<'a>, DemoError> {
        let endpoints = self.start_nodes(directories)?;
        let began_ns = Now::read().mono_ns;
        let leader = self.await_leader()?;
        report.election_ms = since_ms(began_ns);
        report.first_leader = leader;
        let took = millis(report.election_ms);
        self.print_event(&format!("node {leader} was elected leader after {took}"))?;
        self.await_that("all nodes to join the cluster", |supervisor| {
            Ok(supervisor.have_all_joined().then_some(()))
        })?;
        let session = self.connect(&endpoints)?;
        Ok(Load::new(self, session))
    }

    fn introduce(&mut self, directories: &Directories) -> Result<(), DemoError> {
        let Options {
            messages,
            rate,
            sizes: Sizes { min, max },
            ..
        } = self.options;
        let (messages, rate) = (grouped((*messages).into()), grouped((*rate).into()));
        self.narrator.print_line(&format!(
            "Three nodes on this machine elect a leader and process {messages} bids. Halfway through, the leader is killed.\n\n\
             \x20 bids         {rate} per second, {min} to {max} bytes each\n\
             \x20 timeouts     leader heartbeat {HEARTBEAT_TIMEOUT}, election {ELECTION_TIMEOUT}, startup canvass {CANVASS_TIMEOUT}; \
             the client waits {NEW_LEADER_TIMEOUT} for a new leader\n\
             \x20 directories  {}\n",
            directories.describe()
        ))
    }

    /// Starts all nodes and returns their ingress endpoints.
    fn start_nodes(&mut self, directories: &Directories) -> Result<String, DemoError> {
        let members = configs::members()?;
        for member in 0..NODES {
            let settings = configs::node(directories, &members, member);
            self.nodes
                .add(&directories.node(member), &settings.to_toml())?;
            self.views.push(CounterView::new(
                &directories.aeron(member),
                self.application.counters,
            ));
            let pid = self.nodes.start(member)?;
            self.pids.push(pid);
            self.print_event(&format!("node {member} started, process {pid}"))?;
        }
        Ok(members.ingress_endpoints())
    }

    fn await_leader(&mut self) -> Result<usize, DemoError> {
        self.await_that("a leader to be elected", |supervisor| {
            Ok((0..NODES).find(|member| supervisor.read_counters(*member).is_leader()))
        })
    }

    fn connect(&mut self, endpoints: &str) -> Result<Session, DemoError> {
        let mut connect = self.client.connect(endpoints)?;
        self.await_that("a session with the cluster", |supervisor| {
            supervisor.client.poll(&mut connect)
        })
    }

    /// Calls `poll` until it returns a value. Fails on a timeout, a signal or the exit of a node.
    fn await_that<T>(
        &mut self,
        waiting_for: &'static str,
        mut poll: impl FnMut(&mut Self) -> Result<Option<T>, DemoError>,
    ) -> Result<T, DemoError> {
        let deadline_ns = Now::read().mono_ns + TIMEOUT_NS;
        loop {
            if let Some(there) = poll(self)? {
                return Ok(there);
            }
            let now_ns = Now::read().mono_ns;
            self.watch(now_ns)?;
            if now_ns > deadline_ns {
                return Err(self.timeout(waiting_for));
            }
            if self.client.do_work() == 0 {
                self.client.wait(WAIT_NS);
            }
        }
    }

    /// Checks for signals and exited nodes, at most once per check interval. Returns whether it
    /// checked.
    fn watch(&mut self, now_ns: i64) -> Result<bool, DemoError> {
        if now_ns < self.next_check_ns {
            return Ok(false);
        }
        self.next_check_ns = now_ns + CHECK_INTERVAL_NS;
        self.client.check()?;
        self.nodes.check()?;
        Ok(true)
    }

    fn read_counters(&mut self, member: usize) -> NodeCounters {
        match (self.views.get_mut(member), self.pids.get(member)) {
            (Some(view), Some(pid)) => view.read_counters(*pid),
            _ => NodeCounters::default(),
        }
    }

    /// Returns whether every node has finished its election. A node that has not joined yet has no
    /// log. If the leader were killed, that node would look like one that lost its disk, and could
    /// not be counted on to elect a new leader.
    fn have_all_joined(&mut self) -> bool {
        (0..NODES).all(|member| self.read_counters(member).has_joined())
    }

    fn restart(&mut self, member: usize) -> Result<(), DemoError> {
        let pid = self.nodes.start(member)?;
        if let Some(slot) = self.pids.get_mut(member) {
            *slot = pid;
        }
        Ok(())
    }

    fn timeout(&mut self, waiting_for: &'static str) -> DemoError {
        DemoError::Timeout {
            waiting_for,
            seconds: TIMEOUT_NS / 1_000_000_000,
            seen: self.seen(),
        }
    }

    /// Describes each node's counters and its last lines of output.
    fn seen(&mut self) -> String {
        let mut seen: Vec<_> = (0..NODES)
            .map(|member| format!("node {member}: {}", self.read_counters(member).describe()))
            .collect();
        seen.push(self.nodes.said());
        seen.join("\n")
    }

    fn print_event(&mut self, text: &str) -> Result<(), DemoError> {
        self.narrator.event(text)
    }
}

/// The load generator, which keeps sending bids while the demo injects failures.
pub(super) struct Load<'a> {
    pub(super) supervisor: Supervisor<'a>,
    session: Session,
    workload: Workload,
    pub(super) bids: Bids,
    /// The index and bytes of a bid whose offer failed, kept for the retry.
    staged: Option<(usize, Vec<u8>)>,
    /// The highest sequence number in any response.
    newest: i64,
    /// Whether the leader was lost and the bids that fell due since then have not all been sent.
    is_disturbed: bool,
    /// Whether the leader was killed and no bid has been committed since. The session cannot show
    /// this, because it stays connected until it notices that the leader is dead.
    is_leaderless: bool,
    /// The index of the first unanswered bid, and the time at which it became the first.
    settled: (usize, i64),
    /// The time of the next progress message. `progress_ns` is the interval between messages.
    next_progress_ns: i64,
    pub(super) progress_ns: i64,
}

impl<'a> Load<'a> {
    fn new(supervisor: Supervisor<'a>, session: Session) -> Self {
        let now_ns = Now::read().mono_ns;
        let Options {
            messages,
            rate,
            sizes,
            ..
        } = *supervisor.options;
        Self {
            workload: Workload::new(*supervisor.application, sizes),
            bids: Bids::new(messages as usize, Schedule::new(now_ns, rate)),
            supervisor,
            session,
            staged: None,
            newest: 0,
            is_disturbed: false,
            is_leaderless: false,
            settled: (0, now_ns),
            next_progress_ns: now_ns + PROGRESS_NS,
            progress_ns: PROGRESS_NS,
        }
    }

    fn run(&mut self, report: &mut Report) -> Result<(), DemoError> {
        let half = self.bids.count() / 2;
        self.bids.hold_from(self.bids.count() - half / 2);
        let killed = self.work_until("half of the bids to be answered", |load| {
            let leader = load.session.leader();
            let is_time = load.bids.acknowledged() >= half && load.supervisor.have_all_joined();
            (is_time && load.supervisor.read_counters(leader).is_leader()).then_some(leader)
        })?;
        self.kill_and_return(killed, report)?;
        self.finish_bids()?;
        self.wipe_follower(report)?;
        let members = self.settle()?;
        report.first_state = members.first().copied().flatten();
        report.verdict = verify(&self.bids, self.work(), &members);
        Ok(())
    }

    /// Returns the service's message formats and the bid generator, with which [`verify`]
    /// recomputes the expected digest.
    pub(super) const fn work(&self) -> (&Application, &Workload) {
        (self.supervisor.application, &self.workload)
    }

    /// Closes the session, adds the bid statistics to `report` and stops the nodes.
    pub(super) fn end(self, report: &mut Report) -> Result<Supervisor<'a>, DemoError> {
        let Load {
            session,
            mut supervisor,
            bids,
            workload,
            ..
        } = self;
        session.close();
        report.take_bids(&bids);
        report.bytes = workload.bytes(bids.count());
        let Supervisor { nodes, client, .. } = &mut supervisor;
        let stopped = nodes.stop(|| {
            client.do_work();
            client.check()
        });
        match stopped {
            Ok(()) => supervisor.print_event("all nodes shut down cleanly")?,
            Err(error @ DemoError::Interrupted(_)) => return Err(error),
            // Add the failure to the verdict instead of returning it, so that the earlier results
            // are still reported.
            Err(error) => report
                .verdict
                .differences
                .push(format!("not all nodes shut down cleanly: {error}")),
        }
        Ok(supervisor)
    }

    /// Waits until all nodes have joined, then kills and restarts the leader.
    pub(super) fn kill_and_restart(&mut self, report: &mut Report) -> Result<(), DemoError> {
        let leader = self.work_until("all nodes to join the cluster", |load| {
            let leader = load.session.leader();
            let are_there = load.supervisor.have_all_joined()
                && load.supervisor.read_counters(leader).is_leader();
            are_there.then_some(leader)
        })?;
        self.kill_and_return(leader, report)
    }

    /// Kills the given leader, restarts it and waits for it to catch up.
    fn kill_and_return(&mut self, killed: usize, report: &mut Report) -> Result<(), DemoError> {
        report.killed = killed;
        self.kill_leader(killed, report)?;
        let began_ns = Now::read().mono_ns;
        self.supervisor.restart(killed)?;
        self.supervisor
            .print_event(&format!("node {killed} restarted with its existing files"))?;
        let mut leader = NodeCounters::default();
        self.work_until("the killed node to catch up", |load| {
            let shown = load.supervisor.read_counters(killed);
            let has_caught_up = shown.has_caught_up(&leader);
            leader = load.supervisor.read_counters(load.session.leader());
            has_caught_up.then_some(())
        })?;
        report.catchup_ms = since_ms(began_ns);
        self.supervisor.print_event(&format!(
            "node {killed} caught up in {}",
            millis(report.catchup_ms)
        ))
    }

    pub(super) fn finish_bids(&mut self) -> Result<(), DemoError> {
        self.work_until("all bids to be answered", |load| {
            load.bids.is_done().then_some(())
        })?;
        self.supervisor.print_event("all bids are answered")
    }

    /// Kills the leader to simulate a crash, and returns once a new leader has committed a bid.
    fn kill_leader(&mut self, killed: usize, report: &mut Report) -> Result<(), DemoError> {
        let answered = grouped(self.bids.acknowledged() as u64);
        let began_ns = Now::read().mono_ns;
        self.supervisor.nodes.kill(killed)?;
        self.bids.on_leader_lost();
        self.bids.hold_from(self.bids.count());
        (self.is_disturbed, self.is_leaderless) = (true, true);
        self.supervisor.print_event(&format!(
            "{answered} bids answered; node {killed}, the leader, was killed"
        ))?;
        // The dead leader's counters are still readable. The bids that it applied were committed
        // before the kill.
        let applied = self
            .supervisor
            .read_counters(killed)
            .service
            .map_or(0, |service| service.count);
        let before = applied.max(self.newest);
        self.work_until("a bid to be committed by a new leader", |load| {
            (load.newest > before && load.session.leader() != killed).then_some(())
        })?;
        report.failover_ms = since_ms(began_ns);
        self.is_leaderless = false;
        report.second_leader = self.session.leader();
        self.supervisor.print_event(&format!(
            "node {} is the new leader; first new bid committed {} after the kill",
            report.second_leader,
            millis(report.failover_ms)
        ))
    }

    /// Takes snapshots, then deletes a follower's files and waits for it to recover. The snapshots
    /// let the other nodes purge the start of their logs, if the run has filled whole segments.
    fn wipe_follower(&mut self, report: &mut Report) -> Result<(), DemoError> {
        let leader = self.session.leader();
        for _ in 0..SNAPSHOTS_KEPT {
            self.take_snapshot()?;
        }
        let deadline_ns = Now::read().mono_ns + PURGE_NS;
        report.is_from_snapshot = self.work_until("the log to be purged", |load| {
            let is_purged = !load.supervisor.nodes.has_first_segment(leader);
            (is_purged || Now::read().mono_ns > deadline_ns).then_some(is_purged)
        })?;
        let wiped = (leader + 1) % NODES;
        self.supervisor.nodes.kill(wiped)?;
        self.supervisor.nodes.wipe(wiped)?;
        self.supervisor.print_event(&format!(
            "node {wiped} was killed and its files were deleted"
        ))?;
        let began_ns = Now::read().mono_ns;
        self.supervisor.restart(wiped)?;
        self.work_until("the wiped node to recover", |load| {
            if let Some(view) = load.supervisor.views.get_mut(wiped) {
                view.reopen();
            }
            let (shown, leader) = (
                load.supervisor.read_counters(wiped),
                load.supervisor.read_counters(leader),
            );
            shown.has_caught_up(&leader).then_some(())
        })?;
        (report.wiped, report.healing_ms) = (wiped, since_ms(began_ns));
        let (took, source) = (millis(report.healing_ms), report.source());
        self.supervisor
            .print_event(&format!("node {wiped} recovered in {took} from {source}"))
    }

    /// Asks the leader to take a snapshot and waits for it. Clients, including this one, pause
    /// briefly.
    pub(super) fn take_snapshot(&mut self) -> Result<(), DemoError> {
        let view = self.supervisor.views.get(self.session.leader());
        let aeron_dir = view.map_or_else(|| Path::new(""), CounterView::aeron_dir);
        let node = operator::Member::find(aeron_dir, None)?;
        let said = node.order(Order::Snapshot, SNAPSHOT_TIMEOUT)?;
        self.supervisor.print_event(&said)
    }

    /// Waits until the services agree or the timeout expires, and returns their states.
    pub(super) fn settle(&mut self) -> Result<Vec<Option<ServiceState>>, DemoError> {
        let deadline_ns = Now::read().mono_ns + SETTLE_NS;
        let acknowledged = i64::try_from(self.bids.acknowledged()).unwrap_or(i64::MAX);
        self.work_until("the members' counters", |load| {
            let members: Vec<_> = (0..NODES)
                .map(|member| load.supervisor.read_counters(member).service)
                .collect();
            let first = members.first().copied().flatten();
            let agree = first.is_some_and(|state| state.count >= acknowledged)
                && members.iter().all(|state| *state == first);
            (agree || Now::read().mono_ns > deadline_ns).then_some(members)
        })
    }

    /// Sends bids and handles responses until the closure `there`, which is called every few
    /// milliseconds, returns a value. `waiting_for` names the awaited event in a timeout error.
    pub(super) fn work_until<T>(
        &mut self,
        waiting_for: &'static str,
        mut there: impl FnMut(&mut Self) -> Option<T>,
    ) -> Result<T, DemoError> {
        let mut progress = (self.bids.acknowledged(), Now::read().mono_ns);
        loop {
            let driven = self.supervisor.client.do_work();
            let now = Now::read();
            let work = driven + self.do_work(now)?;
            if self.supervisor.watch(now.mono_ns)? {
                self.track_progress(now.mono_ns)?;
                if let Some(there) = there(self) {
                    return Ok(there);
                }
            }
            if self.bids.acknowledged() > progress.0 {
                progress = (self.bids.acknowledged(), now.mono_ns);
            }
            if now.mono_ns - progress.1 > TIMEOUT_NS {
                return Err(self.supervisor.timeout(waiting_for));
            }
            if work == 0 {
                self.supervisor.client.wait(self.pause_ns(now));
            }
        }
    }

    /// Returns how long to wait before the next attempt to send.
    fn pause_ns(&self, now: Now) -> i64 {
        match self.bids.next_due_ns() {
            Some(due_ns) if due_ns > now.mono_ns => WAIT_NS.min(due_ns - now.mono_ns),
            Some(_) => RETRY_NS,
            None => WAIT_NS,
        }
    }

    fn do_work(&mut self, now: Now) -> Result<usize, DemoError> {
        let (bids, newest) = (&mut self.bids, &mut self.newest);
        let polled = self
            .session
            .poll(now, self.supervisor.application, |answer| {
                bids.on_answer(answer.id, answer.number, now.mono_ns);
                *newest = answer.number.max(*newest);
            });
        let polled = polled.map_err(|cause| DemoError::Session {
            cause,
            seen: self.supervisor.seen(),
        })?;
        if polled.has_new_leader {
            self.bids.send_again();
        }
        Ok(polled.fragments + self.send(now))
    }

    fn send(&mut self, now: Now) -> usize {
        for sent in 0..BURST {
            let Some(index) = self.bids.next_due(now.mono_ns) else {
                return sent;
            };
            let staged = self.staged.take().filter(|(staged, _)| *staged == index);
            let (_, bytes) = staged.unwrap_or_else(|| (index, self.workload.bid(index)));
            if !self.session.offer(&bytes, now) {
                self.staged = Some((index, bytes));
                return sent;
            }
            self.bids.on_sent();
        }
        BURST
    }

    /// Tracks the loss of the leader, resends bids that remain unanswered, and prints progress.
    fn track_progress(&mut self, now_ns: i64) -> Result<(), DemoError> {
        let is_connected = self.session.is_connected();
        if !is_connected && !self.is_disturbed {
            self.bids.on_leader_lost();
            self.is_disturbed = true;
        }
        if self.is_disturbed
            && is_connected
            && !self.is_leaderless
            && self.bids.is_steady_again(now_ns)
        {
            self.is_disturbed = false;
        }
        if self.settled.0 != self.bids.settled() || !self.bids.has_unanswered() || !is_connected {
            self.settled = (self.bids.settled(), now_ns);
        } else if now_ns - self.settled.1 > STUCK_NS {
            self.bids.send_again();
            self.settled.1 = now_ns;
        }
        if now_ns >= self.next_progress_ns {
            self.next_progress_ns = now_ns + self.progress_ns;
            let (answered, all) = (self.bids.acknowledged() as u64, self.bids.count() as u64);
            if answered < all {
                let others = if self.is_leaderless {
                    "; the rest are waiting for a new leader"
                } else {
                    ""
                };
                let (answered, all) = (grouped(answered), grouped(all));
                self.supervisor
                    .print_event(&format!("{answered} of {all} bids answered{others}"))?;
            }
        }
        Ok(())
    }
}

fn since_ms(began_ns: i64) -> i64 {
    (Now::read().mono_ns - began_ns) / 1_000_000
}
