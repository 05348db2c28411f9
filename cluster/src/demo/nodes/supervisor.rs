//! Starts the demo's nodes, and watches their processes and counters.

use std::io::Write;

use taranis_runtime::clock::Now;

use super::{
    Nodes,
    configs::{self, NODES, SPARE},
    directories::Directories,
    views::{CounterView, NodeCounters},
};
use crate::{
    admin::output::write_and_flush,
    consensus::members::Member,
    demo::{
        client::{Client, Session},
        error::DemoError,
        load::Load,
        options::Options,
        report::{Report, millis},
    },
    module::membership::settings::Mode,
};

/// How long a step may go without progress before the run fails.
pub(crate) const TIMEOUT_NS: i64 = 60_000_000_000;
/// The interval between checks of processes, signals and counters.
const CHECK_INTERVAL_NS: i64 = 5_000_000;
/// The longest wait for input, which bounds how late timed work can be.
pub(crate) const WAIT_NS: i64 = 1_000_000;

/// The supervisor that starts and monitors the demo's nodes.
pub(crate) struct Supervisor<'a> {
    pub(crate) options: &'a Options,
    output: &'a mut dyn Write,
    /// The time from which the progress messages count.
    began_ns: i64,
    pub(crate) nodes: Nodes,
    /// The ids of the nodes that are the cluster's members now.
    pub(crate) members: Vec<usize>,
    /// The node that waits to replace a member, if the cluster has a roster.
    pub(crate) spare: Option<Member>,
    /// The counters of each node that has been started.
    pub(crate) views: Vec<CounterView>,
    pub(crate) client: &'a mut Client,
    next_check_ns: i64,
}

impl<'a> Supervisor<'a> {
    /// Creates a supervisor without starting any nodes.
    pub(crate) fn new(
        options: &'a Options,
        output: &'a mut dyn Write,
        client: &'a mut Client,
    ) -> Self {
        Self {
            options,
            output,
            began_ns: Now::read().mono_ns,
            nodes: Nodes::new(&options.program),
            members: (0..NODES).collect(),
            spare: None,
            views: Vec::new(),
            client,
            next_check_ns: 0,
        }
    }

    /// Starts all nodes, and connects the client once they have elected a leader.
    pub(crate) fn begin(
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

    /// Starts all nodes, and returns the members' ingress endpoints. With a roster, node 0 founds the
    /// cluster, and a spare node starts too.
    fn start_nodes(&mut self, directories: &Directories) -> Result<String, DemoError> {
        let (members, with_spare) = configs::members()?;
        let has_roster = self.options.replaces_member;
        self.spare = with_spare.get(SPARE as i32).filter(|_| has_roster).cloned();
        for member in 0..NODES + usize::from(has_roster) {
            let listed = if member == SPARE {
                &with_spare
            } else {
                &members
            };
            let mut settings = configs::node(directories, listed, member);
            settings.membership.mode = if has_roster {
                Mode::Roster
            } else {
                Mode::Static
            };
            settings.membership.founder = has_roster.then_some(0);
            self.nodes
                .add(&directories.node(member), &settings.to_toml())?;
            let pid = self.nodes.start(member)?;
            self.views
                .push(CounterView::new(directories.aeron(member), pid));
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
    pub(crate) fn watch(&mut self, now_ns: i64) -> Result<bool, DemoError> {
        if now_ns < self.next_check_ns {
            return Ok(false);
        }
        self.next_check_ns = now_ns + CHECK_INTERVAL_NS;
        self.client.check()?;
        self.nodes.check()?;
        Ok(true)
    }

    pub(crate) fn read_counters(&mut self, member: usize) -> NodeCounters {
        self.views[member].read_counters()
    }

    /// Returns whether every member has finished its election, and knows that all of them vote. If
    /// the leader were killed earlier, the others could not be counted on to elect a new one.
    pub(crate) fn have_all_joined(&mut self) -> bool {
        self.members.clone().into_iter().all(|member| {
            let shown = self.read_counters(member);
            shown.has_joined() && shown.voters.is_none_or(|voters| voters == (NODES, NODES))
        })
    }

    pub(crate) fn restart(&mut self, member: usize) -> Result<(), DemoError> {
        self.views[member].pid = self.nodes.start(member)?;
        Ok(())
    }

    pub(crate) fn timeout(&mut self, waiting_for: &'static str) -> DemoError {
        DemoError::Timeout {
            waiting_for,
            seconds: TIMEOUT_NS / 1_000_000_000,
            seen: self.seen(),
        }
    }

    /// Describes each node's counters and its last lines of output.
    pub(crate) fn seen(&mut self) -> String {
        let mut seen: Vec<_> = (0..self.views.len())
            .map(|member| format!("node {member}: {}", self.read_counters(member).describe()))
            .collect();
        seen.push(self.nodes.last_output());
        seen.join("\n")
    }

    /// Prints `text` as a line without a timestamp.
    pub(crate) fn print_line(&mut self, text: &str) -> Result<(), DemoError> {
        Ok(write_and_flush(self.output, &format!("{text}\n"))?)
    }

    /// Prints `text` as a line that starts with the elapsed time.
    pub(crate) fn print_event(&mut self, text: &str) -> Result<(), DemoError> {
        let tenths = since_ms(self.began_ns) / 100;
        let (seconds, tenth) = (tenths / 10, tenths % 10);
        self.print_line(&format!("{seconds:>4}.{tenth} s  {text}"))
    }
}

pub(crate) fn since_ms(began_ns: i64) -> i64 {
    (Now::read().mono_ns - began_ns) / 1_000_000
}
