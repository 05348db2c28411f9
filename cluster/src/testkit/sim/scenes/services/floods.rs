//! Tests in which a client sends faster than the leader's second service reads, so that the log is
//! full whenever the leader has polled its ingress.

use taranis_runtime::sim::Act;
use taranis_transport::counters::type_id;

use crate::{
    client::Connect,
    service::{ClientSession, Cluster, ClusteredService, ServiceError, Snapshot},
    testkit::sim::{
        configs::{self, CLIENT},
        machine::Machine,
        scenes::{
            fixtures::{
                actors::{Caller, Shared, Streamer},
                stage::{ALL, Stage},
            },
            slow_names::SECOND_NS,
        },
    },
};

/// In each round, the slow service is stopped for `STOPPED_NS` and then runs for `RUNNING_NS`.
const STOPPED_NS: u64 = 13_000_000;
const RUNNING_NS: u64 = 200_000;
/// The number of rounds that a snapshot or a connect may take.
const ROUNDS_MAX: usize = 100;

/// Shows how many sessions were open at the last message.
struct SessionCount(Shared);

impl ClusteredService for SessionCount {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        _session: Option<ClientSession>,
        _timestamp: i64,
        _message: &[u8],
    ) -> Result<(), ServiceError> {
        self.0.set(cluster.client_sessions().count().try_into()?);
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::InPieces(Box::new(std::iter::once(vec![0; 8]))))
    }
}

struct Flood {
    stage: Stage,
    leader: usize,
    /// The process of each member's [`SessionCount`], and what it shows.
    services: [(Machine, Shared); 3],
}

impl Flood {
    fn start() -> Self {
        let mut stage = Stage::new(1);
        stage.set = |settings| settings.cluster.context.service_count = 2;
        ALL.into_iter().for_each(|member| stage.start(member));
        stage.cluster.run_for(SECOND_NS / 50);
        let services = ALL.map(|member| {
            let (settings, sessions) = (stage.settings(member), Shared::default());
            let mut process = stage.cluster.machines[member].another_process("service");
            let started = process.start(&mut stage.cluster.simulation, &settings, |builder| {
                builder.add_service_as(&settings, 1, Box::new(SessionCount(sessions.clone())))
            });
            started.unwrap();
            (process, sessions)
        });
        let leader = stage.settle();
        // Slow ticks are frequent in the first second after an election.
        stage.cluster.run_for(SECOND_NS);

        let (mut context, unsent) = (configs::client(&stage.members), Shared::default());
        // The ingress must hold more messages than the log's window.
        "aeron:udp?term-length=1m".clone_into(&mut context.ingress_channel);
        stage.start_client(context, |aeron, connect| {
            Streamer::new(aeron, connect, unsent.clone())
        });
        unsent.set(1);
        stage.until("the first message is applied", |stage| stage.count() == 1);
        unsent.set(i64::MAX);
        let mut flood = Self {
            stage,
            leader,
            services,
        };
        (0..10).for_each(|_| flood.run_round());
        flood
    }

    fn run_round(&mut self) {
        let process = self.services[self.leader].0.process.unwrap();
        self.stage
            .cluster
            .simulation
            .act(Act::Stall(process, STOPPED_NS));
        self.stage.cluster.run_for(STOPPED_NS + RUNNING_NS);
    }

    /// Runs rounds until `holds` is true, and asserts that the leader is still the same.
    #[track_caller]
    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let is_in_time = (0..ROUNDS_MAX).any(|_| {
            self.run_round();
            holds(self)
        });
        assert!(
            is_in_time,
            "{what}: {:?}",
            self.stage.cluster.simulation.take_faults()
        );
        assert_eq!(self.stage.cluster.observer.leader(), Some(self.leader));
    }
}

#[test]
fn a_snapshot_is_taken_under_a_flood() {
    let mut flood = Flood::start();
    assert_eq!(
        flood.stage.cluster.observer.order_snapshot(),
        Some(flood.leader)
    );
    flood.until("the snapshot is taken", |flood| {
        flood.stage.counter(flood.leader, type_id::SNAPSHOT_COUNT) == Some(1)
    });
}

#[test]
fn a_session_opens_under_a_flood() {
    let mut flood = Flood::start();
    let stage = &mut flood.stage;
    let mut machine = Machine::new(&mut stage.cluster.simulation, "newcomer", CLIENT + 1);
    let mut context = configs::client(&stage.members);
    context.egress_channel = format!("aeron:udp?endpoint=10.0.0.{}:0|term-length=64k", CLIENT + 1);
    let connect = Connect::new(context, stage.cluster.simulation.now_of(machine.host)).unwrap();
    let (settings, calls) = (configs::driver(), stage.calls.clone());
    calls.left.set(1);
    let started = machine.start(&mut stage.cluster.simulation, &settings, |builder| {
        builder.add_driver(&settings)?;
        let (aeron, conductor) = builder.connect(&settings, "caller")?;
        builder.add("client", Box::new(conductor));
        builder.add("bidder", Box::new(Caller::new(aeron, connect, calls)));
        Ok(())
    });
    started.unwrap();
    flood.until("the session is open", |flood| {
        flood.services[flood.leader].1.get() == 2
    });
}
