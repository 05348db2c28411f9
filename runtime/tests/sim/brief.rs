//! Tests of brief cycles: what they skip waits for a bounded time, and the simulator audits them.

use taranis_runtime::{
    agent::{Agent, Fault, WorkStatus},
    cycle::Cycle,
    mem::Word64,
    scheduler::{Depth, Probe},
    sim::{Settings, Simulation},
};

use crate::script::{SECOND_NS, ip, thread};

const MILLISECOND_NS: u64 = 1_000_000;

/// An agent that takes one message in each duty cycle, and its commands only in a full one.
#[derive(Clone)]
struct Relay {
    messages: Word64,
    commands: Word64,
    /// The numbers of brief and of full duty cycles that have taken a message.
    brief: Word64,
    full: Word64,
    /// Whether its last duty cycle was brief.
    is_unplanned: Word64,
    /// A planted bug: a brief check does not look at the messages.
    forgets_messages: bool,
}

impl Agent for Relay {
    fn name(&self) -> &str {
        "relay"
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        let has_message = self.messages.load_acquire() > 0;
        match probe.depth {
            Depth::Brief => has_message && !self.forgets_messages,
            _ => has_message || self.commands.load_acquire() > 0,
        }
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        let is_brief = cycle.probe().depth == Depth::Brief;
        let taken = i64::from(self.messages.load_acquire() > 0);
        self.messages.fetch_add(-taken);
        if is_brief {
            self.brief.fetch_add(taken);
            self.is_unplanned.fetch_add(taken);
            return Ok(WorkStatus::Worked(taken as usize));
        }
        self.full.fetch_add(taken);
        if cycle.probe().depth != Depth::Audit {
            self.is_unplanned.store_release(0);
        }
        Ok(WorkStatus::Worked(
            (taken + self.commands.fetch_set(0)) as usize,
        ))
    }
}

/// Starts a relay, and returns just after a full cycle without work.
fn start(forgets_messages: bool) -> (Simulation, Relay) {
    let word = || Word64::alone(0);
    let relay = Relay {
        messages: word(),
        commands: word(),
        brief: word(),
        full: word(),
        is_unplanned: word(),
        forgets_messages,
    };
    let mut settings = Settings::seeded(1);
    settings.wakers = false;
    let mut simulation = Simulation::new(settings);
    let host = simulation.add_host("host", &[ip(1)]);
    simulation.start("process", host, |place| {
        let mut invoker = thread(place, vec![Box::new(relay.clone())]);
        invoker.allow_brief_cycles();
        vec![invoker]
    });
    for _ in 0..100 {
        simulation.run_for(MILLISECOND_NS / 20);
    }
    (simulation, relay)
}

#[test]
fn a_message_takes_a_brief_duty_cycle_and_a_full_one_follows_within_a_millisecond() {
    let (mut simulation, relay) = start(false);
    relay.messages.fetch_add(1);
    simulation.run_for(MILLISECOND_NS);
    assert_eq!(
        [&relay.brief, &relay.full].map(Word64::load_acquire),
        [1, 0]
    );
    assert_eq!(relay.is_unplanned.load_acquire(), 0);
    assert_eq!(simulation.take_faults(), []);
}

#[test]
fn a_command_waits_for_a_millisecond_at_most_although_every_cycle_has_a_message() {
    let (mut simulation, relay) = start(false);
    relay.messages.fetch_add(1 << 40);
    relay.commands.fetch_add(1);
    simulation.run_for(MILLISECOND_NS + MILLISECOND_NS / 10);
    assert!(relay.brief.load_acquire() > 1);
    assert_eq!(relay.commands.load_acquire(), 0);
}

#[test]
fn the_simulator_finds_a_message_that_a_brief_check_has_missed() {
    let (mut simulation, relay) = start(true);
    relay.messages.fetch_add(1);
    simulation.run_for(SECOND_NS / 100);
    let faults = simulation.take_faults();
    assert!(
        faults.iter().any(|it| it.1.contains("missed wake-up")),
        "{faults:?}"
    );
}
