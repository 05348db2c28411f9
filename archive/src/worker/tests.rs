//! Tests of what happens to recording or replay sessions when the worker agent that runs them ends
//! before the archive conductor.

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    invoker::Invoker,
    sim::{Settings, Simulation},
};

use super::*;

const SECOND_NS: i64 = 1_000_000_000;

/// A session that runs until it is stopped.
struct Endless(bool);

impl Session for Endless {
    const ROLE: &'static str = "worker";

    fn ended(&mut self, completion: Completion, _: &mut FileOps) -> Option<Completion> {
        Some(completion)
    }

    fn turn(&mut self, _: &mut Cycle<'_>, _: &mut Transfers) -> usize {
        0
    }

    fn stop(&mut self) {
        self.0 = true;
    }

    fn is_over(&self) -> bool {
        self.0
    }

    fn release(&mut self, _: &mut FileOps) {}
}

/// A test scenario, which runs once the worker agent has received a session.
struct Scenario(fn(Link<Endless>, Box<dyn Agent>, &mut Cycle<'_>));

impl Agent for Scenario {
    fn name(&self) -> &str {
        "scene"
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let mut link = Link::shared();
        let (_, mut agent) = link.dedicate();
        link.hand_over(Box::new(Endless(false)));
        link.turn(cycle);
        agent.do_work(cycle)?;
        (self.0)(link, agent, cycle);
        Ok(WorkStatus::Finished)
    }
}

fn play(scene: Scenario) {
    let mut simulation = Simulation::new(Settings::seeded(1));
    let host = simulation.add_host("node", &[[10, 0, 0, 1].into()]);
    let process = simulation.start("archive", host, |place| {
        let (backend, on_fault) = (place.backend(), place.fault_handler());
        vec![Invoker::new(
            vec![Box::new(scene)],
            backend,
            place.rng(),
            place.halt(),
            on_fault,
        )]
    });
    simulation
        .run_until(SECOND_NS as u64, |world| !world.is_alive(process))
        .unwrap();
    let faults = simulation.take_faults();
    assert!(faults.is_empty(), "{faults:?}");
}

#[test]
fn a_worker_that_closes_first_returns_all_its_work_to_the_conductor() {
    play(Scenario(|mut link, mut agent, cycle| {
        assert_eq!(agent.close_work(cycle).unwrap(), WorkStatus::Worked(0));
        cycle.now.mono_ns += 10 * SECOND_NS;
        agent.close_work(cycle).unwrap();
        assert_eq!(agent.close_work(cycle).unwrap(), WorkStatus::Finished);
        link.hand_over(Box::new(Endless(true)));
        link.turn(cycle);
        agent.on_close(cycle);
        link.turn(cycle);
        link.turn(cycle);
        link.check().unwrap();
        assert_eq!(std::iter::from_fn(|| link.take_back()).count(), 2);
    }));
}

#[test]
fn a_stalled_or_dropped_worker_is_an_error() {
    play(Scenario(|mut link, agent, cycle| {
        link.check_closing(0).unwrap();
        link.check_closing(15 * SECOND_NS).unwrap_err();
        link.check().unwrap();
        drop(agent);
        link.turn(cycle);
        link.check().unwrap_err();
    }));
}
