//! Tests of which agents a scheduler runs, and of the simulator's check that a skipped agent had no
//! work.

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::{Cycle, Rng},
    halt::halt_with_wakers,
    invoker::{CycleStatus, Invoker},
    io::{BackendChoice, Backends, BlockingOps, completions},
    mem::{RegionMapper, Word64},
    scheduler::{Agents, Probe, ReadyDriven, RoundRobin, Scheduler},
    sim::{Settings, Simulation},
    wakers::Wakers,
};

use crate::script::{SECOND_NS, bind, ip, start};

/// An agent whose work is a count of requests in shared memory. Each duty cycle takes all of them.
#[derive(Clone)]
struct Consumer {
    requests: Word64,
    duty_cycles: Word64,
    /// The deadline that each duty cycle requests.
    deadline_ns: Option<i64>,
    /// A planted bug: `has_work` does not look at the requests.
    forgets_requests: bool,
}

impl Consumer {
    fn new() -> Self {
        Self {
            requests: Word64::alone(0),
            duty_cycles: Word64::alone(0),
            deadline_ns: None,
            forgets_requests: false,
        }
    }
}

impl Agent for Consumer {
    fn name(&self) -> &str {
        "consumer"
    }

    fn has_work(&mut self, _probe: Probe) -> bool {
        !self.forgets_requests && self.requests.load_acquire() > 0
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.duty_cycles.fetch_add(1);
        if self.requests.compare_and_set(FAIL, 0) {
            return Err(Fault::count("a planned error"));
        }
        if let Some(deadline_ns) = self.deadline_ns {
            cycle.wake.at(deadline_ns);
        }
        let completions = completions::drain(cycle.mail).count();
        let requests = self.requests.fetch_set(0);
        if requests == BIND {
            BlockingOps::of(cycle)
                .ask(bind(([127, 0, 0, 1], 0).into()))
                .unwrap();
        }
        Ok(WorkStatus::Worked(completions + usize::from(requests > 0)))
    }
}

/// The request count that makes a consumer bind a socket, which is a blocking operation.
const BIND: i64 = 1_000;
/// The request count that makes a consumer return an error before it sets its deadline.
const FAIL: i64 = 2_000;

/// Returns an invoker that runs `consumers` on a real I/O backend. It has already run one cycle,
/// which starts the agents that the scheduler picks.
fn invoker(consumers: &[&Consumer], scheduler: impl Scheduler + 'static) -> Invoker {
    let backends = Backends::choose(BackendChoice::Plain).unwrap();
    let agents = consumers.iter().map(|one| Box::new((*one).clone()) as _);
    let mut invoker = Invoker::new(
        agents.collect(),
        backends.maker(RegionMapper::of_files(), None).unwrap(),
        Rng::new(),
        halt_with_wakers(&Wakers::new()),
        Box::new(|_, fault| assert_eq!(fault.to_string(), "a planned error")),
    )
    .with_scheduler(Box::new(scheduler));
    invoker.cycle().unwrap();
    invoker
}

/// Runs ten cycles of the invoker, and returns how many duty cycles `consumer` had in them.
fn duty_cycles_of_ten(invoker: &mut Invoker, consumer: &Consumer) -> i64 {
    for _ in 0..10 {
        invoker.cycle().unwrap();
    }
    consumer.duty_cycles.fetch_set(0)
}

#[test]
fn the_default_scheduler_runs_an_agent_only_for_work_completions_and_deadlines() {
    let mut due = Consumer::new();
    due.deadline_ns = Some(0);
    let mut idle = Consumer::new();
    idle.deadline_ns = Some(i64::MAX);
    let mut invoker = invoker(&[&idle, &due], ReadyDriven::default());
    // The idle agent runs only once. Every agent gets a first duty cycle, because until then it
    // cannot request a deadline.
    assert_eq!(duty_cycles_of_ten(&mut invoker, &idle), 1);
    assert_eq!(due.duty_cycles.load_acquire(), 10);
    idle.requests.fetch_add(1);
    assert_eq!(duty_cycles_of_ten(&mut invoker, &idle), 1);
    idle.requests.fetch_add(BIND);
    assert_eq!(duty_cycles_of_ten(&mut invoker, &idle), 2);
}

#[test]
fn an_agent_keeps_its_deadline_after_an_error() {
    let mut due = Consumer::new();
    due.deadline_ns = Some(0);
    let mut invoker = invoker(&[&due], ReadyDriven::default());
    due.requests.fetch_add(FAIL);
    assert_eq!(duty_cycles_of_ten(&mut invoker, &due), 10);
}

#[test]
fn round_robin_runs_every_agent_in_every_cycle() {
    let idle = Consumer::new();
    let mut invoker = invoker(&[&idle], RoundRobin::default());
    assert_eq!(duty_cycles_of_ten(&mut invoker, &idle), 10);
}

/// A scheduler that never runs an agent.
struct Unfair;

impl Scheduler for Unfair {
    fn run_cycle(&mut self, agents: &mut Agents<'_>) {
        assert_eq!(agents.name(0), "consumer");
    }
}

#[test]
fn an_unfair_scheduler_can_neither_park_over_work_nor_prevent_a_stop() {
    let consumer = Consumer::new();
    let mut invoker = invoker(&[&consumer], Unfair);
    consumer.requests.fetch_add(1);
    assert_eq!(duty_cycles_of_ten(&mut invoker, &consumer), 0);
    // Before it parks, the runtime runs each ready agent that the scheduler left out. The first
    // call thus starts the agent, and the second gives it a duty cycle.
    invoker.park(u64::MAX).unwrap();
    invoker.park(u64::MAX).unwrap();
    assert_eq!(consumer.requests.load_acquire(), 0);
    invoker.halt().request("test", "done");
    assert_eq!(invoker.cycle().unwrap(), CycleStatus::Ended);
}

#[test]
fn the_simulator_finds_a_missed_wake_up() {
    for forgets_requests in [false, true] {
        let consumer = Consumer {
            forgets_requests,
            ..Consumer::new()
        };
        let mut simulation = Simulation::new(Settings::seeded(1));
        let host = simulation.add_host("host", &[ip(1)]);
        start(
            &mut simulation,
            "process",
            host,
            vec![Box::new(consumer.clone())],
        );
        simulation.run_for(SECOND_NS / 10);
        consumer.requests.fetch_add(1);
        simulation.run_for(SECOND_NS);
        let faults = simulation.take_faults();
        let missed = faults.iter().filter(|it| it.1.contains("missed wake-up"));
        assert_eq!(missed.count(), usize::from(forgets_requests), "{faults:?}");
    }
}
