//! Tests in which a client sends faster than the leader's second service reads, so that the log is
//! full whenever the leader has polled its ingress.

use super::*;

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
    ) -> Handled {
        self.0.set(cluster.client_sessions().count().try_into()?);
        Ok(())
    }

    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::InPieces(Box::new(iter::once(vec![0; 8]))))
    }
}

struct Flood {
    stage: Stage,
    leader: usize,
    /// The process of each member's [`SessionCount`], and what it shows.
    services: [(ProcessId, Shared); 3],
}

impl Flood {
    fn start() -> Self {
        let mut stage = Stage::with_settings(|it| it.cluster.context.service_count = 2);
        let sessions: [Shared; 3] = Default::default();
        let service = |member: usize| SessionCount(sessions[member].clone());
        let processes = stage.start_with_second_services(ALL, service);
        let services = ALL.map(|member| (processes[member], sessions[member].clone()));
        let leader = stage.settle();
        // Slow ticks are frequent in the first second after an election.
        stage.run_for(SECOND_NS);

        let (mut context, unsent) = (stage.context(), Shared::default());
        // The ingress must hold more messages than the log's window.
        "aeron:udp?term-length=1m".clone_into(&mut context.ingress_channel);
        stage.start_script(context, "streamer", streamer(unsent.clone()));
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
        let process = self.services[self.leader].0;
        self.stage.act(Act::Stall(process, STOPPED_NS));
        self.stage.run_for(STOPPED_NS + RUNNING_NS);
    }

    /// Runs rounds until `holds` is true, and asserts that the leader is still the same.
    #[track_caller]
    fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let is_in_time = (0..ROUNDS_MAX).any(|_| {
            self.run_round();
            holds(self)
        });
        assert!(is_in_time, "{what}: {:?}", self.stage.take_faults());
        assert_eq!(self.stage.leader(), Some(self.leader));
    }
}

#[test]
fn a_snapshot_is_taken_under_a_flood() {
    let mut flood = Flood::start();
    assert_eq!(flood.stage.request_snapshot(), Some(flood.leader));
    flood.until("the snapshot is taken", |flood| {
        flood.stage.counter(flood.leader, type_id::SNAPSHOT_COUNT) == Some(1)
    });
}

#[test]
fn a_session_opens_under_a_flood() {
    let mut flood = Flood::start();
    let stage = &mut flood.stage;
    let mut machine = Machine::new(&mut stage.cluster.simulation, "newcomer", CLIENT + 1);
    let mut context = stage.context();
    context.egress_channel = format!("aeron:udp?endpoint=10.0.0.{}:0|term-length=64k", CLIENT + 1);
    let connect = Connect::new(context, stage.cluster.simulation.now_of(machine.host)).unwrap();
    let (settings, calls) = (configs::driver(), stage.calls.clone());
    calls.left.set(1);
    let make = |aeron| Link::new(aeron, connect).run("caller", caller(calls));
    let started = machine.start_client(&mut stage.simulation, &settings, "bidder", make);
    started.unwrap();
    flood.until("the session is open", |flood| {
        flood.services[flood.leader].1.get() == 2
    });
}
