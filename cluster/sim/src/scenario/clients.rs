//! The clients of a run, and their load. The bids set the pace for the exactly-once client and for the
//! gateway, so that all of them meet every fault.

use std::{
    collections::VecDeque,
    fmt,
    sync::mpsc::{Receiver, Sender, channel},
};

use taranis_cluster::node::simulated::internals::{self, add_agent};
use taranis_runtime::{config::Nanos, cycle::Rng};

use super::{mistakes::renews_identity, nodes::Nodes, settings};
use crate::{
    bug::Bug,
    configs,
    coverage::{Branch, Coverage},
    error::SimError,
    observer::Observer,
    plan::{Feature, Kind, Period, Plan},
    workloads::{
        bidder::{Bidder, ClientCommand, ClientEvent},
        gateway::{Command, Gateway, GatewayControl, Refusal},
        overload::Flooder,
        tally_client::{TallyClient, TallyControl, TallyOptions},
    },
};
use taranis_cluster::{
    client::{ClusterContext, Cursor},
    demo::{Sizes, bids::Bids, workload::Workload},
};

/// The time after which the bidder gives up a connect, or the wait for a new leader.
const TIMEOUT: Nanos = Nanos(3_000_000_000);
/// A burst of bids begins within this time before each fault.
const BURST_WITHIN_NS: u64 = 1_500_000;
/// The interval between the bids of a trickle.
const TRICKLE_NS: u64 = 2_000_000;
/// The exactly-once client may send one request for this many answered bids.
const BIDS_PER_REQUEST: usize = 3;
/// The gateway may send this many orders for each answered bid. They leave together, and so can be packed.
const ORDERS_PER_BID: u64 = 3;
/// The gateway's process is replaced after this many orders.
const RESUME_EVERY: u64 = 72 * ORDERS_PER_BID;
/// The length of a long fill, which exceeds the longest message on the consumer's egress.
const LONG: usize = 9_000;

pub(super) struct Clients<'p> {
    plan: &'p Plan,
    pub(super) workload: Workload,
    events: Receiver<ClientEvent>,
    commands: Sender<ClientCommand>,
    /// The times at which `allowed` grows, with its new values.
    load: VecDeque<(u64, usize)>,
    /// The numbers of bids that may have been sent, and that are answered.
    pub(super) allowed: usize,
    pub(super) answered: usize,
    pub(super) done: Option<Box<Bids>>,
    pub(super) are_reads_done: bool,
    is_affiliated: bool,
    pub(super) held_up: i64,
    /// The time at which a leader was first taken down, and the time until a new one answered.
    leader_lost_ns: Option<u64>,
    has_new_leader: Option<usize>,
    pub(super) failover_ns: Option<u64>,
    last_error: String,
    pub(super) tally: Option<TallyControl>,
    pub(super) gateway: Option<GatewayControl>,
    /// The number of orders that the gateway may send.
    pub(super) orders: u64,
}

impl<'p> Clients<'p> {
    pub(super) fn start(plan: &'p Plan, nodes: &mut Nodes<'_>) -> Result<Self, SimError> {
        let (min, max) = (32, plan.shape.bid_length);
        let workload = Workload::new(Sizes { min, max })
            .flipping(plan.flipped)
            .repeating(plan.has(Feature::Zeros));
        let context = ClusterContext {
            message_timeout: TIMEOUT,
            new_leader_timeout: Some(TIMEOUT),
            accepts_other_cluster: plan.has_fault(&[Kind::Restore]) || renews_identity(plan),
            ..configs::client(&settings::members(plan, plan.shape.voters))
        };
        let mut settings = configs::driver();
        nodes.fit_network(&mut settings);
        let (events, commands, mut tally, mut gateway) = (channel(), channel(), None, None);
        let (cluster, may_lose_data) = (&mut nodes.cluster, plan.may_lose_data());
        let machine = &mut cluster.machines[plan.backup() + 1];
        machine.start(&mut cluster.simulation, &settings, |builder| {
            builder.add_driver(&settings)?;
            let (aeron, conductor) = internals::connect(builder, &settings, "bidder")?;
            if plan.has(Feature::ExactlyOnce) {
                let options = TallyOptions {
                    is_exactly_once: plan.bug != Some(Bug::BlindResends),
                    may_lose_data,
                    may_meet_other: plan.has_fault(&[Kind::OtherCluster, Kind::ForeignDisk]),
                };
                let (agent, control) = TallyClient::new(aeron.clone(), context.clone(), options);
                add_agent(builder, "bidder", Box::new(agent));
                tally = Some(control);
            }
            if plan.has(Feature::Gateway) {
                let (agent, control) = Gateway::new(aeron.clone(), context.clone(), may_lose_data);
                add_agent(builder, "bidder", Box::new(agent));
                gateway = Some(control);
            }
            if plan.has_fault(&[Kind::Overload]) {
                let cost = nodes.flood_cost.clone();
                add_agent(
                    builder,
                    "bidder",
                    Box::new(Flooder::new(aeron.clone(), context.clone(), cost)),
                );
            }
            let mut bidder = Bidder::new(
                aeron,
                context,
                workload,
                plan.shape.bids,
                events.0,
                commands.1,
            );
            // A read could reveal another bug before the check that this bug is meant for.
            if plan.bug.is_none_or(|bug| bug == Bug::StaleReads) {
                bidder.read_on(plan.shape.voters);
            }
            add_agent(builder, "client", Box::new(conductor));
            add_agent(builder, "bidder", Box::new(bidder));
            Ok(())
        })?;
        Ok(Self {
            plan,
            workload,
            events: events.1,
            commands: commands.0,
            load: VecDeque::new(),
            allowed: 0,
            answered: 0,
            done: None,
            are_reads_done: false,
            is_affiliated: false,
            held_up: 0,
            leader_lost_ns: None,
            has_new_leader: None,
            failover_ns: None,
            last_error: String::new(),
            tally,
            gateway,
            orders: 0,
        })
    }

    /// Spreads most bids over bursts: one at the start, one just before each fault, and two during it.
    pub(super) fn schedule_load(&mut self, nodes: &Nodes<'_>) {
        let (mut rng, mut bursts) = (Rng::with_seed(self.plan.seed), vec![(0, 3)]);
        for fault in self.plan.faults_of(Period::Serving) {
            let before_ns = fault.at_ns.saturating_sub(rng.u64(..BURST_WITHIN_NS));
            // The answers to a client that does not read must fill its window.
            let weight = if fault.kind == Kind::DeafClient {
                20
            } else {
                2
            };
            let during = |thirds| (fault.at_ns + fault.lasts_ns * thirds / 3, weight);
            bursts.push((before_ns, 1));
            bursts.extend((1..3).filter(|_| fault.lasts_ns > 0).map(during));
        }
        if self.plan.has(Feature::Zeros) {
            bursts = self.trickle(&bursts);
        }
        bursts.sort_unstable();
        let (total, mut sum) = (bursts.iter().map(|it| it.1).sum::<usize>(), 0);
        for (after_ns, weight) in bursts {
            sum += weight;
            let count = self.plan.shape.bids * 7 / 8 * sum / total;
            self.allow(nodes, after_ns, count.max(self.allowed));
        }
    }

    /// Returns a burst for each bid, so that each needs a write of its own. They lead up to the given bursts.
    fn trickle(&self, bursts: &[(u64, usize)]) -> Vec<(u64, usize)> {
        let count = (self.plan.shape.bids / bursts.len()).max(1) as u64;
        let before = |&(at_ns, _): &(u64, usize)| {
            (0..count).map(move |it| (at_ns.saturating_sub(it * TRICKLE_NS), 1))
        };
        bursts.iter().flat_map(before).collect()
    }

    /// Lets the bidder send bids up to a total of `count`, after some time.
    pub(super) fn allow(&mut self, nodes: &Nodes<'_>, after_ns: u64, count: usize) {
        let (cluster, machine) = (&nodes.cluster, self.plan.backup() + 1);
        let now_ns = cluster.simulation.now_of(cluster.host(machine)).mono_ns;
        self.load.push_back((cluster.now_ns() + after_ns, count));
        self.command(ClientCommand::Send(now_ns + after_ns.cast_signed(), count));
    }

    fn command(&self, command: ClientCommand) {
        // Sending fails only if the client is gone, which then needs no more commands.
        let _ = self.commands.send(command);
    }

    pub(super) fn pause_reading(&self, ns: u64) {
        self.command(ClientCommand::PauseReading(ns.cast_signed()));
    }

    /// Tells the bidder that the cluster may have lost all but this many bids.
    pub(super) fn keep_only(&mut self, count: i64) {
        self.command(ClientCommand::KeepOnly(count));
        self.answered = self.answered.min(count.unsigned_abs() as usize);
    }

    pub(super) fn on_leader_lost(&mut self, now_ns: u64) {
        self.leader_lost_ns.get_or_insert(now_ns);
    }

    /// Returns whether the clients have reached their cluster, and accept no other.
    pub(super) fn are_affiliated(&mut self) -> bool {
        self.is_affiliated
            && (self.tally.as_mut()).is_none_or(|it| it.progress().answered > 0)
            && (self.gateway.as_mut()).is_none_or(|it| it.report().fills.is_some())
    }

    /// Returns the number of answered bids, if the bidder waits for more.
    pub(super) fn unanswered(&self) -> Option<usize> {
        (self.answered < self.allowed).then_some(self.answered)
    }

    /// Takes what the clients report, and paces them.
    pub(super) fn poll(&mut self, now_ns: u64, observer: &mut Observer, coverage: &mut Coverage) {
        while let Some(&(_, count)) = self.load.front().filter(|it| it.0 <= now_ns) {
            self.load.pop_front();
            self.allowed = count;
        }
        for event in self.events.try_iter() {
            match event {
                ClientEvent::Leader => {
                    self.has_new_leader = self.leader_lost_ns.map(|_| self.answered)
                }
                ClientEvent::Affiliated => self.is_affiliated = !renews_identity(self.plan),
                ClientEvent::Answered(count) => self.answered = count,
                ClientEvent::Answer { bid, leader } => observer.rules.on_answer(bid, leader),
                ClientEvent::Violation(violation) => observer.rules.on_violation(violation),
                ClientEvent::ResumedReading => {
                    self.held_up = observer.egress_back_pressure_events()
                }
                ClientEvent::Lost(error) => {
                    coverage.on_branch(Branch::SessionLost);
                    self.last_error = error;
                }
                ClientEvent::Done(bids) => self.done = Some(bids),
                ClientEvent::ReadsDone => self.are_reads_done = true,
            }
        }
        if self.failover_ns.is_none() && self.has_new_leader.is_some_and(|it| self.answered > it) {
            self.failover_ns = self.leader_lost_ns.map(|it| now_ns - it);
        }
        if let Some(tally) = &mut self.tally {
            tally.allow((self.answered / BIDS_PER_REQUEST) as i64);
            let violation = tally.progress().violation.clone();
            violation
                .into_iter()
                .for_each(|it| observer.rules.on_violation(it));
        }
        self.allow_orders(self.answered as u64 * ORDERS_PER_BID);
        if let Some(violation) = self.poll_gateway() {
            observer.rules.on_violation(violation);
        }
    }

    pub(super) fn allow_orders(&mut self, last_id: u64) {
        if let Some(gateway) = self.gateway.as_ref().filter(|_| last_id > self.orders) {
            gateway.command(Command::Send(last_id, LONG));
            if last_id / RESUME_EVERY > self.orders / RESUME_EVERY {
                gateway.command(Command::Resume);
            }
            self.orders = last_id;
        }
    }

    /// Returns the violation that the gateway or the consumer has found. Purged output is judged at the
    /// end, when all members are back.
    fn poll_gateway(&mut self) -> Option<String> {
        let gateway = self.gateway.as_mut()?;
        let report = gateway.report();
        match &report.refusal {
            None | Some(Refusal::Purged(_)) => report.violation.clone(),
            Some(Refusal::UnknownCursor) if self.plan.may_lose_data() => {
                gateway.consume(Cursor::START, None);
                None
            }
            Some(refusal) => Some(format!("the consumer is refused: {refusal:?}")),
        }
    }
}

impl fmt::Display for Clients<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (answered, allowed, error) = (self.answered, self.allowed, &self.last_error);
        write!(
            f,
            "{answered} of {allowed} bids answered, the last session ended with {error:?}"
        )
    }
}
