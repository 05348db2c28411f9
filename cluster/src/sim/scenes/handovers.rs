//! What a client notices of a leader that hands over (09 §19.4 H).

use taranis_runtime::{
    agent::{Agent, Fault, Turn},
    cycle::Cycle,
};
use taranis_transport::client::Aeron;

use super::{
    actors::{Counting, Shared},
    stage::{ALL, Stage},
};
use crate::{
    client::{Connect, Requester},
    node::ThreadingMode,
    service::{ClientSession, Cluster, ClusteredService, Role, ServiceError},
    sim::configs,
};

/// How often [`Slow`] idles for one message.
const SLOW_TURNS: usize = 20_000;

/// Of ten that are allowed; the rest is for a disk that falters.
#[test]
fn no_answer_takes_four_milliseconds() {
    for (seed, mode) in [(1, ThreadingMode::OneCore), (2, ThreadingMode::Dedicated)] {
        let mut stage = Stage::new(seed);
        stage.mode = mode;
        stage.log_channel = "aeron:udp?term-length=1m";
        stage.start_all();
        stage.call(1);
        let waits_ns = [1, 2, 1, 1].map(|step| {
            let next = (stage.settle() + step) % 3;
            stage.calls.longest_ns.set(0);
            stage.calls.left.set(i64::MAX);
            stage.until("it calls", |stage| stage.calls.longest_ns.get() > 0);
            stage.observer.order_transfer(Some(next as i32)).unwrap();
            stage.until("it leads", |stage| stage.observer.leader() == Some(next));
            stage.call(3);
            stage.calls.longest_ns.get()
        });
        assert!(
            waits_ns.iter().all(|ns| *ns < 4_000_000),
            "{mode:?}: {waits_ns:?}"
        );
    }
}

/// Makes one numbered request after the other, and counts the answers.
struct Asker {
    aeron: Aeron,
    connect: Connect,
    requester: Option<Requester>,
    answered: Shared,
}

impl Agent for Asker {
    fn name(&self) -> &str {
        "asker"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<Turn, Fault> {
        let now = cycle.now;
        cycle.wake.at(now.mono_ns + 100_000);
        let requester = if let Some(requester) = &mut self.requester {
            let Some(answer) = requester.poll(now).unwrap() else {
                return Ok(Turn::Worked(0));
            };
            let number = self.answered.get().to_le_bytes();
            assert_eq!(answer, number.repeat(2), "a request was applied twice");
            self.answered.add(1);
            requester
        } else if let Some(session) = self.connect.poll(&self.aeron, now).unwrap() {
            self.requester.insert(session.into())
        } else {
            return Ok(Turn::Worked(0));
        };
        requester.begin(&self.answered.get().to_le_bytes(), now);
        Ok(Turn::Worked(1))
    }
}

/// Idles for longer than an election takes before it answers, if its member leads.
struct Slow(Counting);

impl ClusteredService for Slow {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        if cluster.role() == Role::Leader {
            (0..SLOW_TURNS).try_for_each(|_| cluster.idle())?;
        }
        self.0
            .on_session_message(cluster, session, timestamp, message)
    }
}

/// Changes the leader three times while a client makes requests.
fn ask_across(mut stage: Stage, change_leader: fn(&mut Stage, usize)) {
    stage.log_channel = "aeron:udp?term-length=1m";
    stage.start_all();
    let answered = Shared::default();
    stage.start_client(configs::client(&stage.members), |aeron, connect| Asker {
        aeron,
        connect,
        requester: None,
        answered: answered.clone(),
    });
    let await_answers = |stage: &mut Stage| {
        let enough = answered.get() + 5;
        stage.until("it is answered", |_| answered.get() >= enough);
        eprintln!("TIME {}", stage.simulation.now_ns());
    };
    for _ in 0..3 {
        await_answers(&mut stage);
        stage.until("all follow", |stage| {
            ALL.iter()
                .all(|at| stage.observer.shown(*at).is_some_and(|it| it.is_settled()))
        });
        let leader = stage.observer.leader().unwrap();
        change_leader(&mut stage, leader);
        stage.until("another leads", |stage| {
            stage.observer.leader().is_some_and(|next| next != leader)
        });
    }
    await_answers(&mut stage);
}

fn restart(stage: &mut Stage, leader: usize) {
    stage.terminate(leader);
    stage.start(leader);
}

#[test]
fn a_planned_restart_of_the_leader_applies_no_request_twice() {
    for (seed, mode) in [
        (1, ThreadingMode::OneCore),
        (2, ThreadingMode::Shared),
        (3, ThreadingMode::Dedicated),
    ] {
        let mut stage = Stage::new(seed);
        stage.mode = mode;
        ask_across(stage, restart);
    }
}

#[test]
fn a_callback_that_idles_is_completed_before_its_leader_stops() {
    let mut stage = Stage::new(4);
    stage.service = |counting| Box::new(Slow(counting));
    ask_across(stage, restart);
}

#[test]
fn a_slow_service_answers_before_its_leader_hands_over() {
    let mut stage = Stage::new(5);
    stage.service = |counting| Box::new(Slow(counting));
    ask_across(stage, |stage, _| {
        stage.observer.order_transfer(None).unwrap();
    });
}
