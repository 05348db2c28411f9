//! Tests in which the leader's second service runs in a process of its own, which stops as if by
//! SIGSTOP. Clients must be served again, and the service must miss nothing.

use super::*;

/// The number of messages between two steps of a test.
const MESSAGES: usize = 100;
/// The counter types of a [`Tally`]'s message count, digest and outstanding requests.
const COUNTER_TYPES: [i32; 3] = [1_241, 1_242, 1_243];

/// Schedules a timer for each message of a client, and sends a message to the cluster when the
/// timer fires. It panics unless each timer and each of its messages arrives once.
#[derive(Default)]
struct Tally {
    count: i64,
    digest: i64,
    timers: BTreeSet<i64>,
    sent: VecDeque<i64>,
    counters: Vec<Counter>,
}

impl Tally {
    fn record(&mut self, event: i64, cluster: &Cluster<'_>) {
        self.digest = mix(mix(self.digest, event), cluster.log_position());
        let outstanding = (self.timers.len() + self.sent.len()) as i64;
        let values = [self.count, self.digest, outstanding];
        for (counter, value) in self.counters.iter().zip(values) {
            counter.set(value);
        }
    }
}

impl ClusteredService for Tally {
    fn on_start(&mut self, cluster: &mut Cluster<'_>) -> Handled {
        self.counters = add_counters(cluster, COUNTER_TYPES)?;
        Ok(())
    }

    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Handled {
        let id = words(message).next().unwrap();
        if session.is_some() {
            self.count += 1;
            self.timers.insert(self.count);
            cluster.schedule_timer(self.count, timestamp + self.count * 7_919 % 100)?;
        } else {
            assert_eq!(self.sent.pop_front(), Some(id), "a message is out of order");
        }
        self.record(id, cluster);
        Ok(())
    }

    fn on_timer_event(&mut self, cluster: &mut Cluster<'_>, id: i64, _timestamp: i64) -> Handled {
        assert!(self.timers.remove(&id), "timer {id} is not scheduled");
        self.sent.push_back(id);
        cluster.offer(&id.to_le_bytes())?;
        self.record(-id, cluster);
        Ok(())
    }

    /// Saves only the digest, because no test loads this snapshot.
    fn on_take_snapshot(&mut self, _: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        let piece = self.digest.to_le_bytes().to_vec();
        Ok(Snapshot::InPieces(Box::new(iter::once(piece))))
    }
}

struct Scene {
    stage: Stage,
    load: Load,
    leader: usize,
    /// The process of each member's [`Tally`].
    services: [ProcessId; 3],
}

impl Scene {
    fn start(mut stage: Stage, set: fn(&mut NodeSettings)) -> Self {
        stage.service = |_| Box::new(Ledger::default());
        stage.set = set;
        let services = stage.start_with_second_services(ALL, |_| Tally::default());
        let leader = stage.settle();
        let load = Load::start(&mut stage, 32..=288, MESSAGES);
        Self {
            stage,
            load,
            leader,
            services,
        }
    }

    /// Stops the first leader's second service, and returns how many messages it has applied.
    fn stop_service(&mut self) -> Option<i64> {
        let stall = Act::Stall(self.services[self.leader], 3_600 * SECOND_NS);
        self.stage.act(stall);
        self.stage.counter(self.leader, COUNTER_TYPES[0])
    }

    /// Lets the service continue. It must not have applied a message since it was stopped.
    fn continue_service(&mut self, applied: Option<i64>) {
        assert_eq!(self.stage.counter(self.leader, COUNTER_TYPES[0]), applied);
        self.stage.act(Act::Stall(self.services[self.leader], 0));
    }

    /// Asserts that both services of all members have applied everything.
    fn pause_and_compare(&mut self) {
        self.load.pause_and_compare(&mut self.stage);
        let answered = self.load.answered() as i64;
        self.stage.until("the second services agree", |stage| {
            let states = ALL.map(|member| COUNTER_TYPES.map(|it| stage.counter(member, it)));
            let [count, _, outstanding] = states[0];
            states == [states[0]; 3] && count >= Some(answered) && outstanding == Some(0)
        });
    }
}

/// The stopped service holds back the clients once a window of the log is unread. The leader must then report the service and hand over its leadership.
#[test]
fn a_leader_whose_service_blocks_its_log_hands_over() {
    let mut scene = Scene::start(Stage::new(1), |it| it.cluster.context.service_count = 2);
    let errors = |scene: &Scene| errors_of(&scene.stage, scene.leader);
    let (messages, errors_before) = (Messages::capture(), errors(&scene));
    let applied = scene.stop_service();
    // Send enough messages to fill more than one term buffer of the log.
    scene.load.await_more(&mut scene.stage, 5 * MESSAGES);
    messages.assert_logged(None, "serviceId=1 stands still");
    // The log line above does not say which member wrote it, so check the old leader's error
    // counter.
    assert!(errors(&scene) > errors_before, "the leader logged no error");
    assert_ne!(scene.stage.leader().unwrap(), scene.leader);

    scene.continue_service(applied);
    scene.load.await_more(&mut scene.stage, MESSAGES);
    scene.pause_and_compare();
}

#[test]
fn a_snapshot_waits_for_a_stopped_service_which_holds_back_the_clients() {
    let mut stage = Stage::new(1);
    // This log does not fill up while the service is stopped.
    stage.log_channel = "aeron:udp?term-length=4m";
    // The service continues before its leader would give way.
    let mut scene = Scene::start(stage, |settings| {
        be_patient(settings);
        settings.cluster.context.service_count = 2;
    });
    const TOGGLE: i32 = type_id::CLUSTER_CONTROL_TOGGLE;
    let leader = scene.leader;
    let of_all = |stage: &Stage, type_id| ALL.map(|member| stage.counter(member, type_id));
    let toggle = |stage: &Stage| stage.counter(leader, TOGGLE);
    let terms = of_all(&scene.stage, type_id::LEADERSHIP_TERM_ID);

    let applied = scene.stop_service();
    assert_eq!(scene.stage.request_snapshot(), Some(leader));
    scene.stage.run_for(SECOND_NS);
    let answered = scene.load.answered();
    scene.stage.run_for(SECOND_NS);
    assert_eq!(scene.load.answered(), answered, "the window has no end");
    let taken = of_all(&scene.stage, type_id::SNAPSHOT_COUNT);
    assert_eq!(taken, ALL.map(|member| Some(i64::from(member != leader))));
    assert_ne!(
        toggle(&scene.stage),
        Some(NEUTRAL),
        "the command ended early"
    );

    scene.continue_service(applied);
    scene.load.await_more(&mut scene.stage, MESSAGES);
    scene.stage.await_counter(leader, TOGGLE, NEUTRAL);
    assert_eq!(of_all(&scene.stage, type_id::SNAPSHOT_COUNT), [Some(1); 3]);
    scene.pause_and_compare();
    assert_eq!(of_all(&scene.stage, type_id::LEADERSHIP_TERM_ID), terms);
    assert_eq!(scene.load.sessions(), 1);
}

#[test]
fn an_abort_ends_a_member_whose_service_is_stopped() {
    const ABORT: i64 = 6;
    let mut scene = Scene::start(Stage::new(1), |settings| {
        be_patient(settings);
        settings.cluster.context.service_count = 2;
        settings.cluster.context.termination_timeout = Nanos(SECOND_NS as i64);
    });
    scene.pause_and_compare();
    scene.stop_service();
    let toggle = health::control_toggle(&scene.stage, scene.leader);
    assert!(toggle.compare_and_set(NEUTRAL, ABORT));
    let have_ended = |stage: &mut Stage| ALL.into_iter().all(|it| !stage.is_alive(it));
    scene.stage.until("all members have ended", have_ended);
}
