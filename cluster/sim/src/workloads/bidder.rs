//! The simulated client. This agent opens a session, sends bids (the numbered requests of the
//! simulated workload), follows leader changes and resends unanswered bids.

use std::{
    collections::VecDeque,
    sync::mpsc::{Receiver, Sender},
};

use taranis_cluster::node::simulated::internals::{cluster_identity, connect_again};
use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    cycle::Cycle,
};
use taranis_transport::client::Aeron;

use super::reader::Reader;
use crate::checks::linearizability::RealTimeOrder;
use taranis_cluster::{
    client::{ClusterContext, ClusterError, ClusterSession, Connect, Egress, State},
    consensus::identity::Identity,
    demo::{
        bids::Bids,
        schedule::Schedule,
        workload::{Workload, decode_answer},
    },
};

/// The most bids per second.
const RATE: u32 = 20_000;
/// The maximum number of bids offered in one duty cycle.
const BURST: usize = 8;
/// After this time without progress, the client resends all unanswered bids.
const STUCK_NS: i64 = 2_000_000_000;
/// The minimum wake-up interval while bids are due.
const WAKE_NS: i64 = 500_000;
/// How long the client may send nothing before it sends a keep-alive.
const KEEP_ALIVE_NS: i64 = 1_000_000_000;

/// An event that the client reports to the scenario.
pub(crate) enum ClientEvent {
    /// A session has opened, or has a new leader.
    Leader,
    /// The client has learned the identity of its cluster.
    Affiliated,
    /// The total number of answered bids has changed to this value.
    Answered(usize),
    /// The bid with index `bid` was answered while member `leader` was the session's leader.
    Answer { bid: usize, leader: usize },
    /// An answer contradicts the order of earlier bids and answers.
    Violation(String),
    /// The session has failed with this error. The client opens a new one.
    Lost(String),
    /// The client has resumed reading answers after a pause.
    ResumedReading,
    /// All bids are answered.
    Done(Box<Bids>),
    /// Every member has answered a read after the last bid, or the service answers no queries.
    ReadsDone,
}

/// A command from the scenario to the client.
pub(crate) enum ClientCommand {
    /// From this monotonic time on, the client may send bids up to this total.
    Send(i64, usize),
    /// The client reads no answers for this many nanoseconds.
    PauseReading(i64),
    /// The cluster may have lost the session and all but this many bids. The client reconnects and
    /// resends the other bids.
    KeepOnly(i64),
}

/// The agent that acts as the cluster's client.
pub(crate) struct Bidder {
    aeron: Aeron,
    context: ClusterContext,
    workload: Workload,
    count: usize,
    /// The commands to send whose time has not come.
    load: VecDeque<(i64, usize)>,
    commands: Receiver<ClientCommand>,
    /// The client reads no answers until this time.
    deaf_until_ns: Option<i64>,
    link: Link,
    cluster: Option<Identity>,
    /// The state of the bids, from the opening of the first session until all bids are answered.
    bids: Option<Box<Bids>>,
    order: RealTimeOrder,
    reader: Reader,
    has_begun: bool,
    /// The index of the first unanswered bid, and the time from which `STUCK_NS` counts.
    settled: (usize, i64),
    last_send_ns: i64,
    events: Sender<ClientEvent>,
}

enum Link {
    Idle,
    Connecting(Box<Connect>),
    Open(Box<ClusterSession>),
}

impl Bidder {
    pub(crate) fn new(
        aeron: Aeron,
        context: ClusterContext,
        workload: Workload,
        count: usize,
        events: Sender<ClientEvent>,
        commands: Receiver<ClientCommand>,
    ) -> Self {
        Self {
            reader: Reader::new(0),
            aeron,
            context,
            workload,
            count,
            load: VecDeque::new(),
            commands,
            deaf_until_ns: None,
            link: Link::Idle,
            cluster: None,
            bids: None,
            order: RealTimeOrder::default(),
            has_begun: false,
            settled: (0, 0),
            last_send_ns: 0,
            events,
        }
    }

    /// Makes the client also read on the members with the ids `0..members`.
    pub(crate) fn read_on(&mut self, members: usize) {
        self.reader = Reader::new(members);
    }

    fn report(&self, heard: ClientEvent) {
        // The scenario may already have ended and dropped the receiver.
        let _ = self.events.send(heard);
    }

    fn apply_commands(&mut self, now: Now) {
        while let Some(bids) = &mut self.bids
            && let Ok(command) = self.commands.try_recv()
        {
            match command {
                ClientCommand::Send(at_ns, count) => self.load.push_back((at_ns, count)),
                ClientCommand::PauseReading(ns) => self.deaf_until_ns = Some(now.mono_ns + ns),
                ClientCommand::KeepOnly(count) => {
                    bids.forget_above(count);
                    self.order.forget_above(count);
                    self.reader.forget_session();
                    let answered = bids.acknowledged();
                    self.link = Link::Idle;
                    self.report(ClientEvent::Answered(answered));
                }
            }
        }
        while let Some(bids) = &mut self.bids
            && let Some(&(_, count)) = self.load.front().filter(|it| it.0 <= now.mono_ns)
        {
            self.load.pop_front();
            bids.hold_from(count);
        }
    }

    fn work(&mut self, now: Now) -> Result<usize, ClusterError> {
        self.apply_commands(now);
        match std::mem::replace(&mut self.link, Link::Idle) {
            Link::Idle => {
                let connect = connect_again(self.context.clone(), self.cluster, now)?;
                self.link = Link::Connecting(Box::new(connect));
                Ok(1)
            }
            Link::Connecting(mut connect) => {
                if let Some(session) = connect.poll(&self.aeron, now)? {
                    self.on_open(session, now);
                    return Ok(1);
                }
                self.link = Link::Connecting(connect);
                Ok(0)
            }
            Link::Open(mut session) => {
                let worked = self.poll_session(&mut session, now);
                let worked = worked.and_then(|work| Ok(work + self.read(&mut session, now)?));
                if self.cluster.is_none() && cluster_identity(&session).is_some() {
                    self.cluster = cluster_identity(&session);
                    self.report(ClientEvent::Affiliated);
                }
                if worked.is_ok() {
                    self.link = Link::Open(session);
                }
                worked
            }
        }
    }

    fn read(&mut self, session: &mut ClusterSession, now: Now) -> Result<usize, ClusterError> {
        // The scenario may already have ended and dropped the receiver.
        let report = |event| drop(self.events.send(event));
        self.reader
            .work(session, &mut self.order, self.bids.is_none(), now, report)
    }

    fn on_open(&mut self, session: ClusterSession, now: Now) {
        self.report(ClientEvent::Leader);
        self.link = Link::Open(Box::new(session));
        self.settled.1 = now.mono_ns;
        if let Some(bids) = &mut self.bids {
            bids.send_again();
        } else if !std::mem::replace(&mut self.has_begun, true) {
            let mut bids = Bids::new(self.count, Schedule::new(now.mono_ns, RATE));
            bids.hold_from(0);
            self.bids = Some(Box::new(bids));
        }
    }

    /// Returns whether the client has paused reading answers.
    fn is_deaf(&mut self, now: Now) -> bool {
        if self
            .deaf_until_ns
            .take_if(|it| now.mono_ns >= *it)
            .is_some()
        {
            self.report(ClientEvent::ResumedReading);
        }
        self.deaf_until_ns.is_some()
    }

    fn poll_session(
        &mut self,
        session: &mut ClusterSession,
        now: Now,
    ) -> Result<usize, ClusterError> {
        if self.is_deaf(now) {
            return Ok(self.send(session, now));
        }
        let Some(bids) = &mut self.bids else {
            return session.poll(now, |_| {});
        };
        let before = bids.acknowledged();
        let mut has_new_leader = false;
        // Read the leader's id before polling. If this poll announces a new leader, its answers
        // still come from the old one, because no bid has been sent to the new one yet.
        let leader = session.leader_member_id().unsigned_abs() as usize;
        let (mut latest, mut violations) = (None, Vec::new());
        let polled = session.poll(now, |egress| match egress {
            Egress::Message { payload, .. } => {
                if let Some((id, number)) = decode_answer(payload) {
                    bids.on_answer(id, number, now.mono_ns);
                    violations.extend(self.order.on_answer(id, number));
                    latest = latest.max(usize::try_from(id).ok());
                }
            }
            Egress::NewLeader { .. } => has_new_leader = true,
            Egress::Session { .. } => {}
        })?;
        if has_new_leader {
            bids.send_again();
        }
        let (answered, settled) = (bids.acknowledged(), bids.settled());
        let is_connected = session.state() == State::Connected;
        if self.settled.0 != settled || !is_connected || !bids.has_unanswered() {
            self.settled = (settled, now.mono_ns);
        } else if now.mono_ns - self.settled.1 > STUCK_NS {
            bids.send_again();
            self.settled.1 = now.mono_ns;
        }
        if has_new_leader {
            self.report(ClientEvent::Leader);
        }
        for violation in violations {
            self.report(ClientEvent::Violation(violation));
        }
        if let Some(bid) = latest {
            self.report(ClientEvent::Answer { bid, leader });
        }
        if answered > before {
            self.report(ClientEvent::Answered(answered));
        }
        Ok(polled + self.send(session, now))
    }

    fn send(&mut self, session: &mut ClusterSession, now: Now) -> usize {
        let Some(bids) = &mut self.bids else {
            return 0;
        };
        let mut sent = 0;
        while sent < BURST
            && let Some(index) = bids.next_due(now.mono_ns)
            && session.offer(&self.workload.bid(index), now).is_ok()
        {
            bids.on_sent();
            self.order.on_sent(index);
            sent += 1;
        }
        let is_silent = now.mono_ns - self.last_send_ns > KEEP_ALIVE_NS;
        // A keep-alive that is refused is retried in the next duty cycle.
        if sent > 0 || is_silent && session.keep_alive(now).is_ok() {
            self.last_send_ns = now.mono_ns;
        }
        if let Some(done) = self.bids.take_if(|bids| bids.is_done()) {
            self.report(ClientEvent::Done(done));
        }
        sent
    }
}

impl Agent for Bidder {
    fn name(&self) -> &str {
        "bidder"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let now = cycle.now;
        // Only due bids need a timer. The driver wakes the thread for all other work, or that work
        // can wait until the thread next polls.
        if let Some(due_ns) = self.bids.as_ref().and_then(|bids| bids.next_due_ns()) {
            cycle.wake.at(due_ns.max(now.mono_ns + WAKE_NS));
        }
        if let Some((at_ns, _)) = self.load.front() {
            cycle.wake.at(*at_ns.max(&(now.mono_ns + 1)));
        }
        match self.work(now) {
            Ok(work) => Ok(WorkStatus::Worked(work)),
            Err(error) => {
                // `work` has dropped the failed session, so the next duty cycle opens a new one.
                self.report(ClientEvent::Lost(error.to_string()));
                Ok(WorkStatus::Worked(1))
            }
        }
    }
}
