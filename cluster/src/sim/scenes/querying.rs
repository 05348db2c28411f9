//! The fixture for scenario tests of reads: a service that answers queries, and a client whose
//! sessions the test drives step by step.

use std::sync::mpsc::{Receiver, Sender, channel};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
    testing::allocations,
};
use taranis_transport::client::Aeron;

use super::{
    actors::{Counting, Shared},
    roster_stage::RosterStage,
    stage::Stage,
};
use crate::{
    client::{ClusterContext, ClusterSession, Connect, Egress, Querier, QueryOptions, Requester},
    service::{ClientSession, Cluster, ClusteredService, Query, QueryError, ServiceError},
    sim::configs,
};

pub(super) const MS: u64 = 1_000_000;
/// The session that writes, and that repeats its queries.
const MAIN: usize = 0;
/// The session that sends each query once, and that can stop reading its egress.
const SIDE: usize = 1;

/// Counts messages. A query is answered with the count and then the query, except for `no`, which
/// is rejected, `long`, and `who`, which is answered with the principal.
pub(super) struct Register(pub(super) Counting);

impl ClusteredService for Register {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        (self.0).on_session_message(cluster, session, timestamp, message)
    }

    fn on_query(&self, query: &Query<'_>, answer: &mut Vec<u8>) -> Result<(), QueryError> {
        answer.extend_from_slice(&self.0.count.get().to_le_bytes());
        match query.bytes {
            b"no" => return Err(QueryError::rejected("not today")),
            b"long" => answer.resize(100_000, 0),
            b"who" => answer.extend_from_slice(query.encoded_principal),
            other => answer.extend_from_slice(other),
        }
        Ok(())
    }
}

/// An answer of [`Register`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) count: i64,
    pub(super) rest: Vec<u8>,
    pub(super) log_position: i64,
}

impl Read {
    fn of(bytes: &[u8], log_position: i64) -> Self {
        let (count, rest) = bytes.split_first_chunk().unwrap();
        Self {
            count: i64::from_le_bytes(*count),
            rest: rest.to_vec(),
            log_position,
        }
    }
}

/// A fixture that can run the client.
pub(super) trait Host {
    fn now(&self) -> Now;
    fn run_client(&mut self, context: ClusterContext, make: impl FnOnce(Aeron, Connect) -> Driven);
    fn wait(&mut self, what: &str, holds: impl FnMut() -> bool);
}

impl Host for Stage {
    fn now(&self) -> Now {
        self.simulation.now_of(self.client.host)
    }

    fn run_client(&mut self, context: ClusterContext, make: impl FnOnce(Aeron, Connect) -> Driven) {
        self.start_client(context, make);
    }

    #[track_caller]
    fn wait(&mut self, what: &str, mut holds: impl FnMut() -> bool) {
        self.until(what, |_| holds());
    }
}

impl Host for RosterStage {
    fn now(&self) -> Now {
        self.simulation.now_of(self.client.host)
    }

    fn run_client(&mut self, context: ClusterContext, make: impl FnOnce(Aeron, Connect) -> Driven) {
        self.start_client(context, make);
    }

    #[track_caller]
    fn wait(&mut self, what: &str, mut holds: impl FnMut() -> bool) {
        self.until(what, |_| holds());
    }
}

enum Command {
    Write,
    /// Makes the main session an exactly-once one, which binds it.
    Bind,
    Ask(QueryOptions, Vec<u8>),
    Offer(QueryOptions, Vec<u8>),
    Message(Vec<u8>),
    Listen(bool),
}

/// The test's end of the client.
pub(super) struct Client {
    commands: Sender<Command>,
    results: [Receiver<Result<Read, String>>; 2],
    written: Shared,
    /// The number of allocations that the calls for queries have made in the client.
    pub(super) allocated: Shared,
}

impl Client {
    /// Starts the client, and waits for both sessions.
    pub(super) fn start(stage: &mut Stage) -> Self {
        Self::start_with(stage, |_| {})
    }

    /// Like `start`. `change` modifies the context of the side session.
    pub(super) fn start_with(stage: &mut Stage, change: fn(&mut ClusterContext)) -> Self {
        let context = configs::client(&stage.members);
        Self::start_on(stage, context, change)
    }

    pub(super) fn start_on(
        stage: &mut impl Host,
        context: ClusterContext,
        change: fn(&mut ClusterContext),
    ) -> Self {
        let mut side = context.clone();
        change(&mut side);
        let side = Connect::new(side, stage.now()).unwrap();
        let ((commands, commanded), main, other) = (channel(), channel(), channel());
        let (written, allocated, opened) = <(Shared, Shared, Shared)>::default();
        stage.run_client(context.clone(), |aeron, connect| Driven {
            aeron,
            connects: [connect, side],
            sessions: Vec::new(),
            querier: Querier::new(&context),
            commands: commanded,
            results: [main.0, other.0],
            unsent: None,
            is_listening: true,
            counts: [opened.clone(), written.clone(), allocated.clone()],
        });
        stage.wait("both sessions are open", || opened.get() == 2);
        Self {
            commands,
            results: [main.1, other.1],
            written,
            allocated,
        }
    }

    #[track_caller]
    pub(super) fn write(&self, stage: &mut impl Host) {
        let before = self.written.get();
        self.commands.send(Command::Write).unwrap();
        stage.wait("the write is answered", || self.written.get() > before);
    }

    /// Sends a query on the main session, and waits for its outcome.
    #[track_caller]
    pub(super) fn ask(
        &self,
        stage: &mut impl Host,
        options: QueryOptions,
        query: &[u8],
    ) -> Result<Read, String> {
        let command = Command::Ask(options, query.to_vec());
        self.commands.send(command).unwrap();
        let mut result = None;
        stage.wait("the query has an outcome", || {
            result = self.results[MAIN].try_recv().ok();
            result.is_some()
        });
        result.unwrap()
    }

    pub(super) fn bind(&self) {
        self.commands.send(Command::Bind).unwrap();
    }

    /// Queues a query, which the side session sends once.
    pub(super) fn offer(&self, options: QueryOptions, query: &[u8]) {
        let command = Command::Offer(options, query.to_vec());
        self.commands.send(command).unwrap();
    }

    /// Queues an ordinary message of the side session.
    pub(super) fn send(&self, message: &[u8]) {
        let command = Command::Message(message.to_vec());
        self.commands.send(command).unwrap();
    }

    /// Sets whether the side session reads its egress. If not, it learns of no new leader.
    pub(super) fn listen(&self, is_listening: bool) {
        self.commands.send(Command::Listen(is_listening)).unwrap();
    }

    /// Returns the answers, messages and errors that the side session has received since the last
    /// call.
    pub(super) fn received(&self) -> Vec<Result<Read, String>> {
        self.results[SIDE].try_iter().collect()
    }
}

/// The agent that carries the test's commands out.
pub(super) struct Driven {
    aeron: Aeron,
    connects: [Connect; 2],
    sessions: Vec<Requester>,
    querier: Querier,
    commands: Receiver<Command>,
    results: [Sender<Result<Read, String>>; 2],
    unsent: Option<Command>,
    is_listening: bool,
    /// The numbers of open sessions, answered writes and allocations.
    counts: [Shared; 3],
}

impl Driven {
    /// Returns whether the command is done.
    fn obey(&mut self, command: &Command, now: Now) -> bool {
        let side = self.sessions[SIDE].session();
        match command {
            Command::Offer(options, query) => {
                let mut offered = Ok(None);
                let made = allocations(|| offered = side.queries().offer(*options, query, now));
                self.counts[2].add(made.here as i64);
                return offered.unwrap().is_some();
            }
            Command::Message(message) => return side.offer(message, now).is_ok(),
            Command::Write => self.sessions[MAIN].begin(&[0; 8], now),
            Command::Bind => {
                let main = self.sessions.remove(MAIN).exactly_once();
                self.sessions.insert(MAIN, main);
            }
            Command::Ask(options, query) => self.querier.begin(*options, query, now),
            Command::Listen(is_listening) => self.is_listening = *is_listening,
        }
        true
    }
}

/// Passes on what a session has received, and returns the work count and the allocations.
fn listen(
    session: &mut ClusterSession,
    results: &Sender<Result<Read, String>>,
    now: Now,
) -> (usize, i64) {
    let mut polled = Ok(0);
    let made = allocations(|| {
        polled = session.poll(now, |egress| match egress {
            Egress::Message { payload, .. } => results.send(Ok(Read::of(payload, 0))).unwrap(),
            Egress::Session { detail, .. } if !detail.is_empty() => {
                results.send(Err(detail.to_owned())).unwrap();
            }
            Egress::Session { .. } | Egress::NewLeader { .. } => {}
        });
    });
    while let Some((_, answer)) = session.queries().take_answer() {
        let read = answer.map(|it| Read::of(it.bytes, it.log_position));
        results.send(read.map_err(|it| it.to_string())).unwrap();
    }
    (polled.unwrap(), made.here as i64)
}

impl Agent for Driven {
    fn name(&self) -> &str {
        "driven"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (now, mut work) = (cycle.now, 0);
        cycle.wake.at(now.mono_ns + MS.cast_signed());
        if let Some(connect) = self.connects.get_mut(self.sessions.len()) {
            let opened = connect.poll(&self.aeron, now).unwrap();
            self.sessions.extend(opened.map(Requester::from));
            self.counts[0].set(self.sessions.len() as i64);
            return Ok(WorkStatus::Worked(0));
        }
        while let Some(command) = self.unsent.take().or_else(|| self.commands.try_recv().ok()) {
            if !self.obey(&command, now) {
                self.unsent = Some(command);
                break;
            }
            work += 1;
        }
        let main = &mut self.sessions[MAIN];
        self.counts[1].add(main.poll(now).unwrap().is_some().into());
        if let Some(answer) = self.querier.poll(main.session(), now).transpose() {
            let read = answer.map(|it| Read::of(it.bytes, it.log_position));
            (self.results[MAIN].send(read.map_err(|it| it.to_string()))).unwrap();
        }
        if self.is_listening {
            let (polled, made) = listen(self.sessions[SIDE].session(), &self.results[SIDE], now);
            self.counts[2].add(made);
            work += polled;
        }
        Ok(WorkStatus::Worked(work))
    }
}
