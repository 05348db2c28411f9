//! A client that a test steers request by request.

use std::sync::mpsc::{Receiver, Sender, channel};

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    clock::Now,
    config::Nanos,
    cycle::Cycle,
    sim::Fate,
};
use taranis_transport::{client::Aeron, counters::type_id::COMMIT_POSITION};

use crate::{
    client::{ClientEvent, ClusterClient, ClusterContext, ClusterError},
    testkit::sim::{
        configs::{self, CLIENT},
        scenes::fixtures::stage::Stage,
        workloads::tally::Tally,
    },
};

pub(super) const MS: u64 = 1_000_000;

type Order = Box<dyn FnOnce(&mut Hand, Now) + Send>;

/// The client's agent.
pub(super) struct Hand {
    aeron: Aeron,
    pub(super) client: Option<ClusterClient>,
    /// The client is not polled until this time.
    deaf_until_ns: i64,
    orders: Receiver<Order>,
    outcomes: Sender<Result<Vec<u8>, ClusterError>>,
    losses: Sender<bool>,
}

/// The test's handle to the client.
pub(super) struct Puppet {
    orders: Sender<Order>,
    outcomes: Receiver<Result<Vec<u8>, ClusterError>>,
    /// Whether each new leader or session has lost offers.
    losses: Receiver<bool>,
}

impl Agent for Hand {
    fn name(&self) -> &str {
        "puppet"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let (now, mut work) = (cycle.now, 0);
        cycle.wake.at(now.mono_ns + MS as i64);
        while let Ok(order) = self.orders.try_recv() {
            order(self, now);
            work += 1;
        }
        if let Some(client) = self
            .client
            .as_mut()
            .filter(|_| now.mono_ns >= self.deaf_until_ns)
        {
            let polled = client.poll(&self.aeron, now, |event| {
                if let ClientEvent::NewLeader { .. } | ClientEvent::Reconnected(_) = event {
                    self.losses.send(event.may_have_lost()).unwrap();
                }
            });
            if let Some(outcome) = polled.map(|it| it.map(<[u8]>::to_vec)).transpose() {
                self.outcomes.send(outcome).unwrap();
            }
        }
        Ok(WorkStatus::Worked(work))
    }
}

/// Returns a stage whose members will run a [`Tally`].
pub(super) fn stage() -> Stage {
    let mut stage = Stage::new(1);
    stage.service = |_| Box::new(Tally::default());
    stage
}

/// Returns the settings of a client that gives its session up after a second without a leader.
pub(super) fn context(stage: &Stage) -> ClusterContext {
    ClusterContext {
        message_timeout: Nanos(1_000_000_000),
        new_leader_timeout: Some(Nanos(1_000_000_000)),
        keep_alive_interval: Nanos(100_000_000),
        ..configs::client(&stage.members)
    }
}

/// Loses all datagrams to the client, until the wire is reset.
pub(super) fn lose_egress(stage: &mut Stage) {
    stage.cluster.simulation.set_wire(Some(Box::new(|datagram| {
        if datagram.to.ip() == std::net::IpAddr::from(configs::ip(CLIENT)) {
            Fate::Lose
        } else {
            Fate::Pass
        }
    })));
}

impl Puppet {
    pub(super) fn start(stage: &mut Stage) -> Self {
        Self::start_with(stage, context(stage))
    }

    pub(super) fn start_with(stage: &mut Stage, context: ClusterContext) -> Self {
        let client = ClusterClient::new(context.clone()).unwrap().exactly_once();
        let (orders, outcomes, losses) = (channel(), channel(), channel());
        stage.start_client(context, |aeron, _| Hand {
            aeron,
            client: Some(client),
            deaf_until_ns: i64::MIN,
            orders: orders.1,
            outcomes: outcomes.0,
            losses: losses.0,
        });
        Self {
            orders: orders.0,
            outcomes: outcomes.1,
            losses: losses.1,
        }
    }

    pub(super) fn order(&self, order: impl FnOnce(&mut Hand, Now) + Send + 'static) {
        self.orders.send(Box::new(order)).unwrap();
    }

    pub(super) fn stop_polling_for(&self, ns: u64) {
        self.order(move |hand, now| hand.deaf_until_ns = now.mono_ns + ns.cast_signed());
    }

    pub(super) fn begin(&self, request: Vec<u8>) {
        self.order(move |hand, now| hand.client.as_mut().unwrap().begin(&request, now));
    }

    pub(super) fn offer(&self, message: Vec<u8>) {
        self.order(move |hand, now| {
            hand.client.as_mut().unwrap().offer(&message, now).unwrap();
        });
    }

    /// Begins a request, and waits until the leader has committed it or a part of it.
    pub(super) fn begin_and_commit(&self, stage: &mut Stage, request: Vec<u8>) {
        let leader = stage.settle();
        let before = stage.counter(leader, COMMIT_POSITION);
        self.begin(request);
        stage.until("it is committed", |stage| {
            stage.counter(leader, COMMIT_POSITION) > before
        });
    }

    /// Has a request answered, throws the answer away, and then does not poll for `ns`.
    pub(super) fn lose_answer_and_pause(&self, stage: &mut Stage, id: i64, ns: u64) {
        self.begin(Tally::request(id, false, 0));
        self.order(|hand, now| {
            let client = hand.client.as_mut().unwrap();
            assert_eq!(client.poll(&hand.aeron, now, |_| {}).unwrap(), None);
        });
        self.stop_polling_for(ns);
        stage.cluster.run_for(20 * MS);
        self.order(|hand, now| {
            let session = hand.client.as_mut().unwrap().session().unwrap();
            assert_eq!(session.poll(now, |_| {}).unwrap(), 1);
        });
    }

    #[track_caller]
    pub(super) fn outcome(&self, stage: &mut Stage) -> Result<Vec<u8>, ClusterError> {
        next(&self.outcomes, stage)
    }

    /// Waits for the next change of leader or session, and returns whether it has lost offers.
    #[track_caller]
    pub(super) fn has_lost(&self, stage: &mut Stage) -> bool {
        next(&self.losses, stage)
    }

    /// Waits for the answer to request `id`, and asserts that `sum` requests were applied, once.
    #[track_caller]
    pub(super) fn expect(&self, stage: &mut Stage, last_id: i64, sum: i64) {
        let answer = Tally::decode(&self.outcome(stage).unwrap());
        let twice = 0;
        assert_eq!(
            answer,
            Some(Tally {
                last_id,
                sum,
                twice
            })
        );
    }

    #[track_caller]
    pub(super) fn ask(&self, stage: &mut Stage, id: i64, sum: i64) {
        self.begin(Tally::request(id, false, 0));
        self.expect(stage, id, sum);
    }
}

#[track_caller]
fn next<T>(receiver: &Receiver<T>, stage: &mut Stage) -> T {
    let mut next = None;
    stage.until("the client has news", |_| {
        next = receiver.try_recv().ok();
        next.is_some()
    });
    next.unwrap()
}
